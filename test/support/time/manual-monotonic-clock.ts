import type { Clock } from '../../../src/base/clock.ts';
import { systemClockWith } from './system-clock-with.ts';

/**
 * Returns a clock whose monotonic time passes only in `skip`. Its timers and its time of day are
 * real. The gateway checks the timeouts of its connections periodically against the monotonic time,
 * so they expire only after a skip, however slow the machine is.
 */
export function manualMonotonicClock(): { clock: Clock; skip(ms: number): void } {
  let now = 0;
  const skip = (ms: number): void => {
    now += ms;
  };
  return { clock: systemClockWith({ monotonic: () => now }), skip };
}
