/** Finds the stored period to which an adjustment of one key belongs. */

import assert from 'node:assert/strict';
import type { Period } from '../../base/calendar.ts';
import { DEFAULT_CALENDAR, periodAt, startOfDate } from '../../base/calendar.ts';
import type { LimitConfig } from '../../config/config.ts';
import { clientsIn } from '../../customers/key-owners.ts';
import type { Records } from '../../customers/records/records.ts';
import { countsByTeam, teamMonthOfKey } from '../../limiter/plans/team-months.ts';
import { usageUnitOf } from '../../limiter/plans/usage-periods.ts';
import type { WantedPeriod } from './period-selection.ts';

/** Calculates the periods of many keys of one limit, at one time. */
export class KeyPeriods {
  readonly #limit: LimitConfig;
  readonly #records: Records;
  readonly #now: number;
  /** The periods by their first day and a time in them, because time zones are slow. */
  readonly #known = new Map<string, Period>();

  constructor(limit: LimitConfig, records: Records, now: number) {
    this.#limit = limit;
    this.#records = records;
    this.#now = now;
  }

  /** Returns the period under which the key's usage is stored, by the key's own billing day. */
  storedPeriodOf(key: string, wanted: WantedPeriod): Period {
    const { timeZone } = this.#limit.calendar ?? DEFAULT_CALENDAR;
    let at = typeof wanted === 'number' ? startOfDate(wanted, timeZone) : this.#now;
    if (wanted === 'last') at = this.realStartOf(key, this.#storedAt(key, at)) - 1;
    return this.#storedAt(key, at);
  }

  /** Returns when a stored period began for a key. The short month of a team begins later. */
  realStartOf(key: string, { start, end }: Period): number {
    const month = teamMonthOfKey(this.#limit, key, end - 1, this.#records);
    return month?.end === end ? month.start : start;
  }

  #storedAt(key: string, at: number): Period {
    const calendar = this.#limit.calendar ?? DEFAULT_CALENDAR;
    const firstDay = this.#firstDayOf(key, at) ?? calendar.firstDay;
    const unit = usageUnitOf(this.#limit);
    assert(unit !== undefined, 'only a limit with a calendar has usage');

    const id = `${firstDay} ${at}`;
    const period = this.#known.get(id) ?? periodAt(at, unit, { ...calendar, firstDay });
    this.#known.set(id, period);
    return period;
  }

  #firstDayOf(key: string, at: number): number | undefined {
    const limit = this.#limit;
    const records = this.#records;
    if (countsByTeam(limit)) return teamMonthOfKey(limit, key, at, records)?.firstDay;

    const owners = clientsIn(key, limit.key).flatMap(
      (id) => records.customerEvenIfExpired(id) ?? [],
    );
    return owners[0]?.firstDay;
  }
}
