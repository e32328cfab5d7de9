/**
 * The sizes and seeds of random tests, which two environment variables control.
 *
 * SLUICE_RUNS is a factor for the number of runs. SLUICE_SEED is the seed of every fast-check
 * property in a file that imports this module, and the first one of {@link randomSeeds}. Without
 * it, fast-check draws a new seed for each property.
 */
import assert from 'node:assert/strict';
import { env } from 'node:process';
import fc from 'fast-check';

/** The value of SLUICE_SEED, if it is set. */
export const chosenSeed = readSeed();
if (chosenSeed !== undefined) fc.configureGlobal({ seed: chosenSeed });

function readSeed(): number | undefined {
  const text = env['SLUICE_SEED'];
  if (text === undefined) return undefined;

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

/** Returns consecutive seeds for `randomRuns(count)` histories, from SLUICE_SEED or from 1. */
export function randomSeeds(count: number): readonly number[] {
  const first = chosenSeed ?? 1;
  return Array.from({ length: randomRuns(count) }, (_, index) => first + index);
}
