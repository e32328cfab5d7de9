import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';

/** Returns the real clock with some methods replaced, for example with another time of day. */
export function systemClockWith(replacements: Partial<Clock>): Clock {
  return {
    now: () => systemClock.now(),
    monotonic: () => systemClock.monotonic(),
    after: (ms, fn) => systemClock.after(ms, fn),
    every: (ms, fn) => systemClock.every(ms, fn),
    endOfIteration: (fn) => systemClock.endOfIteration(fn),
    ...replacements,
  };
}
