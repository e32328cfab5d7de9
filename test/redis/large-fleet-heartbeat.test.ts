/** Heartbeats in a large fleet, in virtual time, with the shipped script. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { seededRandom } from '../../src/base/random.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { heartbeatWaitMs } from '../../src/redis/fleet-timing.ts';
import { Heartbeat } from '../../src/redis/heartbeat.ts';
import type { ScriptRunner } from '../../src/redis/lua-script.ts';
import { redisKeys } from '../../src/redis/redis-keys.ts';
import { ResetLog } from '../../src/redis/reset-log.ts';
import { startRedisStrategy } from '../support/instances/redis-strategies.ts';
import type { Redis } from '../support/servers/redis.ts';
import { startRedis } from '../support/servers/redis.ts';
import { noWatermarks, watermarksOn } from '../support/stand-ins/watermarked-redis.ts';
import { PATIENCE_MS } from '../support/time/patience.ts';

const KEYS = redisKeys('team');
const LARGE = 10_000;
const STEP_MS = 100;
const HOUR_MS = 3_600_000;

function heartbeatOn(
  runner: ScriptRunner,
  clock: VirtualClock,
  watermarks = noWatermarks(),
): Heartbeat {
  return new Heartbeat({
    clock,
    random: seededRandom(1),
    runner,
    keys: KEYS,
    instance: 'instance',
    assumed: 1,
    resetLog: new ResetLog(silentLogger, () => {}),
    watermarks,
  });
}

/** One instance in a fleet whose size the test sets. It records the time and TTL of each call. */
class Fixture implements ScriptRunner {
  readonly clock = new VirtualClock();
  readonly calls: { readonly at: number; readonly ttlMs: number }[] = [];
  size = LARGE;
  isRegistered = false;

  readonly slotOf = () => 0;
  readonly nodeOf = () => 'one';
  readonly onReconnect = () => {};
  readonly together = (send: () => void) => send();

  readonly run: ScriptRunner['run'] = async (_script, _keys, [, ttlMs]) => {
    this.calls.push({ at: this.clock.monotonic(), ttlMs: Number(ttlMs) });
    const joined = this.isRegistered ? 0 : 1;
    this.isRegistered = true;
    return [this.size, 0, joined, [], [], 0, [], this.size];
  };

  /** Returns the number of heartbeats in this time. */
  async pass(ms: number): Promise<number> {
    const before = this.calls.length;
    for (let passed = 0; passed < ms; passed += STEP_MS) {
      this.clock.advance(STEP_MS);
      await new Promise(setImmediate);
    }
    return this.calls.length - before;
  }
}

async function register(redis: Redis, count: number): Promise<void> {
  const script = "for i = 1, ARGV[1] do redis.call('ZADD', KEYS[1], ARGV[2], 'other-' .. i) end";
  await redis.cli(
    'EVAL',
    script,
    '1',
    KEYS.processes,
    `${count}`,
    `${systemClock.now() + HOUR_MS}`,
  );
  await redis.cli('PEXPIRE', KEYS.processes, `${HOUR_MS}`);
}

describe('the heartbeats of a fleet', () => {
  it('come once a second up to 500 instances, and at most 1,250 times in all', () => {
    const random = { ...seededRandom(1), next: () => 0.999 };
    for (const size of [1, 500]) assert.equal(heartbeatWaitMs(size, random), 1_000);
    for (const size of [501, 1_000, LARGE, 1_000_000]) {
      assert.ok((size * 1_000) / heartbeatWaitMs(size, random) <= 1_250, `${size}`);
    }
  });

  it('have a TTL of five waits while the fleet grows and shrinks', async () => {
    const fixture = new Fixture();
    await heartbeatOn(fixture, fixture.clock).start();
    for (const size of [LARGE, 3, 2_000, 3 * LARGE, 3]) {
      fixture.size = size;
      await fixture.pass(60_000);
    }

    for (const [index, { at, ttlMs }] of fixture.calls.entries()) {
      const next = fixture.calls[index + 1];
      if (next !== undefined) assert.ok(5 * (next.at - at) <= ttlMs, `at ${at}`);
    }
    assert.equal(await fixture.pass(10_000), 10);
  });

  it('stay slow after Redis has returned empty, until all could register again', async () => {
    const fixture = new Fixture();
    const heartbeat = heartbeatOn(fixture, fixture.clock);
    await heartbeat.start();
    await fixture.pass(20_000);

    fixture.size = 1;
    fixture.isRegistered = false;
    assert.ok((await fixture.pass(50_000)) <= 6);
    assert.equal(heartbeat.live, LARGE);
  });

  it('keep their registrations if a new instance has a short TTL', async () => {
    await using redis = await startRedis();
    const address = { host: '127.0.0.1', port: redis.port, database: 0 };
    await using gateway = await startRedisStrategy(address, { timeoutMs: PATIENCE_MS });
    await register(redis, LARGE);

    const clock = new VirtualClock();
    const watermarks = watermarksOn({ clock, runner: gateway.connection, process: 'instance' });
    const heartbeat = heartbeatOn(gateway.connection, clock, watermarks);
    await heartbeat.start();
    assert.equal(heartbeat.live, LARGE + 1);
    assert.ok(Number(await redis.cli('PTTL', KEYS.processes)) > HOUR_MS / 2);
  });
});
