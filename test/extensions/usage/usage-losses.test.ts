/** When a change of the server marks usage, in virtual time, with the shipped scripts. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { NO_USAGE } from '../../../src/extensions/usage/usage-counts.ts';
import { WATERMARK_LIFETIME_MS } from '../../../src/redis/loss-detection/loss-status.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { KEYS, WatermarkedRedis, watermarksOn } from '../../support/stand-ins/watermarked-redis.ts';

const NAME = 'monthly:1699000000-1701600000';
const PERIOD = { start: 1_699_000_000_000, end: 1_701_600_000_000 };
const ONE_UNIT = { ...NO_USAGE, key: 'key', model: '', units: 1 };
/** Longer than a suspected loss waits for pending processes. */
const SETTLED_SECONDS = 15;

/** Starts a process that can be cut off from Redis, or crash. */
function start(redis: WatermarkedRedis, instance: string) {
  const link = { isUp: true };
  const runner: WatermarkedRedis['run'] = (...call) =>
    link.isUp ? redis.run(...call) : Promise.reject(new Error('cut off'));
  const connection = { clock: redis.clock, runner: { ...redis, run: runner } };
  const usage = new RedisUsage({
    ...connection,
    watermarks: watermarksOn({ ...connection, process: instance }),
    keys: KEYS,
    instance,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    telemetry: silentTelemetry,
  });
  usage.add(NAME, ONE_UNIT);
  return { usage, link };
}

/** Returns a Redis with two processes that have stored usage. */
async function setUp() {
  const redis = new WatermarkedRedis({ hasAof: true });
  const a = start(redis, 'a');
  const b = start(redis, 'b');
  await redis.pass(2);
  return { redis, a, b };
}

async function isIncomplete({ usage }: { readonly usage: RedisUsage }): Promise<boolean> {
  return (await usage.completeness()).gapIn(NAME, PERIOD) !== undefined;
}

describe('usage after a handover', () => {
  it('is suspected to be lost until every process has returned', async () => {
    const { redis, a } = await setUp();
    for (let handovers = 0; handovers < 2; handovers++) {
      redis.promoteReplica();
      assert.equal(await isIncomplete(a), true);
      await redis.pass(2);
      assert.equal(await isIncomplete(a), false);
    }
    await redis.pass(SETTLED_SECONDS);
    assert.equal(await isIncomplete(a), false);
  });

  it('waits neither for a process that has stopped nor for one that crashed long ago', async () => {
    const { redis, a, b } = await setUp();
    start(redis, 'crashed').link.isUp = false;
    await redis.pass(SETTLED_SECONDS);
    await b.usage.stop();
    redis.promoteReplica();
    await redis.pass(2);
    assert.equal(await isIncomplete(a), false);
  });

  it('stays incomplete if a process has left its last units on the previous server', async () => {
    const { redis, a, b } = await setUp();
    redis.clock.advance(100);
    b.usage.add(NAME, ONE_UNIT);
    await b.usage.stop();
    redis.data.undoSince(redis.clock.now());
    redis.promoteReplica();

    for (const seconds of [2, SETTLED_SECONDS, SETTLED_SECONDS]) {
      await redis.pass(seconds);
      assert.equal(await isIncomplete(a), true);
    }
  });

  it('is incomplete if only processes that have started since then know the server', async () => {
    const { redis, a, b } = await setUp();
    await Promise.all([a.usage.stop(), b.usage.stop()]);
    redis.promoteReplica();
    const later = start(redis, 'later');
    await redis.pass(SETTLED_SECONDS);
    assert.equal(await isIncomplete(later), true);
  });
});

describe('usage without a handover', () => {
  it('stays complete after a failover behind one address that loses nothing', async () => {
    const { redis, a, b } = await setUp();
    redis.restart({ wasReplica: true });
    await redis.pass(SETTLED_SECONDS);
    assert.deepEqual([await isIncomplete(a), await isIncomplete(b)], [false, false]);
  });

  it('is incomplete after a failover behind one address that loses writes', async () => {
    const { redis, a } = await setUp();
    const replicatedUntil = redis.clock.now();
    await redis.pass(2);
    redis.data.undoSince(replicatedUntil);
    redis.restart({ wasReplica: true });
    await redis.pass(SETTLED_SECONDS);
    assert.equal(await isIncomplete(a), true);
  });

  it('stays complete after a restart with AOF, even if a process has just crashed', async () => {
    const { redis, a, b } = await setUp();
    b.link.isUp = false;
    redis.restart();
    assert.equal(await isIncomplete(a), false);
    await redis.pass(SETTLED_SECONDS);
    assert.equal(await isIncomplete(a), false);
  });

  it('is incomplete if a process finds an empty Redis after its watermark has expired', async () => {
    const redis = new WatermarkedRedis();
    const idle = start(redis, 'idle');
    await idle.usage.stop();
    redis.clock.advance(WATERMARK_LIFETIME_MS);
    redis.data.delete();
    assert.equal(await isIncomplete(idle), true);
  });
});
