/**
 * Keeps a token without the scope `block` from lifting the block of a team for one of its keys.
 *
 * A key leaves the block if it gets another team or none. It also leaves if its record is removed,
 * or is purged after it has expired, because it can then be registered again without the team.
 */

import type { AdminDeps } from '../../admin/admin-deps.ts';
import type { ScopedRequest } from '../../admin/guard.ts';
import { hasScope, requireScope } from '../../admin/guard.ts';
import { writtenId } from '../../customers/client-id.ts';
import type { Customer, RecordValue } from '../../customers/records/record.ts';
import type { RecordUpdate } from '../../customers/records/record-updates.ts';
import { isLonger } from '../../customers/records/revocation-rules.ts';
import { blockedTeamOf, teamIdOf } from '../../customers/team-blocks.ts';
import { outdatedRecords } from '../record-api.ts';

/**
 * Returns updates that refuse to take a key out of a blocked team, unless the token may do that.
 * Their `compute` throws as {@link requireScopeToLeaveTeam} does, or a 503 if a key changes its
 * team while this instance may lack blocks.
 */
export async function guardBlockedTeams<Value extends RecordValue>(
  request: ScopedRequest,
  updates: readonly RecordUpdate<Value>[],
  deps: AdminDeps,
): Promise<readonly RecordUpdate<Value>[]> {
  if (hasScope(request, ['block'])) return updates;

  const { records } = deps;
  const mayLeaveTeam = ({ id, fields = ['team'] }: RecordUpdate<Value>): boolean =>
    id.kind === 'customer' &&
    (fields.includes('team') || fields.includes('expires')) &&
    teamIdOf(id.client, records) !== undefined;
  // Another instance may just have blocked the team.
  const isUpToDate = !updates.some(mayLeaveTeam) || (await records.catchUp());

  return updates.map((update) => {
    const { id } = update;
    if (id.kind !== 'customer') return update;

    const compute = (current: Value | undefined): Value | null => {
      const after: Customer | null = update.compute(current);
      requireScopeToLeaveTeam(request, id.client, after, deps);

      // A removal goes ahead, because it may be the revocation of a leaked key.
      const team = records.customerEvenIfExpired(id.client)?.team;
      const isMove = team !== undefined && after !== null && after.team !== team;
      if (isMove && (!isUpToDate || records.awaitsFirstSync)) throw outdatedRecords();
      return after as Value | null;
    };
    return { ...update, compute };
  });
}

/**
 * Checks the new value of a customer by the blocks that this instance knows.
 *
 * @param after the new value, or null if the customer is removed
 * @throws ProblemError 403 if the key would leave a blocked team, and the token lacks `block`
 */
export function requireScopeToLeaveTeam(
  request: ScopedRequest,
  client: string,
  after: Customer | null,
  { records, config, logger }: AdminDeps,
): void {
  const before = records.customerEvenIfExpired(client);
  if (before === undefined) return;

  const stays = after !== null && after.team === before.team && !isLonger(before, after);
  const team = stays ? undefined : blockedTeamOf(client, records, config());
  if (team === undefined) return;

  const because = `${writtenId(client)} would leave the blocked team ${writtenId(team)}`;
  requireScope(request, ['block'], logger, because);
}
