/**
 * Turns `systemClock` into an {@link IdleClock}. The library and several commands use `systemClock`
 * directly, so a default of the helpers would not reach them, and a test could bypass it.
 */
import assert from 'node:assert/strict';
import type { Clock } from '../../src/base/clock.ts';
import { systemClock } from '../../src/base/clock.ts';
import { beforeSpawn, hasChildren } from '../../test/support/machine/child.ts';
import { IdleClock } from '../../test/support/time/idle-clock.ts';

/** Must be called before the first test is declared. */
export function installIdleClock(): void {
  const clock = new IdleClock(watchServers());
  const methods: Clock = {
    now: () => clock.now(),
    monotonic: () => clock.monotonic(),
    after: (ms, fn) => clock.after(ms, fn),
    every: (ms, fn) => clock.every(ms, fn),
    endOfIteration: (fn) => clock.endOfIteration(fn),
  };
  Object.assign(systemClock, methods);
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
