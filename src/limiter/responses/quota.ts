/** Answers the requests to a route with `usage`, which shows callers what is left to them. */
import type { Clock } from '../../core/clock.ts';
import type { ErrorLog } from '../../core/logger.ts';
import { decimalDollars } from '../../core/money.ts';
import type { ProblemResponse } from '../../http/problems/problem-response.ts';
import { AmbiguousField } from '../../request/limited-request.ts';
import type { Subject } from '../demands/subject.ts';
import { findPlan } from '../demands/subject.ts';
import { checkOf } from '../key-admin.ts';
import type { Limit } from '../limit.ts';
import type { PlannedRate } from '../plan.ts';
import { badRequest, reducedCapacity } from './problem.ts';

/** The state of one rate, as the response shows it. */
interface RateQuota {
  readonly limit: string;
  /** The rate without its algorithm, such as `20/1m`. */
  readonly rate: string;
  readonly quota: number;
  readonly remaining: number;
  /** The time in the format of ISO 8601. */
  readonly resetsAt: string;
  /** Only a budget has a currency, and repeats its numbers as decimal amounts of it. */
  readonly currency?: 'USD';
  readonly quotaAmount?: string;
  readonly remainingAmount?: string;
}

/** Creates the response that lists the quota of each rate. Charges nothing, and never rejects. */
export async function quotaResponse(
  limits: readonly Limit[],
  subject: Subject,
  { clock, errors }: { readonly clock: Clock; readonly errors: ErrorLog },
): Promise<ProblemResponse> {
  try {
    const quotas = limits.flatMap((limit) => {
      if (limit.condition?.mayHoldForSender(subject) === false) return [];

      const found = findPlan(limit, subject, false);
      if (found?.plan.rates === undefined) return [];
      return found.plan.rates.map((rate) => readQuota(limit, rate, found.key, clock));
    });

    const body = JSON.stringify({ limits: await Promise.all(quotas) });
    return { status: 200, detail: '', body, contentType: 'application/json' };
  } catch (error) {
    if (error instanceof AmbiguousField) return badRequest('ambiguous_credential', error.message);

    errors.report('limiter', error);
    return reducedCapacity(limits.map(({ name }) => name));
  }
}

async function readQuota(
  limit: Limit,
  rate: PlannedRate,
  key: string,
  clock: Clock,
): Promise<RateQuota> {
  const { policy, capacity, description } = rate;
  const { remaining, resetMs } = await limit.strategy.peek(checkOf(limit, rate, key));

  // An unused counter has no time of its reset, but the end of a calendar period is known.
  const resetsAt = 'end' in policy && resetMs === 0 ? policy.end : clock.now() + resetMs;
  // The clock of Redis differs a little, so milliseconds would be noise.
  const rounded = Math.round(resetsAt / 1_000) * 1_000;

  return {
    limit: limit.name,
    rate: description.replace(/ .*/, ''),
    quota: capacity,
    remaining,
    resetsAt: new Date(rounded).toISOString(),
    ...(limit.isMoney && {
      currency: 'USD',
      quotaAmount: decimalDollars(capacity),
      remainingAmount: decimalDollars(remaining),
    }),
  };
}
