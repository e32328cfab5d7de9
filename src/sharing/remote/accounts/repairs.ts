/**
 * Marks the denials of counters that a failure may have left too high, so that they start no ban.
 *
 * After a failure, instances restore lost counters, and deliver the units that they have allowed
 * meanwhile. A call that has timed out may run late. Such units can count from a later time than
 * their requests, by an unknown amount. Until they have expired, the whole limit may really
 * be left. A calendar period is exempt: it is so long that late units rarely miss it.
 */
import type { WindowedPolicy } from '../../../algorithms/policy.ts';
import { algorithmOf } from '../../../algorithms/registry.ts';
import type { Clock } from '../../../base/clock.ts';
import type { Check, Decision, Reservation } from '../../strategy.ts';
import type { AccountTable } from './account-table.ts';

/** Knows when counters were last repaired. All times are monotonic milliseconds. */
export class Repairs {
  readonly #clock: Clock;
  readonly #table: AccountTable;
  /** When a node has last recovered. Any instance may have repaired any counter until then. */
  #recoveredAt = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, table: AccountTable) {
    this.#clock = clock;
    this.#table = table;
  }

  /** Notes that the instances have repaired the counters of a node until now. */
  noteRecovery(): void {
    this.#recoveredAt = this.#clock.monotonic();
  }

  /** Returns the reservation with `maxRemaining` in each denial that may be caused by a repair. */
  mark<Decided extends Reservation>(checks: readonly Check[], reservation: Decided): Decided {
    let marked: (Decision | undefined)[] | undefined;
    for (let i = 0; i < checks.length; i++) {
      const decision = reservation.decisions[i];
      const check = checks[i];
      if (decision?.allowed !== false || check === undefined) continue;

      const { counter, policy } = check;
      if (!('windowMs' in policy) || !this.#hasRepairedUnits(counter, policy, decision)) continue;

      marked ??= [...reservation.decisions];
      marked[i] = { ...decision, maxRemaining: algorithmOf(policy).capacity(policy) };
    }
    return marked === undefined ? reservation : { ...reservation, decisions: marked };
  }

  #hasRepairedUnits(counter: string, policy: WindowedPolicy, denial: Decision): boolean {
    const ageMs = oldestAgeMs(policy, denial);
    if (ageMs === undefined) return false;

    const account = this.#table.get(counter);
    if (account?.isLost || account?.fallback !== undefined) return true;

    const chargedAt = this.#clock.monotonic() - ageMs;
    return chargedAt <= Math.max(this.#recoveredAt, account?.repairedAt ?? this.#recoveredAt);
  }
}

/**
 * Returns how long ago the oldest units were charged on which a denial depends, or undefined if the
 * times of the units do not matter.
 */
function oldestAgeMs(policy: WindowedPolicy, { retryAfterMs }: Decision): number | undefined {
  if (policy.algorithm === 'calendar-window') return undefined;
  if (policy.algorithm === 'token-bucket') return (policy.burst * policy.windowMs) / policy.limit;
  return policy.windowMs - retryAfterMs;
}
