/**
 * The long version of `reload-faults.system-test.ts` plays each fault four times, with three seeds.
 * The seeds run at the same time, because they mostly wait. To try other seeds:
 *
 *     SLUICE_SEED=100 SLUICE_RUNS=1 npx node --test test/runtime/workers/reload-faults.long-test.ts
 */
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
