/** The traffic in `GET /v1/snapshot` of real instances that share a limit without Redis. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { sum } from '../../../src/admin/quantiles.ts';
import type { Snapshot } from '../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import type { PeerInstance } from '../../support/instances/peer-fleet.ts';
import { callAdmin, startPeerFleet } from '../../support/instances/peer-fleet.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const LIMIT = 5;
/** Rates are rounded to thousandths. */
const ROUNDING = 0.01;

async function send({ gateway }: PeerInstance, requests: number): Promise<void> {
  for (let i = 0; i < requests; i++) {
    const response = await fetch(`${gateway.url}/alone`, { headers: { 'x-api-key': 'alice' } });
    await response.arrayBuffer();
  }
}

describe('the traffic of peers', () => {
  it('is the sum of all instances, each of which counts once with its workers', async () => {
    await using upstream = await startUpstream();
    await using fleet = await startPeerFleet({
      sharing: 'random-leaders',
      limit: { rate: `${LIMIT}/1d` },
      upstream: upstream.url,
      instances: 3,
      processes: [1],
      readyWithin: 90_000,
      moreOf: (instance) => (instance === 1 ? { workers: 2 } : {}),
    });
    await fleet.together();
    const [idle, withWorkers, single] = fleet.instances;
    assert.ok(idle !== undefined && withWorkers !== undefined && single !== undefined);

    await Promise.all([send(withWorkers, 3 * LIMIT), send(single, 4 * LIMIT)]);

    // Rates depend on the age of an instance, but their ratios do not.
    const { traffic, shares } = await eventually('all requests are reported', async () => {
      const response = await callAdmin(idle, 'GET', '/v1/snapshot');
      const { traffic, limits } = (await response.json()) as Snapshot;
      const shares = limits.find(({ name }) => name === 'alone')?.traffic?.byInstance ?? [];
      const deniesTimes = (instance: PeerInstance, times: number): boolean => {
        const share = shares.find(({ id }) => id === instance.peerAddress);
        if (share === undefined) return false;
        return Math.abs(share.deniedPerSecond / share.allowedPerSecond - times) < 0.1;
      };
      return deniesTimes(withWorkers, 2) && deniesTimes(single, 3)
        ? { traffic, shares }
        : undefined;
    });

    assert.deepEqual([traffic.scope, traffic.instances, traffic.knownInstances], ['all', 3, 3]);
    const allowed = sum(shares.map((share) => share.allowedPerSecond));
    const denied = sum(shares.map((share) => share.deniedPerSecond));
    assert.ok(Math.abs(traffic.perSecond.successful - allowed) < ROUNDING);
    assert.ok(Math.abs(traffic.perSecond.throttled - denied) < ROUNDING);
  });
});
