/** Finds the limits whose counters can have units of a request that another limit will deny. */
import type { Strategy } from '../../sharing/strategy.ts';
import type { Limit } from '../compiling/limit.ts';
import { isRemote } from '../compiling/limit.ts';
import { mayHold } from '../costs/hold-counter.ts';
import type { Ban } from './ban.ts';

/**
 * Knows this for each limit with a ban. All routes of a limit share its counters, so one route
 * with a second limit is enough. Limits are identified by their {@link Ban}, which is the same
 * object on all routes of one configuration.
 */
export class RefundedLimits {
  /** The limits that are charged before another limit has decided. */
  readonly #chargedFirst = new WeakSet<Ban>();
  /** The limits that share a route and a strategy with a limit that has another key. */
  readonly #checkedTogether = new WeakSet<Ban>();

  /** Learns the limits of a route, and the order in which their strategies are asked. */
  addRoute(limits: readonly Limit[], strategies: readonly Strategy[]): void {
    for (const { name, ban, key, strategy } of limits) {
      if (ban === undefined) continue;

      for (const other of limits) {
        if (other.name === name || !canDenyLate(other)) continue;

        const isAskedLater = strategies.indexOf(other.strategy) > strategies.indexOf(strategy);
        // Holds decide after all strategies have charged the request.
        if (isAskedLater || (mayHold(other) && isRemote(strategy))) this.#chargedFirst.add(ban);
        // The counters of one key share a slot, so one call decides on all of them.
        if (other.strategy === strategy && !key.readsLike(other.key)) {
          this.#checkedTogether.add(ban);
        }
      }
    }
  }

  /** Whether a counter of the limit can be full of units that are about to be refunded. */
  has({ ban, strategy }: Limit): boolean {
    if (ban === undefined) return false;
    if (this.#chargedFirst.has(ban)) return true;
    return this.#checkedTogether.has(ban) && strategy.hasSeveralSlots === true;
  }
}

/** A limit with `deny` refuses a request before anything is charged, but its ban is a counter. */
function canDenyLate({ shadow, deny, ban }: Limit): boolean {
  return !shadow && (deny === undefined || ban !== undefined);
}
