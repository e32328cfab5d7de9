/** What a backup saves of usage, and what a restore makes of it, with the shipped scripts. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { BackupEntry } from '../../../src/accounts/backup/backup-entries.ts';
import type { RestoreReport } from '../../../src/accounts/backup/restore-report.ts';
import { StoreError } from '../../../src/base/errors.ts';
import { brokenDown } from '../../../src/extensions/usage/breakdown.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { UsageBackup } from '../../../src/extensions/usage/usage-backup.ts';
import { NO_USAGE } from '../../../src/extensions/usage/usage-counts.ts';
import { itemsOf, storeUsage, usageOptions } from '../../support/stand-ins/stored-usage.ts';
import { runnerOf, WatermarkedRedis } from '../../support/stand-ins/watermarked-redis.ts';

interface Backup {
  readonly version: number;
  readonly createdAt: number;
  readonly entries: readonly BackupEntry[];
}

const PERIOD = 'monthly:1699000000-1701600000';

/** Returns a Redis on which the key `acme` uses units, and an operator's process. */
function setUp() {
  const redis = new WatermarkedRedis();
  const options = usageOptions({ clock: redis.clock, runner: redis }, 'operator');
  const reader = new RedisUsage(options);
  const part = new UsageBackup(reader, options);
  let processes = 0;

  async function withTime<T>(work: Promise<T>): Promise<T> {
    let isPending = true;
    void Promise.allSettled([work]).then(() => {
      isPending = false;
    });
    while (isPending) await redis.pass(1);
    return work;
  }

  function startProcess(maxRecentEntries?: number) {
    processes += 1;
    const link = { isUp: true };
    const runner = runnerOf((...call) =>
      link.isUp ? redis.run(...call) : Promise.reject(new StoreError('SLUICE_STORE_TIMEOUT', '')),
    );
    const own = usageOptions({ clock: redis.clock, runner }, `p${processes}`);
    const usage = new RedisUsage(own, maxRecentEntries);
    const use = async (units: number, day: string): Promise<void> => {
      const terms = { limit: 'monthly', day, plan: 'pro', quota: undefined };
      usage.add(PERIOD, { ...NO_USAGE, key: 'acme', model: '', units, customer: 'c', terms });
      await redis.pass(2);
    };
    return { link, use, stop: () => usage.stop() };
  }

  return {
    redis,
    part,
    startProcess,
    /** Uses units in a process that ends afterward. */
    async use(units: number, day: string): Promise<void> {
      const process = startProcess();
      await process.use(units, day);
      await process.stop();
    },
    async backUp(): Promise<Backup> {
      const createdAt = redis.clock.now();
      const entries = await withTime(itemsOf(part.save(createdAt)));
      return { version: 2, createdAt, entries };
    },
    restore({ entries, ...header }: Backup): Promise<Partial<RestoreReport>> {
      return withTime(part.restore(entries, { ...header, trafficStopped: false }));
    },
    ledger: reader.ledger,
    /** Returns the units of each day. Together, they are the total. */
    async days(): Promise<Record<string, number>> {
      const totals = await itemsOf(reader.tables.read([[PERIOD]], 'key'));
      const [{ parts = [] } = {}] = await brokenDown(totals, 'day', options);
      return Object.fromEntries(parts.map(({ name, units }) => [name || 'other', units]));
    },
  };
}

function droppedBy({ dropped = [] }: Partial<RestoreReport>): number {
  return dropped.reduce((sum, { units }) => sum + units, 0);
}

/** Returns a Redis that has lost 76 units after a backup, and has counted 61 since. */
async function afterLoss() {
  const shop = setUp();
  await shop.use(76, 'mon');
  const backup = await shop.backUp();
  shop.redis.data.delete();
  await shop.use(61, 'tue');
  return { shop, backup };
}

it('a restore warns of an adjustment that may have replaced the lost usage', async () => {
  const { shop, backup } = await afterLoss();
  const finish = async () => {
    const { version, createdAt } = backup;
    return (await shop.part.finish({ version, createdAt, trafficStopped: false })).warnings;
  };
  const adjustment = { period: PERIOD, key: 'acme', reason: 'r', at: shop.redis.clock.now() };
  await shop.ledger.restore([{ ...adjustment, id: 'credit', units: -5 }]);
  await shop.restore(backup);
  assert.deepEqual(await finish(), []);

  await shop.ledger.restore([{ ...adjustment, id: 'lost', units: 76 }]);
  assert.match(String(await finish()), /such as lost of acme in monthly; .* now bill it twice/);
});

describe('a restore adds', () => {
  it('the units since the loss, once', async () => {
    const { shop, backup } = await afterLoss();
    assert.equal(droppedBy(await shop.restore(backup)), 0);
    assert.deepEqual(await shop.days(), { mon: 76, tue: 61 });

    await shop.use(1, 'tue');
    assert.equal(droppedBy(await shop.restore(backup)), 0);
    assert.deepEqual(await shop.days(), { mon: 76, tue: 62 });
  });

  it('them to the newer of two backups, in any order', async () => {
    for (const order of ['oldest first', 'newest first']) {
      const shop = setUp();
      await shop.use(70, 'mon');
      const backups = [await shop.backUp()];
      await shop.use(6, 'mon');
      backups.push(await shop.backUp());
      shop.redis.data.delete();
      await shop.use(61, 'tue');

      if (order === 'newest first') backups.reverse();
      for (const backup of backups) assert.equal(droppedBy(await shop.restore(backup)), 0);

      const days = order === 'newest first' ? { mon: 76, tue: 61 } : { mon: 70, tue: 61, other: 6 };
      assert.deepEqual(await shop.days(), days);
    }
  });

  it('the batches after the backup that a surviving process has repeated', async () => {
    const shop = setUp();
    const survivor = shop.startProcess(1);
    await survivor.use(76, 'mon');
    const backup = await shop.backUp();
    await survivor.use(61, 'tue');
    shop.redis.data.delete();

    assert.equal(droppedBy(await shop.restore(backup)), 0);
    assert.deepEqual(await shop.days(), { mon: 76, tue: 61 });
  });

  it('nothing twice if a process that was cut off repeats its batches afterward', async () => {
    const shop = setUp();
    const survivor = shop.startProcess();
    await survivor.use(76, 'mon');
    const backup = await shop.backUp();
    await survivor.use(61, 'tue');
    survivor.link.isUp = false;
    shop.redis.data.delete();

    await shop.restore(backup);
    survivor.link.isUp = true;
    await shop.redis.pass(3);

    assert.deepEqual(await shop.days(), { mon: 76, tue: 61 });
  });

  it('the units of more processes than one call compares, unless a page is missing', async () => {
    const shop = setUp();
    const connection = { clock: shop.redis.clock, runner: shop.redis };
    for (let i = 0; i < 200; i++) await storeUsage(connection, PERIOD, [{ units: 1 }]);
    const backup = await shop.backUp();
    shop.redis.data.delete();
    await shop.use(61, 'tue');

    for (const page of [1, 2]) {
      const entries = backup.entries.filter(
        (each) => each.kind !== 'batches' || each.page !== page,
      );
      await assert.rejects(shop.restore({ ...backup, entries }), /entries of the kind batches/);
      assert.deepEqual(await shop.days(), { tue: 61 });
    }
    await shop.restore(backup);
    assert.deepEqual(await shop.days(), { tue: 61, other: 200 });
  });
});

describe('a restore takes the higher count', () => {
  it('without a warning if the target has all units of the backup', async () => {
    const shop = setUp();
    const survivor = shop.startProcess();
    await survivor.use(76, 'mon');
    const backup = await shop.backUp();
    shop.redis.data.delete();
    await survivor.use(61, 'tue');

    assert.equal(droppedBy(await shop.restore(backup)), 0);
    assert.deepEqual(await shop.days(), { mon: 76, tue: 61 });
  });

  it('with its whole breakdown, and a warning, if the target has some of them', async () => {
    const cases = [
      { since: 10, days: { mon: 76 }, dropped: 16 },
      { since: 90, days: { mon: 6, tue: 90 }, dropped: 76 },
    ];
    for (const { since, days, dropped } of cases) {
      const shop = setUp();
      await shop.use(70, 'mon');
      const survivor = shop.startProcess();
      await survivor.use(6, 'mon');
      const backup = await shop.backUp();
      shop.redis.data.delete();
      await survivor.use(since, 'tue');

      for (let repeat = 0; repeat < 2; repeat++) {
        assert.equal(droppedBy(await shop.restore(backup)), dropped);
        assert.deepEqual(await shop.days(), days);
      }
    }
  });

  it('with a warning for backups from before and after a loss', async () => {
    const { shop, backup } = await afterLoss();
    const later = await shop.backUp();
    shop.redis.data.delete();

    assert.equal(droppedBy(await shop.restore(backup)), 0);
    assert.equal(droppedBy(await shop.restore(later)), 61);
    assert.deepEqual(await shop.days(), { mon: 76 });
  });

  it('with a warning for version 1, and for later backups of its units', async () => {
    const { shop, backup } = await afterLoss();
    const entries = backup.entries.filter(({ kind }) => !['batches', 'breakdown'].includes(kind));
    assert.equal(droppedBy(await shop.restore({ ...backup, version: 1, entries })), 61);
    assert.deepEqual(await shop.days(), { tue: 61, other: 15 });

    const later = await shop.backUp();
    shop.redis.data.delete();
    await shop.use(5, 'wed');
    assert.equal(droppedBy(await shop.restore(later)), 5);
  });
});

it('a restore leaves out breakdowns while Redis is nearly full, and says so', async (t) => {
  const { shop, backup } = await afterLoss();
  const { data } = shop.redis;
  const info = `used_memory:81\r\nmaxmemory:100\r\n${data.info}`;
  const full = t.mock.getter(data, 'info', () => info);

  const { skipped } = await shop.restore(backup);
  assert.partialDeepStrictEqual(skipped, [{ kind: 'breakdown', count: 1 }]);
  assert.deepEqual(await shop.days(), { tue: 61, other: 76 });

  full.mock.restore();
  assert.deepEqual((await shop.restore(backup)).skipped, []);
  assert.deepEqual(await shop.days(), { mon: 76, tue: 61 });
});

it('a backup names the keys of the last month while their weekly quota can run', async () => {
  const { redis, part } = setUp();
  const connection = { clock: redis.clock, runner: redis };
  const endedDaysAgo = (days: number) => `monthly:1-${redis.clock.now() / 1_000 - days * 86_400}`;
  await storeUsage(connection, endedDaysAgo(6), [{ key: 'this-week' }]);
  await storeUsage(connection, endedDaysAgo(9), [{ key: 'earlier' }]);

  assert.deepEqual(await itemsOf(part.keysOf('monthly')), ['this-week']);
});
