/** Finds teams by their label, and describes them in the results of searches. */
import type { Static } from 'typebox';
import { Type } from 'typebox';
import { isSameLabel } from '../../customers/records/label-index.ts';
import type { Records } from '../../customers/records/records.ts';
import { TEAM_TAG } from '../../customers/records/team-id.ts';

/** The schema of the result of {@link teamsWithLabel}. */
export const LabeledTeams = Type.Array(
  Type.Object({
    client: Type.String({ description: 'The ID by which a block names the team.' }),
    label: Type.String(),
  }),
  { description: 'The teams that have exactly this label.' },
);

/** Returns the teams that have exactly this label, sorted by their ID. */
export function teamsWithLabel(text: string, records: Records): Static<typeof LabeledTeams> {
  const teams: Static<typeof LabeledTeams> = [];
  for (const client of records.clientsWith('team')) {
    const label = records.ofClient('team', client)?.label;
    if (label !== undefined && isSameLabel(label, text)) teams.push({ client, label });
  }
  return teams.sort((a, b) => (a.client < b.client ? -1 : 1));
}

/** Returns whether an ID is that of a team which has a record or a customer. */
export function isKnownTeam(id: string, records: Records): boolean {
  if (!id.startsWith(TEAM_TAG)) return false;
  if (records.ofClient('team', id) !== undefined) return true;
  return records.plansOfTeam(id.slice(TEAM_TAG.length)).length > 0;
}

/** Returns the label of the customer or the team with this ID. */
export function labelOf(id: string, records: Records): string | undefined {
  return records.ofClient(id.startsWith(TEAM_TAG) ? 'team' : 'customer', id)?.label;
}
