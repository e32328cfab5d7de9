import { systemClock } from '../../../src/base/clock.ts';
import { VirtualClock } from '../../../src/base/virtual-clock.ts';

/**
 * A virtual clock for a test of a timeout with real sockets. Time passes only when the test
 * advances it, but iterations end by themselves, because calls are written to their sockets then.
 */
export class VirtualClockForSockets extends VirtualClock {
  override endOfIteration(fn: () => void): void {
    systemClock.endOfIteration(fn);
  }
}
