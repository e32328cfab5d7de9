/** How processes write last uses to a real Redis, and what they say after it has lost some. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { ErrorLog, silentLogger } from '../../../src/base/logger.ts';
import { DAY_MS } from '../../../src/base/units.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { LastUses } from '../../../src/extensions/usage/last-uses.ts';
import { RedisConnection } from '../../../src/redis/connections/redis-connection.ts';
import { Watermarks } from '../../../src/redis/loss-detection/watermarks.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { NO_CREDENTIALS, startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { VirtualClockForSockets } from '../../support/time/virtual-clock-for-sockets.ts';

const KEYS = redisKeys('sluice');
const ACME = 'jwt:sub=acme';
const IDLE = 'jwt:sub=idle';

const inUtc = (time: number): string => new Date(time).toISOString();
const daysAgo = (days: number): number => systemClock.now() - days * DAY_MS;

/** Connects a process without heartbeats, whose time passes only when the test advances it. */
async function startProcess({ port }: Redis, name = 'first') {
  const connection = new RedisConnection({
    address: { host: '127.0.0.1', port, database: 0 },
    access: NO_CREDENTIALS,
    timeoutMs: PATIENCE_MS,
    clientName: 'test',
    clock: systemClock,
    logger: silentLogger,
  });
  await connection.start();
  const isConnected = () =>
    connection
      .nodes()
      .values()
      .every((failure) => !failure);
  await eventually('a connection', isConnected);

  const writes = { sent: 0, pending: 0, mostPending: 0, before: async (): Promise<unknown> => 0 };
  const runner: ScriptRunner = {
    slotOf: (key) => connection.slotOf(key),
    nodeOf: (slot) => connection.nodeOf(slot),
    onReconnect: (listener) => connection.onReconnect(listener),
    together: (send) => connection.together(send),
    async run(script, keys, args) {
      if (script.name !== 'last_use_add') return connection.run(script, keys, args);

      writes.sent += 1;
      writes.pending += 1;
      writes.mostPending = Math.max(writes.mostPending, writes.pending);
      await writes.before();
      return connection.run(script, keys, args).finally(() => {
        writes.pending -= 1;
      });
    },
  };

  const clock = new VirtualClockForSockets(daysAgo(200));
  const records = new Records(clock);
  await records.put([ACME, IDLE].map((client) => ({ kind: 'customer', client, value: {} })));
  clock.advance(systemClock.now() - clock.now());

  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => warnings.push(message) };
  const options = { clock, runner, keys: KEYS, errors: new ErrorLog(clock, logger, () => {}) };
  const watermarks = new Watermarks({
    ...options,
    logger: silentLogger,
    telemetry: silentTelemetry,
    process: name,
    timeoutMs: PATIENCE_MS,
    liveProcesses: () => 1,
  });
  const uses = new LastUses({ ...options, logger, watermarks }, records);
  return {
    uses,
    clock,
    records,
    writes,
    warnings,
    /** Waits until the last use is known. */
    read: (client: string) =>
      eventually('a last use', async () => (await uses.read([client])).get(client)),
    [Symbol.dispose]: () => connection.close(),
  };
}

/** Stores that Sluice has been watching for 50 days, and that ACME was used 10 days ago. */
async function storeHistory(redis: Redis, calledAt = daysAgo(0)) {
  const [since, usedAt] = [daysAgo(50), daysAgo(10)];
  const members = [since, 'since', calledAt, 'called', usedAt, ACME].map(String);
  await redis.cli('ZADD', KEYS.lastUses, ...members);
  return { since: inUtc(since), lastUsedAt: inUtc(usedAt) };
}

function assertRecent(time: string | undefined): void {
  assert.ok(time !== undefined && time > inUtc(daysAgo(0.5)), `${time} is not recent`);
}

describe('the last use of a customer', () => {
  it('is the latest of all processes, in whatever order they write', async () => {
    await using redis = await startRedis();
    const { since } = await storeHistory(redis);
    using slow = await startProcess(redis);
    using fast = await startProcess(redis, 'second');

    slow.uses.noteUse(ACME);
    fast.clock.advance(1_000);
    fast.uses.noteUse(ACME);
    await fast.uses.deliver();
    await slow.uses.deliver();

    assert.deepEqual(await slow.read(ACME), { lastUsedAt: inUtc(fast.clock.now()) });
    assert.deepEqual(await slow.read(IDLE), { unusedSince: since });
  });

  it('is not claimed for the time before the key was registered', async () => {
    await using redis = await startRedis();
    await storeHistory(redis);
    using process = await startProcess(redis);

    await process.records.put([{ kind: 'customer', client: 'jwt:sub=new', value: {} }]);
    assertRecent((await process.read('jwt:sub=new')).unusedSince);
  });

  it('is deleted after 100 days, a few at a time, and then no longer claimed', async () => {
    await using redis = await startRedis();
    const old = Array.from({ length: 150 }, (_, i) => [`${daysAgo(101)}`, `jwt:sub=${i}`]);
    await storeHistory(redis);
    await redis.cli('ZADD', KEYS.lastUses, `${daysAgo(150)}`, 'since', ...old.flat());
    using process = await startProcess(redis);

    const earliest = inUtc(daysAgo(100));
    const { unusedSince = '' } = await process.read(IDLE);
    assert.ok(unusedSince >= earliest && unusedSince < inUtc(daysAgo(99)), unusedSince);
    assert.equal(Number(await redis.cli('ZCARD', KEYS.lastUses)), 3 + 50);
    await process.uses.deliver();
    assert.equal(Number(await redis.cli('ZCARD', KEYS.lastUses)), 3);
  });

  it('is written within 35 seconds for any number of keys, one page at a time', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);
    const { uses, clock, writes } = process;
    const useAll = (): void => {
      for (let i = 0; i < 10_000; i++) uses.noteUse(`jwt:sub=${i}`);
    };

    useAll();
    uses.start();
    await eventually('the first write', () => !uses.hasUnsent);
    useAll();
    clock.advance(25_000);
    assert.equal(await uses.read([ACME]).then(() => writes.sent), 100 + 1);
    clock.advance(5_000);
    await eventually('the second write', () => !uses.hasUnsent);

    assert.equal(writes.mostPending, 1);
    assert.equal(
      Number(await redis.cli('ZCOUNT', KEYS.lastUses, `${clock.now() - 30_000}`, '+inf')),
      10_002,
    );
  });

  it('keeps a request that arrives while its page is written', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);
    const { uses, writes } = process;

    uses.noteUse(ACME);
    writes.before = async () => uses.noteUse(ACME);
    await uses.deliver();
    assert.equal(uses.hasUnsent, true);
  });

  it('waits while Redis refuses it, and is unknown meanwhile', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);
    const { uses, clock, warnings } = process;

    await redis.cli('CONFIG', 'SET', 'maxmemory', '1');
    uses.noteUse(ACME);
    await uses.stop();
    assert.deepEqual(warnings, ['usage: last uses were not stored before the shutdown']);
    assert.equal((await uses.read([ACME])).size, 0);

    await redis.cli('CONFIG', 'SET', 'maxmemory', '0');
    await uses.deliver();
    assert.equal(Number(await redis.cli('ZSCORE', KEYS.lastUses, ACME)), clock.now());
  });
});

describe('the time since which Sluice has been watching', () => {
  it('starts again if the set was evicted', async () => {
    await using redis = await startRedis();
    await storeHistory(redis);
    using process = await startProcess(redis);
    await process.read(ACME);

    await redis.cli('DEL', KEYS.lastUses);
    assertRecent((await process.read(ACME)).unusedSince);
  });

  for (const witness of ['a running process', 'no process']) {
    it(`stands beside an old time if ${witness} sees Redis return with older data`, async () => {
      await using redis = await startRedis();
      const { lastUsedAt } = await storeHistory(redis);
      using writer = await startProcess(redis);
      assert.deepEqual(await writer.read(ACME), { lastUsedAt });
      await redis.cli('SAVE');
      writer.uses.noteUse(ACME);
      await writer.uses.deliver();
      await writer.uses.deliver();

      await redis.restart();
      if (witness === 'a running process') await writer.read(IDLE);
      using reader = await startProcess(redis, 'second');

      const use = await reader.read(ACME);
      assert.equal(use.lastUsedAt, lastUsedAt);
      assertRecent(use.watchedSince);
      assertRecent((await reader.read(IDLE)).unusedSince);
    });
  }

  it('stays if another server lacks only the last write, which is then repeated', async () => {
    await using redis = await startRedis();
    const { since } = await storeHistory(redis);
    using process = await startProcess(redis);
    const { uses, clock, writes } = process;
    await process.read(ACME);

    uses.noteUse(ACME);
    writes.before = () => redis.cli('SAVE');
    await uses.deliver();
    writes.before = async () => 0;
    await redis.restart();

    assert.deepEqual(await process.read(IDLE), { unusedSince: since });
    await uses.deliver();
    assert.equal(Number(await redis.cli('ZSCORE', KEYS.lastUses, ACME)), clock.now());
  });

  it('starts again after days without a call, as when an older release has run', async () => {
    await using redis = await startRedis();
    await storeHistory(redis, daysAgo(2));
    using process = await startProcess(redis);
    assertRecent((await process.read(ACME)).watchedSince);
  });

  it('is renewed each hour by an idle process', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);
    const { uses, clock, writes } = process;

    uses.start();
    await eventually('the first call', () => writes.sent === 1 && writes.pending === 0);
    clock.advance(3_595_000);
    assert.equal(writes.sent, 1);
    clock.advance(5_000);
    await eventually('the second call', () => writes.sent === 2 && writes.pending === 0);
  });

  it('starts again with a restore, which lowers no time', async () => {
    await using redis = await startRedis();
    const { lastUsedAt } = await storeHistory(redis);
    using process = await startProcess(redis);

    await process.uses.restore([{ client: ACME, at: daysAgo(20) }]);
    const use = await process.read(ACME);
    assert.equal(use.lastUsedAt, lastUsedAt);
    assertRecent(use.watchedSince);
  });
});
