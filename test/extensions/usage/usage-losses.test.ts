/** When a crash or another server marks usage, in virtual time, with the shipped scripts. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { NO_USAGE } from '../../../src/extensions/usage/usage-counts.ts';
import { WATERMARK_LIFETIME_MS } from '../../../src/redis/loss-detection/loss-status.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { KEYS, WatermarkedRedis, watermarksOn } from '../../support/stand-ins/watermarked-redis.ts';

const NAME = 'monthly:1699000000-1701600000';
const PERIOD = { start: 1_699_000_000_000, end: 1_701_600_000_000 };
const ONE_UNIT = { ...NO_USAGE, key: 'key', model: '', units: 1 };
/** Longer than a suspected loss waits for pending processes. */
const SETTLED_SECONDS = 15;

/** Starts a process that can be cut off from Redis, crash, or have only its usage refused. */
function start(redis: WatermarkedRedis, instance: string) {
  const link = { isUp: true, refusesUsage: false };
  const reports = { count: 0 };
  const runner: WatermarkedRedis['run'] = (script, ...call) => {
    const isRefused = link.refusesUsage && script === loadScript('usage_add');
    if (!link.isUp || isRefused) return Promise.reject(new Error('cut off'));
    return redis.run(script, ...call);
  };
  const connection = { clock: redis.clock, runner: { ...redis, run: runner } };
  const usage = new RedisUsage({
    ...connection,
    watermarks: watermarksOn({ ...connection, process: instance }),
    keys: KEYS,
    instance,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    telemetry: { usageLost: () => reports.count++ },
  });
  usage.add(NAME, ONE_UNIT);
  return { usage, link, reports };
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

describe('a process that does not account for its usage', () => {
  const gapOf = async ({ usage }: { usage: RedisUsage }) =>
    (await usage.completeness()).gapIn(NAME, PERIOD);

  it('marks the time around its crash, permanently, and is reported once', async () => {
    const { redis, a, b } = await setUp();
    await redis.pass(60);
    const crashedAt = redis.clock.now();
    b.link.isUp = false;
    await redis.pass(30);

    const gap = await gapOf(a);
    assert.ok(gap);
    assert.ok(crashedAt - 10_000 < gap.from && gap.from < crashedAt - 1_000, `${gap.from}`);
    assert.ok(crashedAt < gap.to && gap.to < crashedAt + 10_000, `${gap.to}`);
    const next = { start: PERIOD.end, end: Infinity };
    assert.equal(a.usage.knownCompleteness.gapIn('next', next), undefined);

    await redis.pass(3_700);
    const later = start(redis, 'later');
    assert.deepEqual(await gapOf(later), gap);
    assert.deepEqual([a.reports.count, later.reports.count], [1, 0]);
  });

  it('is noticed by its successor if it was the only process', async () => {
    const { redis, a, b } = await setUp();
    await b.usage.stop();
    a.link.isUp = false;
    await redis.pass(SETTLED_SECONDS);
    const successor = start(redis, 'successor');
    assert.equal(await isIncomplete(successor), true);
    await redis.pass(SETTLED_SECONDS);
    assert.equal(successor.reports.count, 1);
  });

  it('marks a whole outage in which it has stopped', async () => {
    const { redis, a, b } = await setUp();
    const outageAt = redis.clock.now();
    a.link.isUp = b.link.isUp = false;
    await redis.pass(100);
    b.usage.add(NAME, ONE_UNIT);
    await b.usage.stop();
    const stoppedAt = redis.clock.now();
    a.link.isUp = true;
    await redis.pass(SETTLED_SECONDS);

    const gap = await gapOf(a);
    assert.ok(gap && gap.from <= outageAt && stoppedAt <= gap.to);
  });

  it('leaves no mark once it has returned and delivered', async () => {
    const { redis, a, b } = await setUp();
    b.link.isUp = false;
    b.usage.add(NAME, ONE_UNIT);
    await redis.pass(600);
    assert.equal(await isIncomplete(a), true);

    b.link.isUp = true;
    await redis.pass(3);
    assert.equal(await isIncomplete(a), false);
  });

  it('raises no alarm after an outage of hours that all processes have survived', async () => {
    const { redis, a, b } = await setUp();
    a.link.isUp = b.link.isUp = false;
    b.usage.add(NAME, ONE_UNIT);
    await redis.pass(2 * 3_600);
    a.link.isUp = b.link.isUp = true;
    await redis.pass(SETTLED_SECONDS);
    assert.equal(await isIncomplete(a), false);
    assert.deepEqual([a.reports.count, b.reports.count], [0, 0]);
  });

  it('marks the time since its oldest unit while Redis refuses only its usage', async () => {
    const { redis, a, b } = await setUp();
    await redis.pass(60);
    b.link.refusesUsage = true;
    b.usage.add(NAME, ONE_UNIT);
    const usedAt = redis.clock.now();
    await redis.pass(60);
    assert.equal((await gapOf(a))?.from, usedAt);

    await b.usage.stop();
    await redis.pass(SETTLED_SECONDS);
    assert.equal((await gapOf(a))?.from, usedAt);
  });

  it('is not one that is busy, or has signed off', async () => {
    const { redis, a, b } = await setUp();
    for (let second = 0; second < SETTLED_SECONDS; second++) {
      b.usage.add(NAME, ONE_UNIT);
      await redis.pass(1);
      assert.equal(await isIncomplete(a), false);
    }
    assert.equal(await b.usage.signOff(), true);
    await redis.pass(2);
    b.link.isUp = false;
    await redis.pass(SETTLED_SECONDS);
    assert.equal(await isIncomplete(a), false);
  });

  it('can be one that has served again after it signed off', async () => {
    const { redis, a, b } = await setUp();
    await b.usage.signOff();
    b.usage.add(NAME, ONE_UNIT);
    await redis.pass(2);
    b.link.isUp = false;
    await redis.pass(SETTLED_SECONDS);
    assert.equal(await isIncomplete(a), true);
  });
});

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

  it('waits for no process that has stopped', async () => {
    const { redis, a, b } = await setUp();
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
  it('may be missing in the whole period after an eviction, which can repeat', async () => {
    const { redis, a } = await setUp();
    redis.data.delete(KEYS.usage(NAME));
    await redis.pass(2);
    const gap = (await a.usage.completeness()).gapIn(NAME, PERIOD);
    assert.deepEqual(gap, { from: PERIOD.start, to: PERIOD.end });
  });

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

  it('names the periods in which Redis has lost units', async () => {
    const { redis, a } = await setUp();
    assert.deepEqual(a.usage.knownCompleteness.markedPeriods, []);
    redis.data.delete();
    await redis.pass(2);
    assert.deepEqual(a.usage.knownCompleteness.markedPeriods, [NAME]);
  });

  it('stays complete after a restart with AOF', async () => {
    const { redis, a } = await setUp();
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
