/** Explains the denial of a limit to the operator, for the access log. */
import type { DenialReason } from '../../base/vocabulary/telemetry.ts';
import type { Plan } from '../compiling/plan.ts';
import { HELD_BY_OTHERS } from '../costs/hold.ts';
import type { AppliedLimit, AppliedRate } from '../deciding/applied-limit.ts';
import { awaitsHolds, isCounted } from '../deciding/applied-limit.ts';

/** What is known about a limit that has denied a request. */
interface Denial extends Pick<AppliedLimit, 'rates' | 'isBanned' | 'isPaused'> {
  readonly plan: Plan;
}

/**
 * Returns the plan and the rate by which a limit has denied. It reads only what the decision has
 * left behind, so the result is the same after a reload or a change of the customer's plan.
 */
export function reasonOfDenial({ plan, rates, isBanned, isPaused }: Denial): DenialReason {
  const denying = rates.filter(({ decision }) => decision?.allowed === false);

  let rate: string | undefined;
  if (isBanned) rate = 'banned';
  else if (isPaused) rate = 'paused';
  else if (denying[0]?.decision === HELD_BY_OTHERS && awaitsHolds({ rates })) rate = 'reserved';
  else rate = describeLongestWait(denying);

  const planName = plan.origin.kind === 'plan' ? plan.origin.name : undefined;
  return { plan: planName, rate, isFallback: denying.every(isDecidedByFallback) };
}

/**
 * Describes the rate that lets the client wait longest, or returns `undefined` if no rate has
 * counted. A queue denies for all rates of its limit with the same wait, so each is then named.
 */
function describeLongestWait(denying: readonly AppliedRate[]): string | undefined {
  const counted = denying.filter(({ decision }) => decision !== undefined && isCounted(decision));
  if (counted.length === 0) return undefined;

  const longestMs = Math.max(...counted.flatMap(({ decision }) => decision?.retryAfterMs ?? []));
  return counted
    .filter(({ decision }) => decision?.retryAfterMs === longestMs)
    .map(({ planned }) => planned.shortDescription)
    .join(' and ');
}

function isDecidedByFallback({ decision }: AppliedRate): boolean {
  return decision?.by !== undefined && decision.by !== 'memory';
}
