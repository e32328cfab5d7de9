/** Warns if the record of a customer conflicts with the records of other customers. */
import { isSameLabel } from '../customers/records/label-index.ts';
import type { Customer } from '../customers/records/record.ts';
import { hasPassedOnLabel, isRetired } from '../customers/rotations.ts';
import { escapeValue } from '../request/keys/key-text.ts';
import type { AdminDeps } from './admin-deps.ts';

const STILL_REFUSED =
  'this key has been rotated, so it is still refused (sluice customer unrotate lets it in again)';

/**
 * Returns the warnings about a stored change of one customer. Only changed fields are checked, so
 * that an accepted conflict is not reported again with each change.
 */
export function customerWarnings(
  client: string,
  before: Customer | undefined,
  { label, team, plan }: Customer,
  deps: AdminDeps,
): string[] {
  const hasNewLabel = label !== undefined && label !== before?.label;
  const hasNewTeamOrPlan = team !== undefined && (team !== before?.team || plan !== before.plan);
  return [
    hasNewLabel ? sameLabelWarning(client, label, deps) : undefined,
    hasNewTeamOrPlan ? differentPlansWarning(team, deps) : undefined,
    isRetired(client, deps.records) ? STILL_REFUSED : undefined,
  ].filter((warning) => warning !== undefined);
}

function sameLabelWarning(
  client: string,
  label: string,
  { records }: AdminDeps,
): string | undefined {
  if (hasPassedOnLabel(client, records)) return undefined;

  const other = records.customersWithLabel(label).find((each) => {
    const otherLabel = records.ofClient('customer', each)?.label ?? '';
    return each !== client && isSameLabel(otherLabel, label) && !hasPassedOnLabel(each, records);
  });
  if (other === undefined) return undefined;

  return (
    `${other} has the same label, so commands that name this label change nothing ` +
    '(give one of the customers another label, or name them by their IDs)'
  );
}

function differentPlansWarning(team: string, { config, records }: AdminDeps): string | undefined {
  const teamLimit = config()
    .limits.values()
    .find(({ key, plans }) => plans.size > 0 && key.flat().some(({ kind }) => kind === 'customer'));
  if (teamLimit === undefined) return undefined;

  const plans = records.plansOfTeam(escapeValue(team)).map((plan) => plan ?? 'no plan');
  if (plans.length < 2) return undefined;

  return (
    `the customers in the team ${team} have different plans: ${plans.sort().join(' and ')}, ` +
    `so the team has no single quota in the limit "${teamLimit.name}" or in the usage list ` +
    '(give the team a plan with sluice team set, and clear the plans of its keys)'
  );
}
