/** Refunds that have waited for a node during an outage, in the simulator. */
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { isAllowed } from '../../support/simulator/check-quota.ts';
import type { HistoryEvent } from '../../support/simulator/history.ts';
import { TIMEOUT_MS } from '../../support/simulator/history.ts';
import { playHistory } from '../../support/simulator/play-history.ts';

const INSTANCES = 3;
const CLIENTS = 1_500;
/** With a Redis that is 40 times as slow, these refunds take as long as 60,000 real refunds. */
const SERVICE_TIME_SCALE = 40;
const FAILS_AT = 20_000;
const RETURNS_AT = 24_000;
const DRAINED_AT = 60_000;

it('the refunds of an outage all arrive, and make no check time out afterwards', async () => {
  const request = (at: number, client: number, ms = 0, units?: number): HistoryEvent => {
    return { at, do: 'request', on: client % INSTANCES, client, ms, ...(units === 0 && { units }) };
  };
  // Each client reserves its whole quota. Its request ends in the outage, and has used nothing.
  const reserving = Array.from({ length: CLIENTS }, (_, client) => {
    const at = 1_000 + 10 * client;
    return request(at, client, RETURNS_AT - 1_000 - at, 0);
  });
  const visitors = Array.from({ length: 60 }, (_, i) => request(RETURNS_AT + 100 * i, CLIENTS + i));
  const again = reserving.map((_, client) => request(DRAINED_AT + 10 * client, client));

  const { requests, problems } = await playHistory({
    seed: 1,
    instances: INSTANCES,
    nodes: 1,
    serviceTimeScale: SERVICE_TIME_SCALE,
    delays: { minMs: 0.2, maxMs: 0.4, slowShare: 0, slowMs: 0 },
    limits: { limit: { rate: '1/1h', onFailure: 'allow' } },
    events: [
      ...reserving,
      { at: FAILS_AT, do: 'redis crashes', node: 0, ms: RETURNS_AT - FAILS_AT, losesData: false },
      ...visitors,
      ...again,
    ],
    restMs: 200,
  });

  assert.deepEqual([...problems], []);
  const ofVisitors = requests.slice(CLIENTS, -CLIENTS);
  const timedOut = ofVisitors.filter(({ sentAt, decidedAt }) => decidedAt - sentAt >= TIMEOUT_MS);
  assert.equal(timedOut.length, 0);
  assert.equal(requests.slice(-CLIENTS).filter(isAllowed).length, CLIENTS);
});
