/** Keeps the history of a team's billing days, so that a new day never makes months overlap. */
import { conflict, orUnavailable } from '../../admin/problems.ts';
import { DAY_MS } from '../../base/units.ts';
import type { EarlierDay } from '../../customers/records/record.ts';
import { teamKey } from '../../customers/records/team-id.ts';
import type { BillingDays } from '../../limiter/plans/team-months.ts';
import type { AccountState } from '../account-state.ts';
import type { LatestUsage } from './team-usage.ts';
import { latestUsageOf } from './team-usage.ts';

/** A change shapes the two months after it, and their usage is kept for 100 days. */
const EARLIER_DAY_KEPT_MS = 200 * DAY_MS;

/** This keeps a record small enough for the messages between peers. */
const MAX_EARLIER_DAYS = 20;

/** All instances must know a new day before it begins, so it begins no sooner than this. */
const NOTICE_MS = 5_000;

/** A team, with the billing day that it is to get. */
interface NewDay {
  readonly name: string;
  readonly firstDay: number | undefined;
}

/**
 * Looks up the usage of each team whose billing day changes. The result is by name.
 * @throws ProblemError 503 if the usage cannot be read
 */
export function usageBeforeNewDays(
  teams: readonly NewDay[],
  state: AccountState,
): Promise<Map<string, LatestUsage>> {
  const moved = teams.flatMap(({ name, firstDay }) => {
    const days = daysOf(state.records.teams.billingDaysOf(teamKey(name)));
    return days.firstDay === firstDay ? [] : { name, days };
  });
  return orUnavailable(latestUsageOf(moved, state), 'nothing was changed');
}

/** Returns only the billing days of a team. */
export function daysOf({ firstDay, earlierDays }: BillingDays = {}): BillingDays {
  return { ...(firstDay !== undefined && { firstDay }), ...(earlierDays && { earlierDays }) };
}

/**
 * Returns the earlier days of a team once it has this first day.
 * @param latest is missing if the team had this day until another request changed it just now
 */
export function historyAfter(
  current: BillingDays | undefined,
  firstDay: number | undefined,
  latest: LatestUsage | undefined,
  now: number,
): readonly EarlierDay[] {
  const { earlierDays = [], ...day } = daysOf(current);
  if (day.firstDay === firstDay) return earlierDays;
  if (latest === 'none') return [];

  const kept = earlierDays.filter(({ changedAt }) => changedAt + EARLIER_DAY_KEPT_MS > now);
  if (latest === 'earlier') return [...kept, { ...day, changedAt: now, wasUnused: true }];
  return [...kept, { ...day, changedAt: now + NOTICE_MS }];
}

/** @throws ProblemError 409 if the history of a team is too long */
export function checkHistory(name: string, earlierDays: readonly EarlierDay[]): void {
  if (earlierDays.length <= MAX_EARLIER_DAYS) return;

  throw conflict(
    `the billing day of the team ${name} has changed ${MAX_EARLIER_DAYS} times in the last ` +
      `${EARLIER_DAY_KEPT_MS / DAY_MS} days`,
    'keep its firstDay, and check whether a script keeps changing it',
  );
}
