/**
 * A hold is a reservation that is kept apart from what is spent, like a hold on a credit card.
 *
 * **The problem.** Suppose that a call reserves $12 of a monthly budget of $50, in the counter of
 * that budget. After five such calls, other instances see a full counter, and ask the client to
 * return next month, although the calls may end in a second and cost a cent each. And if the
 * instance crashes, the $60 are never refunded.
 *
 * **The solution** is a second counter for each such rate and key: a sliding window of 30 seconds.
 *
 * 1. A call reads the budget, and charges its $12 to the second counter. Both counters have the
 *    same key, so a store does both in one atomic step.
 * 2. The call passes if the unspent units exceed the units that earlier calls hold. Otherwise, it
 *    refunds its hold, and waits.
 * 3. While the call runs, it renews its hold: it charges the $12 again, and then refunds the
 *    previous charge.
 * 4. In the end, it charges its real cost to the budget, and then refunds its hold.
 *
 * Each charge comes before its refund, so a call can count twice for a moment, but is never
 * missing. A hold whose refund is lost leaves the window by itself. The second counter is an
 * ordinary one, so every strategy shares it and recovers it like any other counter.
 */
import type { Clock, Timer } from '../../base/clock.ts';
import type { ErrorLog } from '../../base/logger.ts';
import type { Check, Decision, Strategy } from '../../sharing/strategy.ts';
import { needsOf } from '../../sharing/strategy.ts';
import type { HoldCounter } from './hold-counter.ts';
import { HOLD_TTL_MS } from './hold-counter.ts';

/** A third of the TTL, to tolerate a lost renewal. */
const RENEWAL_MS = HOLD_TTL_MS / 3;

/** The denial of a rate whose unspent units are held by calls that can end at any moment. */
export const HELD_BY_OTHERS: Decision = {
  allowed: false,
  remaining: 0,
  retryAfterMs: 1_000,
  resetMs: 1_000,
  at: 0,
};

/** What a request asks to hold of one rate. */
export interface HoldSize {
  readonly units: number;
  /** Whether it gets at most half of the unspent units, so that it cannot lock others out. */
  readonly leavesHalf: boolean;
}

/** A check, and what has become of it. */
interface AskedCheck extends Check {
  cost: number;
  strategy: Strategy;
  decision: Decision | undefined;
  isCharged: boolean;
}

/** What a {@link Hold} needs while its request runs. */
interface HoldContext {
  readonly clock: Clock;
  readonly errors: ErrorLog;
}

/** The hold of one request on one rate. */
export class Hold<Rate extends AskedCheck> {
  /** The check of the second counter. The evaluation asks it together with the rate. */
  readonly check: Rate;
  readonly #rate: Rate;
  readonly #counter: HoldCounter;
  readonly #leavesHalf: boolean;
  /** What the next renewal charges, in the units of the second counter. */
  #cost: number;
  /** The highest cost to which the hold can be raised. */
  #maxCost = Number.POSITIVE_INFINITY;
  /** Exists while the request runs. */
  #renewals: Timer | undefined = undefined;

  /** @param rate the check of the counter with the spent units */
  constructor(rate: Rate, counter: HoldCounter, keyId: string, { units, leavesHalf }: HoldSize) {
    this.#rate = rate;
    this.#counter = counter;
    this.#leavesHalf = leavesHalf;
    this.#cost = this.#costOf(units);
    this.check = {
      ...rate,
      counter: counter.prefix + keyId,
      policy: counter.policy,
      cost: this.#cost,
      needs: 1,
      isReservation: true,
      // Without a unit, the check has no influence on the order in which keys are asked.
      unit: undefined,
    };
  }

  #costOf(units: number): number {
    return Math.max(1, Math.ceil(units / this.#counter.scale));
  }

  /**
   * Compares the decisions on both counters. Denies the rate if other requests hold its unspent
   * units, and returns whether it has done so.
   */
  decide(context: HoldContext): boolean {
    const rate = this.#rate;
    const spent = rate.decision;
    const held = this.check.decision;
    if (held === undefined || held.by === 'deny' || spent?.allowed === false) return false;

    const unspent = spent === undefined ? Number.POSITIVE_INFINITY : wholeRemaining(spent);
    const others = this.#heldByOthers(held);
    if (held.allowed && (others <= 0 || unspent - others >= needsOf(rate))) {
      if (this.#leavesHalf) this.#cap(unspent / 2, context);
      return false;
    }

    this.release(context);
    rate.decision = HELD_BY_OTHERS;
    rate.isCharged = false;
    return true;
  }

  /** Returns the units of the rate that were held before this request. */
  #heldByOthers({ remaining, share = 1 }: Decision): number {
    const { policy, scale } = this.#counter;
    // `remaining` of a share is rounded down. The lost fraction must not count as a hold.
    const usedOfShare = Math.floor(policy.limit * share - remaining - this.check.cost);
    return (usedOfShare / share) * scale;
  }

  #cap(units: number, context: HoldContext): void {
    this.#maxCost = this.#costOf(units);
    if (this.#cost <= this.#maxCost) return;

    this.#cost = this.#maxCost;
    settle(this.check, this.#cost, context);
  }

  /** Renews the hold of an allowed request, until {@link letExpire} or {@link release}. */
  keepAlive(context: HoldContext): void {
    if (!this.#rate.isCharged) return;
    this.#renewals = context.clock.every(RENEWAL_MS, () => void this.#renew(context));
  }

  /** Holds `units`, unless the request already holds more. */
  raise(units: number, context: HoldContext): void {
    const cost = Math.min(this.#costOf(units), this.#maxCost);
    if (this.#renewals === undefined || cost <= this.#cost) return;

    this.#cost = cost;
    void this.#renew(context);
  }

  /** Stops renewing the hold. */
  letExpire(): void {
    this.#renewals?.cancel();
    this.#renewals = undefined;
  }

  /** Refunds the hold. Charge the real cost first. Can be called again. */
  release(context: HoldContext): void {
    this.letExpire();
    settle(this.check, 0, context);
  }

  /** Charges the hold again, even above the limit, and refunds its last charge. Never rejects. */
  async #renew(context: HoldContext): Promise<void> {
    const { check } = this;
    const renewal = { ...check, cost: this.#cost, needs: 0 };
    try {
      const [decision] = (await check.strategy.reserve([renewal])).decisions;
      if (decision?.allowed !== true) return;

      // The request may have ended, or raised its hold, while the renewal was under way.
      if (this.#renewals === undefined || renewal.cost < this.#cost) {
        check.strategy.settle(renewal, decision, 0);
        return;
      }
      settle(check, 0, context);
      check.cost = renewal.cost;
      check.decision = decision;
      check.isCharged = true;
    } catch (error) {
      context.errors.report(check.strategy.sharing, error);
    }
  }
}

/** Returns the units that a decision leaves, as if the shares of all instances were alike. */
function wholeRemaining({ remaining, share = 1 }: Decision): number {
  return remaining / share;
}

/** Lowers the charge of a check to `cost`, if it has a charge. */
function settle(check: AskedCheck, cost: number, { errors }: HoldContext): void {
  const { strategy, decision } = check;
  if (!check.isCharged || decision === undefined) return;

  try {
    strategy.settle(check, decision, cost);
  } catch (error) {
    errors.report(strategy.sharing, error);
  }
  check.cost = cost;
  check.isCharged = cost > 0;
}
