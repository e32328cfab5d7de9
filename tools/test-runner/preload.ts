/** The test scripts of package.json load this module before each test file, with `--import`. */
import { enableCompileCache } from 'node:module';
import { relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isMainThread } from 'node:worker_threads';
import '../../test/support/inputs/random-runs.ts';
import type { TestKind } from '../../test/support/servers/servers.ts';
import { printTimes } from './file-times.ts';
import { GROUPS } from './groups.ts';
import { installIdleClock } from './install-idle-clock.ts';
import { enterOwnNetwork } from './own-network.ts';
import { skipTestsWithoutServers } from './skip-without-servers.ts';
import { startWatchdog } from './watchdog.ts';

const COMPILE_CACHE = fileURLToPath(new URL('../../node_modules/.cache/node', import.meta.url));

// Threads and forks of a test inherit `--import`.
const isTestFile = isMainThread && process.send === undefined;

if (isTestFile) {
  const file = relative('.', process.argv[1] ?? '.');
  await enterOwnNetwork(file);

  // The variable also speeds up the instances of Sluice that tests start.
  process.env['NODE_COMPILE_CACHE'] ??= COMPILE_CACHE;
  enableCompileCache();

  const kind = kindOf(file);
  startWatchdog();
  skipTestsWithoutServers(kind);
  if (kind === 'test') installIdleClock();

  // A group prints the times of each of its files instead.
  if (!file.startsWith(GROUPS)) process.on('exit', () => printTimes(file));
}

function kindOf(file: string): TestKind {
  if (file.startsWith(`${GROUPS}/test/`) || file.endsWith('.test.ts')) return 'test';
  return file.endsWith('.long-test.ts') ? 'long' : 'system';
}
