import assert from 'node:assert/strict';
import { mkdirSync, renameSync, rmSync, symlinkSync, unlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { test } from 'node:test';
import type { Clock } from '../../src/base/clock.ts';
import { systemClock } from '../../src/base/clock.ts';
import { SluiceError } from '../../src/base/errors.ts';
import { describeFolder, FileWatcher } from '../../src/base/file-watcher.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { VirtualClock } from '../../src/base/virtual-clock.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { errorLogOf } from '../support/stand-ins/error-log.ts';
import { eventually } from '../support/time/eventually.ts';

interface Watched {
  readonly directory: string;
  readonly file: string;
  readonly seen: (string | undefined)[];
  readonly watcher: FileWatcher;
  readonly warnings: string[];
  /** Waits until `seen` has this number of entries. */
  untilSeen(count: number): Promise<void>;
}

async function watched(
  t: TestContext,
  {
    clock = systemClock,
    pollMs = 3_600_000,
    prepare,
  }: { clock?: Clock; pollMs?: number; prepare?: (directory: string) => void } = {},
): Promise<Watched> {
  const directory = temporaryFolder('reload');
  const file = join(directory, 'sluice.yaml');
  if (prepare === undefined) writeFileSync(file, 'one');
  else prepare(directory);
  const seen: (string | undefined)[] = [];
  const warnings: string[] = [];
  const logger = {
    ...silentLogger,
    warn: (_fields: object, message: string) => warnings.push(message),
  };
  const watcher = new FileWatcher({
    file,
    subject: 'configuration file',
    text: 'one',
    clock,
    logger,
    errors: errorLogOf(logger),
    pollMs,
    debounceMs: 5,
    onChange: (text) => {
      seen.push(text);
    },
  });
  t.after(async () => {
    await watcher.close();
  });
  await watcher.start();
  const untilSeen = async (count: number): Promise<void> => {
    await eventually(
      () => `${count} changes; saw ${JSON.stringify(seen)}`,
      () => seen.length >= count,
    );
  };
  return { directory, file, seen, watcher, warnings, untilSeen };
}

test('an overwritten file is detected', async (t) => {
  const { file, seen, untilSeen } = await watched(t);
  writeFileSync(file, 'two');
  await untilSeen(1);
  assert.deepEqual(seen, ['two']);
});

test('a file that an editor replaces by renaming is detected, repeatedly', async (t) => {
  const { directory, file, seen, untilSeen } = await watched(t);
  for (const [i, text] of ['two', 'three', 'four'].entries()) {
    writeFileSync(join(directory, '.tmp'), text);
    renameSync(join(directory, '.tmp'), file);
    await untilSeen(i + 1);
  }
  assert.deepEqual(seen, ['two', 'three', 'four']);
});

/**
 * As Kubernetes mounts a ConfigMap: sluice.yaml → ..data/sluice.yaml, ..data → ..version. An update
 * replaces ..data.
 */
function configMap(directory: string, version: string, text: string): void {
  mkdirSync(join(directory, `..${version}`));
  writeFileSync(join(directory, `..${version}`, 'sluice.yaml'), text);
  symlinkSync(`..${version}`, join(directory, '..data_tmp'));
  renameSync(join(directory, '..data_tmp'), join(directory, '..data'));
}

test('the symlink swap of a Kubernetes ConfigMap is detected', async (t) => {
  const { directory, seen, untilSeen } = await watched(t, {
    prepare: (d) => {
      configMap(d, '2024_01', 'one');
      symlinkSync('..data/sluice.yaml', join(d, 'sluice.yaml'));
    },
  });
  configMap(directory, '2024_02', 'two');
  rmSync(join(directory, '..2024_01'), { recursive: true });
  await untilSeen(1);
  configMap(directory, '2024_03', 'three');
  await untilSeen(2);
  assert.deepEqual(seen, ['two', 'three']);
});

test('a deleted file is reported once, and detected when it is created again', async (t) => {
  const { file, seen, warnings, watcher, untilSeen } = await watched(t);
  unlinkSync(file);
  await watcher.look();
  await watcher.look();
  assert.deepEqual([seen, warnings.length], [[], 1]);
  writeFileSync(file, 'two');
  await untilSeen(1);
  assert.deepEqual(seen, ['two']);
});

test('the same content is not a change, however it was written', async (t) => {
  const { directory, file, seen, watcher, untilSeen } = await watched(t);
  writeFileSync(join(directory, '.tmp'), 'one');
  renameSync(join(directory, '.tmp'), file);
  unlinkSync(file);
  writeFileSync(file, 'one');
  await watcher.look();
  assert.deepEqual(seen, []);
  // A change that is reverted between two polls is not a change either, but one that stays is.
  writeFileSync(file, 'two');
  await untilSeen(1);
  await watcher.look();
  assert.deepEqual(seen, ['two']);
});

test('a change between loading and watching is not lost', async (t) => {
  const { seen } = await watched(t, {
    prepare: (d) => writeFileSync(join(d, 'sluice.yaml'), 'newer'),
  });
  assert.deepEqual(seen, ['newer']);
});

test('polling finds changes that the watcher misses', async (t) => {
  const clock = new VirtualClock();
  const elsewhere = temporaryFolder('target');
  const target = join(elsewhere, 'real.yaml');
  const { seen, watcher, untilSeen } = await watched(t, {
    clock,
    pollMs: 5_000,
    prepare: (d) => {
      writeFileSync(target, 'one');
      symlinkSync(target, join(d, 'sluice.yaml'));
    },
  });
  writeFileSync(target, 'two');
  clock.advance(4_999);
  assert.deepEqual(seen, []);
  clock.advance(1);
  await untilSeen(1);
  assert.deepEqual(seen, ['two']);
  await watcher.close();
  writeFileSync(target, 'three');
  clock.advance(60_000);
  assert.deepEqual(seen, ['two']);
});

test('a replaced directory is watched again', async (t) => {
  const { directory, file, seen, watcher, untilSeen } = await watched(t);
  renameSync(directory, `${directory}-old`);
  t.after(() => rmSync(`${directory}-old`, { recursive: true }));
  await watcher.look();
  mkdirSync(directory);
  writeFileSync(file, 'two');
  await watcher.look();
  assert.deepEqual(seen, ['two']);
  writeFileSync(file, 'three');
  await untilSeen(2);
  assert.deepEqual(seen, ['two', 'three']);
});

test('changes are handled one at a time, and watching continues after an error', async (t) => {
  const directory = temporaryFolder('reload');
  const file = join(directory, 'c.yaml');
  writeFileSync(file, 'one');
  const events: string[] = [];
  const gate = Promise.withResolvers<void>();
  const logger = { ...silentLogger, error: () => events.push('error') };
  const watcher = new FileWatcher({
    file,
    subject: 'configuration file',
    text: 'one',
    clock: systemClock,
    logger,
    errors: errorLogOf(logger),
    onChange: async (text) => {
      events.push(`begin ${text}`);
      await gate.promise;
      events.push(`end ${text}`);
      if (text === 'two') throw new Error('refused');
    },
  });
  t.after(() => watcher.close());
  await watcher.start();
  writeFileSync(file, 'two');
  const first = watcher.look();
  await eventually('the first change is reported', () => events.length > 0);
  writeFileSync(file, 'three');
  const second = watcher.look();
  gate.resolve();
  await Promise.all([first, second]);
  assert.deepEqual(events, ['begin two', 'end two', 'error', 'begin three', 'end three']);
});

test('new, changed and removed files of a folder are detected, also behind links', async (t) => {
  const root = temporaryFolder('reload');
  for (const version of ['1', '2'])
    configMap(mkdirSync(join(root, version), { recursive: true }) ?? root, 'a', version);
  symlinkSync('1', join(root, 'current'));
  const file = join(root, 'current');
  let changes = 0;
  const onChange = (): void => void changes++;
  const common = {
    subject: 'file',
    clock: systemClock,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    pollMs: 3_600_000,
    debounceMs: 5,
  };
  const watcher = new FileWatcher({ ...common, file, text: describeFolder(file), onChange });
  t.after(async () => {
    await watcher.close();
  });
  await watcher.start();
  assert.equal(changes, 0);
  const steps = [
    () => writeFileSync(join(file, 'new.yaml'), '1'),
    () => writeFileSync(join(file, 'new.yaml'), '22'),
    () => configMap(file, 'b', 'changed'),
    () => unlinkSync(join(file, 'new.yaml')),
  ];
  for (const [i, step] of steps.entries()) {
    step();
    await eventually(`change ${i + 1} is noticed`, () => changes > i);
  }
  const before = changes;
  symlinkSync('2', join(root, 'next'));
  renameSync(join(root, 'next'), file);
  await watcher.look();
  assert.equal(changes, before + 1);
});

test('repeats a change that has failed for lack of open files, but no other failure', async (t) => {
  const { file } = await watched(t);
  const reasons = ['EMFILE: too many open files', 'line 1 is invalid'];
  let calls = 0;
  const watcher = new FileWatcher({
    file,
    subject: 'address file',
    text: 'an older content',
    clock: systemClock,
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    onChange: () => {
      throw new SluiceError('SLUICE_CONFIG_INVALID', `cannot use ${file}: ${reasons[calls++]}`);
    },
  });
  t.after(() => watcher.close());

  for (let i = 0; i < 3; i++) await watcher.look();
  assert.equal(calls, 2);
});
