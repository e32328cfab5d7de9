/** The benchmark of features still runs. `features.long-test.ts` checks each of its rows. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { test } from 'node:test';
import { promisify } from 'node:util';

const MAIN = join(import.meta.dirname, '../features/main.ts');
const skip = process.platform !== 'linux' && 'the benchmark reads /proc';

test('prints a line with times for the proxy, and for the library', { skip }, async () => {
  const briefly = ['--rounds', '1', '--sample', '1', '--warm-up', '1', '--seed', '1'];
  const args = [MAIN, '--only', 'rules/paths', 'library/take', ...briefly];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  assert.match(stdout, /^\| `rules\/paths` \| 50 patterns.* \| [\d.]+ [µm]?s \| a plain GET \|/m);
  assert.match(stdout, /^\| `library\/take` \| 1,000 keys \| [\d.]+ [µm]?s \|/m);
});
