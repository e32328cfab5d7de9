/** Says whether the records know a client or a team. */
import type { Records } from './records/records.ts';
import { TEAM_TAG } from './records/team-id.ts';

/** Returns whether the client with this ID is a customer, is blocked or is exempt. */
export function hasRecord(id: string, records: Records): boolean {
  const kinds = ['customer', 'block', 'exemption'] as const;
  return kinds.some((kind) => records.ofClient(kind, id) !== undefined);
}

/** Returns whether a key has the record of a customer, even an expired or a removed one. */
export function hasBeenRegistered(client: string, records: Records): boolean {
  const id = { kind: 'customer', client } as const;
  return records.has(id) || records.isDeleted(id);
}

/** Returns whether an ID is that of a team which has a record or a customer. */
export function isKnownTeam(id: string, records: Records): boolean {
  if (!id.startsWith(TEAM_TAG)) return false;
  if (records.ofClient('team', id) !== undefined) return true;
  return records.teams.plansOf(id.slice(TEAM_TAG.length)).length > 0;
}

/** Returns the label of the customer or the team with this ID. */
export function labelOf(id: string, records: Records): string | undefined {
  return records.ofClient(id.startsWith(TEAM_TAG) ? 'team' : 'customer', id)?.label;
}
