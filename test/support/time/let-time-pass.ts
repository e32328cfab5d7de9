import { sleep, systemClock } from '../../../src/base/clock.ts';
import { keepAlive } from '../../../src/base/keep-alive.ts';

/**
 * Resolves after `ms` milliseconds of `systemClock`, so the timers of Sluice that are due earlier
 * have run by then. Use `eventually` instead if there is a condition to wait for.
 */
export function letTimePass(ms: number): Promise<void> {
  return keepAlive(sleep(systemClock, ms));
}
