/** Finds teams by their label, and describes them in the results of searches. */

import type { Static } from 'typebox';
import { Type } from 'typebox';
import { isSameLabel } from '../../customers/records/labels.ts';
import type { Records } from '../../customers/records/records.ts';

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
