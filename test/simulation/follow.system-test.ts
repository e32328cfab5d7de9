/** Checks that `follow` finds the rate of a provider that allows 60% of the configured one. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { playHistory } from '../support/simulator/play-history.ts';
import type { UpstreamRate } from '../support/simulator/upstream.ts';
import { BATCH_RATE, batchHistory, hasSucceeded } from '../support/simulator/waiting-loads.ts';

const ALLOWED_RATE = 0.6 * BATCH_RATE;
const LIMIT = { algorithm: 'token-bucket', burst: 5, follow: true, wait: '5m' };

/** Resolves with the calls of a batch that is spread evenly over the instances. */
async function play(instances: number, callsOfEach: number, provider: Partial<UpstreamRate>) {
  const rate = { count: ALLOWED_RATE, windowMs: 1_000, ...provider };
  const history = batchHistory({ sharing: 'redis', seed: 1, instances }, callsOfEach, LIMIT, {
    rate,
  });
  const events = history.events.map((event, i) => ({ ...event, on: i % instances }));
  const { requests, problems } = await playHistory({ ...history, events });

  assert.deepEqual([...problems], []);
  assert.ok(requests.every(({ upstreamStatus }) => upstreamStatus !== undefined));
  return requests;
}

for (const [instances, algorithm, header] of [
  [1, 'fixed-window', 'retry-after'],
  [3, 'fixed-window', 'retry-after-ms'],
  [5, 'fixed-window', 'none'],
  [5, 'token-bucket', 'retry-after'],
  [1, 'token-bucket', 'retry-after-ms'],
  [3, 'token-bucket', 'none'],
] as const) {
  it(`follows a ${algorithm} with ${instances} instances (header: ${header})`, async () => {
    const requests = await play(instances, 100, { algorithm, header });
    const times = requests.filter(hasSucceeded).map(({ decidedAt }) => decidedAt);
    const seconds = (Math.max(...times) - Math.min(...times)) / 1_000;
    const rejected = 1 - times.length / requests.length;
    const used = times.length / (ALLOWED_RATE * seconds);

    assert.ok(rejected > 0 && rejected <= 0.05, `the share of 429s is ${rejected}`);
    assert.ok(used >= 0.6, `the used share of the capacity is ${used}`);
  });
}

it('returns to the configured rate when the provider allows it again', async () => {
  const endsAt = 15_000;
  const requests = await play(3, 800, { endsAt });
  const last = requests.filter(({ decidedAt }) => decidedAt >= 80_000 && decidedAt < 85_000);

  assert.ok(last.length >= 0.95 * 5 * BATCH_RATE, `${last.length} calls in five seconds`);
});
