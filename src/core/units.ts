import type { CalendarUnit, Rate } from './types.ts';

export const DAY_MS = 86_400_000;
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

/** Milliseconds of `500ms`, `10s`, `1m`, `1h`, `1d`; undefined if it is invalid. */
export function parseDuration(text: string): number | undefined {
  const match = DURATION_PATTERN.exec(text);
  if (match === null) return undefined;
  const ms = Number(match[1]) * (UNIT_MS[match[2] ?? ''] ?? Number.NaN);
  return Number.isSafeInteger(ms) ? ms : undefined;
}

/** The shortest exact form of a duration: 60000 → `1m`, 1500 → `1500ms`. */
export function formatDuration(ms: number): string {
  for (const unit of ['d', 'h', 'm', 's'] as const) {
    const size = UNIT_MS[unit] ?? 1;
    if (ms >= size && ms % size === 0) return `${ms / size}${unit}`;
  }
  return `${ms}ms`;
}

export const RATE_HINT = 'use count/window, such as 100/1m, 10/1s or 1000/1mo';
const RATE_PATTERN = /^(\d+)\/(\d*)(ms|s|m|h|d|w|mo)$/;

/**
 * `100/1m` (or `100/m`) as a rate; undefined if it is invalid or zero. Only months follow the
 * calendar.
 */
export function parseRate(text: string): Rate | undefined {
  const [, digits, length = '', unit = ''] = RATE_PATTERN.exec(text) ?? [];
  const count = Number(digits);
  if (!(count > 0 && Number.isSafeInteger(count))) return undefined;
  const units = length === '' ? 1 : Number(length);
  if (unit === 'mo')
    return units === 1 ? { count, windowMs: 31 * DAY_MS, calendar: 'mo' } : undefined;
  const windowMs = units * (unit === 'w' ? 7 * DAY_MS : (UNIT_MS[unit] ?? Number.NaN));
  return windowMs > 0 && Number.isSafeInteger(windowMs) ? { count, windowMs } : undefined;
}

/** The canonical form: `100/1m`. */
export function formatRate({ count, windowMs, calendar }: Rate): string {
  return `${count}/${calendar === undefined ? formatDuration(windowMs) : `1${calendar}`}`;
}

/** The unit of a period. Clock changes can make it an hour longer. */
export function calendarUnitOf(windowMs: number): CalendarUnit {
  if (windowMs < 2 * DAY_MS) return 'd';
  return windowMs < 8 * DAY_MS ? 'w' : 'mo';
}

/**
 * The rate in a limit with `calendar`, where days and weeks follow it, too. undefined if the window
 * is longer than a day, but not a period of the calendar.
 */
export function withCalendar(rate: Rate): Rate | undefined {
  if (rate.calendar !== undefined || rate.windowMs < DAY_MS) return rate;
  if (rate.windowMs !== DAY_MS && rate.windowMs !== 7 * DAY_MS) return undefined;
  return { ...rate, calendar: calendarUnitOf(rate.windowMs) };
}

const UNITS: Readonly<Record<string, number>> = { B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3 };
const SIZE_PATTERN = /^(\d+) ?(B|KiB|MiB|GiB)?$/;

/** Describes the format of sizes, for messages. */
export const SIZE_HINT = 'use a number of bytes, or a unit, such as 16KiB, 1MiB or 2GiB';

/** Bytes of `16KiB`, `1MiB`, `1024`; undefined if it is invalid. */
export function parseSize(text: string): number | undefined {
  const match = SIZE_PATTERN.exec(text);
  if (match === null) return undefined;
  const bytes = Number(match[1]) * (UNITS[match[2] ?? 'B'] ?? Number.NaN);
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** The shortest exact form: 16384 → `16KiB`. */
export function formatSize(bytes: number): string {
  for (const unit of ['GiB', 'MiB', 'KiB'] as const) {
    const size = UNITS[unit] ?? 1;
    if (bytes >= size && bytes % size === 0) return `${bytes / size}${unit}`;
  }
  return `${bytes}`;
}
