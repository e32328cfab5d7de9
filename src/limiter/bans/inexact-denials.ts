/**
 * Keeps the denials of a counter that may be too high from counting toward a ban.
 *
 * **The problem.** A sliding window groups requests, a restored counter has estimated times, and
 * `mesh` and `gossip` hand out shares. Each of them can deny a client within its limit. Ignoring
 * all such denials would switch bans off, because a steady flood gets hardly any others.
 *
 * **The rule.** It is known how many units can really be left at most. An exact counter would have
 * spent these units on the denied requests. A denial is therefore excused while it fits into them,
 * together with the denials that were excused before. If it does not fit, the client has sent more
 * than its limit, whatever the exact count is.
 *
 * With `100/1m`, a full sliding window can have 2 units that have already expired. Two denials in
 * a minute are excused, and the third counts. Each process excuses denials separately.
 */
import type { WindowedPolicy, WindowedState } from '../../algorithms/policy.ts';
import { algorithmOf } from '../../algorithms/registry.ts';
import { bucketLength } from '../../algorithms/sliding-log.ts';
import { maxExpiredUnits } from '../../algorithms/sliding-window.ts';
import { BoundedCache } from '../../base/bounded-cache.ts';
import { detached } from '../../base/text/detached.ts';
import type { Check, Decision } from '../../sharing/strategy.ts';
import { needsOf } from '../../sharing/strategy.ts';

/** A process that evicts a counter excuses its denials again. */
const MAX_COUNTERS = 10_000;

/** The excused denials of a process. */
export class InexactDenials {
  /** The excused units of each counter. They expire as if the counter had been charged. */
  readonly #excused = new BoundedCache<string, WindowedState>(MAX_COUNTERS);

  /**
   * Returns whether the client may be within its limit despite this denial, and then records it.
   *
   * @param now the time in Unix milliseconds
   */
  excuse(check: Check, denial: Decision, now: number): boolean {
    const { counter, policy } = check;
    if (policy.algorithm === 'concurrency') return false;

    const needs = needsOf(check);
    const spare = maxRemainingOf(policy, denial) - needs;
    if (spare < 0) return false;

    const state = this.#excused.get(counter);
    if (state !== undefined && minUsed(policy, state, now) > spare) return false;

    const { next } = algorithmOf(policy).decide(policy, state, needs, now, now);
    this.#excused.set(detached(counter), next);
    return true;
  }
}

/** Returns the most units that an exact counter could have had left. */
function maxRemainingOf(policy: WindowedPolicy, denial: Decision): number {
  const { remaining, retryAfterMs, maxRemaining = remaining } = denial;
  if (policy.algorithm !== 'sliding-window') return maxRemaining;
  return Math.max(maxRemaining, remaining + maxExpiredUnits(policy, retryAfterMs));
}

/** Returns the units that certainly count. A sliding window keeps them up to a bucket too long. */
function minUsed(policy: WindowedPolicy, state: WindowedState, now: number): number {
  const lateMs = policy.algorithm === 'sliding-window' ? bucketLength(policy) : 0;
  return algorithmOf(policy).used(policy, state, now + lateMs);
}
