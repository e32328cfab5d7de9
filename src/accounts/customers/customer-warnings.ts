/** Warns if the record of a customer conflicts with the records of other customers. */

import { planNamesOf } from '../../config/config.ts';
import { writtenId } from '../../customers/client-id.ts';
import { isSameLabel } from '../../customers/records/labels.ts';
import type { Customer } from '../../customers/records/record.ts';
import type { Records } from '../../customers/records/records.ts';
import { isReplaced, isRetired, oldKeysOf, rotationStateOf } from '../../customers/rotations.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import type { AccountState } from '../account-state.ts';

/** The hint for an old key that a change of its successor has shut out. */
export const HOW_TO_UNROTATE = 'to let it work again, run sluice customer unrotate with its ID';

/** The warning about a change that looks as if it let a rotated key in again. */
export const STILL_ROTATED =
  'this key has been rotated, so it is still refused (sluice customer unrotate lets it in again)';

const UNKNOWN_PLAN =
  'no limit has the plan of this customer, so it gets the default rate (give it another plan)';

/**
 * Returns the warnings about a stored change of one customer. Only changed fields are checked, so
 * that an accepted conflict is not reported again with each change.
 */
export function customerWarnings(
  client: string,
  before: Customer | undefined,
  after: Customer,
  state: AccountState,
): string[] {
  const { label, team, plan } = after;
  const hasNewLabel = label !== undefined && label !== before?.label;
  const hasNewTeamOrPlan = team !== undefined && (team !== before?.team || plan !== before.plan);
  return [
    hasNewLabel ? sameLabelWarning(client, label, state) : undefined,
    hasNewTeamOrPlan ? differentPlansWarning(team, state) : undefined,
    plan !== undefined && !planNamesOf(state.config()).has(plan) ? UNKNOWN_PLAN : undefined,
    isRetired(client, state.records) ? STILL_ROTATED : undefined,
    ...unchangedOldKeyWarnings(client, before, after, state),
  ].filter((warning) => warning !== undefined);
}

/** Names the old keys that the block or the removal of their successor shuts out. */
export function refusedOldKeyWarnings(
  client: string,
  change: 'block' | 'removal',
  records: Records,
): string[] {
  // Without a customer, the old keys are refused with or without a block.
  const isBlockOnly = change === 'block' && records.ofClient('customer', client) !== undefined;
  const hint = isBlockOnly ? 'it works again when this block ends' : HOW_TO_UNROTATE;
  return oldKeysOf(client, records).map(
    (each) => `the old key ${writtenId(each)} in its grace period is refused, too (${hint})`,
  );
}

/** A label names only the new key, whereas the customer may still send the old key. */
function unchangedOldKeyWarnings(
  client: string,
  before: Customer | undefined,
  after: Customer,
  { records }: AccountState,
): string[] {
  return oldKeysOf(client, records).flatMap((oldKey) => {
    const old = records.ofClient('customer', oldKey);
    const rotation = rotationStateOf(oldKey, records);
    if (old === undefined || rotation === undefined || rotation.hasEnded) return [];

    const kept = (['plan', 'team', 'firstDay'] as const).filter(
      (field) => after[field] !== before?.[field] && after[field] !== old[field],
    );
    if (kept.length === 0) return [];
    return (
      `the old key ${writtenId(oldKey)} works until ${rotation.endsAt}, and keeps its ` +
      `${kept.join(' and ')} (repeat the change with that ID)`
    );
  });
}

function sameLabelWarning(
  client: string,
  label: string,
  { records }: AccountState,
): string | undefined {
  if (isReplaced(client, records)) return undefined;

  const other = records.customersWithLabel(label).find((each) => {
    const otherLabel = records.ofClient('customer', each)?.label;
    if (each === client || otherLabel === undefined) return false;
    return isSameLabel(otherLabel, label) && !isReplaced(each, records);
  });
  if (other === undefined) return undefined;

  return (
    `${other} has the same label, so commands that name this label change nothing ` +
    '(give one of the customers another label, or name them by their IDs)'
  );
}

function differentPlansWarning(
  team: string,
  { config, records }: AccountState,
): string | undefined {
  const teamLimit = config()
    .limits.values()
    .find(({ key, plans }) => plans.size > 0 && key.flat().some(({ kind }) => kind === 'customer'));
  if (teamLimit === undefined) return undefined;

  const plans = records.teams.plansOf(escapeValue(team)).map((plan) => plan ?? 'no plan');
  if (plans.length < 2) return undefined;

  return (
    `the customers in the team ${team} have different plans: ${plans.sort().join(' and ')}, ` +
    `so the team has no single quota in the limit "${teamLimit.name}" or in the usage list ` +
    '(give the team a plan with sluice team set, and clear the plans of its keys)'
  );
}
