/** Records that instances share through Redis. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { StoreError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { RecordVersion } from '../../../src/customers/records/record-format.ts';
import { formatRecordId } from '../../../src/customers/records/record-format.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { RedisRecordStore } from '../../../src/customers/records/redis-record-store.ts';
import { RedisConnection } from '../../../src/redis/connections/redis-connection.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import type { Redis } from '../../support/servers/redis.ts';
import { NO_CREDENTIALS, startRedis } from '../../support/servers/redis.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import { edit } from './customer-updates.ts';

/** An instance with its own connection. */
async function join(
  t: TestContext,
  { port }: Redis,
  clock: Clock = systemClock,
  saved: readonly RecordVersion[] = [],
): Promise<Records> {
  const connection = new RedisConnection({
    address: { host: '127.0.0.1', port, database: 0 },
    access: NO_CREDENTIALS,
    timeoutMs: PATIENCE_MS,
    clientName: 'test',
    clock: systemClock,
    logger: silentLogger,
  });
  await connection.start();
  const random = { ...systemRandom, next: () => 0.1 };
  const keys = redisKeys('team');
  const store = new RedisRecordStore({ clock: systemClock, random, runner: connection, keys });
  store.replica.merge(saved);
  const records = new Records(clock, store);
  await records.start(silentLogger, errorLogOf(silentLogger));
  t.after(() => {
    records.stop();
    connection.close();
  });
  return records;
}

const membersIn = (redis: Redis): Promise<string> =>
  redis.cli('ZRANGE', 'team:{fleet}:records', '0', '-1');

test('a change applies on all instances after half a second', async (t) => {
  await using redis = await startRedis();
  const clock = new VirtualClock();
  const start = (): Promise<Records> => join(t, redis, clock);
  const [a, b, c] = await Promise.all([start(), start(), start()]);
  for (const [plan, by] of [
    ['pro', a],
    ['free', b],
  ] as const) {
    const value = { plan, label: 'ACME - the café' };
    await by.put([{ kind: 'customer', client: 'jwt:sub=42', value }]);
    assert.deepEqual(by.ofClient('customer', 'jwt:sub=42'), value);
    clock.advance(500);
    const haveIt = (): boolean =>
      [a, b, c].every((each) => isDeepStrictEqual(each.ofClient('customer', 'jwt:sub=42'), value));
    await eventually('all instances have the change', haveIt);
  }
  await c.put([{ kind: 'customer', client: 'jwt:sub=42', value: null }]);
  clock.advance(500);
  await eventually(
    'the record is deleted',
    () => a.ofClient('customer', 'jwt:sub=42') === undefined,
  );
  assert.match(await membersIn(redis), /^c:jwt:sub=42 null$/);
});

test('of concurrent changes, one wins everywhere, and Redis has each record once', async (t) => {
  await using redis = await startRedis();
  const all = await Promise.all([join(t, redis), join(t, redis), join(t, redis)]);
  await Promise.all(
    all.flatMap((records, i) =>
      Array.from({ length: 4 }, (_, n) =>
        records.put([{ kind: 'block', client: 'ip=1.1.1.1', value: { reason: `${i} ${n}` } }]),
      ),
    ),
  );
  const last = (await membersIn(redis)).split(' ').slice(1).join(' ');
  await eventually('all agree', () =>
    all.every((each) => JSON.stringify(each.ofClient('block', 'ip=1.1.1.1')) === last),
  );
});

test('instances write back what Redis has lost, and deleted records stay deleted', async (t) => {
  await using redis = await startRedis();
  const a = await join(t, redis);
  const ids = Array.from({ length: 1_200 }, (_, i) => `jwt:sub=${i}`);
  await a.put(ids.map((client) => ({ kind: 'customer', client, value: { plan: 'pro' } })));
  const b = await join(t, redis);
  assert.equal(b.size, 1_200);
  const backup = [...a.replica.versions()];
  await a.put([{ kind: 'customer', client: 'jwt:sub=7', value: null }]);
  await redis.cli('FLUSHALL');
  await b.put([{ kind: 'customer', client: 'jwt:sub=8', value: { plan: 'free' } }]);
  // It starts with an old copy.
  const c = await join(t, redis, systemClock, backup);
  await eventually(
    'Redis has all records again',
    async () => (await redis.cli('ZCARD', 'team:{fleet}:records')) === '1200',
  );
  await eventually('all have the same', () => a.digest === b.digest && b.digest === c.digest);
  assert.deepEqual(
    [c.ofClient('customer', 'jwt:sub=7'), c.ofClient('customer', 'jwt:sub=8')],
    [undefined, { plan: 'free' }],
  );
});

test('an old backup of Redis neither brings deleted records back nor loses new ones', async (t) => {
  await using redis = await startRedis();
  const a = await join(t, redis);
  await a.put([
    { kind: 'block', client: 'ip=1.1.1.1', value: {} },
    { kind: 'block', client: 'ip=2.2.2.2', value: {} },
  ]);
  await redis.cli('SAVE');
  await a.put([
    { kind: 'block', client: 'ip=1.1.1.1', value: null },
    { kind: 'block', client: 'ip=3.3.3.3', value: {} },
  ]);
  await redis.restart();
  await eventually(
    'Redis has all records',
    async () => (await redis.cli('ZCARD', 'team:{fleet}:records')) === '3',
  );
  const b = await join(t, redis);
  const ids = (await b.list('block', '', 10)).map(formatRecordId);
  assert.deepEqual(ids.sort(), ['b:ip=2.2.2.2', 'b:ip=3.3.3.3']);
});

test('a change without Redis is rejected, and changes nothing', async (t) => {
  await using redis = await startRedis();
  const a = await join(t, redis);
  await a.put([{ kind: 'block', client: 'ip=1.1.1.1', value: {} }]);
  await redis.stop();
  await assert.rejects(a.put([{ kind: 'block', client: 'ip=1.1.1.1', value: null }]), StoreError);
  assert.deepEqual(a.ofClient('block', 'ip=1.1.1.1'), {});
});

test('an update is computed from changes that its instance has not received yet', async (t) => {
  await using redis = await startRedis();
  // This clock stands still, so the instances do not sync by themselves.
  const clock = new VirtualClock();
  const [a, b] = await Promise.all([join(t, redis, clock), join(t, redis, clock)]);
  const id = { kind: 'customer', client: 'jwt:sub=42' } as const;
  await a.put([{ ...id, value: { label: 'ACME' } }]);
  await b.catchUp();

  await Promise.all([
    edit(a, id.client, { team: 'red' }),
    edit(b, id.client, { plan: 'pro' }),
    edit(b, id.client, { firstDay: 5 }),
  ]);
  const merged = { label: 'ACME', team: 'red', plan: 'pro', firstDay: 5 };
  assert.deepEqual((await join(t, redis, clock)).read(id), merged);

  await a.put([{ ...id, value: null }]);
  const update = edit(b, id.client, {});
  await assert.rejects(update, /it is deleted/);
  assert.equal((await join(t, redis, clock)).read(id), undefined);
});

test('an update sees a version that was restored behind the records that it has read', async (t) => {
  await using redis = await startRedis();
  // This clock stands still, so the instance does not sync by itself.
  const a = await join(t, redis, new VirtualClock());
  const clients = ['first', 'second', 'third'];
  await a.put(clients.map((client) => ({ kind: 'customer', client, value: {} })));

  // Another instance writes back a deletion that is older than the last record that `a` has read.
  await join(t, redis, systemClock, [['c:first', a.replica.versionOf('c:second'), null]]);
  await eventually('Redis has the deletion', async () =>
    (await membersIn(redis)).includes('c:first null'),
  );

  await assert.rejects(edit(a, 'first', { plan: 'pro' }), /it is deleted/);
  assert.match(await membersIn(redis), /c:first null/);
});

test('an update replaces an obsolete record that Redis still has', async (t) => {
  await using redis = await startRedis();
  await redis.cli('ZADD', 'team:{fleet}:records', '5', 'b:old {"expires":"2001-01-01T00:00:00Z"}');
  const records = await join(t, redis, new VirtualClock());
  const id = { kind: 'block', client: 'old' } as const;

  await records.update([{ id, compute: () => ({}) }]);
  assert.equal(await membersIn(redis), 'b:old {}');
});
