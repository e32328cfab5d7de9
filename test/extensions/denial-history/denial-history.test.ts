/** How a process writes its denials to a real Redis, and what it does when Redis fails. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import {
  COLLECT_MS,
  DenialHistory,
  MAX_CUSTOMERS,
} from '../../../src/extensions/denial-history/denial-history.ts';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { RedisConnection } from '../../../src/redis/connections/redis-connection.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { NO_CREDENTIALS, startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { VirtualClockForSockets } from '../../support/time/virtual-clock-for-sockets.ts';

const HOUR_MS = 3_600_000;
const KEYS = redisKeys('sluice');
const ACME = 'credential=sha256=acme';

/** Connects a process whose time passes only when the test advances it. */
async function startProcess({ port }: Redis) {
  const connection = new RedisConnection({
    address: { host: '127.0.0.1', port, database: 0 },
    access: NO_CREDENTIALS,
    timeoutMs: PATIENCE_MS,
    clientName: 'test',
    clock: systemClock,
    logger: silentLogger,
  });
  await connection.start();
  await eventually('a connection', () =>
    connection
      .nodes()
      .values()
      .every((each) => !each),
  );

  const calls = { sent: 0, pending: 0, mostPending: 0 };
  const runner: ScriptRunner = {
    slotOf: (key) => connection.slotOf(key),
    nodeOf: (slot) => connection.nodeOf(slot),
    onReconnect: (listener) => connection.onReconnect(listener),
    together: (send) => connection.together(send),
    run(script, keys, args) {
      calls.sent += 1;
      calls.pending += 1;
      calls.mostPending = Math.max(calls.mostPending, calls.pending);
      return connection.run(script, keys, args).finally(() => {
        calls.pending -= 1;
      });
    },
  };

  const clock = new VirtualClockForSockets();
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => warnings.push(message) };
  const history = new DenialHistory({ clock, logger, runner, keys: KEYS });
  const replies = () => eventually('all replies', () => calls.pending === 0);
  return {
    history,
    clock,
    calls,
    warnings,
    replies,
    /** Lets the process write what it has collected. */
    async write(): Promise<void> {
      await clock.advance(COLLECT_MS);
      await replies();
    },
    [Symbol.dispose]: () => connection.close(),
  };
}

/** Stores a history whose entries were last denied the given hours ago. */
async function storeHistory(redis: Redis, hoursAgo: Record<string, number>): Promise<void> {
  const lines = Object.entries(hoursAgo).map(([limit, hours]) => {
    const at = systemClock.now() - hours * HOUR_MS;
    return `${limit} 7 ${at} ${at} 192.0.2.1`;
  });
  await redis.cli('SET', KEYS.denials(ACME), lines.join('\n'));
}

async function countsOf(history: DenialHistory): Promise<[string, number][]> {
  return (await history.read(ACME)).map(({ limit, count }) => [limit, count]);
}

describe('the history of denials', () => {
  it('adds up processes, and keeps the address of the last denial', async () => {
    await using redis = await startRedis();
    using early = await startProcess(redis);
    using late = await startProcess(redis);

    late.history.countDenial(ACME, 'api', '192.0.2.1');
    late.history.countDenial(ACME, 'api', '2001:db8::2');
    await late.write();
    const [before] = await late.history.read(ACME);

    // This denial is written last, but is an hour older, because its write waits for a reply.
    redis.freeze();
    early.history.countDenial('another', 'api', '192.0.2.3');
    early.history.countDenial(ACME, 'api', '192.0.2.3');
    await early.clock.advance(HOUR_MS);
    redis.thaw();
    await early.replies();

    const [after] = await late.history.read(ACME);
    assert.ok(before && after);
    assert.deepEqual(after, { ...before, count: 3, firstAt: after.firstAt });
    assert.equal(after.lastAddress, '2001:db8::2');
    assert.ok(Date.parse(after.firstAt) < Date.parse(before.firstAt) - HOUR_MS / 2);
  });

  it('keeps the time of the first denial when later denials are added', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);
    await storeHistory(redis, { api: 5 });
    const [before] = await process.history.read(ACME);

    process.history.countDenial(ACME, 'api', '192.0.2.1');
    await process.write();

    const [after] = await process.history.read(ACME);
    assert.ok(before && after);
    assert.deepEqual([after.count, after.firstAt], [before.count + 1, before.firstAt]);
  });

  it('ends each entry 24 hours after its last denial, and lists the latest first', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);
    await storeHistory(redis, { ended: 25, renewed: 25, old: 23, recent: 1 });
    assert.deepEqual(await countsOf(process.history), [
      ['recent', 7],
      ['old', 7],
    ]);

    process.history.countDenial(ACME, 'renewed', '192.0.2.2');
    await process.write();

    assert.deepEqual(await countsOf(process.history), [
      ['renewed', 1],
      ['recent', 7],
      ['old', 7],
    ]);
    assert.doesNotMatch(await redis.cli('GET', KEYS.denials(ACME)), /ended/);
    const hoursLeft = Number(await redis.cli('PTTL', KEYS.denials(ACME))) / HOUR_MS;
    assert.equal(Math.round(hoursLeft), 24);
  });

  it('writes a bounded number of customers, one call at a time', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);
    const { history, calls } = process;

    history.countDenial(ACME, 'api', '192.0.2.1');
    for (let i = 0; i < 2 * MAX_CUSTOMERS; i++) history.countDenial(`c${i}`, 'api', '192.0.2.1');
    history.countDenial(ACME, 'api', '192.0.2.1');
    assert.equal(calls.sent, 0);
    await process.write();
    await process.write();

    assert.deepEqual(calls, { sent: MAX_CUSTOMERS, pending: 0, mostPending: 1 });
    assert.match(process.warnings.join(), /too many customers/);
    assert.deepEqual(await countsOf(history), [['api', 2]]);
  });

  it('sends nothing more while Redis hangs, and writes the later denials afterwards', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);
    const { history, clock, calls } = process;

    redis.freeze();
    for (let i = 0; i < 5; i++) {
      history.countDenial(ACME, 'api', '192.0.2.1');
      await clock.advance(COLLECT_MS);
    }
    assert.equal(calls.sent, 1);

    redis.thaw();
    await process.replies();
    await process.write();
    assert.deepEqual(await countsOf(history), [['api', 5]]);
    assert.deepEqual(process.warnings, []);
  });

  it('stores nothing in a full Redis, and does not repeat that write', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);

    await redis.cli('CONFIG', 'SET', 'maxmemory', '1');
    process.history.countDenial(ACME, 'refused', '192.0.2.1');
    await process.write();

    await redis.cli('CONFIG', 'SET', 'maxmemory', '0');
    process.history.countDenial(ACME, 'api', '192.0.2.1');
    await process.write();
    assert.deepEqual(await countsOf(process.history), [['api', 1]]);
  });

  it('sends all that is left exactly once when it stops, without waiting for Redis', async () => {
    await using redis = await startRedis();
    using process = await startProcess(redis);
    const { history, clock, calls } = process;

    redis.freeze();
    history.countDenial('another', 'api', '192.0.2.1');
    history.countDenial(ACME, 'api', '192.0.2.1');
    await clock.advance(COLLECT_MS);
    history.countDenial(ACME, 'api', '192.0.2.1');
    history.stop();
    assert.equal(calls.sent, 3);

    redis.thaw();
    await process.replies();
    history.countDenial(ACME, 'api', '192.0.2.1');
    await process.write();
    assert.deepEqual(await countsOf(history), [['api', 2]]);
  });

  it('spreads customers over the slots of a cluster, whatever their IDs contain', () => {
    const ids = ['jwt:sub=1', 'jwt:sub=2', 'jwt:sub={fleet}', 'jwt:sub=}{fleet}'];
    const slots = [KEYS.records, ...ids.map(KEYS.denials)].map(hashSlot);
    assert.equal(new Set(slots).size, slots.length);
  });
});
