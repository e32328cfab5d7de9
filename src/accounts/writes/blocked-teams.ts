/**
 * Keeps a token without the scope `block` from lifting the block of a team for one of its keys.
 *
 * A key leaves the block if it gets another team or none. It also leaves if its record is removed,
 * or is purged after it has expired, because it can then be registered again without the team.
 */

import { writtenId } from '../../customers/client-id.ts';
import type { Customer, RecordId, RecordValue } from '../../customers/records/record.ts';
import type { Records } from '../../customers/records/records.ts';
import { isLonger } from '../../customers/records/revocation-rules.ts';
import { blockedTeamOf } from '../../customers/team-blocks.ts';
import type { AccountState, Operator } from '../account-state.ts';
import type { Change } from './change.ts';
import type { Need } from './latest-records.ts';

/**
 * Checks the new value of a customer by the blocks that this instance knows.
 *
 * @param after the new value, or null if the record is removed
 * @throws ProblemError 403 if the key would leave a blocked team, and the token lacks `block`
 */
export function requireScopeToLeaveTeam(
  id: RecordId,
  after: Customer | null,
  operator: Operator,
  { records, config }: AccountState,
): void {
  if (id.kind !== 'customer') return;
  const before = records.customerEvenIfExpired(id.client);
  if (before === undefined) return;

  const stays = after !== null && after.team === before.team && !isLonger(before, after);
  const team = stays ? undefined : blockedTeamOf(id.client, records, config());
  if (team === undefined) return;

  const because = `${writtenId(id.client)} would leave the blocked team ${writtenId(team)}`;
  operator.requireScope('block', because);
}

/** Returns how much a change depends on a block of its team that another instance has just made. */
export function needOfBlockedTeams(
  { id, fields = ['team'] }: Change<RecordValue>,
  after: Customer | null,
  operator: Operator,
  records: Records,
): Need {
  if (id.kind !== 'customer' || operator.may(['block'])) return 'ifRefused';

  const team = records.customerEvenIfExpired(id.client)?.team;
  const mayLeave = team !== undefined && (fields.includes('team') || fields.includes('expires'));
  if (!mayLeave) return 'ifRefused';

  // A removal passes without the latest blocks, because it may be the revocation of a leaked key.
  return after === null || after.team === team ? 'ifPossible' : 'always';
}
