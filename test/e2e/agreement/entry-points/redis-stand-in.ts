/** Takes the place of the strategy `redis`, which needs real time. */
import type { Clock } from '../../../../src/base/clock.ts';
import type { LocalStrategy } from '../../../../src/sharing/local/local-strategy.ts';
import type { CachedDenial } from '../../../../src/sharing/remote/accounts/denial.ts';
import { denialAfter, repeatDenial } from '../../../../src/sharing/remote/accounts/denial.ts';
import type { Check, Reservation, Strategy } from '../../../../src/sharing/strategy.ts';
import { decideWithoutCounters, needsOf } from '../../../../src/sharing/strategy.ts';

/**
 * Counts in memory, but answers asynchronously and can be unreachable, as Redis.
 *
 * It caches only the denials of shadow checks. The cached denial of an enforced limit hides the
 * denials of other limits, so the laws about retries and `replay` would need more exceptions.
 */
export function redisStandIn(store: LocalStrategy, clock: Clock, isDown: () => boolean): Strategy {
  const denials = new Map<string, CachedDenial>();
  const knownDenial = (check: Check) =>
    repeatDenial(denials.get(check.counter), needsOf(check), clock.monotonic());

  function reserveInStore(checks: readonly Check[]): Reservation {
    const reservation = store.reserve(checks);
    const now = clock.monotonic();
    for (const [index, check] of checks.entries()) {
      const decision = reservation.decisions[index];
      if (!check.shadow || decision?.allowed !== false) continue;

      const last = denials.get(check.counter);
      denials.set(check.counter, denialAfter(last, decision, needsOf(check), now, now));
    }
    return reservation;
  }

  return {
    sharing: 'redis',
    start: () => store.start(),
    close: () => store.close(),
    knownDenial,
    reserve: async (checks) =>
      isDown() ? decideWithoutCounters(checks, undefined) : reserveInStore(checks),
    settle(check, decision, units) {
      const isCounted = decision.by === undefined;
      if (isCounted) store.settle(check, decision, units);
      if (units < check.cost) denials.delete(check.counter);
    },
    peek: (check) => store.peek(check),
    reset: (check) => store.reset(check),
  };
}
