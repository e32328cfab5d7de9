/**
 * `GET /v1/top?fleet=true` on real instances: the sums of all, missing instances, and a Redis
 * failure.
 */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Snapshot } from '../../../../src/extensions/dashboard/snapshot/snapshot-schema.ts';
import { hashText } from '../../../../src/request/keys/key-hash.ts';
import { startAsChildProcess } from '../../../support/instances/gateway-process.ts';
import { fleetConfig, startRedisFleet } from '../../../support/instances/redis-fleet.ts';
import { startRedis } from '../../../support/servers/redis.ts';
import { startUpstream } from '../../../support/stand-ins/upstream.ts';
import { eventually } from '../../../support/time/eventually.ts';

interface Top {
  readonly requested: readonly { readonly key: string; readonly count: number }[];
  readonly denied: readonly {
    readonly key: string;
    readonly count: number;
    readonly since?: string;
  }[];
  readonly fleet: {
    readonly instances: readonly { readonly id: string }[];
    readonly missing: readonly string[];
  };
}

describe('the busiest keys of all instances', () => {
  it('are exact sums; a crashed instance is missing until it expires; no Redis: 503', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream();
    const options = {
      redisUrl: redis.url,
      upstream: upstream.url,
      limit: { rate: '10/1h' },
      gateways: 2,
    };
    await using fleet = await startRedisFleet(options);
    await using last = await startAsChildProcess({ config: fleetConfig(options) });
    const [first] = fleet.gateways;
    assert.ok(first !== undefined);
    const ask = async (): Promise<Response> =>
      fetch(`${first.adminUrl}/v1/top?limit=fleet&fleet=true`);
    const top = async (): Promise<Top> => (await (await ask()).json()) as Top;
    const offeredFrom = Date.now();
    await fleet.offer(30, 'alice');
    const offeredUntil = Date.now();
    const whole = await eventually('all three', async () => {
      const found = await top();
      return found.fleet.instances.length === 3 ? found : undefined;
    });
    assert.deepEqual(whole.requested, [{ key: hashText('alice'), count: 60, error: 0 }]);
    const [{ since = '', ...denied } = {}, ...others] = whole.denied;
    assert.deepEqual(
      [denied, others],
      [{ key: hashText('alice'), count: 50, error: 0, routes: ['route-1'] }, []],
    );
    assert.ok(Date.parse(since) >= offeredFrom && Date.parse(since) <= offeredUntil, since);
    assert.deepEqual(whole.fleet.missing, []);
    await eventually('the traffic of all three', async () => {
      const response = await fetch(`${last.adminUrl}/v1/snapshot`);
      const { traffic, limits } = (await response.json()) as Snapshot;
      const busy = limits[0]?.traffic?.byInstance?.filter((each) => each.deniedPerSecond > 0);
      return traffic.scope === 'all' && traffic.instances === 3 && busy?.length === 2;
    });
    await last.kill9();
    await eventually('it is missed', async () => (await top()).fleet.missing.length === 1);
    await eventually('it is gone', async () => {
      const { fleet: now } = await top();
      return now.instances.length === 2 && now.missing.length === 0;
    });
    await redis.kill9();
    await eventually('503', async () => (await ask()).status === 503);
  });
});
