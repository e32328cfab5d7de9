import type { CalendarUnit } from './types.ts';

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

const DAY_MS = 86_400_000;
/** The difference between local time and UTC is shorter. */
const MAX_OFFSET_MS = 15 * 3_600_000;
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
  const date = new Date(today);
  let [from, to] = [today, today + DAY_MS];
  if (unit === 'w') {
    from -= ((date.getUTCDay() + 6) % 7) * DAY_MS;
    to = from + 7 * DAY_MS;
  } else if (unit === 'mo') {
    const year = date.getUTCFullYear();
    const firstOf = (month: number): number =>
      Math.min(Date.UTC(year, month, firstDay), Date.UTC(year, month + 1, 0));
    const month = date.getUTCMonth() - (firstOf(date.getUTCMonth()) > today ? 1 : 0);
    [from, to] = [firstOf(month), firstOf(month + 1)];
  }
  return { start: startOf(from, timeZone), end: startOf(to, timeZone) };
}

/** The first instant of a date, which has one of two offsets if the clocks change around it. */
function startOf(date: number, timeZone: string): number {
  const offsets = [date - MAX_OFFSET_MS, date + MAX_OFFSET_MS].map(
    (at) => wallClock(at, timeZone) - at,
  );
  const first = date - Math.max(...offsets);
  return wallClock(first, timeZone) >= date ? first : date - Math.min(...offsets);
}

/** The Unix time at which clocks in UTC show the local date and time. Without milliseconds. */
function wallClock(now: number, timeZone: string): number {
  // The Swedish format is that of ISO 8601.
  const format =
    formats.get(timeZone) ??
    new Intl.DateTimeFormat('sv', { timeZone, dateStyle: 'short', timeStyle: 'medium' });
  formats.set(timeZone, format);
  return Date.parse(`${format.format(now).replace(' ', 'T')}Z`);
}
