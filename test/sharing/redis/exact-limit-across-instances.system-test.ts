/**
 * With `sharing: redis`, several instances together allow exactly the limit, whichever of them
 * receives a request.
 */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import type { RunningApp } from '../../support/instances/app.ts';
import { metric } from '../../support/instances/metrics.ts';
import type { RedisFleet } from '../../support/instances/redis-fleet.ts';
import { count, startRedisFleet } from '../../support/instances/redis-fleet.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { ENDLESS } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';

const HOUR = 3_600_000;
const DENIED_REQUESTS = /^sluice_requests_total\{.*outcome="denied"/;

describe('three instances on one Redis', () => {
  let redis: Redis;
  let upstream: Upstream;
  before(async () => {
    redis = await startRedis({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] });
    upstream = await startUpstream();
  });
  after(async () => {
    await redis.stop();
    await upstream.close();
  });

  const redisMs = async (): Promise<number> =>
    Number((await redis.cli('TIME')).split('\n')[0]) * 1_000;

  /**
   * Sends 240 requests with one key, all within one hour of Redis's clock. Resolves with the number
   * of allowed ones.
   */
  async function allowedOf240(
    fleet: RedisFleet,
    disturb?: () => Promise<unknown>,
  ): Promise<number> {
    for (;;) {
      const startedAt = await redisMs();
      const key = randomUUID();
      const first = fleet.offer(40, key);
      await disturb?.();
      const answers = [...(await first), ...(await fleet.offer(40, key))];
      if (Math.floor(startedAt / HOUR) !== Math.floor((await redisMs()) / HOUR)) continue;
      assert.equal(count(answers, 200) + count(answers, 429), 240);
      return count(answers, 200);
    }
  }

  for (const limit of [
    { algorithm: 'fixed-window', rate: `100/${ENDLESS}` },
    { algorithm: 'sliding-window', rate: '100/1h' },
  ]) {
    it(`${JSON.stringify(limit)}: allow 100 despite script flushes and wrong clocks`, async () => {
      const clockOffsets = [HOUR, -HOUR, 0];
      await using fleet = await startRedisFleet({
        redisUrl: redis.url,
        upstream: upstream.url,
        limit,
        clockOffsets,
      });
      assert.equal(await allowedOf240(fleet), 100);
      assert.equal(await allowedOf240(fleet, () => redis.cli('SCRIPT', 'FLUSH')), 100);
    });
  }

  it('token-bucket: allow the burst and the units refilled during the test', async () => {
    const limit = { algorithm: 'token-bucket', rate: '100/1m' };
    await using fleet = await startRedisFleet({
      redisUrl: redis.url,
      upstream: upstream.url,
      limit,
    });
    const startedAt = await redisMs();
    const allowed = count(await fleet.offer(80, 'bucket'), 200);
    // Redis's time is known to the second.
    const elapsedMs = (await redisMs()) + 1_000 - startedAt;
    assert.ok(
      allowed >= 100 && allowed <= 100 + (elapsedMs * 100) / 60_000,
      `${allowed} in ${elapsedMs} ms`,
    );
  });

  it('concurrency: hold exactly max requests in flight, and release their permits', async () => {
    let inFlight = 0;
    let most = 0;
    const response = Promise.withResolvers<void>();
    await using slow = await startUpstream(async (_request, reply) => {
      inFlight += 1;
      most = Math.max(most, inFlight);
      await response.promise;
      inFlight -= 1;
      reply.end('ok');
    });
    const limit = { algorithm: 'concurrency', max: 50 };
    await using fleet = await startRedisFleet({ redisUrl: redis.url, upstream: slow.url, limit });
    const offered = fleet.offer(60, 'slow');
    await eventually('50 requests are in flight', () => inFlight === 50);
    assert.equal(count(await fleet.offer(20, 'slow'), 429), 60);

    // A request that is still on its way would get one of the released permits.
    const denialsOf = ({ adminUrl }: RunningApp): Promise<number> =>
      metric(adminUrl, DENIED_REQUESTS);
    await eventually('all other requests are denied', async () => {
      const denials = await Promise.all(fleet.gateways.map(denialsOf));
      return denials.reduce((sum, count) => sum + count) === 130 + 60;
    });

    response.resolve();
    const answers = await offered;
    assert.deepEqual([count(answers, 200), count(answers, 429), most], [50, 130, 50]);
    await eventually(
      'permits are released',
      async () => count(await fleet.offer(1, 'slow'), 200) === 3,
    );
  });

  it('keep their counts over a restart of Redis, and deny requests until it is back', async () => {
    const limit = { algorithm: 'fixed-window', rate: `100/${ENDLESS}`, onFailure: 'deny' };
    await using fleet = await startRedisFleet({
      redisUrl: redis.url,
      upstream: upstream.url,
      limit,
    });
    const answers = await fleet.offer(20, 'restarted');
    assert.equal(count(answers, 200), 60);
    const [during] = await Promise.all([fleet.offer(10, 'restarted'), redis.restart()]);
    answers.push(...during);
    await eventually('every instance counts in Redis again', async () => {
      const more = await fleet.offer(1, 'restarted');
      answers.push(...more);
      return count(more, 503) === 0;
    });
    answers.push(...(await fleet.offer(40, 'restarted')));
    // Redis may have charged a check whose reply was lost. Such a request gets a 503.
    const allowed = count(answers, 200);
    const failed = count(answers, 503);
    assert.ok(allowed <= 100 && allowed + failed >= 100, `${allowed} allowed, ${failed} failed`);
  });
});
