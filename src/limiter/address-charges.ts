import type { LimitedRequest } from '../request/key.ts';
import { AmbiguousField } from '../request/key.ts';
import type { Evaluation } from './evaluation.ts';
import type { Limit } from './limit.ts';
import { findPlan } from './limit.ts';

/**
 * Adds one unit for each limit that counts the request by its client address. This is the charge
 * for an invalid token. Its sender is unknown, so it must not use up a quota that others share, or
 * one that measures work of the upstream. Do not settle the evaluation: that would count usage.
 */
export function addAddressCharges(
  evaluation: Evaluation,
  limits: readonly Limit[],
  request: LimitedRequest,
): void {
  for (const limit of limits) {
    if (limit.isMetered || limit.bodyKeys.length > 0) continue;

    const found = planByAddress(limit, request);
    if (found?.plan.rates === undefined) continue;

    const rates = found.plan.rates.filter(({ policy }) => policy.algorithm !== 'concurrency');
    if (rates.length > 0) evaluation.add(limit, found.plan, rates, found.key, 1);
  }
}

/** The key and plan of the request; undefined if the key does not contain the client address. */
function planByAddress(limit: Limit, request: LimitedRequest): ReturnType<typeof findPlan> {
  try {
    return limit.key.hasAddress(request) ? findPlan(limit, request, false) : undefined;
  } catch (error) {
    // The other limits must still be charged.
    if (error instanceof AmbiguousField) return undefined;
    throw error;
  }
}
