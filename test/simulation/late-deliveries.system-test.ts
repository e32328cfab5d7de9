/** The network holds up the requests of an outage on their way to Redis, until their month ends. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { isAllowed } from '../support/simulator/check-quota.ts';
import type { History, HistoryEvent } from '../support/simulator/history.ts';
import { playHistory } from '../support/simulator/play-history.ts';

const MONTH_ENDS_AT = 10_000;
const RATE = '100/1mo';

function requests(count: number, from: number, client = 0): HistoryEvent[] {
  return Array.from({ length: count }, (_, i) => ({
    at: from + i,
    do: 'request',
    on: i % 3,
    client,
  }));
}

function historyWith(outageMs: number): History {
  return {
    seed: 1,
    instances: 3,
    nodes: 1,
    delays: { minMs: 0.1, maxMs: 0.5, slowShare: 0, slowMs: 0 },
    redis: { timeout: '250ms' },
    epoch: Date.UTC(2030, 1, 1) - MONTH_ENDS_AT,
    // The clients are IP addresses, which have usage only if an override matches them.
    limits: { a: { rate: RATE, overrides: [{ key: '0.0.0.0/0', rate: RATE }] } },
    events: [
      { at: 4_000, do: 'redis crashes', node: 0, ms: outageMs, losesData: false },
      ...requests(3, 4_500, 1),
      ...requests(60, 8_100),
      { at: 8_200, do: 'partition', on: 0, node: 0, ms: 2_500 },
      // Another instance begins the new month before the delivery arrives.
      { at: MONTH_ENDS_AT + 300, do: 'request', on: 1, client: 0 },
      ...requests(99, 16_000),
      { at: 22_000, do: 'read usage', on: 0, limit: 'a' },
    ],
    restMs: 1_000,
  };
}

describe('the requests of an outage at the end of a month', () => {
  // Each instance reconnects at its own time, so not every outage leaves a delivery on its way.
  for (const outageMs of [2_600, 3_200]) {
    it(`are billed, and use no quota of the next month, after ${outageMs} ms`, async () => {
      const played = await playHistory(historyWith(outageMs));
      const ofClient = played.requests.filter(({ client }) => client === 0);

      assert.equal(ofClient.filter(isAllowed).length, 60 + 100);
      const billed = played.usage?.rows.map(([, units]) => units).sort((a, b) => a - b);
      assert.deepEqual(billed, [3, 60, 100]);
    });
  }
});
