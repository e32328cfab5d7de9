/** Reports to an operator where a change of a team does not apply, or applies only later. */

import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { Period } from '../../base/calendar.ts';
import { DEFAULT_CALENDAR } from '../../base/calendar.ts';
import type { LimitConfig } from '../../config/config.ts';
import type { Team } from '../../customers/records/record.ts';
import { teamMonthAt, usesFirstDayOfTeam } from '../../limiter/plans/team-months.ts';
import type { AccountState } from '../account-state.ts';
import { PAGE_SIZE } from '../route-options.ts';

const Time = Type.String({ format: 'date-time' });

const OwnPlan = Type.Object({
  client: Type.String(),
  label: Type.Optional(Type.String()),
  plan: Type.String(),
});

const FirstMonth = Type.Object({ limit: Type.String(), from: Time, to: Time });

/** What the response to a change of a team has in addition to the team's fields. */
export const TeamEffects = Type.Object({
  keys: Type.Integer({ description: 'The number of customers in the team.' }),
  ownPlans: Type.Optional(
    Type.Array(OwnPlan, {
      description: "The team's customers that name their own plan, and so do not inherit one.",
      maxItems: PAGE_SIZE,
    }),
  ),
  firstMonths: Type.Optional(
    Type.Array(FirstMonth, {
      description:
        'Present if a new billing day has not begun yet. It has the first month under that day ' +
        'for each limit. That month can be short, and has the whole quota.',
    }),
  ),
});

/** Returns the effects of a team's stored value. Requests are served in between. */
export async function effectsOfTeam(
  team: Team,
  state: AccountState,
): Promise<Static<typeof TeamEffects>> {
  let keys = 0;
  const ownPlans: Static<typeof OwnPlan>[] = [];
  await state.records.teams.visitKeys([team.name], (client, { label, plan }) => {
    keys++;
    if (plan === undefined || ownPlans.length === PAGE_SIZE) return;
    ownPlans.push({ client, ...(label !== undefined && { label }), plan });
  });

  const firstMonths = firstMonthsOfTeam(team, state);
  return {
    keys,
    ...(ownPlans.length > 0 && { ownPlans }),
    ...(firstMonths.length > 0 && { firstMonths }),
  };
}

/** Returns the first month in each limit in which the team's billing day has not begun yet. */
export function firstMonthsOfTeam(team: Team, state: AccountState): Static<typeof FirstMonth>[] {
  const limits = [...state.config().limits.values()].filter(usesFirstDayOfTeam);
  return limits.flatMap((limit) => {
    const month = firstMonthOfNewDay(team, limit, state.clock.now());
    if (month === undefined) return [];
    const from = new Date(month.start).toISOString();
    return { limit: limit.name, from, to: new Date(month.end).toISOString() };
  });
}

/** Returns the first month under the team's billing day, unless that day applies already. */
function firstMonthOfNewDay(team: Team, limit: LimitConfig, now: number): Period | undefined {
  const change = team.earlierDays?.at(-1);
  if (change === undefined || change.wasUnused) return undefined;

  const { calendar = DEFAULT_CALENDAR } = limit;
  const last = teamMonthAt(team, change.changedAt, calendar);
  const first = teamMonthAt(team, last.end, calendar);
  return first.start > now && first.firstDay !== last.firstDay ? first : undefined;
}
