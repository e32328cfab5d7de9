/** What an instance allows with `onFailure: local` while its checks time out, in the simulator. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isAllowed } from '../../support/simulator/check-quota.ts';
import type { HistoryEvent } from '../../support/simulator/history.ts';
import { playHistory } from '../../support/simulator/play-history.ts';

const QUOTA = 6;
const INSTANCES = 3;
/** The instance looks for finished fallbacks between any two requests. */
const PAUSE_MS = 1_500;

describe('rare requests of a client get one share from an instance that is cut off', () => {
  for (const sharing of ['redis', 'leader']) {
    it(`with ${sharing}`, async () => {
      const requests = Array.from({ length: 2 * QUOTA }, (_, i): HistoryEvent => {
        return { at: 5_500 + i * PAUSE_MS, do: 'request', on: 0, client: 0 };
      });
      const played = await playHistory({
        seed: 1,
        instances: INSTANCES,
        delays: { minMs: 0.2, maxMs: 0.4, slowShare: 0, slowMs: 0 },
        ...(sharing === 'redis' ? { nodes: 1 } : { nodes: 0, peers: { settings: {}, loss: 0 } }),
        limits: { limit: { rate: `${QUOTA}/1h`, sharing, onFailure: 'local' } },
        events: [{ at: 5_000, do: 'isolate', all: [0], ms: 60_000 }, ...requests],
        restMs: 200,
      });

      assert.equal(played.requests.filter(isAllowed).length, QUOTA / INSTANCES);
    });
  }
});
