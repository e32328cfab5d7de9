/** What `leader` allows with `onFailure: deny` while the network is split, in the simulator. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isAllowed } from '../../../support/simulator/check-quota.ts';
import type { HistoryEvent } from '../../../support/simulator/history.ts';
import { playHistory } from '../../../support/simulator/play-history.ts';

const QUOTA = 6;
const CLIENTS = 30;
const SPLIT = { at: 5_000, ms: 30_000 };
const HEALED_AT = SPLIT.at + SPLIT.ms + 15_000;

/**
 * From the time `at` on, each client sends `count` requests to the instances `to` in round-robin
 * order.
 */
function requestsOf(at: number, count: number, to: readonly number[]): HistoryEvent[] {
  return Array.from({ length: count * CLIENTS }, (_, i): HistoryEvent => {
    const on = to[Math.floor(i / CLIENTS) % to.length] as number;
    return { at: at + 2 * i, do: 'request', on, client: i % CLIENTS };
  });
}

/** Returns how many requests were allowed, for each client that had any allowed. */
async function allowedCounts(
  instances: number,
  events: readonly HistoryEvent[],
): Promise<readonly number[]> {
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
  return Array.from(allowed.values(), ({ length }) => length);
}

async function assertExactQuota(instances: number, events: readonly HistoryEvent[]): Promise<void> {
  assert.deepEqual(await allowedCounts(instances, events), new Array(CLIENTS).fill(QUOTA));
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

  // Instance 0 has the lowest address, and is not in a minority in any of these fleets.
  const partlyReachable = {
    'two of three peers cannot send to one instance': { instances: 4, from: [1, 2], to: [0] },
    'two of five peers cannot send to one instance': { instances: 6, from: [1, 2], to: [0] },
    'one instance cannot send to two of four peers': { instances: 5, from: [0], to: [1, 2] },
  };
  for (const [name, { instances, ...links }] of Object.entries(partlyReachable)) {
    it(`on all keys after 15 seconds, if ${name}`, async () => {
      await assertExactQuota(instances, [
        ...requestsOf(3_000, QUOTA / 2, [0]),
        { ...SPLIT, ...links, do: 'one-way partition' },
        ...requestsOf(SPLIT.at + 15_000, QUOTA, [1, 2]),
      ]);
    });
  }

  it('on all keys, if the links of one instance break one after the other', async () => {
    await assertExactQuota(5, [
      ...requestsOf(3_000, QUOTA / 2, [0]),
      { at: 5_000, ms: 40_000, do: 'one-way partition', from: [1], to: [0] },
      { at: 20_000, ms: 25_000, do: 'one-way partition', from: [2], to: [0] },
      ...requestsOf(35_000, QUOTA, [1, 2]),
    ]);
  });

  it('on all keys, if the link between two instances is broken', async () => {
    await assertExactQuota(3, [
      ...requestsOf(3_000, QUOTA / 2, [0]),
      { ...SPLIT, do: 'one-way partition', from: [0], to: [1] },
      { ...SPLIT, do: 'one-way partition', from: [1], to: [0] },
      ...requestsOf(25_000, QUOTA, [0, 2]),
    ]);
  });
});

describe('leader behind firewalls that reject', () => {
  function firewallsBetween(sides: readonly (readonly number[])[]): HistoryEvent[] {
    return sides.map((from) => {
      const to = sides.filter((side) => side !== from).flat();
      return { ...SPLIT, do: 'one-way partition', from, to, rejects: true };
    });
  }

  const splits = {
    'two instances': [[0], [1]],
    'all instances': [[0], [1], [2]],
    'two instances and three': [
      [0, 1],
      [2, 3, 4],
    ],
  };
  for (const [name, sides] of Object.entries(splits)) {
    it(`allows exactly the quota if they separate ${name}`, async () => {
      const all = sides.flat();
      await assertExactQuota(all.length, [
        ...requestsOf(3_000, QUOTA / 2, [0]),
        ...firewallsBetween(sides),
        ...requestsOf(SPLIT.at + 3_000, QUOTA, all),
        ...requestsOf(25_000, 2 * QUOTA, all),
        ...requestsOf(HEALED_AT, QUOTA, all),
      ]);
    });
  }

  it('leads again after it has withdrawn, if the other side crashes', async () => {
    await assertExactQuota(2, [
      ...firewallsBetween([[0], [1]]),
      { at: 16_000, do: 'crash', on: 0, ms: 15_000 },
      ...requestsOf(26_000, QUOTA + 1, [1]),
    ]);
  });
});

describe('leader decides on all keys', () => {
  for (const [kind, afterMs] of [
    ['crash', 7_000],
    ['stop', 200],
  ] as const) {
    it(`${afterMs} ms after a ${kind}`, async () => {
      await assertExactQuota(2, [
        ...requestsOf(3_000, QUOTA / 2, [0]),
        { at: 5_000, do: kind, on: 0, ms: 10_000 },
        ...requestsOf(5_000 + afterMs, QUOTA, [1]),
      ]);
    });
  }
});

it('leader keeps deciding within the quota if each instance has two broken links', async () => {
  const ring = [0, 1, 2, 3, 4].map((on): HistoryEvent => {
    return { ...SPLIT, do: 'one-way partition', from: [on], to: [(on + 1) % 5] };
  });
  const counts = await allowedCounts(5, [...ring, ...requestsOf(25_000, QUOTA + 2, [0])]);

  assert.equal(Math.max(...counts), QUOTA);
});
