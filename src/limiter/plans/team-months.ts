/**
 * Calculates the billing months of a team whose first day has changed.
 *
 * A new day cannot simply replace the old one: the team's usage would be stored under two months
 * that overlap. So the month in which the change was made runs to its end, and the first month
 * under the new day is short. For a change from day 1 to day 17, on 6 January:
 *
 *     1 Jan           1 Feb     17 Feb          17 Mar
 *       |---------------|---------|---------------|
 *
 * If the team has used nothing in the month of the change, the new day applies from its start.
 *
 * Counters and stored usage do not know short months. They use the whole month of the new day,
 * here 17 January to 17 February, which has the same end.
 */

import type { Calendar, Period } from '../../base/calendar.ts';
import { DEFAULT_CALENDAR, periodAt } from '../../base/calendar.ts';
import type { LimitConfig } from '../../config/config.ts';
import { teamIn } from '../../customers/key-owners.ts';
import type { Team } from '../../customers/records/record.ts';
import type { Records } from '../../customers/records/records.ts';
import { usageUnitOf } from './usage-periods.ts';

/** The fields of a team that determine its months. */
export type BillingDays = Pick<Team, 'firstDay' | 'earlierDays'>;

/** One month of a team. It begins later than `firstDay` says if it is short. */
export interface TeamMonth extends Period {
  /** The first day of the whole month under which its counters and its usage are stored. */
  readonly firstDay: number;
}

/** A first day, and the Unix time in milliseconds from which it applies. */
interface DatedDay {
  readonly from: number;
  readonly firstDay: number;
}

/** Returns whether the key of a limit has the team as a source. */
export function countsByTeam({ key }: Pick<LimitConfig, 'key'>): boolean {
  return key.some((sources) => sources.some(({ kind }) => kind === 'customer'));
}

/** Returns whether the `firstDay` of a team has an effect in a limit. */
export function usesFirstDayOfTeam(limit: LimitConfig): boolean {
  return countsByTeam(limit) && usageUnitOf(limit) === 'mo';
}

/**
 * Returns the month of a team that contains the Unix time `at`.
 *
 * @param calendar the limit's calendar, whose first day applies while the team has none
 */
export function teamMonthAt(
  { firstDay, earlierDays = [] }: BillingDays,
  at: number,
  calendar: Calendar = DEFAULT_CALENDAR,
): TeamMonth {
  const dayAfter = (changes: number): number =>
    (changes < earlierDays.length ? earlierDays[changes]?.firstDay : firstDay) ?? calendar.firstDay;
  let days: DatedDay[] = [{ from: Number.NEGATIVE_INFINITY, firstDay: dayAfter(0) }];

  const monthAt = (time: number): TeamMonth => {
    const day = days.reduce((latest, each) => (each.from <= time ? each : latest));
    const { start, end } = periodAt(time, 'mo', { ...calendar, firstDay: day.firstDay });
    return { start: Math.max(start, day.from), end, firstDay: day.firstDay };
  };

  for (const [i, { changedAt, wasUnused }] of earlierDays.entries()) {
    const month = monthAt(changedAt);
    const from = wasUnused ? month.start : month.end;
    // A change replaces the changes that have not taken effect before it.
    days = [...days.filter((day) => day.from < from), { from, firstDay: dayAfter(i + 1) }];
  }
  return monthAt(at);
}

/**
 * Returns the month that contains the Unix time `at`, for the team that a key of a limit names.
 * Returns `undefined` if the key has the months of the limit.
 */
export function teamMonthOfKey(
  limit: LimitConfig,
  key: string,
  at: number,
  records: Records,
): TeamMonth | undefined {
  const days = usesFirstDayOfTeam(limit) ? billingDaysOf(limit, key, records) : undefined;
  return days && teamMonthAt(days, at, limit.calendar);
}

/** Returns the billing days of the team that a key of a limit names, if it has ever had any. */
export function billingDaysOf(
  limit: LimitConfig,
  key: string,
  records: Records,
): BillingDays | undefined {
  if (records.teams.firstDays.size === 0) return undefined;

  const team = teamIn(key, limit.key);
  return team === undefined ? undefined : records.teams.billingDaysOf(team);
}

/** Finds the current first days of the teams in one limit, fast enough for each request. */
export class TeamFirstDays {
  readonly #limit: LimitConfig;
  readonly #records: Records;
  /** The latest month of each team whose day has changed, because time zones are slow. */
  readonly #months = new WeakMap<BillingDays, TeamMonth>();

  constructor(limit: LimitConfig, records: Records) {
    this.#limit = limit;
    this.#records = records;
  }

  /** Returns the first day of a key at a Unix time, or `undefined` if it has the limit's day. */
  dayOf(key: string, now: number): number | undefined {
    const days = billingDaysOf(this.#limit, key, this.#records);
    if (days?.earlierDays === undefined) return days?.firstDay;

    let month = this.#months.get(days);
    if (month === undefined || now < month.start || now >= month.end) {
      month = teamMonthAt(days, now, this.#limit.calendar);
      this.#months.set(days, month);
    }
    return month.firstDay;
  }
}
