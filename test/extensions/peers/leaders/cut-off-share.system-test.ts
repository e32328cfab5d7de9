/** What an instance allows with `onFailure: local` while it is cut off, in the simulator. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { HistoryEvent } from '../../../support/simulator/history.ts';
import { playHistory } from '../../../support/simulator/play-history.ts';

const QUOTA = 12;
const INSTANCES = 3;
const CUT_OFF = { at: 10_000, do: 'isolate', all: [0], ms: 60_000 } satisfies HistoryEvent;

/** Returns requests of one client to the first instance, from the time `from` on. */
function requestsFrom(from: number, count = 2 * QUOTA): HistoryEvent[] {
  return Array.from({ length: count }, (_, i) => {
    return { at: from + 100 * i, do: 'request', on: 0, client: 0 };
  });
}

/** Returns how many requests are allowed if the client sends twice its quota after `earlier`. */
async function allowedFrom(from: number, earlier: HistoryEvent[]): Promise<number> {
  const events = [...earlier, ...requestsFrom(from)];
  const { requests } = await playHistory({
    seed: 1,
    instances: INSTANCES,
    nodes: 0,
    delays: { minMs: 0.2, maxMs: 0.4, slowShare: 0, slowMs: 0 },
    peers: { settings: {}, loss: 0 },
    limits: { limit: { rate: `${QUOTA}/1h`, sharing: 'leader', onFailure: 'local' } },
    events,
    restMs: 500,
  });
  return requests.filter(({ decision }) => decision && !decision.response).length;
}

describe('with leader, an instance that is cut off allows its share', () => {
  it('after it has declared its peers dead', async () => {
    assert.equal(await allowedFrom(30_000, [CUT_OFF]), QUOTA / INSTANCES);
  });

  for (const from of [16_000, 30_000]) {
    it(`if it has started while cut off, at ${from} ms`, async () => {
      const restart: HistoryEvent = { at: 11_000, do: 'crash', on: 0, ms: 1_000 };
      assert.equal(await allowedFrom(from, [CUT_OFF, restart]), QUOTA / INSTANCES);
    });
  }

  it('of the instances that are not known to have stopped', async () => {
    const crash: HistoryEvent = { at: 2_000, do: 'crash', on: 2, ms: 60_000 };
    assert.equal(await allowedFrom(30_000, [crash, CUT_OFF]), QUOTA / (INSTANCES - 1));
  });
});

describe('with leader, an instance that reaches the leader of a key and loses it again', () => {
  const SHARE = QUOTA / INSTANCES;

  /** Returns how many requests are allowed in two splits, of which the first ends at 20 s. */
  function allowedInTwoSplits(firstRequests: number, secondAt: number): Promise<number> {
    return allowedFrom(secondAt + 1_000, [
      { ...CUT_OFF, ms: 10_000 },
      ...requestsFrom(17_000, firstRequests),
      { ...CUT_OFF, at: secondAt },
    ]);
  }

  for (const secondAt of [26_000, 45_000]) {
    it(`gets a share of the remaining quota, at ${secondAt} ms`, async () => {
      // The lot decides whether a share that is not a whole number is rounded up.
      const secondShare = (QUOTA - SHARE) / INSTANCES;
      const allowed = (await allowedInTwoSplits(SHARE, secondAt)) - SHARE;
      assert.ok([Math.floor(secondShare), Math.ceil(secondShare)].includes(allowed), `${allowed}`);
    });
  }
});
