/** Changes the records of teams, for the routes of teams and for the import. */
import { isDeepStrictEqual } from 'node:util';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import { invalid } from '../../admin/problems.ts';
import { DAY_MS } from '../../base/units.ts';
import type { Config } from '../../config/config.ts';
import { planNamesOf } from '../../config/config.ts';
import type { EarlierDay, Team } from '../../customers/records/record.ts';
import type { RecordUpdate, UpdatedRecord } from '../../customers/records/record-updates.ts';
import { teamId, teamKey } from '../../customers/records/team-id.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { BillingDays } from '../../limiter/plans/team-months.ts';
import { outdatedRecords } from '../record-api.ts';
import { checkFields } from '../record-checks.ts';
import type { ChangeRequest } from '../writes/record-changes.ts';
import { storeChanges } from '../writes/record-changes.ts';
import type { LatestUsage } from './team-usage.ts';
import { latestUsageOf } from './team-usage.ts';

/** The new values of some fields of a team. `null` removes a field, and a missing field is kept. */
export interface TeamFields {
  readonly label?: string | null;
  readonly plan?: string | null;
  readonly firstDay?: number | null;
}

/** A change of one team. It creates the team's record if there is none. */
export interface TeamChange {
  readonly name: string;
  readonly fields: TeamFields;
}

/** The latest usage of a team, and the billing days under which it was looked up. */
interface KnownUsage {
  readonly days: BillingDays;
  readonly latest: LatestUsage | undefined;
}

/** As for the team of a customer. */
export const MAX_TEAM_NAME_LENGTH = 500;
/** A change shapes the two months after it, and their usage is kept for 100 days. */
const EARLIER_DAY_KEPT_MS = 200 * DAY_MS;
/** This keeps a record small enough for the messages between peers. */
const MAX_EARLIER_DAYS = 20;
/** All instances must know a new day before it begins, so it begins no sooner than this. */
const NOTICE_MS = 5_000;

/** @throws ProblemError 400 if the name or the plan is invalid */
export function checkTeamChange({ name, fields: { plan } }: TeamChange, config: Config): void {
  if (name.length > MAX_TEAM_NAME_LENGTH) {
    throw invalid(`the name of a team has more than ${MAX_TEAM_NAME_LENGTH} characters`);
  }
  checkFields('this request', { team: name }, config);

  const known = planNamesOf(config);
  if (plan === undefined || plan === null || known.has(plan)) return;

  const choice = known.size === 0 ? '' : `, or use one of: ${[...known].join(', ')}`;
  throw invalid(
    `no limit has the plan ${JSON.stringify(plan)}`,
    `first add the plan to the plans setting of a limit${choice}`,
  );
}

/**
 * Stores checked changes of different teams. `confirmChanges` must follow. A team that had been
 * removed can have a value with `isRemoved` as its `before`.
 *
 * @throws ProblemError as {@link teamUpdates} and `storeChanges` do
 */
export async function storeTeamChanges(
  request: ChangeRequest,
  changes: readonly TeamChange[],
  deps: AdminDeps,
): Promise<UpdatedRecord<Team>[]> {
  return storeChanges(request, await teamUpdates(changes, deps), deps);
}

/**
 * Prepares the updates of records for checked changes. It looks up the usage of each team whose
 * billing day changes. An update throws a 409 if that day has changed too often.
 *
 * @throws ProblemError 503 if a billing day is given, and the records may be outdated
 */
export async function teamUpdates(
  changes: readonly TeamChange[],
  deps: AdminDeps,
): Promise<RecordUpdate<Team>[]> {
  const { records, clock } = deps;
  const withDay = changes.filter(({ fields }) => fields.firstDay !== undefined);
  if (withDay.length > 0 && !(await records.catchUp())) throw outdatedRecords();

  const moved = withDay.flatMap(({ name, fields }) => {
    const days = daysOf(records.teams.billingDaysOf(teamKey(name)));
    return days.firstDay === (fields.firstDay ?? undefined) ? [] : { name, days };
  });
  const latest = await latestUsageOf(moved, deps);
  const usage = new Map(moved.map(({ name, days }) => [name, { days, latest: latest.get(name) }]));

  return changes.map(({ name, fields }) => ({
    id: { kind: 'team', client: teamId(name) },
    // A day and its history must never come from different versions.
    fields: [...Object.keys(fields), ...(fields.firstDay === undefined ? [] : ['earlierDays'])],
    compute(current) {
      const team = current === undefined || current.isRemoved ? { name } : current;
      const { earlierDays: _, ...changed } = withFields({ ...team, ...daysOf(current) }, fields);
      const earlierDays = historyAfter(current, changed.firstDay, usage.get(name), clock.now());
      if (earlierDays.length > MAX_EARLIER_DAYS) throw tooManyChanges(name);
      return earlierDays.length === 0 ? changed : { ...changed, earlierDays };
    },
  }));
}

/**
 * Prepares the removal of a team. The team returns to the first day of each limit as if its day had
 * been cleared, so a hidden value keeps the history of its days, if it has one.
 *
 * @param check throws if the current record must not be removed
 */
export async function teamRemoval(
  name: string,
  check: (current: Team | undefined) => void,
  deps: AdminDeps,
): Promise<RecordUpdate<Team>> {
  const days = daysOf(deps.records.teams.billingDaysOf(teamKey(name)));
  const moved = days.firstDay === undefined ? [] : [{ name, days }];
  const latest = (await latestUsageOf(moved, deps)).get(name);
  return {
    id: { kind: 'team', client: teamId(name) },
    compute(current) {
      check(current?.isRemoved ? undefined : current);
      const earlierDays = historyAfter(current, undefined, { days, latest }, deps.clock.now());
      return earlierDays.length === 0 ? null : { name, isRemoved: true, earlierDays };
    },
  };
}

function withFields(team: Team, fields: TeamFields): Team {
  const given = Object.entries(fields).filter(([, value]) => value !== undefined);
  const all = Object.entries({ ...team, ...Object.fromEntries(given) });
  return { name: team.name, ...Object.fromEntries(all.filter(([, value]) => value !== null)) };
}

function daysOf({ firstDay, earlierDays }: BillingDays = {}): BillingDays {
  return { ...(firstDay !== undefined && { firstDay }), ...(earlierDays && { earlierDays }) };
}

/** Returns the earlier days of a team once it has this first day. */
function historyAfter(
  current: BillingDays | undefined,
  firstDay: number | undefined,
  usage: KnownUsage | undefined,
  now: number,
): readonly EarlierDay[] {
  const { earlierDays = [], ...day } = daysOf(current);
  if (day.firstDay === firstDay) return earlierDays;

  // If another request has changed the day meanwhile, the usage may be in other months.
  const latest = isDeepStrictEqual(usage?.days, daysOf(current)) ? usage?.latest : 'current';
  if (latest === 'none') return [];

  const kept = earlierDays.filter(({ changedAt }) => changedAt + EARLIER_DAY_KEPT_MS > now);
  if (latest === 'earlier') return [...kept, { ...day, changedAt: now, wasUnused: true }];
  return [...kept, { ...day, changedAt: now + NOTICE_MS }];
}

function tooManyChanges(name: string): ProblemError {
  return new ProblemError({
    status: 409,
    detail:
      `the billing day of the team ${name} has changed ${MAX_EARLIER_DAYS} times in the last ` +
      `${EARLIER_DAY_KEPT_MS / DAY_MS} days`,
    hint: 'keep its firstDay, and check whether a script keeps changing it',
  });
}
