/** A short bad day, which has each fault once, with a fixed seed. */
import { describe, it } from 'node:test';
import { chosenSeed } from '../../support/inputs/random-runs.ts';
import { playBadDay, WORKER_COUNTS } from './reload-faults.ts';

const ROUNDS = 1;

describe('an instance survives an operator’s bad day', { concurrency: true }, () => {
  for (const workers of WORKER_COUNTS) {
    it(`with workers: ${workers} and seed ${chosenSeed}`, () =>
      playBadDay(workers, chosenSeed, ROUNDS));
  }
});
