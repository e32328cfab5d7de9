/**
 * Several instances on one Redis from the operator's view: keys, resets, failures and the number of
 * commands.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { hashText } from '../../../src/request/keys/key-hash.ts';
import { request } from '../../support/clients/http.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { metric } from '../../support/instances/metrics.ts';
import type { RedisFleet, RedisFleetOptions } from '../../support/instances/redis-fleet.ts';
import { count, fleetConfig, startRedisFleet } from '../../support/instances/redis-fleet.ts';
import { freePort } from '../../support/machine/free-port.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { startRedis } from '../../support/servers/redis.ts';
import type { Upstream } from '../../support/stand-ins/upstream.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { ENDLESS } from '../../support/time/endless-window.ts';
import { eventually } from '../../support/time/eventually.ts';
import { VirtualClockForSockets } from '../../support/time/virtual-clock-for-sockets.ts';
import { virtualDurationOf } from '../../support/time/virtual-duration.ts';

interface Counter {
  readonly limit: number;
  readonly remaining: number;
  readonly present: boolean;
}

async function status(
  gateway: Pick<RunningApp, 'port' | 'adminPort'>,
  key: string,
): Promise<number> {
  return (await request({ port: gateway.port, headers: { 'x-api-key': key } })).status;
}

async function peek(
  gateway: Pick<RunningApp, 'port' | 'adminPort'>,
  key: string,
): Promise<Counter> {
  const reply = await request({
    port: gateway.adminPort,
    path: `/v1/limits/fleet/keys/${encodeURIComponent(key)}`,
  });
  assert.equal(reply.status, 200);
  const [counter] = (reply.json() as { counters: Counter[] }).counters;
  assert.ok(counter);
  return counter;
}

async function reset(
  gateway: Pick<RunningApp, 'port' | 'adminPort'>,
  key: string,
): Promise<boolean> {
  const reply = await request({
    method: 'DELETE',
    port: gateway.adminPort,
    path: `/v1/limits/fleet/keys/${key}`,
  });
  assert.equal(reply.status, 200);
  return (reply.json() as { existed: boolean }).existed;
}

/** Starts a fleet whose time passes only when the test advances it, and during its shutdown. */
async function startFleetOn(
  clock: VirtualClockForSockets,
  options: RedisFleetOptions,
): Promise<RedisFleet> {
  const fleet = await startRedisFleet({ ...options, clock });
  return {
    ...fleet,
    [Symbol.asyncDispose]: async () => {
      await virtualDurationOf(clock, () => fleet[Symbol.asyncDispose]());
    },
  };
}

describe('instances on one Redis', () => {
  let redis: Redis;
  let upstream: Upstream;
  before(async () => {
    redis = await startRedis();
    upstream = await startUpstream();
  });
  after(async () => {
    await redis.stop();
    await upstream.close();
  });

  it('a key reset through one instance is reset on all of them within two seconds', async () => {
    const limit = { rate: '3/1h' };
    const clock = new VirtualClockForSockets(Date.now());
    await using fleet = await startFleetOn(clock, {
      redisUrl: redis.url,
      upstream: upstream.url,
      limit,
      gateways: 2,
    });
    const [a, b] = fleet.gateways;
    assert.ok(a && b);
    assert.equal((await peek(a, 'reset-me')).present, false);
    assert.deepEqual([await status(a, 'reset-me'), await status(b, 'reset-me')], [200, 200]);
    assert.deepEqual(await peek(a, 'reset-me').then((c) => [c.remaining, c.present]), [1, true]);
    assert.equal(await status(a, 'reset-me'), 200);
    // Now both have cached the denial.
    assert.deepEqual([await status(a, 'reset-me'), await status(b, 'reset-me')], [429, 429]);
    assert.equal((await peek(b, 'reset-me')).remaining, 0);

    assert.equal(await reset(a, 'reset-me'), true);
    assert.equal(await status(a, 'reset-me'), 200, 'at once where it was reset');
    clock.advance(2_000);
    assert.equal(await status(b, 'reset-me'), 200, 'on the other instance');
    assert.equal(await reset(b, 'never-seen'), false);
  });

  it('every key has the prefix and a TTL', async () => {
    const hashes: string[] = [];
    for (const limit of [
      { algorithm: 'fixed-window', rate: [`5/${ENDLESS}`, '7/20000d'] },
      { algorithm: 'sliding-window', rate: '5/1h' },
      { algorithm: 'token-bucket', rate: '5/1h' },
      { algorithm: 'concurrency', max: 5 },
    ]) {
      await using fleet = await startRedisFleet({
        redisUrl: redis.url,
        upstream: upstream.url,
        limit,
        gateways: 1,
      });
      assert.equal(count(await fleet.offer(3, limit.algorithm), 200), 3);
      hashes.push(hashText(limit.algorithm));
    }
    const keys = (await redis.cli('--scan')).split('\n');
    const counters = keys.filter(
      (key) => key.startsWith('fleet:c:') && hashes.some((hash) => key.endsWith(`{${hash}}`)),
    );
    assert.ok(counters.length >= 4, keys.join(', '));
    for (const key of keys) {
      assert.match(key, /^fleet:/);
      const ttl = Number(await redis.cli('PTTL', key));
      const usualDays = /^fleet:recovery:|:watermarks/.test(key) ? 30 : 1;
      const days = key.endsWith(`{${hashText('fixed-window')}}`) ? 20_000 : usualDays;
      // -2: the key has expired.
      assert.ok(ttl === -2 || (ttl > 0 && ttl <= days * 24 * 3_600_000), `${key} ${ttl}`);
    }
  });

  it('cached denials cost few round trips', async () => {
    const limit = { rate: '5/1h' };
    const clock = new VirtualClockForSockets(Date.now());
    await using fleet = await startFleetOn(clock, {
      redisUrl: redis.url,
      upstream: upstream.url,
      limit,
      gateways: 1,
    });
    const [gateway] = fleet.gateways;
    assert.ok(gateway);
    assert.equal(count(await fleet.offer(10, 'hammer'), 200), 5);
    const roundtrips = (): Promise<number> =>
      metric(gateway.adminUrl, /^sluice_store_roundtrip_seconds_count/);
    const before = await roundtrips();
    // One after the other, because requests at the same time may share a check.
    for (let i = 0; i < 100; i++) {
      assert.equal(count(await fleet.offer(1, 'hammer'), 429), 1);
      clock.advance(50);
    }
    // A denial is checked again after half a second, after one, and then every two seconds.
    const checks = (await roundtrips()) - before;
    assert.ok(checks <= 10, `${checks} round trips`);
    assert.ok((await metric(gateway.adminUrl, /^sluice_cached_denials_total/)) >= 90);
  });
});

/** When the first heartbeat of the live instances expires, in Unix ms. */
async function firstLeaseEnd(redis: Redis): Promise<number> {
  return Number(
    (await redis.cli('ZRANGE', 'fleet:{fleet}:processes', '0', '0', 'WITHSCORES')).split('\n')[1],
  );
}

/** Returns the longest remaining TTL of the registrations, by the clock of Redis. */
async function longestRegistrationMs(redis: Redis): Promise<number> {
  const last = await redis.cli('ZRANGE', 'fleet:{fleet}:processes', '-1', '-1', 'WITHSCORES');
  const [seconds, microseconds] = (await redis.cli('TIME')).split('\n');
  return Number(last.split('\n')[1]) - (Number(seconds) * 1_000 + Number(microseconds) / 1_000);
}

// These tests do not overlap: a burst of requests would delay the heartbeats of another test.
describe('a failure', () => {
  it('Redis stays down: with onFailure local, each of three instances allows a third', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream();
    const limit = { rate: `300/${ENDLESS}`, algorithm: 'fixed-window', onFailure: 'local' };
    await using fleet = await startRedisFleet({
      redisUrl: redis.url,
      upstream: upstream.url,
      limit,
    });
    await eventually(
      'all are live',
      async () => (await redis.cli('ZCARD', 'fleet:{fleet}:processes')) === '3',
    );
    // An instance learns the number of instances with its next heartbeat. A score is the expiry
    // that the last heartbeat set.
    const all = await firstLeaseEnd(redis);
    await eventually(
      'each has sent two more heartbeats',
      async () => (await firstLeaseEnd(redis)) - all > 1_500,
      {
        every: 20,
      },
    );
    await redis.kill9();
    const answers = await fleet.offer(150, 'shared');
    assert.equal(count(answers, 200) + count(answers, 429), 450);
    for (const i of [0, 1, 2]) {
      const own = answers.filter((_, n) => n % 3 === i);
      assert.equal(count(own, 200), 100, `gateway ${i + 1}`);
    }
  });

  it('Redis is down at the start: redis.instances divides the limit until it is up', async () => {
    await using upstream = await startUpstream();
    const port = await freePort();
    const limit = { rate: `300/${ENDLESS}`, algorithm: 'fixed-window', onFailure: 'local' };
    const redisUrl = `redis://127.0.0.1:${port}`;
    await using fleet = await startRedisFleet({
      redisUrl,
      upstream: upstream.url,
      limit,
      assumed: 3,
    });
    const alone = await fleet.offer(150, 'before');
    for (const i of [0, 1, 2]) {
      const own = alone.filter((_, n) => n % 3 === i);
      assert.deepEqual([count(own, 200), count(own, 429)], [100, 50], `gateway ${i + 1}`);
    }
    await using redis = await startRedis({ port });
    const [first] = fleet.gateways;
    assert.ok(first);
    const allowedByOne = async (key: string): Promise<number> => {
      const statuses = await Promise.all(Array.from({ length: 310 }, () => status(first, key)));
      return statuses.filter((each) => each === 200).length;
    };
    let attempts = 0;
    // Its share was 100. More than that must come from Redis.
    await eventually('exact', async () => (await allowedByOne(`after${attempts++}`)) === 300, {
      every: 50,
    });
    await eventually(
      'all have joined',
      async () => (await redis.cli('ZCARD', 'fleet:{fleet}:processes')) === '3',
    );
  });

  it('sluice_live_processes is the number that each instance divides by', async () => {
    await using redis = await startRedis();
    await using upstream = await startUpstream();
    const limit = { rate: '300/1h' };
    await using fleet = await startRedisFleet({
      redisUrl: redis.url,
      upstream: upstream.url,
      limit,
      gateways: 2,
      assumed: 7,
    });
    const live = async (): Promise<number[]> =>
      Promise.all(
        fleet.gateways.map(({ adminUrl }) => metric(adminUrl, /^sluice_live_processes /)),
      );
    await eventually('both know of each other', async () => (await live()).every((n) => n === 2));
    await redis.cli('FLUSHALL');
    // The first to send a heartbeat after that counts only itself.
    await eventually('both have joined again', async () => {
      const now = await live();
      assert.deepEqual(now, [2, 2]);
      return (await redis.cli('ZCARD', 'fleet:{fleet}:processes')) === '2';
    });
  });

  it('an instance crashes: its permits expire, and it no longer counts as live', async () => {
    await using redis = await startRedis();
    const { promise: gate, resolve: open } = Promise.withResolvers<void>();
    await using upstream = await startUpstream(async (_request, response) => {
      await gate;
      response.end();
    });
    // The permits must survive the pauses of a busy machine until the crash.
    const limit = { algorithm: 'concurrency', max: 4, leaseTime: '5s' };
    const options = { redisUrl: redis.url, upstream: upstream.url, limit, gateways: 1 };
    await using fleet = await startRedisFleet(options);
    await using doomed = await startAsChildProcess({ config: fleetConfig(options) });
    const [survivor] = fleet.gateways;
    assert.ok(survivor);
    const lost = Array.from({ length: 4 }, () => status(doomed, 'k').catch(() => 0));
    await eventually('four are in progress', () => upstream.requests === 4);
    assert.equal(await status(survivor, 'k'), 429);
    assert.equal((await peek(survivor, 'k')).remaining, 0);
    await doomed.kill9();
    const registrationMs = await longestRegistrationMs(redis);
    assert.ok(registrationMs <= 5_000, `a registration lasts for ${registrationMs} ms`);
    assert.deepEqual(await Promise.all(lost), [0, 0, 0, 0]);
    open();
    await eventually('its permits are free', async () => (await status(survivor, 'k')) === 200, {
      every: 20,
    });
    await eventually(
      'the survivor released its own',
      async () => (await peek(survivor, 'k')).remaining === 4,
    );
    await eventually(
      'one is live',
      async () => (await redis.cli('ZCARD', 'fleet:{fleet}:processes')) === '1',
      { every: 50 },
    );
  });
});
