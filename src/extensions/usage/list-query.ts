/** Finds the periods that a request to the admin API means. */
import type { AccountsDeps } from '../../accounts/accounts-deps.ts';
import { orUnavailable } from '../../admin/problems.ts';
import { sleep } from '../../base/clock.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { ListContents } from './list-contents.ts';
import { contentsOf } from './list-contents.ts';
import type { WantedPeriod } from './period-selection.ts';
import type { RedisUsage } from './redis-usage.ts';
import type { UsageSource } from './usage-list.ts';
import { inUtc } from './usage-list.ts';

/** What the routes need from an instance. */
export interface UsageRoutesDeps extends AccountsDeps {
  /** The stored usage, if the configuration has Redis. */
  readonly usage: (UsageSource & Pick<RedisUsage, 'ledger' | 'corrections'>) | undefined;
}

/** The parameters that select a list. */
interface ListChoice {
  readonly period?: string | undefined;
  readonly currency?: 'USD' | 'none' | undefined;
}

/**
 * Returns the contents of a list, and waits if one of its periods has just ended. An export at
 * midnight would otherwise lack the last units, or miss a crash, and look complete.
 *
 * @throws ProblemError if the list does not exist, or Redis is unavailable
 */
export async function settledContentsOf(
  limit: string,
  { period, currency }: ListChoice,
  deps: UsageRoutesDeps,
): Promise<ListContents> {
  const { clock, usage } = deps;
  const isMoney = currency === undefined ? undefined : currency === 'USD';
  const query = { limit, period: parsePeriod(period), isMoney };
  const read = () => orUnavailable(contentsOf(query, usage?.tables, deps));

  // The time before the reading counts, because the last units may arrive during it.
  const startedAt = clock.now();
  const contents = await read();
  const now = clock.now();
  const ends = contents.periods.map(({ end }) => end).filter((end) => end <= now);
  const settledAt = Math.max(...ends) + (usage?.settlingMs ?? 0);
  if (settledAt <= startedAt) return contents;

  await sleep(clock, Math.max(0, settledAt - now));
  return read();
}

/** @throws ProblemError 400 if the period is a date that does not exist */
export function parsePeriod(period = 'current'): WantedPeriod {
  if (period === 'current' || period === 'last') return period;

  const time = Date.parse(period);
  if (time >= 0 && inUtc(time).startsWith(period)) return time;
  throw new ProblemError({
    status: 400,
    detail: `period: ${period} is not a valid date`,
    hint: 'use current, last, or a date such as 2026-10-31',
  });
}
