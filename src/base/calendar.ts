/** Calculates the days, weeks and months of quotas in a time zone. */
import { DAY_MS } from './units.ts';

/** Periods of a calendar: a day, a week, a month. */
export type CalendarUnit = 'd' | 'w' | 'mo';

/** Determines when days, weeks and months begin. */
export interface Calendar {
  /** A name of the IANA time zone database, such as `Europe/Berlin`. */
  readonly timeZone: string;
  /** The day on which months begin, 1 to 31. In shorter months, the last day. */
  readonly firstDay: number;
}

/** Unix milliseconds, from `start` to before `end`. */
export interface Period {
  readonly start: number;
  readonly end: number;
}

/** The calendar of a limit that has no `calendar` setting. */
export const DEFAULT_CALENDAR: Calendar = { timeZone: 'UTC', firstDay: 1 };

const DAYS_PER_WEEK = 7;
/** As `Date.getUTCDay` numbers it. */
const MONDAY = 1;
/** No local time differs from UTC by this much. */
const MAX_OFFSET_MS = 15 * 3_600_000;
/** The formats by time zone, because creating a format is slow. */
const formats = new Map<string, Intl.DateTimeFormat>();

/**
 * The period that contains `now`. Weeks begin on Monday. If a clock change skips midnight, the
 * period begins with the first instant after the change.
 */
export function periodAt(
  now: number,
  unit: CalendarUnit,
  { timeZone, firstDay }: Calendar,
): Period {
  // Dates are the Unix time at which they begin in UTC.
  const today = Math.floor(wallClock(now, timeZone) / DAY_MS) * DAY_MS;
  const dates = datesOfPeriod(today, unit, firstDay);
  return { start: startOfDate(dates.start, timeZone), end: startOfDate(dates.end, timeZone) };
}

/** Returns whether a Unix time lies in a period. */
export function contains({ start, end }: Period, time: number): boolean {
  return start <= time && time < end;
}

/** Returns the date in a time zone, such as `2026-10-31`. */
export function dateAt(now: number, timeZone: string): string {
  return new Date(wallClock(now, timeZone)).toISOString().slice(0, 'YYYY-MM-DD'.length);
}

/** Returns the first date of the period that contains `today`, and that of the next period. */
function datesOfPeriod(today: number, unit: CalendarUnit, firstDay: number): Period {
  if (unit === 'd') return { start: today, end: today + DAY_MS };

  const date = new Date(today);
  if (unit === 'w') {
    const daysSinceMonday = (date.getUTCDay() - MONDAY + DAYS_PER_WEEK) % DAYS_PER_WEEK;
    const start = today - daysSinceMonday * DAY_MS;
    return { start, end: start + DAYS_PER_WEEK * DAY_MS };
  }

  const year = date.getUTCFullYear();
  // Day 0 of the next month is the last day of this month.
  const firstOf = (month: number): number =>
    Math.min(Date.UTC(year, month, firstDay), Date.UTC(year, month + 1, 0));
  const hasBegun = firstOf(date.getUTCMonth()) <= today;
  const month = hasBegun ? date.getUTCMonth() : date.getUTCMonth() - 1;
  return { start: firstOf(month), end: firstOf(month + 1) };
}

/** The first instant of a date, which has one of two offsets if the clocks change around it. */
export function startOfDate(date: number, timeZone: string): number {
  const offsets = [date - MAX_OFFSET_MS, date + MAX_OFFSET_MS].map(
    (at) => wallClock(at, timeZone) - at,
  );
  const first = date - Math.max(...offsets);
  return wallClock(first, timeZone) >= date ? first : date - Math.min(...offsets);
}

/** The Unix time at which clocks in UTC show the local date and time. Without milliseconds. */
export function wallClock(now: number, timeZone: string): number {
  // The Swedish format is that of ISO 8601.
  const format =
    formats.get(timeZone) ??
    new Intl.DateTimeFormat('sv', { timeZone, dateStyle: 'short', timeStyle: 'medium' });
  formats.set(timeZone, format);
  return Date.parse(`${format.format(now).replace(' ', 'T')}Z`);
}
