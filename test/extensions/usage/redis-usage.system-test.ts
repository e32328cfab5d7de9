/** Usage for invoices, in virtual time, with the shipped scripts. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Redis } from 'ioredis';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { KeyUsage } from '../../../src/base/vocabulary/usage.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import { NO_USAGE, plus } from '../../../src/extensions/usage/usage-counts.ts';
import type { ScriptRunner } from '../../../src/redis/lua-script.ts';
import { loadScript } from '../../../src/redis/lua-script.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import { randomSeeds } from '../../support/inputs/random-runs.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { RedisData } from '../../support/simulator/redis-data.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { readUsage, rowsOf } from '../../support/stand-ins/stored-usage.ts';
import { runnerOf, watermarksOn } from '../../support/stand-ins/watermarked-redis.ts';

const TOTAL = 'monthly:1699000000-1701600000';
const PERIOD = { start: 1_699_000_000_000, end: 1_701_600_000_000 };

function used(key: string, units: number, model = '', estimatedUnits = 0): KeyUsage {
  return { key, model, units, estimatedUnits, estimatedRequests: Math.sign(estimatedUnits) };
}

/** Adds the rows to the sums of their keys, or of their keys and models. */
function addUp(rows: Iterable<KeyUsage>, sums = new Map<string, KeyUsage>()) {
  for (const row of rows) {
    const id = `${row.key} ${row.model}`;
    const sum = sums.get(id);
    sums.set(id, sum === undefined ? row : plus(sum, row));
  }
  return sums;
}

function withoutModels(rows: Iterable<KeyUsage>): KeyUsage[] {
  return Array.from(rows, (row) => ({ ...row, model: '' }));
}

/** Returns the options of a process that depend on its name and its connection. */
function connected(clock: VirtualClock, { run }: Pick<ScriptRunner, 'run'>, instance: string) {
  const runner = runnerOf(run);
  return {
    clock,
    runner,
    instance,
    watermarks: watermarksOn({ clock, runner, process: instance }),
  };
}

function redis() {
  const clock = new VirtualClock(1_700_000_000_000);
  const data = new RedisData(() => clock.now());
  /** Of each call: whether it arrives, and whether its reply does. */
  let fate: () => 'lost' | 'no reply' | undefined = () => undefined;
  const runner: Pick<ScriptRunner, 'run'> = {
    async run(script, keys, args) {
      const outcome = fate();
      if (outcome === 'lost') throw new Error('lost');
      const reply = data.run(script, keys, args);
      if (outcome === 'no reply') throw new Error('no reply');
      return reply;
    },
  };
  return {
    data,
    clock,
    fail: (next: typeof fate) => {
      fate = next;
    },
    start(instance: string) {
      const usage = new RedisUsage({
        logger: silentLogger,
        errors: errorLogOf(silentLogger),
        telemetry: silentTelemetry,
        ...connected(clock, runner, instance),
        keys: redisKeys('team'),
      });
      usage.start();
      return usage;
    },
    async pass(seconds: number) {
      for (let i = 0; i < seconds; i++) {
        clock.advance(1_000);
        await new Promise(setImmediate);
      }
    },
  };
}

/** Plays random failures of calls, processes and data, and then reads the usage. */
async function play(seed: number) {
  const fates = ['lost', 'no reply', undefined, undefined, undefined, undefined] as const;
  const random = seededRandom(seed);
  const { data, clock, fail, start, pass } = redis();
  const processes = [0, 1, 2].map((i) => start(`p${i}`));
  const expected = new Map<string, KeyUsage>();
  // Only the units of ended processes can be lost.
  const hasRestarts = random.below(3) > 0;
  const hasLosses = random.below(3) > 0;
  const restartEvent = hasRestarts ? 5 : undefined;
  const [flushEvent, rollbackEvent] = hasLosses ? [6, 7] : [];
  await pass(2);

  for (let step = 0; step < 40; step++) {
    const key = `key-${random.below(4)}`;
    const model = ['', 'small', 'units of large'][random.below(3)];
    const usage = used(key, 1 + random.below(9), model, random.below(3));
    processes[random.below(3)]?.add(TOTAL, usage);
    addUp([usage], expected);

    const event = random.below(12);
    if (event < 4) await pass(random.below(4));
    else if (event === 4) fail(() => fates[random.below(fates.length)]);
    else if (event === restartEvent) {
      const i = random.below(3);
      fail(() => undefined);
      await pass(1);
      await processes[i]?.stop();
      processes[i] = start(`p${i}.${step}`);
      await pass(1);
    } else if (event === flushEvent) data.delete();
    else if (event === rollbackEvent) data.undoSince(clock.now() - random.below(5_000));
  }
  fail(() => undefined);
  await pass(5);

  const reader = start('reader');
  const found = addUp(await readUsage(reader, TOTAL, 'model'));
  assert.deepEqual(addUp(withoutModels(found.values())), addUp(await readUsage(reader, TOTAL)));
  const isMarked = (await reader.completeness()).gapIn(TOTAL, PERIOD) !== undefined;
  return { expected, found, isMarked, hasLosses, hasRestarts };
}

test('each unit counts once, or less in a period that is marked as incomplete', async () => {
  for (const seed of randomSeeds(200)) {
    const { expected, found, isMarked, hasLosses, hasRestarts } = await play(seed);
    assert.ok(hasLosses || !isMarked, `seed ${seed}`);
    const mayBeLower = isMarked && hasRestarts;
    for (const [id, usage] of expected) {
      for (const column of ['units', 'estimatedUnits', 'estimatedRequests'] as const) {
        const missing = usage[column] - (found.get(id) ?? NO_USAGE)[column];
        assert.ok(mayBeLower ? missing >= 0 : missing === 0, `seed ${seed}`);
      }
    }
  }
});

test('a limit that is used during each call does not hold back the usage of another', async () => {
  const other = TOTAL.replace('monthly', 'exports');
  const { fail, start, pass } = redis();
  const [busy, reader] = [start('busy'), start('reader')];
  await pass(1);
  busy.add(TOTAL, used('key', 1));
  for (let i = 0; i < 450; i++) busy.add(other, used(`key-${i}`, 1));
  let requestsLeft = 100;
  fail(() => {
    if (requestsLeft > 0) busy.add(TOTAL, used('key', 1));
    requestsLeft -= 1;
    return undefined;
  });

  await pass(1);
  assert.equal((await readUsage(reader, other)).length, 450);
  assert.ok(requestsLeft > 0, 'the other usage was stored before the traffic ended');

  await busy.stop();
  assert.deepEqual(await readUsage(reader, TOTAL), [used('key', 101)]);
  assert.equal((await reader.completeness()).gapIn(TOTAL, PERIOD), undefined);
});

test('no key is missing if some are used while all are read', async () => {
  const { data, fail, start, pass } = redis();
  const [usage, ids] = [start('a'), Array.from({ length: 2_500 }, (_, i) => `key-${i}`)];
  for (const [i, id] of ids.entries()) usage.add(TOTAL, used(id, i + 1));
  await pass(5);
  let calls = 0;
  fail(() => {
    calls++;
    if (calls === 2) {
      const keys = redisKeys('team');
      const scriptKeys = [keys.usage(TOTAL), keys.usagePeriods, keys.usageLosses, ...'emat'];
      const entry = ['key-0', '', 9_000, 0, 0];
      data.run(loadScript('usage_add'), scriptKeys, [TOTAL, 0, 60_000, 'b', 0, 1, 0, 0, ...entry]);
    }
    return undefined;
  });
  const found = Array.from(await readUsage(start('reader'), TOTAL), ({ key }) => key);
  assert.deepEqual(found.sort(), ids.sort());
});

test('reading a real Redis ends while new keys keep arriving, and misses no key', async (t) => {
  await using server = await startRedis();
  const client = new Redis(server.url);
  t.after(() => client.disconnect());
  const keys = redisKeys('team');
  const ids = Array.from({ length: 3_500 }, (_, i) => `key-${i}`);
  await client.zadd(keys.usage(TOTAL), ...ids.flatMap((id, i) => [i + 2, id]));

  const maxCalls = 50;
  let calls = 0;
  const run: ScriptRunner['run'] = async (script, scriptKeys, args) => {
    // New keys appear on the first and the last page, and an earlier key moves to the first page.
    const entries = [9_000, `new-large-${calls}`, 1, `new-small-${calls}`, 9_000, `key-${calls}`];
    if (calls < maxCalls) await client.zadd(keys.usage(TOTAL), ...entries);
    calls += 1;
    return client.eval(script.source, scriptKeys.length, ...scriptKeys, ...args);
  };
  const usage = new RedisUsage({
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    telemetry: silentTelemetry,
    ...connected(new VirtualClock(), { run }, 'reader'),
    keys,
  });

  const found = Array.from(await readUsage(usage, TOTAL), ({ key }) => key);
  assert.ok(calls < maxCalls, 'the reading ended before the traffic');
  assert.deepEqual(found.filter((key) => !key.startsWith('new-')).sort(), ids.sort());
});

test('an evicted period is incomplete, whether it is read or written next', async () => {
  for (const isWritten of [false, true]) {
    const { data, start } = redis();
    const first = start('first');
    first.add(TOTAL, used('key', 5));
    await first.stop();
    data.delete(TOTAL);

    const second = start('second');
    if (isWritten) second.add(TOTAL, used('key', 1));
    await second.stop();
    await readUsage(second, TOTAL);
    assert.notEqual((await second.completeness()).gapIn(TOTAL, PERIOD), undefined);
  }
});

test('the eviction of any one set marks the period, and counts nothing twice', async () => {
  const keys = redisKeys('team');
  for (const evicted of [keys.usage, keys.usageEstimates, keys.usageModels]) {
    const { data, start, pass } = redis();
    const usage = start('a');
    usage.add(TOTAL, used('key', 5, 'small', 7));
    await pass(2);
    data.delete(evicted(TOTAL));
    await pass(3);

    const rows = await readUsage(usage, TOTAL, 'model');
    assert.deepEqual(withoutModels(rows), await readUsage(usage, TOTAL));
    assert.ok(rows.every((row) => row.units === 5 && row.estimatedUnits <= 7));
    assert.notEqual((await usage.completeness()).gapIn(TOTAL, PERIOD), undefined);
  }
});

test('invented models are bounded for each key, and take nothing from any total', async () => {
  const { start, pass } = redis();
  const [a, b] = [start('a'), start('b')];
  for (let i = 0; i < 150; i++) (i % 2 === 0 ? a : b).add(TOTAL, used('inventor', 2, `m${i}`));
  await pass(2);
  a.add(TOTAL, used('honest', 0, 'small', 9));
  await pass(2);

  const rows = await readUsage(a, TOTAL, 'model');
  assert.equal(rows.filter(({ key }) => key === 'inventor').length, 101);
  assert.deepEqual(addUp(rows).get('inventor '), used('inventor', 100));
  assert.deepEqual(addUp(rows).get('honest small'), used('honest', 0, 'small', 9));
  assert.equal((await a.completeness()).gapIn(TOTAL, PERIOD), undefined);
});

test('usage that was stored without estimates and models stays readable', async () => {
  const { data, start } = redis();
  const source = "return redis.call('ZADD', KEYS[1], 40, 'key')";
  data.run(
    { ...loadScript('usage_add'), sha: 'old', source },
    [redisKeys('team').usage(TOTAL)],
    [],
  );
  const usage = start('a');
  usage.add(TOTAL, used('key', 2, 'small'));
  await usage.stop();

  const rows = await readUsage(usage, TOTAL, 'model');
  assert.deepEqual(rows, [used('key', 2, 'small'), used('key', 40)]);
  assert.equal((await usage.completeness()).gapIn(TOTAL, PERIOD), undefined);
});

test('a rollback marks neither earlier nor later periods', async () => {
  const { data, clock, start, pass } = redis();
  const usage = start('idle');
  await pass(5);
  data.undoSince(clock.now() - 2_000);
  const completeness = await usage.completeness();
  const marks = [{ start: 0, end: PERIOD.start }, PERIOD, { start: PERIOD.end, end: Infinity }].map(
    (period) => completeness.gapIn('any', period),
  );
  assert.deepEqual(
    marks.map((gap) => gap?.to),
    [undefined, clock.now(), undefined],
  );
});

test('a large fleet repeats lost usage at staggered times, with one call for many small batches', async () => {
  const processes = 20;
  const batches = 30;
  const clock = new VirtualClock(1_700_000_000_000);
  const data = new RedisData(() => clock.now());
  const writtenAt: number[] = [];
  const runner: Pick<ScriptRunner, 'run'> = {
    async run(script, keys, args) {
      if (script.name === 'usage_add' && args.includes('key')) writtenAt.push(clock.monotonic());
      return data.run(script, keys, args);
    },
  };
  const common = {
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    telemetry: silentTelemetry,
    keys: redisKeys('team'),
  };
  const fleet = { random: seededRandom(1), liveProcesses: () => 5_000 };
  const usages = Array.from({ length: processes }, (_, index) => {
    const options = { ...common, ...connected(clock, runner, `p${index}`) };
    return new RedisUsage({ ...options, fleet });
  });
  const passSecond = async (): Promise<void> => {
    await new Promise(setImmediate);
    clock.advance(1_000);
    await new Promise(setImmediate);
  };

  for (let batch = 0; batch < batches; batch++) {
    for (const usage of usages) usage.add(TOTAL, used('key', 1));
    await passSecond();
  }
  data.delete();
  writtenAt.length = 0;
  for (let second = 0; second < 25; second++) await passSecond();

  assert.equal(writtenAt.length, processes);
  assert.ok(new Set(writtenAt).size >= processes / 3, 'the calls are spread');
  assert.deepEqual(usages[0] && (await readUsage(usages[0], TOTAL)), [
    used('key', processes * batches),
  ]);
});

test('a process makes no calls while it waits to repeat lost usage', async () => {
  const clock = new VirtualClock(1_700_000_000_000);
  const data = new RedisData(() => clock.now());
  const calls: string[] = [];
  const runner: Pick<ScriptRunner, 'run'> = {
    async run(script, keys, args) {
      calls.push(script.name);
      return data.run(script, keys, args);
    },
  };
  const usage = new RedisUsage({
    ...connected(clock, runner, 'a'),
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    telemetry: silentTelemetry,
    keys: redisKeys('team'),
    heartbeat: { isRunning: true, isServing: true, live: 10_000, carry: () => {} },
    fleet: { random: { ...seededRandom(1), below: (max) => max - 1 }, liveProcesses: () => 10_000 },
  });
  const pass = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second++) {
      clock.advance(1_000);
      await new Promise(setImmediate);
    }
  };

  usage.add(TOTAL, used('key', 1));
  await pass(2);
  data.delete();
  usage.add(TOTAL, used('key', 1));
  await pass(5);
  calls.length = 0;
  await pass(30);
  assert.deepEqual(calls, []);

  await pass(10);
  assert.deepEqual(await readUsage(usage, TOTAL), [used('key', 2)]);
});

test('a list has the first estimate of a period, even if it arrives during the reading', async () => {
  const { start, pass } = redis();
  const usage = start('a');
  const earlier = 'monthly:1696400000-1699000000';
  usage.add(earlier, used('acme', 1));
  usage.add(TOTAL, used('acme', 7));
  await pass(2);

  const pages = usage.tables.read([[earlier], [TOTAL]], 'key');
  await pages.next();
  usage.add(TOTAL, used('beta', 0, '', 55));
  await pass(2);

  const rows: KeyUsage[] = [];
  for await (const page of pages) rows.push(...page.flatMap(rowsOf));
  assert.deepEqual(addUp(rows), addUp([used('acme', 7), used('beta', 0, '', 55)]));
});
