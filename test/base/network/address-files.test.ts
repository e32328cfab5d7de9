import assert from 'node:assert/strict';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { silentLogger } from '../../../src/base/logger.ts';
import type { AddressFilePaths } from '../../../src/base/network/address-files.ts';
import { AddressFiles } from '../../../src/base/network/address-files.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { errorLogOf } from '../../support/stand-ins/error-log.ts';
import { eventually } from '../../support/time/eventually.ts';

/** A file must stay unchanged for this long before it is applied. */
const SETTLE_MS = 500;

test('a half-written address file is not applied, but the complete file is', async (t) => {
  const directory = temporaryFolder('addresses');
  const path = join(directory, 'exempt.txt');
  writeFileSync(path, '192.0.2.1\n');
  const files = AddressFiles.read({
    addressFiles: { trustedProxies: [], block: [], exempt: [path], match: [], except: [] },
    trustedProxies: [],
  });
  const exempt = (): string[] =>
    ['192.0.2.1', '198.51.100.1', '203.0.113.1'].filter((ip) => files.isExempt(ip));

  const clock = new VirtualClock();
  const timers = t.mock.method(clock, 'after').mock;
  const noticedChanges = (): number =>
    timers.calls.filter((call) => call.arguments[0] === SETTLE_MS).length;
  const advanceUntil = (what: string, isDone: () => boolean) =>
    eventually(
      what,
      () => {
        clock.advance(100);
        return isDone();
      },
      { every: 20 },
    );

  // The file is valid after each part. The second part ends in the middle of 203.0.113.10.
  writeFileSync(path, '198.51.100.1\n');
  files.watch(clock, silentLogger, errorLogOf(silentLogger));
  t.after(() => void files.close());
  await advanceUntil('the first part is noticed', () => noticedChanges() === 1);
  appendFileSync(path, '203.0.113.1');
  await advanceUntil('the second part is noticed', () => noticedChanges() === 2);
  assert.deepEqual(exempt(), ['192.0.2.1']);

  appendFileSync(path, '0\n');
  await advanceUntil('the file is applied', () => files.isExempt('198.51.100.1'));
  assert.deepEqual(exempt(), ['198.51.100.1']);
});

test('a list in block that becomes empty is applied with one warning', async (t) => {
  const directory = temporaryFolder('addresses');
  const path = join(directory, 'block.txt');
  writeFileSync(path, '');
  const files = AddressFiles.read({
    addressFiles: { trustedProxies: [], block: [path], exempt: [], match: [], except: [] },
    trustedProxies: [],
  });

  const clock = new VirtualClock();
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => warnings.push(message) };
  files.watch(clock, logger, errorLogOf(logger));
  t.after(() => void files.close());
  const replaceWith = (text: string) => {
    writeFileSync(path, text);
    return eventually(
      'the file is applied',
      () => {
        clock.advance(100);
        return files.texts[0]?.text === text;
      },
      { every: 20 },
    );
  };

  await replaceWith('9.9.9.9\n');
  assert.equal(warnings.length, 0);

  await replaceWith('# No entries\n');
  assert.equal(files.blockingFile('9.9.9.9'), undefined);
  assert.deepEqual(warnings, ['an address file in the block setting became empty']);

  await replaceWith('');
  assert.equal(warnings.length, 1);
});

test('a network with host bits blocks, but never gets trust from a changed file', async (t) => {
  const path = join(temporaryFolder('addresses'), 'list.txt');
  const settingsWith = (paths: Partial<AddressFilePaths>) => ({
    addressFiles: { trustedProxies: [], block: [], exempt: [], match: [], except: [], ...paths },
    trustedProxies: [],
  });
  const clock = new VirtualClock();

  writeFileSync(path, '# Ranges\n8.1.2.3/8\n');
  const blocking = AddressFiles.read(settingsWith({ block: [path], match: [path] }));
  assert.equal(blocking.blockingFile('8.9.9.9'), path);
  const reload = blocking.withSettings(settingsWith({ block: [path], except: [path] }), clock);
  await assert.rejects(reload, /line 2 has host bits set/);

  writeFileSync(path, '8.1.2.3\n');
  const files = AddressFiles.read(settingsWith({ trustedProxies: [path] }));
  const lines: string[] = [];
  const log = (fields: object, message: string) => lines.push(message + inspect(fields));
  const logger = { ...silentLogger, warn: log, error: log };
  files.watch(clock, logger, errorLogOf(logger));
  t.after(() => void files.close());

  writeFileSync(path, '8.1.2.3/8\n');
  const isRefused = (): boolean => {
    clock.advance(100);
    return lines.some((line) => line.includes('line 1 has host bits set'));
  };
  await eventually('the change is refused', isRefused, { every: 20 });
  assert.ok(files.proxies.contains('8.1.2.3') && !files.proxies.contains('8.9.9.9'));
});
