import { sleep, systemClock } from '../../../src/base/clock.ts';
import { keepAlive } from '../../../src/base/keep-alive.ts';

/**
 * Resolves after `ms` milliseconds of `systemClock`, so a pause of the machine delays it as much
 * as the timers of Sluice. Use `eventually` instead if there is a condition to wait for.
 */
export function letTimePass(ms: number): Promise<void> {
  return keepAlive(sleep(systemClock, ms));
}
