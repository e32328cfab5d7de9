/** Decides which overrides a token with the scope `quotas` may set and remove. */

import { whyKeyNeedsAll } from '../../admin/quota-scope.ts';
import { customersOf } from '../../config/config.ts';
import type { OverrideId, OverrideRecord, RecordId } from '../../customers/records/record.ts';
import type { AccountState, Operator } from '../account-state.ts';

/** The fields that only say how much a key may use, and when. Any other field needs `all`. */
const QUOTA_FIELDS: readonly string[] = ['rate', 'burst', 'max', 'expires', 'unlessInFile'];

/**
 * Returns whether a record is an override that the operator may change only in some states. Such a
 * change needs the latest records, and must not replace a version that it has not checked.
 */
export function isRestrictedOverride(id: RecordId, operator: Operator): id is OverrideId {
  return id.kind === 'override' && !operator.may(['all']);
}

/**
 * Checks the change of an override by the records that this instance knows.
 *
 * @param after the new value, or null if the record is removed
 * @throws ProblemError 403 if the change needs the scope `all`, and the token lacks it
 */
export function requireScopeForOverride(
  id: RecordId,
  before: OverrideRecord | undefined,
  after: OverrideRecord | null,
  operator: Operator,
  state: AccountState,
): void {
  if (!isRestrictedOverride(id, operator)) return;

  const reason =
    whyFieldsNeedAll(before ?? {}, 'the stored override') ??
    whyFieldsNeedAll(after ?? {}, 'the new override') ??
    whyKeyNeedsAll(id.limit, id.key, state) ??
    whyOverrideDecidesAccess(id, state);
  if (reason !== undefined) operator.requireScope('all', reason);
}

function whyFieldsNeedAll(override: OverrideRecord, subject: string): string | undefined {
  const fields = Object.entries(override);
  const [name] = fields.find(([name, value]) => value && !QUOTA_FIELDS.includes(name)) ?? [];
  return name === undefined ? undefined : `${subject} sets ${name}`;
}

/**
 * An override takes precedence over a plan that denies, and over a final `*` that denies. Setting
 * it would let such a key in, and removing it would shut the key out.
 */
function whyOverrideDecidesAccess(
  { limit, key }: OverrideId,
  { keys, config }: AccountState,
): string | undefined {
  // This applies even to a key that the file lists, which may be true for only a part of a network.
  const last = config().limits.get(limit)?.overrides.at(-1);
  if (last?.key === '*' && last.deny) return 'in this limit, keys without an override are denied';

  const plans = keys().lookUp(limit, key, customersOf(config()) ?? [])?.withoutRecord ?? [];
  const mayBeDenied = plans.some(({ block }) => block !== undefined);
  return mayBeDenied ? 'requests with this key may be denied by their plan' : undefined;
}
