/**
 * Turns `systemClock` into an {@link IdleClock}. The library and several commands use `systemClock`
 * directly, so a default of the helpers would not reach them, and a test could bypass it.
 */
import assert from 'node:assert/strict';
import { realpathSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { getCallSites } from 'node:util';
import type { Clock } from '../../src/base/clock.ts';
import { systemClock } from '../../src/base/clock.ts';
import { beforeSpawn, hasChildren } from '../../test/support/machine/child.ts';
import { IdleClock } from '../../test/support/time/idle-clock.ts';

/**
 * The timers of these files renew what Redis or etcd ends in real time, so they must not wait for
 * idle time. Otherwise, the instances of a busy test would miscount each other, or lose permits.
 */
const RENEWING_FILES = [
  '../../src/redis/heartbeat.ts',
  '../../src/sharing/remote/permits.ts',
  '../../src/extensions/peers/discovery/registry-discovery.ts',
  '../../src/extensions/peers/leaders/candidates/registered-candidates.ts',
].map((path) => pathToFileURL(realpathSync(join(import.meta.dirname, path))).href);

/** Must be called before the first test is declared. */
export function installIdleClock(): void {
  const hasServer = watchServers();
  const clock = new IdleClock(hasServer);
  const realClock: Clock = Object.getPrototypeOf(systemClock);
  const clockOfCaller = (): Clock => {
    if (!hasServer()) return clock;

    const [_thisFunction, _method, caller] = getCallSites(3);
    return RENEWING_FILES.includes(caller?.scriptName ?? '') ? realClock : clock;
  };

  const methods: Clock = {
    now: () => clock.now(),
    monotonic: () => clock.monotonic(),
    after: (ms, fn) => clockOfCaller().after(ms, fn),
    every: (ms, fn) => clockOfCaller().every(ms, fn),
    endOfIteration: (fn) => clock.endOfIteration(fn),
  };
  Object.assign(systemClock, methods);

  // Libraries time out this way, such as jose when it downloads keys.
  AbortSignal.timeout = (ms) => {
    const controller = new AbortController();
    const message = 'The operation was aborted due to timeout';
    clock.after(ms, () => controller.abort(new DOMException(message, 'TimeoutError')));
    return controller.signal;
  };
}

/** Returns a function that checks whether the current test or hook has a server. */
function watchServers(): () => boolean {
  let runningTests = 0;
  // A test may kill its server and start it again, which must not change its clock.
  let hasTestHadServer = false;
  const hasServer = (): boolean => hasTestHadServer || hasChildren();

  beforeSpawn(() => {
    assert.ok(
      hasServer() || runningTests <= 1,
      'this server would switch other running tests to the real time of day. Start it in a ' +
        '`before` hook, or in a test that has neither a parent test nor concurrent tests.',
    );
    hasTestHadServer = runningTests > 0;
  });

  // An `import` would copy its functions before `skipTestsWithoutServers` has wrapped them.
  const { beforeEach } = process.getBuiltinModule('node:test');
  beforeEach(({ signal }) => {
    runningTests += 1;
    hasTestHadServer = hasServer();

    // Unlike `afterEach`, the signal also reports the end of a test that has skipped itself.
    signal.addEventListener('abort', () => {
      runningTests -= 1;
      if (runningTests === 0) hasTestHadServer = false;
    });
  });

  return hasServer;
}
