import assert from 'node:assert/strict';
import {
  mkdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  unlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { it } from 'node:test';
import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { FileDiscovery } from '../../../../src/extensions/peers/discovery/file-discovery.ts';
import { temporaryFolder } from '../../../support/machine/temporary-folder.ts';
import { errorLogOf } from '../../../support/stand-ins/error-log.ts';
import { eventually } from '../../../support/time/eventually.ts';

interface Found {
  readonly directory: string;
  readonly file: string;
  /** Every list that was reported, oldest first. */
  readonly lists: (readonly string[])[];
  readonly warnings: string[];
}

/** Starts file discovery in a new folder that `prepare` has filled. */
async function discovered(
  t: TestContext,
  prepare: (directory: string) => void,
  pollMs?: number,
): Promise<Found> {
  const directory = temporaryFolder('peers');
  prepare(directory);
  const file = join(directory, 'peers.txt');
  const warnings: string[] = [];
  const logger = {
    ...silentLogger,
    warn: (_fields: object, message: string) => void warnings.push(message),
  };
  const discovery = new FileDiscovery({
    file,
    clock: systemClock,
    logger,
    errors: errorLogOf(logger),
    ...(pollMs === undefined ? {} : { pollMs }),
  });
  t.after(async () => {
    await discovery.stop();
  });
  const lists: (readonly string[])[] = [];
  await discovery.start((addresses) => void lists.push(addresses));
  return { directory, file, lists, warnings };
}

const never = 3_600_000;
const write = (text: string) => (directory: string) =>
  writeFileSync(join(directory, 'peers.txt'), text);
const untilLists = (lists: Found['lists'], count: number) =>
  eventually(`${count} lists`, () => lists.length >= count);

it('the file is read at startup, and again after each change', async (t) => {
  const { file, lists } = await discovered(t, write('a:1\nb:2\n'), never);
  assert.deepEqual(lists, [['a:1', 'b:2']]);
  writeFileSync(file, 'a:1\nc:3\n');
  await untilLists(lists, 2);
  assert.deepEqual(lists[1], ['a:1', 'c:3']);
});

it('another order or other comments are not reported as a change', async (t) => {
  const { file, lists } = await discovered(t, write('a:1\nb:2\n'), never);
  writeFileSync(file, '# sorted otherwise\nb:2\na:1\n');
  writeFileSync(`${file}.new`, 'c:3\n');
  renameSync(`${file}.new`, file);
  await untilLists(lists, 2);
  assert.deepEqual(lists, [['a:1', 'b:2'], ['c:3']]);
});

it('an updated ConfigMap is detected', async (t) => {
  const volume = (directory: string, version: string, text: string): void => {
    mkdirSync(join(directory, version));
    writeFileSync(join(directory, version, 'peers.txt'), text);
    symlinkSync(version, join(directory, '..data_tmp'));
    renameSync(join(directory, '..data_tmp'), join(directory, '..data'));
  };
  const { directory, lists } = await discovered(
    t,
    (at) => {
      volume(at, '..2026_01', 'a:1\n');
      symlinkSync(join('..data', 'peers.txt'), join(at, 'peers.txt'));
    },
    never,
  );
  volume(directory, '..2026_02', 'a:1\nb:2\n');
  await untilLists(lists, 2);
  volume(directory, '..2026_03', 'b:2\n');
  await untilLists(lists, 3);
  assert.deepEqual(lists, [['a:1'], ['a:1', 'b:2'], ['b:2']]);
});

it('polling detects changes that the file watcher misses', async (t) => {
  const elsewhere = temporaryFolder('peers-elsewhere');
  writeFileSync(join(elsewhere, 'list'), 'a:1\n');
  const { lists } = await discovered(
    t,
    (at) => symlinkSync(join(elsewhere, 'list'), join(at, 'peers.txt')),
    20,
  );
  writeFileSync(join(elsewhere, 'list'), 'b:2\n');
  await untilLists(lists, 2);
  assert.deepEqual(lists, [['a:1'], ['b:2']]);
});

it('invalid lines are logged once with their position, and valid ones are used', async (t) => {
  const { file, lists, warnings } = await discovered(
    t,
    write('a:1\nnonsense\nb:2\n10.0.0.1:99999\n'),
    20,
  );
  assert.deepEqual(lists, [['a:1', 'b:2']]);
  const hint = 'use one host:port per line, for example 10.1.2.3:7946 or [2001:db8::1]:7946';
  const expected = [
    `${file}:2: "nonsense" is not a valid address (${hint})`,
    `${file}:4: port 99999 is out of range; the maximum is 65535 (${hint})`,
  ];
  assert.deepEqual(warnings, expected);
  writeFileSync(file, `${'bad\n'.repeat(25)}c:3\n`);
  await untilLists(lists, 2);
  assert.deepEqual(lists[1], ['c:3']);
  assert.equal(warnings.length, 2 + 10 + 1);
  assert.equal(warnings.at(-1), `${file}: 15 more invalid lines`);
});

it('the last list is kept while the file cannot be read, with a single warning', async (t) => {
  const { file, lists, warnings } = await discovered(t, write('a:1\n'), 20);
  unlinkSync(file);
  await eventually('a warning', () => warnings.length > 0);
  mkdirSync(file);
  rmSync(file, { recursive: true });
  writeFileSync(file, 'b:2\n');
  await untilLists(lists, 2);
  assert.deepEqual(lists, [['a:1'], ['b:2']]);
  assert.deepEqual(warnings, ['list of hosts not found, keeping the loaded content']);
});

it('a file that does not exist yet is loaded once it does', async (t) => {
  const { file, lists, warnings } = await discovered(t, () => {}, never);
  assert.deepEqual([lists, warnings.length], [[], 1]);
  writeFileSync(file, 'a:1\n');
  await untilLists(lists, 1);
  assert.deepEqual(lists, [['a:1']]);
});

it('an empty list is valid', async (t) => {
  const { file, lists } = await discovered(t, write('# empty\n'), never);
  assert.deepEqual(lists, [[]]);
  writeFileSync(file, 'a:1\n');
  await untilLists(lists, 2);
});

it('the hosts stay while the file is too large, and it is read again when it shrinks', async (t) => {
  const { file, lists, warnings } = await discovered(t, write('a:1\n'), never);
  truncateSync(file, 9 * 1024 * 1024);
  await eventually('a warning', () => warnings.some((line) => line.includes('larger than 8MiB')));

  writeFileSync(`${file}.new`, 'b:2\n');
  renameSync(`${file}.new`, file);
  await untilLists(lists, 2);
  assert.deepEqual(lists, [['a:1'], ['b:2']]);
});
