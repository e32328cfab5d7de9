/** The admin API lists the peers and the leaders. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { startAdminOnly } from '../support/instances/admin-server.ts';

describe('peers', () => {
  it('are empty without a peers block', async () => {
    await using running = await startAdminOnly();
    const reply = await running.call({ path: '/v1/peers' });
    assert.deepEqual(reply.json(), { visibleShare: 1, peers: [], leaders: [] });
  });

  it('have their state, its start, and the leaders', async () => {
    const incarnation = Date.UTC(2026, 10, 23, 18, 0, 0);
    await using running = await startAdminOnly({
      peers: () => ({
        self: { address: '10.1.2.3:7946', incarnation },
        discovery: 'file',
        visibleShare: 0.75,
        isIsolated: false,
        failures: { arePingsUnanswered: false, isAddressTaken: false },
        peers: [
          {
            address: '10.1.2.4:7946',
            incarnation,
            state: 'alive',
            since: incarnation + 1_500,
            clockAheadMs: -20,
          },
          {
            address: '[2001:db8::1]:7946',
            incarnation: Number.MAX_SAFE_INTEGER,
            state: 'dead',
            since: incarnation,
          },
        ],
        leaders: [
          { sharing: 'leader', address: '10.1.2.3:7946', partitions: 34 },
          { sharing: 'leader', address: '10.1.2.4:7946', partitions: 30 },
        ],
      }),
    });
    const reply = await running.call({ path: '/v1/peers' });
    assert.deepEqual(reply.json(), {
      self: { address: '10.1.2.3:7946', incarnation: '2026-11-23T18:00:00.000Z' },
      discovery: 'file',
      visibleShare: 0.75,
      isIsolated: false,
      peers: [
        {
          address: '10.1.2.4:7946',
          incarnation: '2026-11-23T18:00:00.000Z',
          state: 'alive',
          since: '2026-11-23T18:00:01.500Z',
          clockAheadMs: -20,
        },
        {
          address: '[2001:db8::1]:7946',
          incarnation: '1970-01-01T00:00:00.000Z',
          state: 'dead',
          since: '2026-11-23T18:00:00.000Z',
        },
      ],
      leaders: [
        { sharing: 'leader', address: '10.1.2.3:7946', partitions: 34 },
        { sharing: 'leader', address: '10.1.2.4:7946', partitions: 30 },
      ],
    });
  });
});
