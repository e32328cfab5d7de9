/** Long bad days, with several seeds. They run at the same time, because they mostly wait. */
import { describe, it } from 'node:test';
import { randomSeeds } from '../../support/inputs/random-runs.ts';
import { playBadDay, WORKER_COUNTS } from './reload-faults.ts';

const ROUNDS = 4;

describe('an instance survives an operator’s long bad day', { concurrency: true }, () => {
  for (const seed of randomSeeds(3)) {
    for (const workers of WORKER_COUNTS) {
      it(`with workers: ${workers} and seed ${seed}`, () => playBadDay(workers, seed, ROUNDS));
    }
  }
});
