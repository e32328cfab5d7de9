/** What a denial means for a request that is willing to wait. */
import type { Policy } from '../../algorithms/policy.ts';
import { hash } from '../../base/hash.ts';
import type { FailurePolicy } from '../../base/vocabulary/limit-options.ts';
import { needsOf } from '../../sharing/strategy.ts';
import { HELD_BY_OTHERS } from '../costs/hold.ts';
import type { AppliedLimit } from '../deciding/applied-limit.ts';
import { awaitsHolds, failurePolicyOf } from '../deciding/applied-limit.ts';
import type { Demand } from '../demands/demands.ts';

/** The time until permits are checked again, because other instances release them unnoticed. */
const PERMIT_POLL_MS = 50;
/** The same for holds. They last for seconds, and each check takes and refunds one. */
const HOLD_POLL_MS = 200;
/**
 * Each counter is polled up to this much earlier. The check of a waiting member briefly holds units
 * of its team, too, and would deny a teammate again and again if both polled at the same interval.
 */
const HOLD_POLL_SPREAD_MS = 64;
/** The longest time between two checks, because refunds come earlier than a retry time. */
const MAX_POLL_MS = 1_000;
/** The time for which instances that compete for a token bucket let its tokens gather. */
const GATHER_MS = 50;
/** Tokens gather for at most this part of the time that fills the bucket, so that none is lost. */
const GATHER_SHARE = 1 / 4;
/**
 * The reservations of a burst can fill a window of up to this length. A longer window that is full
 * is a quota that is spent, or nearly so.
 */
const MAX_RESERVED_WINDOW_MS = 3_600_000;

/** What a queue learns when a request is denied. All times are monotonic milliseconds. */
export interface QueueDenial {
  /** The permits that the request needed, or its units without the spare ones. */
  readonly needs: number;
  /** The steps of priority for which the request had to leave units free. */
  readonly spareSteps: number;
  /** The request cannot pass before this time. It is the time of the denial if that is unknown. */
  readonly retryAt: number;
  /** When to evaluate again. */
  readonly pollAt: number;
  /** When to evaluate again if other processes compete for the same units. */
  readonly pollAtIfContended: number;
  /** The `onFailure` that has decided in place of the counter, if the store is unavailable. */
  readonly failurePolicy: FailurePolicy | undefined;
  /** Whether only the holds of other requests have denied the request. */
  readonly isHeld: boolean;
}

/** Whether a request asks less of a counter than the denied one did, and so may pass earlier. */
export function asksLessThan(denial: QueueDenial, needs: number, spareSteps: number): boolean {
  return needs < denial.needs || spareSteps < denial.spareSteps;
}

/** Returns the denial for a key that is paused for `ms` more milliseconds. */
export function queueDenialOfPause(ms: number, now: number): QueueDenial {
  const pollAt = now + pollMsOf(ms);
  return {
    needs: 0,
    spareSteps: 0,
    retryAt: now + ms,
    pollAt,
    pollAtIfContended: pollAt,
    failurePolicy: undefined,
    isHeld: false,
  };
}

/**
 * Returns the denial by a limit that has denied a request. Its slowest rate counts.
 *
 * @param reserved the units that admitted requests have reserved, and may soon refund
 */
export function queueDenialOf(
  applied: AppliedLimit,
  spareSteps: number,
  reserved: number,
  now: number,
): QueueDenial {
  const { demand, rates, result } = applied;
  let needs = 0;
  let certainMs = 0;
  let pollMs = 0;
  let gatherMs = 0;
  for (const rate of rates) {
    const { decision, policy } = rate;
    if (decision === undefined || decision.allowed) continue;

    needs = needsOf(policy.algorithm === 'concurrency' ? rate : demand);
    // The retry time of permits is when a permit expires, and most requests end much earlier.
    if (policy.algorithm === 'concurrency' && result !== 'unavailable') {
      pollMs = PERMIT_POLL_MS;
      continue;
    }
    if (decision === HELD_BY_OTHERS) {
      pollMs = Math.max(pollMs, HOLD_POLL_MS - (hash(rate.counter, 0) % HOLD_POLL_SPREAD_MS));
      continue;
    }

    const isReservedHere = reserved > 0 && decision.remaining + reserved >= needsOf(rate);
    const awaitsRefunds =
      rate.hold === undefined && (isReservedHere || mayBeReservedElsewhere(demand, policy));
    if (!awaitsRefunds) certainMs = Math.max(certainMs, decision.retryAfterMs);
    pollMs = Math.max(pollMs, pollMsOf(decision.retryAfterMs));
    if (policy.algorithm === 'token-bucket') {
      gatherMs = Math.min(GATHER_MS, decision.resetMs * GATHER_SHARE);
    }
  }

  return {
    needs,
    spareSteps,
    retryAt: now + certainMs,
    pollAt: now + pollMs,
    pollAtIfContended: now + Math.max(pollMs, gatherMs),
    failurePolicy: failurePolicyOf(applied),
    isHeld: awaitsHolds(applied),
  };
}

/** Whether other processes may fill a counter with guesses, which look like charges in a store. */
function mayBeReservedElsewhere({ limit }: Demand, policy: Policy): boolean {
  const { cost, reserve } = limit;
  const reservesGuesses = reserve !== 0 && (cost.llmTokens ?? cost.response) !== undefined;
  return reservesGuesses && 'windowMs' in policy && policy.windowMs <= MAX_RESERVED_WINDOW_MS;
}

/** Divides a retry time into equal steps, so that the last check is on time. */
function pollMsOf(retryMs: number): number {
  if (retryMs <= MAX_POLL_MS) return Math.max(1, retryMs);
  return retryMs / Math.ceil(retryMs / MAX_POLL_MS);
}
