/** `lease: auto` through whole instances. */
import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { metric } from '../../support/instances/metrics.ts';
import { count, startRedisFleet } from '../../support/instances/redis-fleet.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { ENDLESS } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';

describe('instances with leases', () => {
  let redis: Redis;
  let upstream: Upstream;
  before(async () => {
    redis = await startRedis();
    upstream = await startUpstream();
  });
  after(async () => {
    await upstream[Symbol.asyncDispose]();
    await redis.stop();
  });

  it('together stay within the limit, partly from memory, and charge Redis correctly', async () => {
    const limit = { rate: `2000/${ENDLESS}`, algorithm: 'fixed-window', lease: 'auto' };
    await using fleet = await startRedisFleet({
      redisUrl: redis.url,
      upstream: upstream.url,
      limit,
      gateways: 2,
    });
    let allowed = 0;
    const offer = async (requests: number): Promise<void> => {
      allowed += count(await fleet.offer(requests, 'hot'), 200);
    };
    await offer(700);
    assert.equal(allowed, 1_400);
    const sum = async (pattern: RegExp): Promise<number> => {
      const values = await Promise.all(
        fleet.gateways.map((gateway) => metric(gateway.adminUrl, pattern)),
      );
      return values.reduce((total, value) => total + value, 0);
    };
    const leased = await sum(/^sluice_lease_decisions_total\{limit="fleet"\}/);
    assert.ok(leased > 0);
    await offer(500);
    assert.ok(allowed <= 2_000);
    // A denial is cached for the window, even if the other instance has returned its units since.
    assert.ok(allowed >= 2_000 - 2 * 250, `${allowed}`);
    await eventually('every leased unit was used or returned', async () => {
      const [acquired, used, returned] = await Promise.all(
        ['acquired', 'used', 'returned'].map((result) =>
          sum(new RegExp(`^sluice_lease_units_total\\{limit="fleet",result="${result}"\\}`)),
        ),
      );
      return acquired !== undefined && acquired > 0 && acquired === (used ?? 0) + (returned ?? 0);
    });
    const [key = ''] = (await redis.cli('--scan', '--pattern', '*:c:*')).split('\n');
    await eventually('Redis has counted the allowed requests', async () => {
      return Number((await redis.cli('get', key)).split(':')[2]) === allowed;
    });
  });
});
