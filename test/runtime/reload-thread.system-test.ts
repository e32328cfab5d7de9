/**
 * A reload does its heavy work outside the main thread.
 *
 * @ownProcess It counts the lookups in all maps.
 */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { systemClock } from '../../src/base/clock.ts';
import type { Config } from '../../src/config/config.ts';
import { quickConfig } from '../../src/config/quick-config.ts';
import { planReload } from '../../src/config/reload/plan-reload.ts';
import { loadFromFile } from '../../src/runtime/config-source.ts';
import { planInThread } from '../../src/runtime/reload-thread.ts';
import { temporaryFolder } from '../support/machine/temporary-folder.ts';
import { countLookupsDuring } from '../support/time/count-lookups.ts';

const folder = temporaryFolder('reload');
const file = join(folder, 'sluice.yaml');

function write(prefix: string, routes = 2): void {
  const upstreams = { u: { servers: ['http://127.0.0.1:1'] } };
  const all = Array.from({ length: routes }, (_, i) => ({
    match: { path: `/${prefix}/${i}` },
    upstream: 'u',
    limits: [`${prefix}-${i}`],
  }));
  const limits = Object.fromEntries(
    all.map((route) => [route.limits[0], { key: 'ip', rate: '1/1m' }]),
  );
  writeFileSync(file, JSON.stringify({ upstreams, routes: all, limits }));
}

function load(): Config {
  const result = loadFromFile(file, process.env);
  assert.ok('config' in result);
  return result.config;
}

test('a file loaded in a thread has the same result as in the main thread', async () => {
  write('a');
  const before = load();
  write('b');
  const result = await planInThread({ file }, before, before, systemClock);
  assert.ok('loaded' in result && 'config' in result.plan);
  assert.deepEqual(result, { loaded: load(), plan: planReload(before, load()), warnings: [] });
});

test('errors of the thread have positions', async () => {
  write('a');
  const before = load();
  writeFileSync(file, 'routes: 1\n');
  const result = await planInThread({ file }, before, before, systemClock);
  assert.ok('errors' in result);
  assert.match(result.errors.join('\n'), /sluice\.yaml:1:9: expected a list/);
});

test('with more routes and limits, only copying takes longer in the main thread', async () => {
  write('a');
  const before = load();
  write('b', 2_000);
  const lookups = await countLookupsDuring(() =>
    planInThread({ file }, before, before, systemClock),
  );
  assert.ok(lookups < 1_000, String(lookups));
});

test('flags are read again, too', async () => {
  const flags = { upstream: 'http://127.0.0.1:1', limit: '1/1m', env: {} };
  const result = quickConfig(flags);
  assert.ok('config' in result);
  const { config } = result;
  const expected = { loaded: config, plan: planReload(config, config), warnings: [] };
  assert.deepEqual(await planInThread(flags, config, config, systemClock), expected);
});
