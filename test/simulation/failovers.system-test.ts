/**
 * Plays the worst cases of a Redis Cluster that docs/concepts/guarantees.md publishes. Random
 * histories rarely reach them, so these tests show that a client can reach the bounds.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { checkFailover } from '../support/simulator/check-failover.ts';
import { isAllowed } from '../support/simulator/check-quota.ts';
import { CLIENTS, EPOCH, NODES } from '../support/simulator/draw-failover.ts';
import { DELAYS } from '../support/simulator/draw-quota.ts';
import type { History, HistoryEvent } from '../support/simulator/history.ts';
import { playHistory } from '../support/simulator/play-history.ts';

const LIMIT = 120;
const OUTAGE = { at: 4_000, ms: 6_000 };
const CRASH = { ...OUTAGE, do: 'takeover', node: 0, after: 'crash', lag: 0 } as const;

/** Returns twice the limit in requests, which go to these instances in turn. */
function flood(from: number, instances: readonly number[]): readonly HistoryEvent[] {
  const rounds = Array.from({ length: (2 * LIMIT) / instances.length }, () => instances);
  return rounds.flat().map((on, i) => {
    return { at: from + 2 * i, do: 'request', on, client: CLIENTS.movingFlood };
  });
}

/** Plays a history that must keep the published bounds, and counts the allowed requests. */
async function allowedOf(instances: number, events: readonly HistoryEvent[]): Promise<number> {
  const history: History = {
    seed: 1,
    instances,
    nodes: NODES,
    delays: DELAYS,
    epoch: EPOCH,
    limits: { a: { rate: `${LIMIT}/1h`, cost: 'header:x-cost' } },
    events: events.toSorted((a, b) => a.at - b.at),
    restMs: 100,
  };
  const played = await playHistory(history);
  assert.deepEqual(checkFailover(history, played), []);
  return played.requests.filter(isAllowed).length;
}

describe('a flood in a Redis Cluster', () => {
  it('gets its limit once if it begins in a failover, and continues after it', async () => {
    const all = [0, 1, 2];
    const events = [CRASH, ...flood(5_000, all), ...flood(14_000, all)];
    assert.equal(await allowedOf(3, events), LIMIT);
  });

  it('gets its limit once if the replica has the watermark, but not the last charges', async () => {
    const request = { do: 'request', on: 0, client: CLIENTS.movingFlood } as const;
    const events = [
      { ...request, at: 3_400 },
      { ...request, at: 3_490, cost: LIMIT - 1 },
      { ...CRASH, at: 3_500, lag: 20 },
      ...flood(14_000, [1]),
    ];
    // Only the new run ID tells the first instance to restore its count.
    assert.equal(await allowedOf(3, events), 2);
  });

  it('gets its limit twice if it moves to an instance that does not know it', async () => {
    const events = [...flood(2_000, [0]), CRASH, ...flood(5_000, [1]), ...flood(14_000, [2])];
    assert.equal(await allowedOf(3, events), 2 * LIMIT);
  });

  it('gets its limit twice if one instance is cut off from its primary', async () => {
    const partition = { ...OUTAGE, do: 'partition', on: 0, node: 0 } as const;
    const events = [partition, ...flood(5_000, [1]), ...flood(6_000, [0])];
    assert.equal(await allowedOf(3, events), 2 * LIMIT);
  });

  for (const instances of [3, 12]) {
    it(`also gets a share from each isolated instance, in a fleet of ${instances}`, async () => {
      const isolated = Array.from({ length: instances - 2 }, (_, i) => i + 2);
      const allowed = await allowedOf(instances, [
        ...flood(2_000, [0]),
        CRASH,
        { ...OUTAGE, do: 'isolate', all: isolated },
        ...flood(5_000, [1]),
        ...flood(7_000, isolated),
      ]);
      assert.equal(allowed, 2 * LIMIT + (isolated.length * LIMIT) / instances);
    });
  }
});
