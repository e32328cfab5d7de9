/**
 * Decides which stored periods belong to a usage list.
 *
 * Usage is stored under the period that the calendar had when it was used. After a new time zone,
 * Redis therefore has two Januaries, an hour apart. Each stored period gets one billing period of
 * today's calendar, and is listed with it. So successive lists of `last` have each period once.
 */
import type { Calendar, CalendarUnit, Period } from '../../base/calendar.ts';
import { contains, periodAt, startOfDate } from '../../base/calendar.ts';
import { DAY_MS } from '../../base/units.ts';

/** How a limit divides time today. */
export interface Schedule extends Calendar {
  readonly unit: CalendarUnit;
  /** The days on which the months of customers with their own first day begin. */
  readonly otherFirstDays: readonly number[];
}

/** The query of a list. A date is the Unix time at which it begins in UTC. */
export type WantedPeriod = 'current' | 'last' | number;

const HOUR_MS = 3_600_000;
const LONGEST_MONTH_DAYS = 31;
/** The offsets from UTC that time zones have. */
const MIN_OFFSET_MS = -12 * HOUR_MS;
const MAX_OFFSET_MS = 14 * HOUR_MS;
/** Offsets of a whole day apart have the same midnight. Few people live beyond this offset. */
const MAX_GUESSED_OFFSET_MS = 13 * HOUR_MS;

/** Selects the stored periods of one limit for one query. */
export class PeriodSelection {
  /** The wanted period of the limit's own calendar. */
  readonly own: Period;
  readonly #schedule: Schedule;
  readonly #wanted: WantedPeriod;
  readonly #now: number;
  /** The time that the wanted periods contain, or that follows them for `last`. */
  readonly #at: number;
  /** The wanted period for each first day of a month. */
  readonly #byFirstDay: ReadonlyMap<number, Period>;

  constructor(schedule: Schedule, wanted: WantedPeriod, now: number) {
    const { unit, timeZone } = schedule;
    const at = typeof wanted === 'number' ? startOfDate(wanted, timeZone) : now;
    const periodFor = (firstDay: number): Period => {
      const period = periodAt(at, unit, { timeZone, firstDay });
      return wanted === 'last' ? periodAt(period.start - 1, unit, { timeZone, firstDay }) : period;
    };

    this.#schedule = schedule;
    this.#wanted = wanted;
    this.#now = now;
    this.#at = at;
    this.own = periodFor(schedule.firstDay);
    const days = Array.from({ length: unit === 'mo' ? LONGEST_MONTH_DAYS : 0 }, (_, i) => i + 1);
    this.#byFirstDay = new Map(days.map((day) => [day, periodFor(day)]));
  }

  /** The wanted periods of today's calendar, whether or not they are stored. */
  get billingPeriods(): Period[] {
    return [this.own, ...this.#byFirstDay.values()];
  }

  /** Returns the wanted period of a customer with its own first day. */
  billingPeriodFor(firstDay: number): Period {
    return this.#byFirstDay.get(firstDay) ?? this.own;
  }

  /** Returns the billing period with which a stored period is listed. */
  billingPeriodOf(stored: Period): Period {
    const schedule = this.#schedule;
    const { unit, timeZone } = schedule;
    // The calendar has changed before this period ended, so the list at its end is still to come.
    if (unitOf(stored) !== unit) return periodAt(stored.end - 1, unit, schedule);

    const own = periodAt(middleOf(stored), unit, schedule);
    if (isSamePeriod(own, stored)) return own;

    // The billing period has the same dates as the stored one had in its own time zone.
    const firstDate = dateOfMidnight(stored.start, schedule);
    const nextDate = dateOfMidnight(stored.end, schedule);
    // A short month can hide the first day at one end of a period, but not at both.
    const firstDay = Math.max(dayOf(firstDate), dayOf(nextDate));
    return periodAt(startOfDate(firstDate, timeZone), unit, { timeZone, firstDay });
  }

  /**
   * Returns the stored periods that the list has.
   *
   * @param stored all stored periods of the limit, each with its {@link billingPeriodOf}
   */
  select<Stored extends Period & { readonly billing: Period }>(
    stored: readonly Stored[],
  ): Stored[] {
    const wanted = this.billingPeriods;
    const due = stored.filter(({ billing }) => wanted.some((each) => isSamePeriod(each, billing)));
    if (this.#wanted === 'last') {
      const changedAfter = this.#startOfFinalFormerPeriod(stored);
      return due.filter((period) => period.end > changedAfter || !this.#isFormer(period));
    }

    // A former month is due with its last day, but must not be hidden until then. Finished days
    // of today's calendar leave it out, because they may be billed one by one.
    const { own } = this;
    const { unit } = this.#schedule;
    const hadUnit = stored.some((period) => unitOf(period) === unit && period.start < own.end);
    if (hadUnit && own.end <= this.#now) return due;

    const isLonger = (period: Period): boolean =>
      unitOf(period) !== unit && period.end - period.start > own.end - own.start;
    const around = stored.filter((period) => isLonger(period) && contains(period, this.#at));
    return [...new Set([...around, ...due])];
  }

  /**
   * Returns when the final period of a former length began, if that was before the end of the
   * wanted period. The former periods before it have been `last` under their own calendar.
   */
  #startOfFinalFormerPeriod(stored: readonly Period[]): number {
    const starts = stored.filter((period) => this.#isFormer(period)).map(({ start }) => start);
    const start = Math.max(0, ...starts);
    return start < this.own.end ? start : 0;
  }

  /** Whether a period has another length than the periods of today's calendar. */
  #isFormer(period: Period): boolean {
    return unitOf(period) !== this.#schedule.unit;
  }
}

/**
 * Returns a schedule for a limit that no longer has one, from its latest stored period.
 *
 * The offset of that period's end stands in for the time zone. If the clocks have been put forward
 * since then, the next period ends an hour earlier than this offset says, and its list of `last`
 * would repeat the latest period. So once that period is over, the offset is an hour larger.
 */
export function scheduleOfStored(latest: Period, now: number): Omit<Schedule, 'otherFirstDays'> {
  const offsetMs = guessOffset(latest.end);
  const shiftedMs = now > latest.end ? offsetMs + HOUR_MS : offsetMs;
  const hoursAndMinutes = new Date(Math.abs(shiftedMs)).toISOString().slice(11, 16);
  const timeZone = (shiftedMs < 0 ? '-' : '+') + hoursAndMinutes;
  return { unit: unitOf(latest), timeZone, firstDay: 1 };
}

/** Returns the offset from UTC of a time zone in which it is midnight at this time. */
function guessOffset(midnight: number): number {
  const untilUtcMidnightMs = (DAY_MS - (midnight % DAY_MS)) % DAY_MS;
  return untilUtcMidnightMs - (untilUtcMidnightMs > MAX_GUESSED_OFFSET_MS ? DAY_MS : 0);
}

/** Returns the date that begins at this time in today's zone, or else in the most likely zone. */
function dateOfMidnight(midnight: number, { timeZone, unit, firstDay }: Schedule): number {
  const guessed = midnight + guessOffset(midnight);
  const dates = [guessed, guessed - DAY_MS, guessed + DAY_MS].filter(
    (date) => MIN_OFFSET_MS <= date - midnight && date - midnight <= MAX_OFFSET_MS,
  );
  const isOfToday = (date: number): boolean => startOfDate(date, timeZone) === midnight;
  const beginsMonth = (date: number): boolean => unit === 'mo' && dayOf(date) === firstDay;
  return dates.find(isOfToday) ?? dates.find(beginsMonth) ?? guessed;
}

function dayOf(date: number): number {
  return new Date(date).getUTCDate();
}

/**
 * Returns the end that a period shares with the other periods in its row.
 *
 * Scripts recognize a row that they have billed by its key and its end. So periods with the same
 * end share a row, and so does one month in two time zones. Any other period may have been billed
 * already, and would be billed again as a part of a row with a later end.
 */
export function rowEndOf(period: Period & { readonly billing: Period }): number {
  return unitOf(period) === unitOf(period.billing) ? period.billing.end : period.end;
}

/** Returns whether two periods have the same start and the same end. */
export function isSamePeriod(a: Period, b: Period): boolean {
  return a.start === b.start && a.end === b.end;
}

/** Returns the time in the middle of a period. */
export function middleOf({ start, end }: Period): number {
  return (start + end) / 2;
}

/** Returns the unit of a period by its length, which a clock change can alter by some hours. */
export function unitOf({ start, end }: Period): CalendarUnit {
  const days = (end - start) / DAY_MS;
  if (days < 4) return 'd';
  return days < 14 ? 'w' : 'mo';
}
