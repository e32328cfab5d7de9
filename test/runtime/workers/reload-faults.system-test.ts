/** Plays each fault of `reload-faults.ts` once, with a fixed seed. */
import { describe, it } from 'node:test';
import { chosenSeed } from '../../support/inputs/random-runs.ts';
import { playFaults, WORKER_COUNTS } from './reload-faults.ts';

const ROUNDS = 1;

describe('an instance survives each fault of reloads and workers', { concurrency: true }, () => {
  for (const workers of WORKER_COUNTS) {
    it(`with workers: ${workers} and seed ${chosenSeed}`, () =>
      playFaults(workers, chosenSeed, ROUNDS));
  }
});
