/**
 * Plays each fault of `reload-faults.ts` once, in a seeded random order: valid and invalid files,
 * files that need a restart, double reloads and busy ports. It also kills, crashes and freezes the
 * two workers, before and during reloads. The long test also plays an instance without workers.
 * After each fault, `reload-faults-checker.ts` checks the instance from outside:
 *
 * - Each worker serves a new visitor with the response and the certificate of the last valid file,
 *   on the original ports.
 * - The instance is ready, and its admin port accepts only the token of the last valid file.
 * - Each line in the log about a reload is true of a saved file. Each worker that was killed or
 *   frozen is logged with the right reason, and no other worker ends.
 * - The metrics have the right result and time of the last reload, and their counts of reloads
 *   match the log.
 *
 * The file watcher also reloads by itself, so a new fault must not depend on the number of reloads.
 * A failure prints the seed, the history and the end of the log. The test takes about 90 seconds,
 * and mostly waits for frozen workers to be replaced.
 */
import { it } from 'node:test';
import { chosenSeed } from '../../support/inputs/random-runs.ts';
import { playFaults } from './reload-faults.ts';

const WORKERS = 2;
const ROUNDS = 1;

it(`an instance survives each fault of reloads and workers, with seed ${chosenSeed}`, () =>
  playFaults(WORKERS, chosenSeed, ROUNDS));
