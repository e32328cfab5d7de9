/** Makes the work budgets of addresses independent of the speed of the machine. */
import { ReadScheduler } from '../../../src/overload/read-scheduler.ts';

/**
 * Lets the gateways of this process charge only the estimated work of requests, and not their
 * measured time. With code that V8 has not optimized yet, or on a busy machine, a few ordinary
 * requests can use up the budget of the address from which a test sends all of them.
 */
export function ignoreRequestTimes(): void {
  const { chargeTime } = ReadScheduler.prototype;
  ReadScheduler.prototype.chargeTime = function (address) {
    chargeTime.call(this, address, 0);
  };
}
