/** What an instance allows with `onFailure: local` while it is cut off, in the simulator. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { HistoryEvent } from '../../../tools/lab/simulation/history.ts';
import { playHistory } from '../../../tools/lab/simulation/play-history.ts';

const QUOTA = 12;
const INSTANCES = 3;
const CUT_OFF: HistoryEvent = { at: 10_000, do: 'isolate', all: [0], ms: 60_000 };

/** Returns how many requests the first instance allows a new client, from the time `from` on. */
async function allowedFrom(from: number, disturbances: HistoryEvent[]): Promise<number> {
  const events = [...disturbances];
  for (let i = 0; i < 2 * QUOTA; i++) {
    events.push({ at: from + 100 * i, do: 'request', on: 0, client: 0 });
  }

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
