/**
 * The long version of `honest-traffic.system-test.ts`, with several seeds. It takes about five
 * minutes:
 *
 *     SLUICE_SEED=100 SLUICE_RUNS=1 npx node --test test/proxy/faults/honest-traffic.long-test.ts
 */
import { it } from 'node:test';
import { randomSeeds } from '../../support/inputs/random-runs.ts';
import { HONEST_TRANSPORTS, playHonestTraffic } from './honest-traffic.ts';

const STEPS = 150;

for (const seed of randomSeeds(3)) {
  for (const transport of HONEST_TRANSPORTS) {
    it(`honest transfers arrive whole, with ${transport} and seed ${seed}`, async (t) => {
      t.diagnostic(await playHonestTraffic(transport, seed, STEPS));
    });
  }
}
