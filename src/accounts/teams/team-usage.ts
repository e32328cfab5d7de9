/** Finds out whether teams have usage, which decides when a new billing day can begin. */

import { DEFAULT_CALENDAR, periodAt } from '../../base/calendar.ts';
import { yieldingPages } from '../../base/pages.ts';
import { DAY_MS } from '../../base/units.ts';
import type { LimitConfig } from '../../config/config.ts';
import { teamIn } from '../../customers/key-owners.ts';
import { teamId, teamKey } from '../../customers/records/team-id.ts';
import type { BillingDays, TeamMonth } from '../../limiter/plans/team-months.ts';
import { teamMonthAt, usesFirstDayOfTeam } from '../../limiter/plans/team-months.ts';
import { totalName } from '../../limiter/plans/usage-periods.ts';
import type { AccountState } from '../account-state.ts';

/** The latest month in which a team has usage, in any limit that uses its billing day. */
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

/**
 * Returns the latest usage of each team, by its name. Only stored usage and counters show usage. A
 * mark of lost usage names no team, so it would give each signup of its month a second quota.
 *
 * @throws StoreError if the usage or a counter cannot be read
 */
export async function latestUsageOf(
  teams: readonly BilledTeam[],
  state: AccountState,
): Promise<Map<string, LatestUsage>> {
  const latest = new Map<string, LatestUsage>(teams.map(({ name }) => [name, 'none']));
  for (const limit of state.config().limits.values().filter(usesFirstDayOfTeam)) {
    // Nearly all teams of an import have the same days, and time zones are slow.
    for (const group of Map.groupBy(teams, ({ days }) => JSON.stringify(days)).values()) {
      const months = keptMonthsOf(group[0]?.days ?? {}, limit, state.clock.now());
      const names = group.map(({ name }) => name);
      for (const [name, usage] of await usageIn(limit, names, months, state)) {
        if (latest.get(name) !== 'current') latest.set(name, usage);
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

/** Returns the teams that have usage in one limit. */
async function usageIn(
  limit: LimitConfig,
  names: readonly string[],
  months: readonly string[],
  state: AccountState,
): Promise<Map<string, LatestUsage>> {
  const found = new Map<string, LatestUsage>();
  for (const [age, month] of [...months.entries()].reverse()) {
    const billed = await teamsBilledIn(month, limit, names, state);
    for (const name of billed) found.set(name, age === 0 ? 'current' : 'earlier');
  }
  // Usage reaches Redis a second after its counter, and never without Redis.
  for (const name of await teamsWithCounters(limit, names, state)) found.set(name, 'current');
  return found;
}

/** Returns the teams that have usage in the stored period with the name `month`. */
async function teamsBilledIn(
  month: string,
  limit: LimitConfig,
  names: readonly string[],
  { storedUsage }: AccountState,
): Promise<string[]> {
  if (storedUsage === undefined) return [];
  if (limit.key.length === 1) {
    const keys = names.map((name) => keyOf(name, limit));
    const billed = await storedUsage.keysAmong(month, keys);
    return names.filter((name) => billed.has(keyOf(name, limit)));
  }

  // A key with several parts cannot be looked up by one part.
  const billed = new Set<string | undefined>();
  for await (const keys of storedUsage.allKeys(month)) {
    for (const key of keys) billed.add(teamIn(key, limit.key));
  }
  return names.filter((name) => billed.has(teamKey(name)));
}

/**
 * Returns the teams whose counter has units. The counters of a key with several parts cannot be
 * found, but each counter with units runs to the end of its month, whatever the new day is.
 */
async function teamsWithCounters(
  limit: LimitConfig,
  names: readonly string[],
  state: AccountState,
): Promise<string[]> {
  if (limit.key.length > 1) return [];

  const found: string[] = [];
  const readCounters = async (name: string): Promise<void> => {
    const counters = await state.keys().peek(limit.name, keyOf(name, limit), [], { exact: true });
    if (counters?.some(({ present }) => present)) found.push(name);
  };
  for await (const page of yieldingPages(state.clock, names, TEAMS_PER_PAGE)) {
    await Promise.all(page.map(readCounters));
  }
  return found;
}

/** Returns the key of a team in a limit whose key has one part. */
function keyOf(name: string, { key: [sources] }: LimitConfig): string {
  return sources?.[0]?.kind === 'customer' ? teamKey(name) : teamId(name);
}
