/** Each row of the benchmark of features starts its servers, and gets the results it expects. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { requireServer } from '../../../test/support/servers/servers.ts';
import { ALL_ROWS } from '../features/all-rows.ts';

const MAIN = join(import.meta.dirname, '../features/main.ts');
const skip = process.platform !== 'linux' && 'the benchmark reads /proc';

test('each row works', { skip }, async () => {
  for (const server of ['redis-server', 'openssl'] as const) requireServer(server);
  // The test runner does not install GoAccess.
  const hasGoAccess = existsSync('/usr/bin/goaccess');
  const rows = ALL_ROWS.filter(({ baseline }) => hasGoAccess || !baseline.includes('GoAccess'));
  const names = rows.map(({ name }) => name);

  const args = [MAIN, '--quick', '--only', ...names];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  for (const name of names) assert.ok(stdout.includes(`${name} works`), name);
});
