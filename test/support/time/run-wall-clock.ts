import { systemClock } from '../../../src/base/clock.ts';
import { STANDING_TIME } from './idle-clock.ts';

/**
 * Lets the wall clock of a test without a server follow its idle time, until the result is
 * disposed of. Use it only if the subject takes no clock, and if no assertion depends on the time
 * at which a window ends.
 */
export function runWallClock(): Disposable {
  const original = systemClock.now.bind(systemClock);
  const startedAt = systemClock.monotonic();
  systemClock.now = () => {
    const now = original();
    return now === STANDING_TIME ? now + Math.floor(systemClock.monotonic() - startedAt) : now;
  };

  return {
    [Symbol.dispose]() {
      systemClock.now = original;
    },
  };
}
