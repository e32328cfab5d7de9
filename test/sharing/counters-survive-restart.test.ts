/** An instance saves its counters in a data file, and loads them when it starts again. */
import assert from 'node:assert/strict';
import {
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import type { Policy } from '../../src/algorithms/policy.ts';
import type { Clock } from '../../src/base/clock.ts';
import { systemClock } from '../../src/base/clock.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { silentTelemetry } from '../../src/base/vocabulary/telemetry.ts';
import type { SavedCounter } from '../../src/sharing/counters-file.ts';
import { countersFile } from '../../src/sharing/counters-file.ts';
import { DataFile } from '../../src/sharing/data-file.ts';
import { DataStatus } from '../../src/sharing/data-status.ts';
import { LocalStrategy } from '../../src/sharing/local/local-strategy.ts';
import type { Check } from '../../src/sharing/strategy.ts';
import { check } from '../support/conformance/strategy.ts';
import { withoutLinux } from '../support/machine/machine.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';
import { ENDLESS_MS } from '../support/time/endless-window.ts';

function optionsOf(directory: string) {
  return {
    directory,
    sharing: 'local' as const,
    port: 8080,
    limits: new Map(),
    clock: systemClock,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    status: new DataStatus(),
  };
}

/** An instance with a file in this directory. Returns its warnings, too. */
async function start(directory: string, clock: Clock = systemClock) {
  const warnings: string[] = [];
  const log = (_fields: object, message: string): void => void warnings.push(message);
  const strategy = new LocalStrategy({
    clock,
    maxKeys: 100_000,
    telemetry: silentTelemetry,
  });
  const logger = { ...silentLogger, warn: log, error: log };
  const file = countersFile(
    { ...optionsOf(directory), logger, errors: errorLogOf(logger) },
    { read: () => strategy.read(), restore: async (counters) => strategy.restore(counters) },
  );
  await file.start();
  return { strategy, file, warnings };
}

const remainingOf = async ({ strategy }: { strategy: LocalStrategy }, c: Check): Promise<number> =>
  (await strategy.peek(c)).remaining;

test('counters survive a restart, with each algorithm', async () => {
  const directory = join(temporaryFolder('data'), 'new');
  const windowMs = 3_600_000;
  const policies: Policy[] = [
    { algorithm: 'sliding-window', limit: 100, windowMs },
    { algorithm: 'fixed-window', limit: 100, windowMs: ENDLESS_MS },
    { algorithm: 'token-bucket', limit: 100, windowMs, burst: 100 },
  ];
  const checks = policies.map((policy) => check(policy, { cost: 40 }));
  const first = await start(directory);
  for (const c of checks) first.strategy.reserve([c]);
  const permit = check({ algorithm: 'concurrency', limit: 1, permitTtlMs: 30_000 });
  assert.equal(first.strategy.reserve([permit]).allowed, true);
  await first.file.close();
  const second = await start(directory);
  assert.deepEqual(await Promise.all(checks.map((c) => remainingOf(second, c))), [60, 60, 60]);
  assert.equal(
    second.strategy.reserve([permit]).allowed,
    true,
    'the request of the permit has ended',
  );
  assert.deepEqual([...first.warnings, ...second.warnings], []);
  assert.deepEqual(readdirSync(directory), ['local-8080']);
  assert.equal(statSync(join(directory, 'local-8080')).mode & 0o777, 0o600);
});

test('a file in format 1 is read, with each algorithm', async () => {
  // The lines are literal, so that a change to both the writer and the reader fails this test.
  const savedAt = 1_798_584_414_193;
  const counters = [
    ['slide:l.1d:k', 'l', 10, 86_400_000, 0, 1_798_584_414_147, 3],
    ['month:m.1mo:k', 'm', 20, 2_678_400_000, 1_798_761_600_000, 1_798_761_600_000, 3],
    ['fixed:f.1d:k', 'f', 10, 86_400_000, 0, 20_816, 3],
    ['token:t.1d:k', 't', 10, 86_400_000, 10, 604_800_810, 1_798_584_414_147],
  ] as const;
  const lines = [['sluice counters 1', savedAt], counters, 'end'];
  const directory = temporaryFolder('data');
  const text = lines.map((line) => `${JSON.stringify(line)}\n`).join('');
  writeFileSync(join(directory, 'local-8080'), text);

  const { strategy, file, warnings } = await start(directory, new VirtualClock(savedAt));
  await file.close();

  assert.deepEqual(new Set(strategy.read()), new Set(counters));
  assert.deepEqual(warnings, []);
  assert.deepEqual(readdirSync(directory), ['local-8080'], 'the file does not count as damaged');
});

test('a damaged file causes a warning, and the counters before the damage are used', async () => {
  const directory = temporaryFolder('data');
  const path = join(directory, 'local-8080');
  const policy: Policy = { algorithm: 'fixed-window', limit: 10, windowMs: ENDLESS_MS };
  const checks = Array.from({ length: 3_000 }, () => check(policy));
  const first = await start(directory);
  for (const c of checks) first.strategy.reserve([c]);
  await first.file.close();
  const text = readFileSync(path, 'utf8');
  const malformed = `${JSON.stringify(['sluice counters 1', 1])}\n[["a"]]\n"end"\n`;
  for (const [damaged, restored] of [
    [text.slice(0, text.length / 2), 1_000],
    [text.slice(0, text.lastIndexOf('"end"')), 3_000],
    [malformed, 0],
    [malformed.replace('["a"]', 'null'), 0],
    [malformed.replace('"a"', '5,"f",10,86400000,0,1,1'), 0],
    [malformed.replace('"a"', '"a",{"toString":1},{"toString":1}'), 0],
    ['[\n', 0],
    ['{}', 0],
    ['', 0],
  ] as const) {
    writeFileSync(path, damaged);
    const { strategy, file, warnings } = await start(directory);
    assert.equal(strategy.size, restored);
    assert.deepEqual(warnings, ['data: some counters cannot be loaded']);
    await file.close();

    const [kept = ''] = readdirSync(directory).filter((name) => name.includes('.damaged-'));
    assert.equal(readFileSync(join(directory, kept), 'utf8'), damaged);
    rmSync(join(directory, kept));
  }
});

test('a bug while a file is loaded is logged as one', async (t) => {
  const directory = temporaryFolder('data');
  await (await start(directory)).file.close();
  t.mock.method(LocalStrategy.prototype, 'restore', () => {
    throw new TypeError('a bug');
  });

  const { file, warnings } = await start(directory);
  await file.close();
  assert.deepEqual(warnings, [
    'unexpected error',
    'data: counters cannot be loaded, and the file will not be overwritten',
  ]);
});

test('a damaged file does not stay open', {
  skip: withoutLinux,
}, async () => {
  const directory = temporaryFolder('data');
  const path = join(directory, 'local-8080');
  writeFileSync(path, 'damaged\n'.repeat(100_000));
  const { ino } = statSync(path);
  const { file } = await start(directory);
  const open = readdirSync('/proc/self/fd').map(
    (fd) => statSync(`/proc/self/fd/${fd}`, { throwIfNoEntry: false })?.ino,
  );
  assert.equal(open.includes(ino), false);
  await file.close();
});

test('a directory that cannot be written causes one warning, and no other effect', async () => {
  const path = join(temporaryFolder('data'), 'file');
  writeFileSync(path, '');
  const { file, warnings } = await start(path);
  await file.close();
  assert.deepEqual(warnings, ['data: counters cannot be saved']);
});

test('a directory that the system does not create causes a warning', async () => {
  const { file, warnings } = await start('/proc/sluice');
  await file.close();
  assert.deepEqual(warnings, ['data: counters cannot be saved']);
});

test('a file whose counters are still loading is not replaced', async () => {
  const directory = temporaryFolder('data');
  const first = await start(directory);
  first.strategy.reserve([check({ algorithm: 'fixed-window', limit: 10, windowMs: ENDLESS_MS })]);
  await first.file.close();
  const path = join(directory, 'local-8080');
  const before = readFileSync(path, 'utf8');
  const read = (): SavedCounter[] => [];
  const { promise: restoring, resolve } = Promise.withResolvers<void>();
  const file = countersFile(optionsOf(directory), {
    read,
    restore: () => new Promise(() => resolve()),
  });
  void file.start();
  await restoring;
  await file.close();
  assert.equal(readFileSync(path, 'utf8'), before);
});

test('a save does not write through a link that was planted in the directory', async () => {
  for (const plant of [symlinkSync, linkSync]) {
    const directory = temporaryFolder('data');
    const victim = join(temporaryFolder('data'), 'victim');
    writeFileSync(victim, 'unchanged');
    plant(victim, join(directory, 'local-8080.new'));

    const { file, warnings } = await start(directory);
    await file.close();
    assert.equal(readFileSync(victim, 'utf8'), 'unchanged');
    assert.deepEqual([readdirSync(directory), warnings], [['local-8080'], []]);
  }
});

test('a link in place of the file is not loaded, but the directory may be a link', async () => {
  const [elsewhere, directory] = [temporaryFolder('data'), temporaryFolder('data')];
  const used = check({ algorithm: 'token-bucket', limit: 10, windowMs: ENDLESS_MS, burst: 10 });
  const first = await start(elsewhere);
  first.strategy.reserve([used]);
  await first.file.close();
  symlinkSync(join(elsewhere, 'local-8080'), join(directory, 'local-8080'));
  symlinkSync(elsewhere, join(directory, 'linked'));

  const planted = await start(directory);
  assert.deepEqual(
    [await remainingOf(planted, used), planted.warnings],
    [10, ['data: some counters cannot be loaded']],
  );
  const linked = await start(join(directory, 'linked'));
  assert.deepEqual([await remainingOf(linked, used), linked.warnings], [9, []]);
  await Promise.all([planted.file.close(), linked.file.close()]);
});

/** A file whose items are the numbers in an array. */
function numbersFile(directory: string, numbers: number[], isRequired = true) {
  const options = { ...optionsOf(directory), name: 'numbers', isRequired };
  let saves = 0;
  const file = new DataFile<number>(options, {
    name: 'numbers',
    isWellFormed: (json) => typeof json === 'number',
    read() {
      saves++;
      return [...numbers];
    },
    restore: async (items) => void numbers.push(...items),
  });
  return { file, status: options.status, saves: () => saves };
}

test('a newer file is never replaced, and ends the start if it is required', async () => {
  const directory = temporaryFolder('data');
  const path = join(directory, 'numbers');
  const newer = '["sluice numbers 2"]\nanything';
  writeFileSync(path, newer);

  const required = numbersFile(directory, [1]);
  await assert.rejects(required.file.start(), {
    code: 'SLUICE_DATA_UNREADABLE',
    message: /numbers: a newer version of Sluice has written it/,
  });
  await required.file.close();

  const { file, status } = numbersFile(directory, [1], false);
  await file.start();
  assert.equal(status.unsavedFiles.length, 1);
  assert.match(String(await file.save()), /will not be overwritten/);
  await file.close();
  assert.deepEqual([readdirSync(directory), readFileSync(path, 'utf8')], [['numbers'], newer]);
});

test('changes during a save are in the next save, which their callers share', async () => {
  const directory = temporaryFolder('data');
  const numbers: number[] = [];
  const { file, saves } = numbersFile(directory, numbers);
  await file.start();

  const results = [file.save()];
  await new Promise(setImmediate);
  for (const number of [1, 2, 3]) {
    numbers.push(number);
    results.push(file.save());
  }
  assert.deepEqual(new Set(await Promise.all(results)), new Set([undefined]));
  assert.match(readFileSync(join(directory, 'numbers'), 'utf8'), /^\[1,2,3\]$/m);
  assert.equal(saves(), 2);
  await file.close();
});

test('a failed save is reported until a save succeeds', async () => {
  const directory = temporaryFolder('data');
  const { file, status } = numbersFile(directory, [1]);
  await file.start();

  mkdirSync(join(directory, 'numbers.new'));
  assert.match(String(await file.save()), /directory/);
  assert.deepEqual([status.failedSaves, status.unsavedFiles.length], [1, 1]);

  rmSync(join(directory, 'numbers.new'), { recursive: true });
  assert.equal(await file.save(), undefined);
  assert.deepEqual([status.failedSaves, status.unsavedFiles.length], [1, 0]);
  await file.close();
});
