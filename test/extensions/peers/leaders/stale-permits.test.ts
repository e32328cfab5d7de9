/** The permits of a `concurrency` limit after leaders have changed, in the simulator. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isAllowed } from '../../../support/simulator/check-quota.ts';
import type { Disturbance, RequestEvent } from '../../../support/simulator/history.ts';
import { playHistory } from '../../../support/simulator/play-history.ts';

const INSTANCES = 3;
const CLIENTS = 12;
const FAILS_AT = 5_000;
const HEALS_AT = 17_000;
/** The peers have found each other again by now. No `leaseTime` of 30 s has passed yet. */
const JUDGED_AT = HEALS_AT + 4_000;
const SPLIT: Disturbance = { at: FAILS_AT, do: 'isolate', all: [0], ms: HEALS_AT - FAILS_AT };

/** Returns one request of each client. The clients are spread over the instances. */
function requestsAt(at: number, ms: number, shift = 0): RequestEvent[] {
  return Array.from({ length: CLIENTS }, (_, client) => {
    return { at, do: 'request', on: (client + shift) % INSTANCES, client, ms };
  });
}

/** Returns how many of the last requests, one of each client, are allowed. */
async function allowedAtTheEnd(
  sharing: string,
  events: readonly (RequestEvent | Disturbance)[],
  delayMs = 0.2,
) {
  const { requests, problems } = await playHistory({
    seed: 1,
    instances: INSTANCES,
    nodes: 0,
    peers: { settings: { timeout: '250ms' }, loss: 0 },
    delays: { minMs: delayMs, maxMs: 2 * delayMs, slowShare: 0, slowMs: 0 },
    limits: { limit: { algorithm: 'concurrency', max: 1, sharing } },
    events: events.toSorted((a, b) => a.at - b.at),
    restMs: 200,
  });
  assert.deepEqual([...problems], []);
  const lastByClient = new Map(requests.map((request) => [request.client, request]));
  return [...lastByClient.values()].filter(isAllowed).length;
}

for (const sharing of ['random-leaders', 'leader']) {
  describe(`with ${sharing}`, () => {
    const judged = requestsAt(JUDGED_AT, 100, 1);

    it('requests that have ended during a split hold no permits after it', async () => {
      const events = [...requestsAt(FAILS_AT - 500, 9_000), SPLIT, ...judged];
      assert.equal(await allowedAtTheEnd(sharing, events), CLIENTS);
    });

    it('requests that end while a split heals hold no permits after it', async () => {
      const ending = requestsAt(HEALS_AT - 1_000, 0).map((request) => {
        return { ...request, ms: 900 + 150 * request.client };
      });
      assert.equal(await allowedAtTheEnd(sharing, [SPLIT, ...ending, ...judged]), CLIENTS);
    });

    it('requests that outlast a split keep their permits', async () => {
      const events = [...requestsAt(FAILS_AT - 500, 20_000), SPLIT, ...judged];
      assert.equal(await allowedAtTheEnd(sharing, events), 0);
    });

    it('a permit that is granted while a heartbeat is on its way still counts', async () => {
      // The first requests end, so that the instances list their permits. The next requests begin
      // at all moments between two heartbeats.
      const running = requestsAt(FAILS_AT, 2_000).map((request) => {
        return { ...request, at: request.at + 35 * request.client };
      });
      const tooMany = running.map((request) => ({ ...request, at: request.at + 200 }));
      const events = [...requestsAt(FAILS_AT - 1_000, 100), ...running, ...tooMany];
      assert.equal(await allowedAtTheEnd(sharing, events, 30), 0);
    });

    it("a backup's copy does not bring back permits that were released before a crash", async () => {
      const onSurvivors = (request: RequestEvent) => ({ ...request, on: 1 + (request.on % 2) });
      const crash: Disturbance = { at: FAILS_AT, do: 'crash', on: 0, ms: 60_000 };
      const ending = requestsAt(FAILS_AT - 500, 495).map(onSurvivors);
      const events = [...ending, crash, ...judged.map(onSurvivors)];
      assert.equal(await allowedAtTheEnd(sharing, events), CLIENTS);
    });
  });
}
