/** An instance that wakes up from a pause receives several seconds of its peers' counts at once. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isAllowed } from '../../../support/simulator/check-quota.ts';
import { DELAYS } from '../../../support/simulator/draw-quota.ts';
import type { HistoryEvent } from '../../../support/simulator/history.ts';
import type { PlayedRequest } from '../../../support/simulator/play-history.ts';
import { playHistory } from '../../../support/simulator/play-history.ts';

const INSTANCES = 4;
const START_AT = 3_000;
const PAUSE_AT = 4_000;
const WAKE_AT = 8_000;
const END_AT = 10_000;

/**
 * Sends 79 requests per second against a limit of 100 per second, and `afterwards` from the end of
 * the pause of instance 0. A load balancer avoids that instance during the pause.
 */
async function play(settings: object, afterwards: number): Promise<readonly PlayedRequest[]> {
  const events: HistoryEvent[] = [
    { at: PAUSE_AT, do: 'pause', on: 0, ms: WAKE_AT - PAUSE_AT },
    // This request waits in a socket, and is decided before the counts of the peers are merged.
    { at: PAUSE_AT + 1, do: 'request', on: 0, client: 0 },
  ];
  for (let at = START_AT, i = 0; at < END_AT; at += 1_000 / (at < WAKE_AT ? 79 : afterwards), i++) {
    const isPaused = at >= PAUSE_AT && at < WAKE_AT;
    const on = isPaused ? 1 + (i % (INSTANCES - 1)) : i % INSTANCES;
    events.push({ at: Math.floor(at), do: 'request', on, client: 0 });
  }

  const { requests, problems } = await playHistory({
    seed: 1,
    instances: INSTANCES,
    nodes: 0,
    delays: DELAYS,
    peers: { settings: {}, loss: 0, transport: 'tcp' },
    limits: { a: { rate: '100/1s', ban: { for: '1m', after: 3 }, ...settings } },
    events: events.sort((a, b) => a.at - b.at),
    restMs: 100,
  });
  assert.deepEqual([...problems], []);
  return requests;
}

for (const sharing of ['mesh', 'gossip']) {
  for (const algorithm of ['sliding-window', 'token-bucket']) {
    describe(`after a pause, with ${sharing} and ${algorithm}`, () => {
      it('a client within its limit is not denied', async () => {
        const requests = await play({ sharing, algorithm }, 79);

        assert.equal(requests.filter((request) => !isAllowed(request)).length, 0);
      });

      it('a client that begins to flood the fleet is banned within a second', async () => {
        const requests = await play({ sharing, algorithm }, 300);

        const lastAllowedAt = requests.findLast(isAllowed)?.sentAt ?? 0;
        assert.ok(lastAllowedAt >= WAKE_AT && lastAllowedAt < WAKE_AT + 1_000, `${lastAllowedAt}`);
      });
    });
  }
}
