/** Which missing counters are reported as evicted, with a real Redis. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import { RedisConnection } from '../../src/redis/connections/redis-connection.ts';
import { Evictions } from '../../src/redis/evictions.ts';
import { redisKeys } from '../../src/redis/redis-keys.ts';
import { request } from '../support/clients/http.ts';
import type { RunningApp } from '../support/instances/app.ts';
import { logLines, startInProcess } from '../support/instances/app.ts';
import { metric } from '../support/instances/metrics.ts';
import type { Redis } from '../support/servers/redis.ts';
import { NO_CREDENTIALS, startRedis } from '../support/servers/redis.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';
import { startUpstream } from '../support/stand-ins/upstream.ts';
import { ENDLESS } from '../support/time/endless-window.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE, PATIENCE_MS } from '../support/time/patience.ts';

const EVICTED = /^sluice_counters_evicted_total\{sharing="redis"\}/;

function start(redis: Redis, upstream: string, limit: object): Promise<RunningApp> {
  return startInProcess({
    log: { access: 'off' },
    redis: { url: redis.url, timeout: PATIENCE },
    upstreams: { app: { servers: [upstream] } },
    routes: [{ upstream: 'app', limits: ['l'] }],
    limits: { l: { key: 'ip', ...limit } },
  });
}

function warningsOf(gateway: RunningApp): number {
  return logLines(gateway).filter(({ msg }) => msg === 'redis: counters were evicted').length;
}

/** Lets Redis evict a key of another application. */
async function evictOtherKey(redis: Redis): Promise<void> {
  await redis.cli('SET', 'cache:1', 'x', 'EX', '3600');
  await redis.cli('CONFIG', 'SET', 'maxmemory-policy', 'volatile-ttl');
  await redis.cli('CONFIG', 'SET', 'maxmemory', '1');
  await eventually('the key is evicted', async () => (await redis.cli('DBSIZE')) === '0');
  await redis.cli('CONFIG', 'SET', 'maxmemory', '0');
}

describe('an evicted counter', { concurrency: true }, () => {
  for (const algorithm of ['sliding-window', 'fixed-window', 'token-bucket']) {
    it(`of a ${algorithm} is in the log, the metric and the snapshot`, async () => {
      await using redis = await startRedis();
      await evictOtherKey(redis);
      await using upstream = await startUpstream();
      await using gateway = await start(redis, upstream.url, { rate: `5/${ENDLESS}`, algorithm });
      // Replies round the level of a token bucket, so the loss of a single unit is not noticed.
      await request({ port: gateway.port });
      await request({ port: gateway.port });
      // Redis evicts by random samples, so it could not be told to evict only the counter.
      await redis.cli('DEL', await redis.cli('KEYS', 'sluice:c:l:*'));
      await request({ port: gateway.port });

      await eventually('the warning', () => warningsOf(gateway) === 1);
      assert.equal(await metric(gateway.adminUrl, EVICTED), 1);
      const snapshot = await fetch(`${gateway.adminUrl}/v1/snapshot`);
      assert.match(await snapshot.text(), /"evictions":1\b/);
    });
  }
});

it('missing counters count only if their node has evicted keys, with one warning', async (t) => {
  await using redis = await startRedis();
  const runner = new RedisConnection({
    address: { host: '127.0.0.1', port: redis.port, database: 0 },
    access: NO_CREDENTIALS,
    timeoutMs: PATIENCE_MS,
    clientName: 'test',
    clock: systemClock,
    logger: silentLogger,
  });
  await runner.start();
  t.after(() => runner.close());

  const clock = new VirtualClock();
  const run = t.mock.method(runner, 'run');
  const [evicted, warn] = [t.mock.fn(), t.mock.fn()];
  const evictions = new Evictions({
    clock,
    runner,
    keys: redisKeys('sluice'),
    telemetry: { ...silentTelemetry, evicted },
    logger: { ...silentLogger, warn },
    errors: errorLogOf({ ...silentLogger, warn }),
  });
  const miss = async (...counters: readonly string[]) => {
    for (const counter of counters) evictions.addMissing(counter);
    clock.advance(1_000);
    await run.mock.calls.at(-1)?.result;
    return { evicted: evicted.mock.callCount(), warnings: warn.mock.callCount() };
  };

  assert.deepEqual(await miss('a', 'b'), { evicted: 0, warnings: 0 });

  await evictOtherKey(redis);
  assert.deepEqual(await miss(), { evicted: 0, warnings: 0 });
  assert.deepEqual(await miss('a', 'b'), { evicted: 2, warnings: 1 });
  assert.deepEqual(await miss('c'), { evicted: 3, warnings: 1 });
  assert.equal(run.mock.callCount(), 3, 'one call for the counters of each second');
});
