/** What everything that holds counters needs from an algorithm: the arithmetic of one counter. */

/** The decision whether `cost` units may be charged now. */
export interface CounterDecision<State> {
  readonly allowed: boolean;
  /** Remaining units, after charging `cost` if allowed. Never negative. */
  readonly remaining: number;
  /**
   * If denied, milliseconds until the same check would be allowed if nothing else is charged; the
   * window if the check needs more than the policy's capacity. 0 if allowed.
   */
  readonly retryAfterMs: number;
  /**
   * Milliseconds until the full quota is available if nothing else is charged. It is at most the
   * policy's window, except that a token bucket with a large burst or a debt takes longer.
   */
  readonly resetMs: number;
  /** Time of the charge, for a refund. Later than `now` if the clock was set back. */
  readonly at: number;
  /** The state to store if the group of checks is allowed. */
  readonly next: State;
}

/**
 * Decides on a counter by a policy of the type `P`. The caller stores the `State` of the counter.
 *
 * `now` is in whole milliseconds on any timeline of the caller. All arithmetic uses integers below
 * 2^53, so that the Lua counterpart, which uses the same IEEE 754 doubles, returns identical
 * results. Therefore, limit × window and burst × window (in milliseconds) must stay below 2^53: at
 * most 104 million units per day or 2.5 billion per hour.
 *
 * After a reload, a state may be used with a policy that has other numbers, as long as the
 * `stateId` is the same.
 *
 * Clocks: if `now` is before the time of the state, the algorithm uses the time of the state until
 * the clock has caught up. It ignores a state that is more than one window ahead, which is corrupt
 * or from a wrong clock. A wrong clock therefore denies a key for at most one additional window. If
 * the clock is set back by more than one window, the key can use its full limit again.
 */
export interface Counting<P, State> {
  /**
   * Decides on `cost` units, an integer; 0 only reads the counter, and is allowed if a unit is
   * left. `state` is undefined if the counter is new.
   * @param forcedAt allows the units in any case, because a request that was charged at this time
   *   has already used them. A sliding window adds them to the entry of that charge while it
   *   counts, so that {@link refund} finds them.
   * @param needs the units that must be left; by default the cost, and at least 1. If they are
   *   left, the whole cost is charged, even above the limit.
   */
  decide(
    policy: P,
    state: State | undefined,
    cost: number,
    now: number,
    forcedAt?: number,
    needs?: number,
  ): CounterDecision<State>;
  /**
   * Refunds `cost` units that were charged at `chargedAt`, see {@link CounterDecision.at}. If the
   * state does not contain how many of them still count, refunds fewer rather than more, so that
   * the algorithm's bound holds.
   */
  refund(policy: P, state: State, cost: number, chargedAt: number): State;
  /**
   * Units that are charged at `now`: more than the capacity after forced charges. A token bucket
   * has fractions.
   */
  used(policy: P, state: State, now: number): number;
  /**
   * The time from which `state` has no effect on decisions. May be later than necessary, but never
   * earlier.
   */
  expiresAt(policy: P, state: State): number;
  /**
   * Whether `loose` never denies a request that `strict` allows, if both are always charged
   * together.
   */
  isRedundant(loose: P, strict: P): boolean;
  /**
   * Whether all units of a window become available at once when it ends. Otherwise they become
   * available gradually.
   */
  readonly resetsAtOnce: boolean;
  /** Heap size of the state beyond that of a few small numbers; undefined if it has no more. */
  extraBytes?(state: State): number;
}
