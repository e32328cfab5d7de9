/** The rates of limits, such as `100/1m`, and their notation in the configuration. */
import { isAmbiguousNumber } from '../ambiguous-numbers.ts';
import type { CalendarUnit } from '../calendar.ts';
import { formatMoney, parseMoney } from '../money.ts';
import { DAY_MS, formatDuration, parseDuration } from '../units.ts';

/** `count` units every `windowMs` milliseconds. */
export interface Rate {
  readonly count: number;
  readonly windowMs: number;
  /** The rate counts in these periods, and `windowMs` is their nominal length: 1, 7 or 31 days. */
  readonly calendar?: CalendarUnit;
  /** The rate is a budget, and `count` is in millionths of a US dollar. */
  readonly isMoney?: boolean;
}

const WEEK_MS = 7 * DAY_MS;
/** The nominal length of a month is that of the longest month. */
const MONTH_MS = 31 * DAY_MS;

/** Describes the format of rates, for messages. */
export const RATE_HINT = 'use count/window, such as 100/1m, 10/1s or 1000/1mo';
const RATE_PATTERN = /^(\d+|\$[\d.]+)\/(\d*)(ms|s|m|h|d|w|mo)$/;

/**
 * Parses a rate such as `100/1m`, `100/m` or `$0.50/1d`. Returns `undefined` if it is invalid or
 * zero. Only months follow the calendar; see {@link withCalendar} for days and weeks.
 *
 * Stored overrides depend on all that it accepts. Use `readRate` for a rate that a user enters.
 */
export function parseRate(text: string): Rate | undefined {
  const [, amount = '', length = '', unit = ''] = RATE_PATTERN.exec(text) ?? [];
  const money = parseMoney(amount);
  const count = money ?? Number(amount);
  if (!(count > 0 && Number.isSafeInteger(count))) return undefined;

  const window = windowOf(length === '' ? 1 : Number(length), unit);
  if (window === undefined) return undefined;
  return money === undefined ? { count, ...window } : { count, ...window, isMoney: true };
}

function windowOf(length: number, unit: string): Omit<Rate, 'count'> | undefined {
  if (unit === 'mo') return length === 1 ? { windowMs: MONTH_MS, calendar: 'mo' } : undefined;

  const windowMs = unit === 'w' ? length * WEEK_MS : parseDuration(`${length}${unit}`);
  if (windowMs === undefined) return undefined;
  return windowMs > 0 && Number.isSafeInteger(windowMs) ? { windowMs } : undefined;
}

/** Formats a rate in its canonical form, such as `100/1m` or `$50/1mo`. */
export function formatRate({ count, windowMs, calendar, isMoney }: Rate): string {
  const window = calendar === undefined ? formatDuration(windowMs) : `1${calendar}`;
  return `${isMoney ? formatBudget(count) : count}/${window}`;
}

/** Writes `$1.1250` for `$1.125`, which is refused if a user enters it again. */
function formatBudget(units: number): string {
  const dollars = formatMoney(units);
  return isAmbiguousNumber(dollars) ? `${dollars}0` : dollars;
}

/** Returns the unit of a period from its length, which a clock change can extend by an hour. */
export function calendarUnitOf(windowMs: number): CalendarUnit {
  if (windowMs < 2 * DAY_MS) return 'd';
  return windowMs < WEEK_MS + DAY_MS ? 'w' : 'mo';
}

/**
 * Converts a rate for a limit with `calendar`, in which days and weeks follow the calendar, too.
 * Returns `undefined` if the window is longer than a day, but is not a period of the calendar.
 */
export function withCalendar(rate: Rate): Rate | undefined {
  if (rate.calendar !== undefined || rate.windowMs < DAY_MS) return rate;
  if (rate.windowMs !== DAY_MS && rate.windowMs !== WEEK_MS) return undefined;
  return { ...rate, calendar: calendarUnitOf(rate.windowMs) };
}

/** The most rates of a limit, a plan or an override. Each request checks a counter for each. */
export const MAX_RATES = 100;

/**
 * Returns at most {@link MAX_RATES} rates of a stored list, which no check has bounded. It keeps
 * the shortest windows, which limit bursts, and the longest windows and the calendar's, which are
 * the quotas. A single request with 100,000 rates would exhaust the memory of its process.
 */
export function boundedRates(rates: readonly Rate[]): readonly Rate[] {
  if (rates.length <= MAX_RATES) return rates;

  const rankOf = ({ calendar, windowMs }: Rate): number =>
    calendar === undefined ? windowMs : Number.MAX_SAFE_INTEGER;
  const sorted = rates.toSorted((a, b) => rankOf(a) - rankOf(b));
  return [...sorted.slice(0, MAX_RATES / 2), ...sorted.slice(-MAX_RATES / 2)];
}

/** The error for a list with more than {@link MAX_RATES} rates. */
export const TOO_MANY_RATES = {
  message: `the list has more than ${MAX_RATES} rates`,
  hint: 'keep only the rates that you need, such as one for bursts and one for a quota',
} as const;
