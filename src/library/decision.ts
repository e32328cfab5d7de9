/** Turns an evaluation into the decision that `take` and `reserve` return. */
import type { Evaluation } from '../limiter/evaluation.ts';
import type { CustomerFields, Decision } from './types/index.d.ts';

/** The wait after a denial without a counter, such as the denial of a blocked key. */
const DEFAULT_RETRY_MS = 60_000;

/** Returns the decision of an evaluation, with the fields of the customer if there is one. */
export function decisionOf(evaluation: Evaluation, customer?: CustomerFields): Decision {
  const { isAllowed, remaining, denied, shadowDenied } = evaluation;
  return {
    allowed: isAllowed,
    retryAfterMs: retryTimeOf(evaluation),
    remaining,
    resetMs: resetTimeOf(evaluation),
    denied: [...denied, ...shadowDenied],
    ...customer,
  };
}

function retryTimeOf({ isAllowed, canRetry, retryAfterMs }: Evaluation): number {
  if (isAllowed) return 0;
  if (!canRetry) return Number.POSITIVE_INFINITY;
  return retryAfterMs > 0 ? retryAfterMs : DEFAULT_RETRY_MS;
}

/**
 * Returns the milliseconds until the rate with the fewest units left has all its units again. Of
 * several such rates, the slowest counts. Permits do not return at a known time.
 */
function resetTimeOf({ rates, remaining }: Evaluation): number {
  let latestMs = 0;
  for (const rate of rates) {
    if (rate.shadow || rate.policy.algorithm === 'concurrency') continue;
    if (rate.decision === undefined || rate.remaining !== remaining) continue;
    latestMs = Math.max(latestMs, rate.decision.resetMs);
  }
  return Math.ceil(latestMs);
}
