/**
 * The sizes and seeds of random tests, which two environment variables control.
 *
 * SLUICE_RUNS is a factor for the number of runs. SLUICE_SEED is the seed of every fast-check
 * property, and the first one of {@link randomSeeds}. Its default is fixed, so that no result
 * depends on luck. `npm run test:long` and `npm run fuzz` draw new seeds, and print them.
 */
import assert from 'node:assert/strict';
import { env } from 'node:process';
import fc from 'fast-check';

/** The value of SLUICE_SEED, or 1. */
export const chosenSeed = readSeed();
fc.configureGlobal({ seed: chosenSeed });

function readSeed(): number {
  const text = env['SLUICE_SEED'] ?? '1';
  assert.match(text, /^-?\d+$/, `SLUICE_SEED must be an integer, but is "${text}"`);
  return Number(text);
}

/**
 * The number of random histories that a test plays: `npm test` plays a tenth of them, and `npm run
 * test:long` all. SLUICE_RUNS sets another factor.
 */
export function randomRuns(count: number): number {
  return Math.ceil(count * Number(env['SLUICE_RUNS'] ?? 0.1));
}

/** Returns consecutive seeds for `randomRuns(count)` histories, from {@link chosenSeed}. */
export function randomSeeds(count: number): readonly number[] {
  return Array.from({ length: randomRuns(count) }, (_, index) => chosenSeed + index);
}
