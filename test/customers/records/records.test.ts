import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { systemClock } from '../../../src/core/clock.ts';
import { silentLogger } from '../../../src/core/logger.ts';
import { VirtualClock } from '../../../src/core/virtual-clock.ts';
import { Records } from '../../../src/customers/records/records.ts';

const DAY = 86_400_000;

test('the highest version wins in any order, and only changes are reported', async () => {
  const clock = new VirtualClock();
  const records = new Records(clock);
  const changed: string[] = [];
  records.onChange((entries) =>
    changed.push(entries.map(([id, , value]) => `${id} ${JSON.stringify(value)}`).join()),
  );
  await records.put([['c:1', {}]]);
  const [entry] = records.entries();
  assert.ok(entry);
  clock.advance(-1_000);
  await records.put([['c:1', null]]);
  records.merge([entry]);
  assert.deepEqual([records.read('c:1'), records.size], [undefined, 1]);
  assert.deepEqual(changed, ['c:1 {}', 'c:1 null']);
});

test('pages have only existing records with the prefix', async () => {
  const records = new Records(new VirtualClock());
  await records.put([
    ...['c:1', 'b:1', 'c:2', 'c:3', 'c:4'].map((id) => [id, {}] as const),
    ['c:2', null],
  ]);
  const idsAfter = async (id: string) => (await records.list('c:', id, 2)).map(([each]) => each);
  assert.deepEqual(await Promise.all(['', 'c:3', 'c:4'].map(idsAfter)), [
    ['c:1', 'c:3'],
    ['c:4'],
    [],
  ]);
});

test('a search through many records lets other work run', async () => {
  const records = new Records(systemClock);
  await records.put([
    ...Array.from({ length: 20_000 }, (_, i) => [`c:${i}`, {}] as const),
    ['b:1', {}],
  ]);
  const listed = records.list('b:', '', 10);
  assert.equal(await Promise.race([listed, turn('other work')]), 'other work');
  assert.deepEqual(
    (await listed).map(([id]) => id),
    ['b:1'],
  );
});

test('expired records are removed after 30 days', async () => {
  const clock = new VirtualClock(Date.parse('2026-01-01'));
  const records = new Records(clock);
  await records.put([
    ['c:1', {}],
    ['b:1', { expires: '2026-01-01T01:00:00Z' }],
  ]);
  const copy = [...records.entries()];
  clock.advance(29 * DAY);
  assert.deepEqual([records.read('b:1'), [...records.entries()].length], [undefined, 2]);
  clock.advance(2 * DAY);
  assert.deepEqual(
    Array.from(records.entries(), ([id]) => id),
    ['c:1'],
  );
  const other = new Records(clock);
  other.merge(copy);
  assert.equal(other.digest, records.digest);
});

test('expired records do not fill the memory if nobody lists them', async (t) => {
  const clock = new VirtualClock(Date.parse('2026-01-31'));
  const records = new Records(clock);
  await records.put([['b:1', { expires: '2026-01-01T00:30:00Z' }]]);
  await records.start(silentLogger);
  t.after(() => records.stop());
  assert.equal(records.size, 1);
  clock.advance(DAY);
  await turn();
  assert.equal(records.size, 0);
});

test('an instance is ready after the first sync that succeeds, or after 2 s with a warning in the log', async (t) => {
  for (const [failures, readyAfter, warnings] of [
    [0, 0, []],
    [2, 1_000, []],
    [99, 2_000, [{ reason: 'redis: not connected' }]],
  ] as const) {
    const clock = new VirtualClock();
    const records = new Records(clock);
    let syncs = 0;
    records.sync = async () => {
      if (syncs++ < failures) throw new Error('redis: not connected');
    };
    const logged: object[] = [];
    let isReady = false;
    const logger = { ...silentLogger, warn: (fields: object) => void logged.push(fields) };
    void records.start(logger).then(() => {
      isReady = true;
    });
    t.after(() => records.stop());
    await turn();
    let waited = 0;
    for (; !isReady && waited < 5_000; waited += 100) {
      clock.advance(100);
      await turn();
    }
    assert.deepEqual([waited, logged], [readyAfter, warnings]);
  }
});

test('100,000 customers need at most 50 MB', () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const records = new Records(new VirtualClock());
  collect();
  const before = process.memoryUsage().heapUsed;
  for (let i = 0; i < 100_000; i++) {
    const value = {
      plan: 'pro',
      label: `Customer ${i}`,
      team: `team-${i}`,
      expires: '2030-01-31T00:00:00Z',
    };
    records.merge([[`c:jwt:sub=auth0|${i}`, 1.8e12 + i, JSON.parse(JSON.stringify(value))]]);
  }
  collect();
  const used = (process.memoryUsage().heapUsed - before) / 1e6;
  assert.ok(records.size === 100_000 && used < 50, `${used} MB`);
});
