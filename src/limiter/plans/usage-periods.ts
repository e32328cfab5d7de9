/** Names the periods in which the usage of a limit is added up for invoices. */

import type { CalendarUnit, Period } from '../../base/calendar.ts';
import type { LimitConfig } from '../../config/config.ts';
import { countsMoney } from '../../config/config.ts';
import { hashLong } from '../../request/keys/key-hash.ts';
import { escapeValue } from '../../request/keys/key-text.ts';

/** The usage of a limit in one period, as its name describes it. */
export interface Total extends Period {
  /** The {@link storedLimitName} of the limit. */
  readonly limit: string;
  readonly isMoney: boolean;
}

const TOTAL_NAME = /^(.+?)(=usd)?:(\d+)-(\d+)$/;

/** Returns the longest calendar unit of a limit and its plans, if any rate follows a calendar. */
export function usageUnitOf({ rates, plans }: LimitConfig): CalendarUnit | undefined {
  const ratesOfPlans = [...plans.values()].flatMap((plan) => plan.rates ?? []);
  const longestFirst = [...ratesOfPlans, ...rates].sort((a, b) => b.windowMs - a.windowMs);
  return longestFirst.find(({ calendar }) => calendar !== undefined)?.calendar;
}

/**
 * Returns the name under which the usage of a limit in one period is stored. Money has names of its
 * own, so that tokens never turn into dollars when a limit changes its cost.
 */
export function totalName(limit: LimitConfig, { start, end }: Period): string {
  const isMoney = countsMoney(limit);
  return formatTotal({ limit: storedLimitName(limit.name), isMoney, start, end });
}

/** Returns how the name of a total spells the name of its limit. */
export function storedLimitName(name: string): string {
  return hashLong(escapeValue(name));
}

/** Returns the name of a total, such as `budget=usd:1794006000-1796598000`. */
export function formatTotal({ limit, isMoney, start, end }: Total): string {
  return `${limit}${isMoney ? '=usd' : ''}:${start / 1_000}-${end / 1_000}`;
}

/** Reads the name of a total. Returns undefined for a format that this version does not know. */
export function parseTotal(name: string): Total | undefined {
  const [, limit, money, start, end] = TOTAL_NAME.exec(name) ?? [];
  if (limit === undefined) return undefined;

  const isMoney = money !== undefined;
  return { limit, isMoney, start: Number(start) * 1_000, end: Number(end) * 1_000 };
}
