/** Finds out whether usage is missing in a period that may still have to be billed. */
import type { CalendarUnit } from '../../base/calendar.ts';
import { periodAt } from '../../base/calendar.ts';
import { DAY_MS } from '../../base/units.ts';
import type { LimitConfig } from '../../config/config.ts';
import { storedLimitName, usageUnitOf } from '../../limiter/plans/usage-periods.ts';
import { periodOf } from './redis-usage.ts';
import type { Gap, UsageLosses } from './usage-losses.ts';

/** What decides which periods are the current and the last one. */
export interface Billing {
  readonly limits: Iterable<LimitConfig>;
  /** The days on which the months of individual customers and teams begin. */
  readonly firstDays: ReadonlySet<number>;
  /** Unix milliseconds. */
  readonly now: number;
}

/** No period has this name, so only the losses that concern all limits apply to it. */
const ANY_LIMIT = '';
const LONGEST_WEEK_MS = 8 * DAY_MS;
const LONGEST_MONTH_MS = 31 * DAY_MS;

/**
 * Returns a time span that covers the losses in the current and the last period of all limits and
 * customers, if there are any. It makes no call, and reads the limits only if a loss is known.
 */
export function recentGap(
  losses: Pick<UsageLosses, 'gapIn' | 'gapOfLimits' | 'markedPeriods'>,
  billing: Billing,
): Gap | undefined {
  const gapOfAllLimits = (): Gap | undefined => {
    const limits = [...billing.limits].filter((limit) => usageUnitOf(limit) !== undefined);
    const names = limits.map(({ name }) => storedLimitName(name));
    return losses.gapOfLimits(names, startOfLastPeriods({ ...billing, limits }));
  };
  const ofAllLimits = losses.gapIn(ANY_LIMIT, { start: 0, end: Infinity }) && gapOfAllLimits();
  const ofPeriods = losses.markedPeriods
    .filter((name) => isCurrentOrLast(name, billing.now))
    .map((name) => losses.gapIn(name, periodOf(name)));

  const gaps = [ofAllLimits, ...ofPeriods].filter((gap) => gap !== undefined);
  if (gaps.length === 0) return undefined;
  return {
    from: Math.min(...gaps.map(({ from }) => from)),
    to: Math.max(...gaps.map(({ to }) => to)),
  };
}

/** Judges a period by its name alone, because its limit may have been renamed or removed. */
function isCurrentOrLast(name: string, now: number): boolean {
  const { start, end } = periodOf(name);
  const isMonth = end - start > LONGEST_WEEK_MS;
  return now < end + (isMonth ? LONGEST_MONTH_MS : end - start);
}

/** Returns the earliest start of any last period, or infinity if no limit counts usage. */
function startOfLastPeriods({ limits, firstDays, now }: Billing): number {
  // Thousands of limits share a few calendars, and calculations with time zones are slow.
  const calendars = new Map<string, { unit: CalendarUnit; timeZone: string; days: Set<number> }>();
  for (const limit of limits) {
    const unit = usageUnitOf(limit);
    if (unit === undefined) continue;

    const { timeZone, firstDay } = limit.calendar ?? { timeZone: 'UTC', firstDay: 1 };
    const id = `${unit} ${timeZone}`;
    const known = calendars.get(id) ?? {
      unit,
      timeZone,
      days: new Set(unit === 'mo' ? firstDays : []),
    };
    known.days.add(firstDay);
    calendars.set(id, known);
  }

  let earliest = Infinity;
  for (const { unit, timeZone, days } of calendars.values()) {
    for (const firstDay of days) {
      const current = periodAt(now, unit, { timeZone, firstDay });
      const last = periodAt(current.start - 1, unit, { timeZone, firstDay });
      earliest = Math.min(earliest, last.start);
    }
  }
  return earliest;
}
