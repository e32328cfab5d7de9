import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import type { RecordChange } from '../../../src/customers/records/record.ts';
import { formatRecordId } from '../../../src/customers/records/record-format.ts';
import { RecordReplica } from '../../../src/customers/records/record-replica.ts';
import { Records } from '../../../src/customers/records/records.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { edit, register } from './customer-updates.ts';

const DAY = 86_400_000;

const customer = (client: string): RecordChange => ({ kind: 'customer', client, value: {} });

test('the highest version wins in any order, and only changes are reported', async () => {
  const clock = new VirtualClock();
  const records = new Records(clock);
  const changed: string[] = [];
  records.replica.onChange((entries) =>
    changed.push(entries.map(([id, , value]) => `${id} ${JSON.stringify(value)}`).join()),
  );
  await records.put([{ kind: 'customer', client: '1', value: {} }]);
  const [entry] = records.replica.versions();
  assert.ok(entry);
  clock.advance(-1_000);
  await records.put([{ kind: 'customer', client: '1', value: null }]);
  records.replica.merge([entry]);
  assert.deepEqual([records.ofClient('customer', '1'), records.size], [undefined, 1]);
  assert.deepEqual(changed, ['c:1 {}', 'c:1 null']);
});

test('pages have only existing records of the kind', async () => {
  const records = new Records(new VirtualClock());
  await records.put([
    customer('1'),
    { kind: 'block', client: '1', value: {} },
    ...['2', '3', '4'].map(customer),
    { kind: 'customer', client: '2', value: null },
  ]);
  const idsAfter = async (after: string) =>
    (await records.list('customer', after, 2)).map(formatRecordId);
  assert.deepEqual(await Promise.all(['', '3', '4'].map(idsAfter)), [['c:1', 'c:3'], ['c:4'], []]);
});

test('a list is complete if its pages come from instances with different histories', async () => {
  const clients = Array.from({ length: 12_000 }, (_, i) => String(i));
  const [a, b] = [new Records(systemClock), new Records(systemClock)];
  await a.put(clients.map(customer));
  await b.put(clients.toReversed().map(customer));

  const first = await a.list('customer', '', 5_000);
  const second = await b.list('customer', first.at(-1)?.client ?? '', 5_000);
  const third = await a.list('customer', second.at(-1)?.client ?? '', 5_000);

  const listed = [...first, ...second, ...third].map(({ client }) => client);
  assert.ok(isDeepStrictEqual(listed, clients.toSorted()), `${new Set(listed).size} are listed`);
});

test('a list continues after a record that its instance has not received', async () => {
  const records = new Records(new VirtualClock());
  await records.put([{ kind: 'override', limit: 'api', key: 'b', value: { deny: true } }]);

  assert.deepEqual((await records.listOverrides('api', 'a', 2)).map(formatRecordId), ['o:api:b']);
});

test('a search through many records lets other work run', async () => {
  const records = new Records(systemClock);
  await records.put(Array.from({ length: 20_000 }, (_, i) => customer(String(i))));
  const listed = records.list('customer', '', 1);
  assert.equal(await Promise.race([listed, nextIteration('other work')]), 'other work');
  assert.deepEqual((await listed).map(formatRecordId), ['c:0']);
});

test('expired records are removed after 30 days', async () => {
  const clock = new VirtualClock(Date.parse('2026-01-01'));
  const records = new Records(clock);
  await records.put([
    { kind: 'customer', client: '1', value: {} },
    { kind: 'block', client: '1', value: { expires: '2026-01-01T01:00:00Z' } },
  ]);
  const copy = [...records.replica.versions()];
  clock.advance(29 * DAY);
  assert.deepEqual(
    [records.ofClient('block', '1'), [...records.replica.versions()].length],
    [undefined, 2],
  );
  clock.advance(2 * DAY);
  assert.deepEqual(
    Array.from(records.replica.versions(), ([id]) => id),
    ['c:1'],
  );
  const other = new Records(clock);
  other.replica.merge(copy);
  assert.equal(other.digest, records.digest);
});

test('replicas remove the same records throughout a day', async () => {
  const clock = new VirtualClock(Date.parse('2026-01-01'));
  const [early, late] = [new Records(clock), new Records(clock)];
  for (let hour = 0; hour < 48; hour++) {
    const expires = new Date(clock.now() + (hour * DAY) / 24).toISOString();
    await early.put([{ kind: 'block', client: String(hour), value: { expires } }]);
  }
  late.replica.merge([...early.replica.versions()]);

  clock.advance(31.1 * DAY);
  await early.replica.removeObsolete();
  clock.advance(0.8 * DAY);
  await late.replica.removeObsolete();

  assert.deepEqual([late.size, late.digest], [23, early.digest]);
});

test('expired records do not fill the memory if nobody lists them', async (t) => {
  const clock = new VirtualClock(Date.parse('2026-01-31'));
  const records = new Records(clock);
  await records.put([{ kind: 'block', client: '1', value: { expires: '2026-01-01T00:30:00Z' } }]);
  await records.start(silentLogger, errorLogOf(silentLogger));
  t.after(() => records.stop());
  assert.equal(records.size, 1);
  clock.advance(DAY);
  await nextIteration();
  assert.equal(records.size, 0);
});

test('an instance is ready after its first sync, or after 2 s with a warning', async (t) => {
  for (const [failures, readyAfter, warnings] of [
    [0, 0, []],
    [2, 1_000, []],
    [99, 2_000, ['redis: not connected']],
  ] as const) {
    const clock = new VirtualClock();
    let syncs = 0;
    const records = new Records(clock, {
      replica: new RecordReplica(clock),
      put: async () => [],
      async sync() {
        if (syncs++ < failures) throw new Error('redis: not connected');
      },
    });
    const logged: unknown[] = [];
    let isReady = false;
    const warn = (fields: object) => void logged.push(Reflect.get(fields, 'reason'));
    const logger = { ...silentLogger, warn };
    void records.start(logger, errorLogOf(logger)).then(() => {
      isReady = true;
    });
    t.after(() => records.stop());
    await nextIteration();
    let waited = 0;
    for (; !isReady && waited < 5_000; waited += 100) {
      clock.advance(100);
      await nextIteration();
    }
    assert.deepEqual([waited, logged], [readyAfter, warnings]);
  }
});

test('stored IDs keep their format, and records of unknown kinds are passed on', async () => {
  const records = new Records(new VirtualClock());
  await records.put([
    { kind: 'exemption', client: 'ip=::1', value: {} },
    { kind: 'override', limit: 'api', key: 'a:b', value: { deny: true } },
  ]);
  records.replica.merge([['x:new', 1, {}]]);

  const storedIds = Array.from(records.replica.versions(), ([storedId]) => storedId);
  assert.deepEqual(storedIds, ['e:ip=::1', 'o:api:a:b', 'x:new']);
  assert.deepEqual(records.overrideOf('api', 'a:b'), { deny: true });
});

test('without Redis, a deletion wins over the later updates of a peer that missed it', async () => {
  const clock = new VirtualClock(Date.parse('2026-01-01'));
  const [a, b] = [new Records(clock), new Records(clock)];
  const id = { kind: 'customer', client: '1' } as const;
  await a.put([{ ...id, value: {} }]);
  b.replica.merge([...a.replica.versions()]);

  await a.put([{ ...id, value: null }]);
  clock.advance(60_000);
  await edit(b, id.client, { plan: 'pro' });
  await edit(b, id.client, { team: 'red' });
  a.replica.merge([...b.replica.versions()]);
  assert.equal(a.read(id), undefined);

  // Registering the key again is not an edit, even on an instance that has never heard of it.
  const c = new Records(clock);
  clock.advance(1_000);
  await register(c, id.client, { label: 'again' });
  a.replica.merge([...c.replica.versions()]);
  assert.deepEqual(a.read(id), { label: 'again' });
});

test('without Redis, an expired key that is registered again wins over its deletion', async () => {
  const clock = new VirtualClock(Date.parse('2026-01-01'));
  const [a, b] = [new Records(clock), new Records(clock)];
  const id = { kind: 'customer', client: '1' } as const;
  await a.put([{ ...id, value: { expires: '2026-01-02T00:00:00Z' } }]);
  b.replica.merge([...a.replica.versions()]);
  await a.put([{ ...id, value: null }]);

  clock.advance(2 * DAY);
  await register(b, id.client, { label: 'again' });
  a.replica.merge([...b.replica.versions()]);

  assert.deepEqual(a.read(id), { label: 'again' });
});

test('a record that is ended by an expiry long ago does not come back from a copy', async () => {
  const records = new Records(new VirtualClock(Date.parse('2026-01-01')));
  const id = { kind: 'customer', client: '1' } as const;
  await records.put([{ ...id, value: {} }]);
  const copy = [...records.replica.versions()];

  await records.put([{ ...id, value: { expires: '2020-01-01T00:00:00Z' } }]);
  await records.replica.removeObsolete();
  records.replica.merge(copy);

  assert.equal(records.read(id), undefined);
});
