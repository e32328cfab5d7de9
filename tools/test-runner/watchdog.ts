/**
 * Fails a test file that does not end. The runner of Node.js has no deadline for files: the timer
 * of `--test-timeout` watches one test, and cannot interrupt a loop.
 */
import { parseArgs } from 'node:util';
import { Worker } from 'node:worker_threads';
import { killDescendants } from '../../test/support/machine/descendants.ts';
import { wasInterrupted } from './skip-without-servers.ts';

/** The process is killed unless the next deadline arrives within `ms`. */
export interface Deadline {
  readonly ms: number;
  readonly reason: string;
}

/** The time for `after` hooks and for closing connections, on a busy machine. */
const CLEANUP_MS = Number(process.env['SLUICE_TEST_CLEANUP_MS'] ?? 30_000);

export function startWatchdog(): void {
  const { values } = parseArgs({
    args: process.execArgv,
    options: { 'test-timeout': { type: 'string' } },
    strict: false,
  });
  const timeoutMs = Number(values['test-timeout']);
  if (!(timeoutMs > 0)) throw new Error('the watchdog needs the option --test-timeout');

  const thread = new Worker(new URL('./watchdog-thread.ts', import.meta.url), { execArgv: [] });
  thread.unref();
  const expectProgress = (reason: string): void => {
    // `--test-timeout` must fire first, because it lets the other tests of the file run.
    const deadline: Deadline = { ms: timeoutMs + CLEANUP_MS, reason };
    thread.postMessage(deadline);
  };

  // An `import` would come too early for `skipTestsWithoutServers`.
  const { after, beforeEach } = process.getBuiltinModule('node:test');
  const [, file] = process.argv;
  let leakTimer: NodeJS.Timeout | undefined;
  expectProgress(`${file} hangs before its first test`);

  beforeEach((t) => {
    // After a top-level `await`, a file can declare more tests.
    clearTimeout(leakTimer);
    expectProgress(`${file} hangs in or after the test "${t.name}"`);
  });

  after(() => {
    expectProgress(`${file} hangs after its last test`);
    leakTimer = setTimeout(() => {
      // A setup that a missing server has interrupted cannot close what it has opened.
      if (wasInterrupted()) process.exit();

      const resources = [...new Set(process.getActiveResourcesInfo())].join(', ');
      process.stderr.write(`${file} leaks: its tests have ended, but it still has ${resources}\n`);
      process.exit(1);
    }, CLEANUP_MS).unref();
  });

  process.on('exit', killDescendants);
}
