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
  const clock = new IdleClock();
  const methods: Clock = {
    now: () => clock.now(),
    monotonic: () => clock.monotonic(),
    after: (ms, fn) => clock.after(ms, fn),
    every: (ms, fn) => clock.every(ms, fn),
    endOfIteration: (fn) => clock.endOfIteration(fn),
  };
  Object.assign(systemClock, methods);

  // An `import` would come too early for `skipTestsWithoutServers`.
  const { beforeEach } = process.getBuiltinModule('node:test');
  let runningTests = 0;

  beforeSpawn(() => {
    assert.ok(
      clock.hasServer || runningTests <= 1,
      'this server would set the clock of the tests that run at the same time. Start it in a ' +
        '`before` hook, or move the test to a suite without `concurrency`.',
    );
    clock.hasServer = true;
  });

  beforeEach(({ signal }) => {
    // A test may kill its server and start it again, so only the next test stops the wall clock.
    if (runningTests === 0) clock.hasServer = hasChildren();
    runningTests += 1;
    // Unlike `afterEach`, the signal also reports the end of a test that has skipped itself.
    signal.addEventListener('abort', () => {
      runningTests -= 1;
    });
  });
}
