/** Checks the targets for waiting and fairness with five simulated instances. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { TIMEOUT_MS } from '../support/simulator/history.ts';
import { playHistory } from '../support/simulator/play-history.ts';
import {
  BATCH_RATE,
  batchHistory,
  goodputOf,
  hasSucceeded,
  lightSuccessOf,
  longestWaitOf,
  mostAllowedWithin,
  OUTAGE_WAIT_MS,
  outageHistory,
  overloadHistory,
  redisCallsOf,
  usedShareOf,
} from '../support/simulator/waiting-loads.ts';
import { checkWaiting } from '../support/simulator/waiting-scenario.ts';

/** A decision arrives up to this long after its charge, and the clock of Redis counts whole ms. */
const JITTER_MS = 2;

function assertAtLeast(actual: number, least: number, what: string): void {
  assert.ok(actual >= least, `${what} is ${actual}, expected at least ${least}`);
}

function assertAtMost(actual: number, most: number, what: string): void {
  assert.ok(actual <= most, `${what} is ${actual}, expected at most ${most}`);
}

for (const [sharing, overload] of [
  ['redis', 'flood'],
  ['leader', 'heavy client'],
] as const) {
  const deployment = { sharing, seed: 1 };

  describe(`five instances with a queue and sharing: ${sharing}`, () => {
    it('serve 600 calls that arrive at once, at the rate of the limit', async () => {
      const played = await playHistory(batchHistory(deployment, 100));

      assert.deepEqual([...played.problems], []);
      assert.equal(played.requests.filter(hasSucceeded).length, 600);
      assertAtMost(mostAllowedWithin(1_000 - JITTER_MS, played), BATCH_RATE, 'the busiest second');
      assertAtLeast(usedShareOf(played), 0.95, 'the used share of the limit');
      assertAtMost(redisCallsOf(played), 6, 'the number of Redis calls for each request');
    });

    it('follow a provider that allows 60% of their calls', async () => {
      const provider = { rate: { count: 0.6 * BATCH_RATE * 10, windowMs: 10_000 } };
      const { requests, problems } = await playHistory(
        batchHistory(deployment, 300, { follow: true }, provider),
      );

      assert.deepEqual([...problems], []);
      assert.ok(requests.every(({ upstreamStatus }) => upstreamStatus !== undefined));
      const rejected = requests.filter((request) => !hasSucceeded(request));
      assertAtLeast(rejected.length, 1, 'the number of 429s');
      assertAtMost(rejected.length / requests.length, 0.05, 'the share of 429s');
    });

    it(`protect light clients from a ${overload}, and keep the workers busy`, async () => {
      const history = overloadHistory(deployment, overload, { wait: '2s', fair: 'ip' });
      const played = await playHistory(history);

      assert.deepEqual([...played.problems], []);
      assertAtLeast(lightSuccessOf(played), 0.99, 'the share of successful light requests');
      assertAtLeast(goodputOf(played), 0.9, 'the goodput');
    });

    for (const onFailure of ['local', 'deny'] as const) {
      it(`keep the bound and the deadline without the store (${onFailure})`, async () => {
        const history = outageHistory(deployment, onFailure);
        const played = await playHistory(history);

        assert.ok(played.requests.some(({ fallbacks }) => fallbacks.size > 0));
        assert.deepEqual(checkWaiting(history, played), []);
        assertAtMost(longestWaitOf(played), OUTAGE_WAIT_MS + TIMEOUT_MS, 'the longest wait');
      });
    }
  });
}
