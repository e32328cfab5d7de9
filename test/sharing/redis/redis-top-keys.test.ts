/** Instances exchange their busiest keys through Redis, only on request. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/core/clock.ts';
import { silentLogger } from '../../../src/core/logger.ts';
import { systemRandom } from '../../../src/core/random.ts';
import { SpaceSaving } from '../../../src/diagnosis/counting/space-saving.ts';
import { RedisClusterConnection } from '../../../src/redis/connections/redis-cluster-connection.ts';
import { RedisConnection } from '../../../src/redis/connections/redis-connection.ts';
import { Heartbeat } from '../../../src/redis/heartbeat.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { ResetLog } from '../../../src/redis/reset-log.ts';
import { RedisTopKeys } from '../../../src/sharing/redis/redis-top-keys.ts';
import { marksOn } from '../../redis/marked-redis.ts';
import { NO_CREDENTIALS, startRedis } from '../../support/servers/redis.ts';
import { startRedisCluster } from '../../support/servers/redis-cluster.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';

const NONE = new SpaceSaving(1).summary();
const keys = redisKeys('team');
const common = {
  access: NO_CREDENTIALS,
  timeoutMs: PATIENCE_MS,
  clock: systemClock,
  logger: silentLogger,
};

interface Instance {
  readonly fleetTop: RedisTopKeys;
  readonly heartbeat: Heartbeat;
}

/** An instance that has counted each key the given number of times. */
async function join(
  runner: ScriptRunner,
  instance: string,
  counts: Readonly<Record<string, number>>,
): Promise<Instance> {
  const counted = new SpaceSaving(256);
  for (const [key, n] of Object.entries(counts)) for (let i = 0; i < n; i++) counted.add(key);
  const own = () => ({ seconds: 60, requested: counted.summary(), denied: NONE, used: NONE });
  const fleetTop = new RedisTopKeys({
    clock: systemClock,
    runner,
    keys,
    instance,
    host: `host-${instance}`,
    own: (limit) => (limit === 'l' ? own() : undefined),
    liveInstances: () => heartbeat.live,
  });
  const heartbeat: Heartbeat = new Heartbeat({
    clock: systemClock,
    random: systemRandom,
    runner,
    keys,
    instance,
    assumed: 1,
    resetLog: new ResetLog(silentLogger, () => {}),
    marks: marksOn({ clock: systemClock, runner, process: instance }),
    onTopWanted: (limits) => fleetTop.publish(limits),
  });
  await heartbeat.start();
  return { fleetTop, heartbeat };
}

describe('the busiest keys of a fleet', { concurrency: 3 }, () => {
  it('are added up over all instances, and only stored when requested', async () => {
    await using redis = await startRedis();
    const runner = new RedisConnection({
      ...common,
      address: { host: '127.0.0.1', port: redis.port, database: 0 },
      clientName: 't',
    });
    await runner.start();
    const [a, b, c] = [
      await join(runner, 'a', { alice: 5, bob: 1 }),
      await join(runner, 'b', { alice: 2, carol: 9 }),
      await join(runner, 'c', { bob: 3 }),
    ];
    try {
      assert.deepEqual((await redis.cli('KEYS', '*top*')).trim(), '');
      const results = await Promise.all([
        a.fleetTop.collect('l'),
        a.fleetTop.collect('l'),
        b.fleetTop.collect('l'),
      ]);
      for (const result of results) {
        assert.deepEqual(
          result.requested.keys.map(({ key, count }) => [key, count]),
          [
            ['carol', 9],
            ['alice', 7],
            ['bob', 4],
          ],
        );
        assert.deepEqual(result.instances.map(({ id, host }) => `${id} ${host}`).sort(), [
          'a host-a',
          'b host-b',
          'c host-c',
        ]);
        assert.deepEqual(result.missing, []);
      }
      assert.equal(results[0], results[1], 'concurrent requests to one instance share a result');
      for (const key of (await redis.cli('KEYS', '*top*')).split('\n')) {
        assert.ok(Number(await redis.cli('PTTL', key)) > 0, `${key} expires`);
      }
      await redis.cli('SET', keys.top('l', 'b'), '[1,"h",1,"nonsense"]');
      await b.heartbeat.stop();
      await redis.cli('ZADD', keys.instances, '99999999999999', 'silent');
      const later = await a.fleetTop.collect('l');
      assert.deepEqual(later.instances.map(({ id }) => id).sort(), ['a', 'c']);
      assert.deepEqual(later.missing, ['silent'], 'live instances that do not respond are listed');
    } finally {
      for (const { heartbeat } of [a, b, c]) await heartbeat.stop();
      runner.close();
    }
  });

  it('work on a cluster, with all exchanged data in one slot', async () => {
    await using cluster = await startRedisCluster({ replicas: 0 });
    const runner = new RedisClusterConnection({
      ...common,
      nodes: cluster.addresses,
      clientName: 't',
    });
    await runner.start();
    const a = await join(runner, 'a', { alice: 5 });
    const b = await join(runner, 'b', { alice: 2 });
    try {
      const { requested, instances, missing } = await a.fleetTop.collect('l');
      assert.deepEqual(requested.keys, [{ key: 'alice', count: 7, error: 0 }]);
      assert.deepEqual([instances.length, missing], [2, []]);
    } finally {
      for (const { heartbeat } of [a, b]) await heartbeat.stop();
      runner.close();
    }
  });

  it('are published by a sample of 256 in a larger fleet, which the result says', async () => {
    await using redis = await startRedis();
    const runner = new RedisConnection({
      ...common,
      timeoutMs: PATIENCE_MS,
      address: { host: '127.0.0.1', port: redis.port, database: 0 },
      clientName: 't',
    });
    await runner.start();
    const asker = await join(runner, 'asker', {});
    const others = await Promise.all(
      Array.from({ length: 400 }, (_, i) => join(runner, `i${i}`, { alice: 1 })),
    );
    const beatAll = () => Promise.all(others.map(({ heartbeat }) => heartbeat.check()));
    try {
      await eventually('the whole sample has published', async () => {
        const [top] = await Promise.all([asker.fleetTop.collect('l'), beatAll()]);
        if (top.instances.length < 256 || top.missing.length > 0) return false;

        assert.equal(top.sampledFrom, 401);
        assert.ok(top.instances.length <= 257);
        assert.equal(top.requested.keys[0]?.count, top.instances.length - 1, 'not scaled up');
        return true;
      });
      await beatAll();
      assert.equal(await redis.cli('ZCARD', keys.topSample), '256');
      assert.ok((await redis.cli('KEYS', keys.top('l', '*'))).split('\n').length < 400);
    } finally {
      await Promise.all([asker, ...others].map(({ heartbeat }) => heartbeat.stop()));
      runner.close();
    }
  });

  it('are collected for at most 64 limits at once', async () => {
    await using redis = await startRedis();
    const runner = new RedisConnection({
      ...common,
      address: { host: '127.0.0.1', port: redis.port, database: 0 },
      clientName: 't',
    });
    await runner.start();
    const { fleetTop, heartbeat } = await join(runner, 'a', {});
    await Promise.all(Array.from({ length: 80 }, (_, i) => fleetTop.collect(`limit-${i}`)));
    assert.equal(await redis.cli('ZCARD', keys.topWanted), '64');
    await heartbeat.stop();
    runner.close();
  });
});
