/**
 * Repeats a denial of the store from memory, so that a flood of denied requests does not reach the
 * store. A refund on another instance can make a denial wrong, so it is first repeated only
 * briefly. That time doubles with each further denial by the store, up to a maximum, and never
 * exceeds the retry time. All times are monotonic milliseconds.
 */
import type { Decision } from '../../strategy.ts';

const FIRST_HOLD_MS = 500;
const MAX_HOLD_MS = 2_000;

/** The last denial of a counter by the store. It also applies to checks that need more units. */
export interface CachedDenial {
  /** The units that the denied check needed. */
  readonly needs: number;
  readonly remaining: number;
  readonly maxRemaining: Decision['maxRemaining'];
  /** For how long the denial is repeated. */
  readonly holdMs: number;
  /** When the denial expires. It counts from sending the check, so it is never too late. */
  readonly until: number;
  /** When the client should retry. It counts from the reply, so it is never too early. */
  readonly retryAt: number;
  readonly resetAt: number;
  /** When a refund has ended the denial. Denials of earlier checks are outdated, too. */
  readonly refundedAt?: number;
}

/** Returns the decision on a check with these needs, or undefined if the denial does not apply. */
export function repeatDenial(
  denial: CachedDenial | undefined,
  needs: number,
  now: number,
): Decision | undefined {
  if (denial === undefined || needs < denial.needs || now >= denial.until) return undefined;
  const decision: Decision = {
    allowed: false,
    remaining: denial.remaining,
    retryAfterMs: denial.retryAt - now,
    resetMs: Math.max(0, denial.resetAt - now),
    at: 0,
    by: 'memory',
    permit: undefined,
  };
  const { maxRemaining } = denial;
  return maxRemaining === undefined ? decision : { ...decision, maxRemaining };
}

/** Ends a denial, because this instance has refunded units of its counter. */
export function denialAfterRefund(denial: CachedDenial, now: number): CachedDenial {
  return { ...denial, until: now, retryAt: now, refundedAt: now };
}

/** Returns the denial to remember after the store has denied a check that was sent at `sentAt`. */
export function denialAfter(
  last: CachedDenial | undefined,
  { remaining, maxRemaining, retryAfterMs, resetMs }: Decision,
  needs: number,
  sentAt: number,
  now: number,
): CachedDenial {
  if (last?.refundedAt !== undefined && sentAt < last.refundedAt) return last;

  let holdMs = FIRST_HOLD_MS;
  // After its retry time, the last denial is unrelated: requests may have been allowed since.
  if (last !== undefined && sentAt < last.retryAt) {
    // The denial of a check that needed less also applies to this check.
    if (last.needs < needs && last.until > now) return last;

    // Replies to checks that were sent at the same time do not confirm each other.
    const isConfirmed = sentAt >= last.until;
    holdMs = isConfirmed ? Math.min(2 * last.holdMs, MAX_HOLD_MS) : last.holdMs;
  }

  return {
    needs,
    remaining,
    maxRemaining,
    holdMs,
    until: sentAt + Math.min(retryAfterMs, holdMs),
    retryAt: now + retryAfterMs,
    resetAt: now + resetMs,
  };
}
