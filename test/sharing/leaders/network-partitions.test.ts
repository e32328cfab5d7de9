/** What `leader` allows with `onFailure: deny` while the network is split, in the simulator. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isAllowed } from '../../../tools/lab/simulation/check-quota.ts';
import type { HistoryEvent } from '../../../tools/lab/simulation/history.ts';
import { playHistory } from '../../../tools/lab/simulation/play-history.ts';

const QUOTA = 6;
const CLIENTS = 30;
const SPLIT = { at: 5_000, ms: 30_000 };
const HEALED_AT = SPLIT.at + SPLIT.ms + 15_000;

/** From the time `at` on, each client sends `count` requests to the instances `to` in turn. */
function requestsOf(at: number, count: number, to: readonly number[]): HistoryEvent[] {
  return Array.from({ length: count * CLIENTS }, (_, i): HistoryEvent => {
    const on = to[Math.floor(i / CLIENTS) % to.length] as number;
    return { at: at + 2 * i, do: 'request', on, client: i % CLIENTS };
  });
}

async function assertExactQuota(instances: number, events: readonly HistoryEvent[]): Promise<void> {
  const { requests, problems } = await playHistory({
    seed: 1,
    instances,
    nodes: 0,
    delays: { minMs: 0.2, maxMs: 0.4, slowShare: 0, slowMs: 0 },
    peers: { settings: {}, loss: 0 },
    limits: { limit: { rate: `${QUOTA}/1h`, sharing: 'leader', onFailure: 'deny' } },
    events: events.toSorted((a, b) => a.at - b.at),
    restMs: 200,
  });

  assert.deepEqual([...problems], []);
  const allowed = Map.groupBy(requests.filter(isAllowed), ({ client }) => client);
  const counts = Array.from(allowed.values(), ({ length }) => length);
  assert.deepEqual(counts, new Array(CLIENTS).fill(QUOTA));
}

describe('leader allows exactly the quota', () => {
  it('if the leader and the copy of some keys are cut off together', async () => {
    await assertExactQuota(5, [
      ...requestsOf(3_000, QUOTA / 2, [0]),
      { ...SPLIT, do: 'isolate', all: [0, 1] },
      ...requestsOf(25_000, QUOTA, [2, 3, 4]),
      ...requestsOf(HEALED_AT, QUOTA, [0, 1, 2, 3, 4]),
    ]);
  });

  it('if clients reach a leader that is cut off, but still registered', async () => {
    await assertExactQuota(3, [
      { ...SPLIT, do: 'isolate', all: [0] },
      ...requestsOf(SPLIT.at + 400, QUOTA, [0]),
      ...requestsOf(25_000, QUOTA + 2, [1, 2]),
    ]);
  });

  const brokenLinks = {
    'no peer can send to one instance': { from: [1, 2], to: [0] },
    'one instance can send to no peer': { from: [0], to: [1, 2] },
  };
  for (const [name, links] of Object.entries(brokenLinks)) {
    it(`on all keys, if ${name}`, async () => {
      await assertExactQuota(3, [
        ...requestsOf(3_000, QUOTA / 2, [0]),
        { ...SPLIT, ...links, do: 'one-way partition' },
        ...requestsOf(25_000, QUOTA, [1, 2]),
      ]);
    });
  }

  it('on all keys, if the link between two instances is broken', async () => {
    await assertExactQuota(3, [
      ...requestsOf(3_000, QUOTA / 2, [0]),
      { ...SPLIT, do: 'one-way partition', from: [0], to: [1] },
      { ...SPLIT, do: 'one-way partition', from: [1], to: [0] },
      ...requestsOf(25_000, QUOTA, [0, 2]),
    ]);
  });
});
