/** Parses and formats the durations, rates and sizes of the configuration. */
import { formatMoney, parseMoney } from './money.ts';
import type { CalendarUnit, Rate } from './types.ts';

/** The milliseconds of a day without a clock change. */
export const DAY_MS = 86_400_000;
const WEEK_MS = 7 * DAY_MS;
/** The nominal length of a month is that of the longest month. */
const MONTH_MS = 31 * DAY_MS;
const UNIT_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: DAY_MS,
};
const DURATION_PATTERN = /^(\d+)(ms|s|m|h|d)$/;

/** Describes the format of durations, for messages. */
export const DURATION_HINT = 'use a whole number and a unit, such as 500ms, 10s, 1m, 1h or 1d';

/** Returns the milliseconds of a text such as `500ms` or `1h`, or `undefined` if it is invalid. */
export function parseDuration(text: string): number | undefined {
  const [, digits, unit] = DURATION_PATTERN.exec(text) ?? [];
  if (unit === undefined) return undefined;

  const ms = Number(digits) * sizeOf(unit, UNIT_MS);
  return Number.isSafeInteger(ms) ? ms : undefined;
}

/** The shortest exact form of a duration: 60000 → `1m`, 1500 → `1500ms`. */
export function formatDuration(ms: number): string {
  for (const unit of ['d', 'h', 'm', 's'] as const) {
    const size = sizeOf(unit, UNIT_MS);
    if (ms >= size && ms % size === 0) return `${ms / size}${unit}`;
  }
  return `${ms}ms`;
}

/** Describes the format of rates, for messages. */
export const RATE_HINT = 'use count/window, such as 100/1m, 10/1s or 1000/1mo';
const RATE_PATTERN = /^(\d+|\$[\d.]+)\/(\d*)(ms|s|m|h|d|w|mo)$/;

/**
 * Parses a rate such as `100/1m`, `100/m` or `$0.50/1d`. Returns `undefined` if it is invalid or
 * zero. Only months follow the calendar; see {@link withCalendar} for days and weeks.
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

  const windowMs = length * (unit === 'w' ? WEEK_MS : sizeOf(unit, UNIT_MS));
  return windowMs > 0 && Number.isSafeInteger(windowMs) ? { windowMs } : undefined;
}

/** Formats a rate in its canonical form, such as `100/1m` or `$50/1mo`. */
export function formatRate({ count, windowMs, calendar, isMoney }: Rate): string {
  const window = calendar === undefined ? formatDuration(windowMs) : `1${calendar}`;
  return `${isMoney ? formatMoney(count) : count}/${window}`;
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

const UNIT_BYTES: Readonly<Record<string, number>> = {
  B: 1,
  KiB: 1024,
  MiB: 1024 ** 2,
  GiB: 1024 ** 3,
};
const SIZE_PATTERN = /^(\d+) ?(B|KiB|MiB|GiB)?$/;

/** Describes the format of sizes, for messages. */
export const SIZE_HINT = 'use a number of bytes, or a unit, such as 16KiB, 1MiB or 2GiB';

/** Returns the bytes of a text such as `16KiB` or `1024`, or `undefined` if it is invalid. */
export function parseSize(text: string): number | undefined {
  const match = SIZE_PATTERN.exec(text);
  if (match === null) return undefined;

  const bytes = Number(match[1]) * sizeOf(match[2] ?? 'B', UNIT_BYTES);
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** The shortest exact form: 16384 → `16KiB`. */
export function formatSize(bytes: number): string {
  for (const unit of ['GiB', 'MiB', 'KiB'] as const) {
    const size = sizeOf(unit, UNIT_BYTES);
    if (bytes >= size && bytes % size === 0) return `${bytes / size}${unit}`;
  }
  return `${bytes}`;
}

/** Looks up a unit that one of the patterns has accepted. */
function sizeOf(unit: string, sizes: Readonly<Record<string, number>>): number {
  const size = sizes[unit];
  if (size === undefined) throw new Error(`the unit ${unit} has no size`);
  return size;
}
