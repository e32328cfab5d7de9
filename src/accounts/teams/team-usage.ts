/** Finds out whether teams have usage, which decides when a new billing day can begin. */

import { DEFAULT_CALENDAR, periodAt } from '../../base/calendar.ts';
import { PeerError, StoreError } from '../../base/errors.ts';
import { yieldingPages } from '../../base/pages.ts';
import { DAY_MS } from '../../base/units.ts';
import type { LimitConfig } from '../../config/config.ts';
import { teamId, teamKey } from '../../customers/records/team-id.ts';
import type { BillingDays, TeamMonth } from '../../limiter/plans/team-months.ts';
import { teamMonthAt, usesFirstDayOfTeam } from '../../limiter/plans/team-months.ts';
import { totalName } from '../../limiter/plans/usage-periods.ts';
import type { AccountState } from '../account-state.ts';

/** The latest month in which a team may have usage, in any limit that uses its billing day. */
export type LatestUsage = 'current' | 'earlier' | 'none';

/** A team, with the billing days under which its usage has been counted. */
export interface BilledTeam {
  readonly name: string;
  readonly days: BillingDays;
}

/** A month that has ended longer ago than this has no stored usage. */
const USAGE_KEPT_MS = 100 * DAY_MS;
/** The counters of this many teams are read at the same time. */
const TEAMS_PER_PAGE = 100;

/** Returns the latest usage of each team, by its name. */
export async function latestUsageOf(
  teams: readonly BilledTeam[],
  state: AccountState,
): Promise<Map<string, LatestUsage>> {
  const latest = new Map<string, LatestUsage>(teams.map(({ name }) => [name, 'none']));
  for (const limit of state.config().limits.values().filter(usesFirstDayOfTeam)) {
    // Nearly all teams of an import have the same days, and time zones are slow.
    for (const group of Map.groupBy(teams, ({ days }) => JSON.stringify(days)).values()) {
      const months = keptMonthsOf(group[0]?.days ?? {}, limit, state.clock.now());
      for await (const page of yieldingPages(state.clock, group, TEAMS_PER_PAGE)) {
        const names = page.map(({ name }) => name);
        for (const [name, usage] of await usageIn(limit, names, months, state)) {
          if (latest.get(name) !== 'current') latest.set(name, usage);
        }
      }
    }
  }
  return latest;
}

/** Returns the names of the stored periods of a team's months, beginning with the current month. */
function keptMonthsOf(days: BillingDays, limit: LimitConfig, now: number): string[] {
  const { calendar = DEFAULT_CALENDAR } = limit;
  const names: string[] = [];
  let month: TeamMonth = teamMonthAt(days, now, calendar);
  while (month.end + USAGE_KEPT_MS > now) {
    const { end, firstDay } = month;
    names.push(totalName(limit, periodAt(end - 1, 'mo', { ...calendar, firstDay })));
    month = teamMonthAt(days, month.start - 1, calendar);
  }
  return names;
}

/**
 * Returns the teams that may have usage in one limit. Where that cannot be known, each team with a
 * key counts as used: a new day that begins too late is harmless, unlike months that overlap.
 */
async function usageIn(
  limit: LimitConfig,
  names: readonly string[],
  months: readonly string[],
  state: AccountState,
): Promise<Map<string, LatestUsage>> {
  const withKeys = names.filter((name) => state.records.teams.hasKeys(name));
  const assumed = new Map(withKeys.map((name) => [name, 'current'] as const));
  // The counters of a key with several parts cannot be found by one part.
  if (limit.key.length > 1) return assumed;

  const found = new Map<string, LatestUsage>();
  try {
    for (const [age, month] of [...months.entries()].reverse()) {
      const stored = await state.storedUsage?.search(
        month,
        names.map((name) => keyOf(name, limit)),
      );
      const used = names.filter((name) => stored?.keys.has(keyOf(name, limit)));
      const lost = stored?.isIncomplete ? withKeys : [];
      for (const name of [...used, ...lost]) found.set(name, age === 0 ? 'current' : 'earlier');
    }

    // Usage reaches Redis a second after its counter, and never without Redis.
    const readCounters = async (name: string): Promise<void> => {
      const counters = await state.keys().peek(limit.name, keyOf(name, limit), [], { exact: true });
      if (counters?.some(({ present }) => present)) found.set(name, 'current');
    };
    await Promise.all(names.map(readCounters));
    return found;
  } catch (error) {
    if (!(error instanceof StoreError || error instanceof PeerError)) throw error;
    return new Map([...found, ...assumed]);
  }
}

/** Returns the key of a team in a limit whose key has one part. */
function keyOf(name: string, { key: [sources] }: LimitConfig): string {
  return sources?.[0]?.kind === 'customer' ? teamKey(name) : teamId(name);
}
