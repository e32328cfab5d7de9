/** The detector of lost data, in virtual time, with the shipped scripts. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import { Heartbeat } from '../../../src/redis/heartbeat.ts';
import type { LossStatus } from '../../../src/redis/loss-detection/loss-status.ts';
import { WATERMARK_LIFETIME_MS } from '../../../src/redis/loss-detection/loss-status.ts';
import type { Watermarks } from '../../../src/redis/loss-detection/watermarks.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { ResetLog } from '../../../src/redis/reset-log.ts';
import { TimedRunner } from '../../../src/redis/timed-runner.ts';
import { KEYS, WatermarkedRedis, watermarksOn } from '../../support/stand-ins/watermarked-redis.ts';

const COUNTER = [KEYS.counter('any')];
const EMPTY: LossStatus = { kind: 'lost', since: 0 };
const BUDGETS =
  'budgets may be too high, because a restored count can include refunded reservations: ' +
  'reset such a key with `sluice quota --reset` or the admin API';
const CHANGES =
  'once all instances are connected again, repeat recent changes of customers and blocks';
const HINT_WITHOUT_WATERMARK =
  `${CHANGES}; repeat any key resets that you made since Redis saved the snapshot that it loaded ` +
  `(or, if Redis came back empty, in the last seconds before the loss); ${BUDGETS}`;

/**
 * Returns the watermarks of a process that has just started, and its loss statuses except
 * `unchanged`.
 */
async function watch(redis: WatermarkedRedis, process = 'a', runner: ScriptRunner = redis) {
  const watermarks = watermarksOn({ clock: redis.clock, runner, process });
  const statuses: LossStatus[] = [];
  watermarks.onLossStatus((_, status) => {
    if (status.kind !== 'unchanged') statuses.push(status);
  });
  assert.ok(await watermarks.check(redis.node));
  return { watermarks, statuses };
}

async function startHeartbeat(
  redis: WatermarkedRedis,
  watermarks: Watermarks,
  runner: ScriptRunner = redis,
) {
  const heartbeat = new Heartbeat({
    clock: redis.clock,
    random: seededRandom(1),
    runner: new TimedRunner(runner, redis.clock, 250),
    keys: KEYS,
    instance: 'instance',
    assumed: 1,
    watermarks,
    resetLog: new ResetLog(silentLogger, () => {}),
  });
  await heartbeat.start();
  return heartbeat;
}

describe('a loss', () => {
  it('is reported once, however many calls overlap', async () => {
    const redis = new WatermarkedRedis();
    const { watermarks, statuses } = await watch(redis);
    redis.data.delete();
    await Promise.all([watermarks.check(redis.node), watermarks.check(redis.node)]);
    await watermarks.check(redis.node);
    assert.deepEqual(statuses, [EMPTY]);
  });

  it('is found again if the reply that shows it gets lost', async () => {
    const redis = new WatermarkedRedis();
    const { watermarks, statuses } = await watch(redis);
    redis.data.delete();
    redis.failure = 'no reply';
    assert.equal(await watermarks.check(redis.node), false);
    redis.failure = undefined;
    await watermarks.check(redis.node);
    assert.deepEqual(statuses, [EMPTY]);
  });

  it('is found right after another loss', async () => {
    const redis = new WatermarkedRedis();
    const { watermarks, statuses } = await watch(redis);
    for (let losses = 0; losses < 2; losses++) {
      redis.data.delete();
      await watermarks.check(redis.node);
      await redis.pass(0);
    }
    assert.deepEqual(statuses, [EMPTY, EMPTY]);
  });

  it('is followed by a new watermark before any restore, which a second loss could undo', async () => {
    const redis = new WatermarkedRedis();
    const { watermarks, statuses } = await watch(redis);
    const since = redis.clock.now();
    await redis.pass(2);
    await watermarks.check(redis.node);
    redis.data.undoSince(since + 1);

    const checked = watermarks.check(redis.node);
    redis.calls.length = 0;
    watermarks.onLossStatus(() => redis.calls.push('restore'));
    await checked;

    assert.deepEqual(statuses, [{ kind: 'lost', since }]);
    assert.deepEqual(redis.calls.slice(0, 2), ['watermark', 'restore']);
  });

  it('is not hidden by a process that starts after it', async () => {
    const redis = new WatermarkedRedis();
    const { watermarks, statuses } = await watch(redis);
    const since = redis.clock.now();
    await redis.pass(2);
    await watermarks.check(redis.node);
    redis.data.undoSince(since + 1);
    await watch(redis, 'b');
    await watermarks.check(redis.node);
    assert.deepEqual(statuses, [{ kind: 'lost', since }]);
  });

  it('is logged with the resets to repeat, also if no watermark is left to show a time', async () => {
    const redis = new WatermarkedRedis();
    const warnings: object[] = [];
    const logger = { ...silentLogger, warn: (fields: object) => void warnings.push(fields) };
    const watermarks = watermarksOn({ clock: redis.clock, runner: redis, process: 'a' }, logger);
    await watermarks.check(redis.node);
    const since = redis.clock.now();
    await redis.pass(2);
    await watermarks.check(redis.node);

    redis.data.undoSince(since + 1);
    await watermarks.check(redis.node);
    await redis.pass(0);
    redis.data.delete();
    await watermarks.check(redis.node);

    assert.deepEqual(warnings, [
      {
        node: redis.node,
        since: new Date(since).toISOString(),
        hint: `${CHANGES}; repeat any key resets that you made since then; ${BUDGETS}`,
      },
      { node: redis.node, hint: HINT_WITHOUT_WATERMARK },
    ]);
  });

  it('names the resets since a snapshot that is older than the process', async () => {
    const redis = new WatermarkedRedis();
    const savedAt = redis.clock.now();
    await redis.pass(60_000);
    const warnings: object[] = [];
    const logger = { ...silentLogger, warn: (fields: object) => void warnings.push(fields) };
    const watermarks = watermarksOn({ clock: redis.clock, runner: redis, process: 'a' }, logger);
    await watermarks.check(redis.node);

    redis.data.undoSince(savedAt);
    await watermarks.check(redis.node);

    assert.deepEqual(warnings, [{ node: redis.node, hint: HINT_WITHOUT_WATERMARK }]);
  });

  it('is reported by a heartbeat before the next reply is handled', async () => {
    const redis = new WatermarkedRedis();
    const { watermarks, statuses } = await watch(redis);
    await startHeartbeat(redis, watermarks);
    redis.data.delete();
    redis.clock.advance(1_000);
    // A check decodes its reply in one step, and applies it in the next.
    await redis.run(loadScript('permissions'), COUNTER, []).then(() => {});
    assert.deepEqual(statuses, [EMPTY]);
  });

  it('is reported once if it empties any one of four shards behind one address', async () => {
    const SHARDS = 4;
    for (let emptied = 0; emptied < SHARDS; emptied++) {
      const redis = new WatermarkedRedis();
      const shards = Array.from({ length: SHARDS }, () => new WatermarkedRedis());
      const proxy: ScriptRunner = {
        ...redis,
        hasShards: () => true,
        run: (script, keys, args) => {
          const shard = shards[Number(keys[0]?.match(/\d+/) ?? 0) % SHARDS];
          assert.ok(shard);
          return shard.run(script, keys, args);
        },
      };
      const { watermarks, statuses } = await watch(redis, 'a', proxy);
      const fleetLosses: unknown[] = [];
      watermarks.onFleetEvidence(({ found }) => found.at === 0 && fleetLosses.push(found));

      shards[emptied]?.data.delete();
      watermarks.start();
      watermarks.suspect(KEYS.counter('any'));
      await redis.pass(1);
      assert.deepEqual(statuses, [EMPTY]);
      assert.equal(fleetLosses.length > 0, emptied === 0, 'only its own shard affects usage');
    }
  });
});

describe('another server after writes that no watermark covers', () => {
  /** Returns the kinds of the loss statuses if `event` follows a write. */
  async function kindsAfter(
    redis: WatermarkedRedis,
    event: (watermarks: Watermarks) => Promise<void> | void,
  ) {
    const { watermarks, statuses } = await watch(redis);
    watermarks.announceWrite(COUNTER);
    await event(watermarks);
    redis.failure = undefined;
    await watermarks.check(redis.node);
    return statuses.map(({ kind }) => kind);
  }

  it('may lack them after a restart, unless it continues its AOF', async () => {
    for (const hasAof of [false, true]) {
      const redis = new WatermarkedRedis({ hasAof });
      assert.deepEqual(await kindsAfter(redis, () => redis.restart()), hasAof ? [] : ['unknown']);
    }
  });

  it('has them after a handover', async () => {
    const redis = new WatermarkedRedis();
    assert.deepEqual(await kindsAfter(redis, () => redis.promoteReplica()), []);
  });

  for (const [pauseMs, expected] of [
    [500, []],
    [2_000, ['unknown']],
  ] as const) {
    const result = expected.length === 0 ? 'has them' : 'may lack them';
    it(`${result} if the previous node redirects a renewal after ${pauseMs} ms`, async () => {
      const redis = new WatermarkedRedis({ hasAof: true });
      let redirection = Promise.resolve();
      const runner: ScriptRunner = {
        ...redis,
        run: (...call) => redirection.then(() => redis.run(...call)),
      };
      const { watermarks, statuses } = await watch(redis, 'a', runner);
      watermarks.announceWrite(COUNTER);

      redirection = new Promise((resolve) => redis.clock.after(pauseMs, resolve));
      void watermarks.check(redis.node);
      redis.promoteReplica();
      redis.clock.advance(pauseMs);
      await redis.pass(0);

      assert.deepEqual(
        statuses.map(({ kind }) => kind),
        expected,
      );
    });
  }

  for (const failure of ['refused', 'no reply', 'frozen', undefined] as const) {
    it(`may lack them if the previous node was ${failure ?? 'not asked for long'}`, async () => {
      const redis = new WatermarkedRedis({ hasAof: true });
      const kinds = await kindsAfter(redis, async (watermarks) => {
        redis.failure = failure;
        if (failure !== undefined) watermarks.start();
        await redis.pass(failure === undefined ? 10 : 2);
        redis.promoteReplica();
      });
      assert.deepEqual(kinds, ['unknown']);
    });
  }
});

describe('an idle process', () => {
  it('makes no calls, and restores nothing after a restart', async () => {
    const redis = new WatermarkedRedis();
    const { watermarks, statuses } = await watch(redis);
    watermarks.start();
    watermarks.announceWrite(COUNTER);
    await redis.pass(2);
    redis.calls.length = 0;
    await redis.pass(60);
    assert.deepEqual(redis.calls, []);

    redis.restart();
    await watermarks.check(redis.node);
    assert.deepEqual(statuses, []);
  });

  it('finds its watermark at a reconnect after two months', async () => {
    const redis = new WatermarkedRedis();
    const { watermarks, statuses } = await watch(redis);
    const heartbeat = await startHeartbeat(redis, watermarks);
    await heartbeat.stop();
    for (let day = 0; day < 60; day++) {
      redis.clock.advance(DAY_MS);
      await heartbeat.start();
      await heartbeat.stop();
      await watch(redis, `started-on-day-${day}`);
    }
    await watermarks.check(redis.node);
    assert.deepEqual(statuses, []);
  });

  it('does not take a watermark that has expired during its absence for a proof', async () => {
    const redis = new WatermarkedRedis();
    const { watermarks, statuses } = await watch(redis);
    redis.clock.advance(WATERMARK_LIFETIME_MS);
    await watch(redis, 'b');
    await watermarks.check(redis.node);
    assert.deepEqual(statuses, [{ kind: 'unknown', since: 0 }]);
  });
});
