/** Plays each fault four times, with three seeds. The seeds overlap, because they mostly wait. */
import { describe, it } from 'node:test';
import { randomSeeds } from '../../support/inputs/random-runs.ts';
import { playFaults, WORKER_COUNTS } from './reload-faults.ts';

const ROUNDS = 4;

describe('an instance survives many faults of reloads and workers', { concurrency: true }, () => {
  for (const seed of randomSeeds(3)) {
    for (const workers of WORKER_COUNTS) {
      it(`with workers: ${workers} and seed ${seed}`, () => playFaults(workers, seed, ROUNDS));
    }
  }
});
