/**
 * A request must pass every limit on its route, so a plan or an override has no effect beyond the
 * lowest of them. `sluice check` and the admin API both warn of that, with these rules.
 */
import type { Rate } from '../../base/vocabulary/rates.ts';
import type { LimitShape, PlanShape } from '../schema/shapes.ts';

/** An override or a plan: the numbers that some clients get instead of those of the limit. */
export type Exception = Pick<PlanShape, 'unlimited' | 'rates'>;

const OK = 200;
const FOUND = 302;
const FIRST_ERROR_STATUS = 400;

/** Whether a rate keeps a client from using up a rate of its override or plan. */
export function allowsLess(rate: Rate, { unlimited, rates = [] }: Exception): boolean {
  if (unlimited) return true;

  return rates.some((granted) => {
    // Money cannot be compared with requests or tokens.
    if (granted.isMoney !== rate.isMoney) return false;

    const windows = Math.max(1, granted.windowMs / rate.windowMs);
    return rate.count * windows < granted.count;
  });
}

/** Whether a limit counts by IP address or counts the requests of all clients together. */
export function ignoresCustomers({ key }: Pick<LimitShape, 'key'>): boolean {
  return key.flat().every(({ kind }) => kind === 'ip' || kind === 'global');
}

/**
 * Whether a limit counts errors, but not successful requests. Such a limit is meant to be low for
 * all clients.
 */
export function countsOnlyFailures({
  charge,
  rates = [],
}: Pick<LimitShape, 'charge' | 'rates'>): boolean {
  if (!charge?.status.some(({ to }) => to >= FIRST_ERROR_STATUS)) return false;

  const isCounted = (status: number): boolean =>
    charge.status.some(({ from, to }) => status >= from && status <= to);
  if (!isCounted(OK)) return true;

  // Many login forms respond to a wrong password with a 200, and to the right one with a redirect.
  const isMonthlyQuota = rates.some(({ calendar }) => calendar === 'mo');
  return !isCounted(FOUND) && !isMonthlyQuota;
}
