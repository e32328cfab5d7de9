/** The number of live instances, as each instance sees it. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { seededRandom } from '../../src/base/random.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import type { ProcessRole } from '../../src/redis/heartbeat.ts';
import { Heartbeat } from '../../src/redis/heartbeat.ts';
import type { ScriptRunner } from '../../src/redis/lua-script.ts';
import { redisKeys } from '../../src/redis/redis-keys.ts';
import { ResetLog } from '../../src/redis/reset-log.ts';
import { startRedisStrategy } from '../support/instances/redis-strategies.ts';
import { startRedis } from '../support/servers/redis.ts';
import { noWatermarks, watermarksOn } from '../support/stand-ins/watermarked-redis.ts';
import { eventually } from '../support/time/eventually.ts';
import { PATIENCE_MS } from '../support/time/patience.ts';

type Reply = readonly [live: number, resets: number, joined: number];

async function start(assumed: number, first: Reply | undefined) {
  const clock = new VirtualClock();
  let reply = first;
  const runner: ScriptRunner = {
    slotOf: () => 0,
    nodeOf: () => 'one',
    onReconnect: () => {},
    together: (send) => send(),
    run: async () => {
      if (reply === undefined) throw new Error('unreachable');
      const [live] = reply;
      return [...reply, [], [], 0, [], live];
    },
  };
  const heartbeat = new Heartbeat({
    clock,
    random: seededRandom(1),
    runner,
    keys: redisKeys('team'),
    instance: 'a',
    assumed,
    resetLog: new ResetLog(silentLogger, () => {}),
    watermarks: noWatermarks(),
  });
  await heartbeat.start();
  return {
    clock,
    heartbeat,
    /** The result of the next heartbeat. */
    beat: async (next: Reply | undefined) => {
      reply = next;
      clock.advance(1_000);
      await new Promise((resolve) => setImmediate(resolve));
    },
  };
}

describe('live instances', () => {
  it('default to the configured number, and keep the last one in an outage', async () => {
    const { heartbeat, beat } = await start(4, undefined);
    assert.equal(heartbeat.live, 4);
    await beat([2, 0, 1]);
    assert.equal(heartbeat.live, 2);
    await beat([3, 0, 0]);
    await beat(undefined);
    assert.equal(heartbeat.live, 3);
  });

  it('do not decrease after a loss of data until all could register again', async () => {
    const { heartbeat, beat } = await start(1, [5, 0, 1]);
    await beat([5, 0, 0]);
    await beat([1, 0, 1]);
    assert.deepEqual([heartbeat.live, heartbeat.instances], [5, 5]);
    await beat([6, 0, 0]);
    assert.equal(heartbeat.live, 6, 'an increase applies immediately');
    await beat([4, 0, 0]);
    assert.equal(heartbeat.live, 5);
    for (let i = 0; i < 3; i++) await beat([4, 0, 0]);
    assert.equal(heartbeat.live, 4);
  });

  it('do not decrease after a stall in which the registrations have expired', async () => {
    const { heartbeat, beat } = await start(1, [5, 0, 1]);
    for (let i = 0; i < 5; i++) await beat(undefined);
    await beat([1, 0, 0]);
    assert.equal(heartbeat.live, 5);
  });

  it('decrease immediately when an instance leaves', async () => {
    const { heartbeat, beat } = await start(1, [5, 0, 1]);
    await beat([4, 0, 0]);
    assert.equal(heartbeat.live, 4);
  });
});

describe('heartbeats in Redis', () => {
  it('include live instances, and neither stopped nor crashed ones', async () => {
    await using redis = await startRedis();
    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: PATIENCE_MS },
    );
    const keys = redisKeys('team');
    const clock = new VirtualClock();
    const join = async (instance: string): Promise<Heartbeat> => {
      const ownClock = instance === 'a' ? clock : new VirtualClock();
      const options = { clock: ownClock, runner: gateway.connection, keys, instance, assumed: 1 };
      const heartbeat = new Heartbeat({
        ...options,
        random: seededRandom(1),
        resetLog: new ResetLog(silentLogger, () => {}),
        watermarks: watermarksOn({ ...options, process: instance }),
      });
      await heartbeat.start();
      return heartbeat;
    };
    const before = systemClock.now();
    const a = await join('a');
    const leaving = await join('leaving');
    const crashed = await join('crashed');
    assert.equal(crashed.live, 3);
    const expiresAt = Number(await redis.cli('ZSCORE', keys.processes, 'crashed'));
    assert.ok(expiresAt >= before + 5_000 && expiresAt <= systemClock.now() + 5_000);

    await leaving.stop();
    clock.advance(1_000);
    await eventually('two are alive', () => a.live === 2);
    // As if 5 seconds had passed.
    await redis.cli('ZADD', keys.processes, '1', 'crashed');
    clock.advance(1_000);
    await eventually('one is alive', () => a.live === 1);
  });

  it('count each worker for shares, and their instance once, while any of them runs', async () => {
    await using redis = await startRedis();
    await using gateway = await startRedisStrategy(
      { host: '127.0.0.1', port: redis.port, database: 0 },
      { timeoutMs: PATIENCE_MS },
    );
    const keys = redisKeys('team');
    await redis.cli('ZADD', keys.topWanted, '99999999999999', 'api');
    const publishers = new Set<string>();
    const join = async (instance: string, role: ProcessRole): Promise<Heartbeat> => {
      const options = { clock: new VirtualClock(), runner: gateway.connection, keys, instance };
      const heartbeat = new Heartbeat({
        ...options,
        assumed: 1,
        random: seededRandom(1),
        resetLog: new ResetLog(silentLogger, () => {}),
        watermarks: watermarksOn({ ...options, process: instance }),
        onTopWanted: () => publishers.add(instance),
      });
      await heartbeat.start(role);
      return heartbeat;
    };
    const supervisor = await join('supervisor', { kind: 'supervisor' });
    const first = await join('first', { kind: 'worker', supervisor: 'supervisor' });
    const second = await join('second', { kind: 'worker', supervisor: 'supervisor' });
    const other = await join('other', { kind: 'single' });
    const counts = async (): Promise<object> => {
      await other.check();
      return { processes: other.live, instances: other.instances };
    };
    assert.deepEqual(await counts(), { processes: 3, instances: 2 });
    assert.deepEqual([...publishers], ['supervisor', 'other']);

    // As if the supervisor had hung for 5 seconds.
    await redis.cli('ZADD', keys.instances, '1', 'supervisor');
    await first.check();
    assert.deepEqual(await counts(), { processes: 3, instances: 2 });

    await first.stop();
    assert.deepEqual(await counts(), { processes: 2, instances: 2 });

    await second.stop();
    await supervisor.stop();
    assert.deepEqual(await counts(), { processes: 1, instances: 1 });
  });
});
