/** The IDs of teams, by which their records and their blocks are stored. */
import { hashLong } from '../../request/keys/key-hash.ts';
import { escapeValue } from '../../request/keys/key-text.ts';

/** The prefix of a team in an ID, and in a key whose part has another source first. */
export const TEAM_TAG = 'customer:team=';

/** Returns the key that `customer:team` gives a team. A long name is hashed. */
export function teamKey(name: string): string {
  return hashLong(escapeValue(name));
}

/** Returns the ID of a team as a client, such as `customer:team=acme`. */
export function teamId(name: string): string {
  return TEAM_TAG + teamKey(name);
}
