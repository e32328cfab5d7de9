/** The rules for a team, which its routes and the import share. */
import assert from 'node:assert/strict';
import { invalid } from '../../admin/problems.ts';
import { plural } from '../../base/text/plural.ts';
import { isSameLabel } from '../../customers/records/labels.ts';
import type { ClientRecordId, Team } from '../../customers/records/record.ts';
import { teamId } from '../../customers/records/team-id.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountState, Operator } from '../account-state.ts';
import type { Change, FieldChanges } from '../writes/change.ts';
import { withFields } from '../writes/change.ts';
import { checkPlan } from '../writes/field-rules.ts';
import { checkHistory, daysOf, historyAfter, usageBeforeNewDays } from './billing-days.ts';
import type { NewTeams } from './team-names.ts';
import { checkFormOfTeam, checkTeamName } from './team-names.ts';

/** What an entrance has parsed. The change creates the team's record if there is none. */
export interface TeamRequest {
  readonly name: string;
  readonly fields: FieldChanges<Pick<Team, 'label' | 'plan' | 'firstDay'>>;
}

/** The subject of errors about the name of a team. */
const SUBJECT = 'this request';

/**
 * Checks a change of a team, and returns its warnings. {@link teamChanges} must follow.
 * @throws ProblemError 400 if the name or the plan is invalid
 */
export function checkTeam(
  { name, fields: { plan } }: TeamRequest,
  { records, config }: AccountState,
  created?: NewTeams,
): string[] {
  if (typeof plan === 'string') checkPlan(plan, config());
  return checkTeamName(name, SUBJECT, records, created);
}

/**
 * Returns the changes for checked requests, in their order. It looks up the usage of all teams
 * whose billing day changes together. `compute` throws a 409 if that day has changed too often.
 */
export async function teamChanges(
  requests: readonly TeamRequest[],
  state: AccountState,
): Promise<Change<Team>[]> {
  const newDays = requests.flatMap(({ name, fields: { firstDay } }) =>
    firstDay === undefined ? [] : { name, firstDay: firstDay ?? undefined },
  );
  const usage = await usageBeforeNewDays(newDays, state);

  return requests.map(({ name, fields }) => ({
    id: teamRecordId(name),
    // A day and its history must never come from different versions.
    fields: [...Object.keys(fields), ...(fields.firstDay === undefined ? [] : ['earlierDays'])],
    compute(current) {
      const team = current === undefined || current.isRemoved ? { name } : current;
      const { earlierDays: _, ...changed } = withFields<Team>(
        { ...team, ...daysOf(current) },
        fields,
      );
      const earlierDays = historyAfter(
        current,
        changed.firstDay,
        usage.get(name),
        state.clock.now(),
      );
      checkHistory(name, earlierDays);
      return earlierDays.length === 0 ? changed : { ...changed, earlierDays };
    },
  }));
}

/**
 * Returns the change of one team.
 * @throws ProblemError as {@link checkTeam} does, and 400 if a new name is another team's label
 */
export async function teamChange(request: TeamRequest, state: AccountState): Promise<Change<Team>> {
  const warnings = checkTeam(request, state);
  const { name } = request;
  // In an import, the keys of the new team follow, and show that the name is meant.
  const labeled = state.records.teams.exists(name) ? undefined : teamLabeled(name, state);
  if (labeled !== undefined) {
    throw invalid(
      `this is the label of the team ${labeled.name}, and no team has this name`,
      'use the name of that team, or first add a key to the new team',
    );
  }

  const [change] = await teamChanges([request], state);
  assert(change !== undefined, 'each request has a change');
  return { ...change, warnings };
}

/**
 * Returns the removal of a team. The team returns to the first day of each limit as if its day had
 * been cleared, so a hidden value keeps the history of its days, if it has one.
 *
 * @throws ProblemError 400 if the name is invalid. `compute` throws a 409 if keys inherit the plan
 */
export async function teamRemoval(
  name: string,
  operator: Operator,
  state: AccountState,
): Promise<Change<Team>> {
  const { records, clock } = state;
  checkFormOfTeam(name, SUBJECT);
  const usage = await usageBeforeNewDays([{ name, firstDay: undefined }], state);

  const isBlocked = records.ofClient('block', teamId(name)) !== undefined;
  const showsBlock = isBlocked && operator.may(['read', 'block']);
  return {
    id: teamRecordId(name),
    compute(current) {
      refuseWhileInherited(current?.isRemoved ? undefined : current, state);
      const earlierDays = historyAfter(current, undefined, usage.get(name), clock.now());
      return earlierDays.length === 0 ? null : { name, isRemoved: true, earlierDays };
    },
    warnings: showsBlock ? ['the team stays blocked (sluice unblock ends that)'] : [],
  };
}

/** @throws ProblemError 409 if the removal would take the plan away from a key */
function refuseWhileInherited(team: Team | undefined, { records }: AccountState): void {
  const heirs = team?.plan === undefined ? 0 : records.teams.heirsOf(team.name).length;
  if (heirs === 0) return;

  const keys = plural(heirs, 'key inherits', 'keys inherit');
  throw new ProblemError({
    status: 409,
    detail: `nothing was changed, because ${keys} the plan of this team`,
    hint:
      'first remove or move the keys, which sluice customer list --team shows, ' +
      'or clear the plan of the team',
  });
}

/** Returns a team that has exactly this label. */
export function teamLabeled(text: string, { records }: AccountState): Team | undefined {
  const teams = records.teamsWithLabel(text).map((id) => records.ofClient('team', id));
  return teams.find((team) => isSameLabel(team?.label ?? '', text));
}

/** Returns the ID of the record of the team with this name. */
export function teamRecordId(name: string): ClientRecordId<'team'> {
  return { kind: 'team', client: teamId(name) };
}
