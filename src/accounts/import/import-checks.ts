/** Compares the entries of an import with the current records, and checks what they change. */

import type { AdminDeps } from '../../admin/admin-deps.ts';
import { textAfterRoundTrip } from '../../admin/csv.ts';
import type { ScopedRequest } from '../../admin/guard.ts';
import { invalid } from '../../admin/problems.ts';
import { SCHEME } from '../../config/mistakes/stray-text.ts';
import { writtenId } from '../../customers/client-id.ts';
import type { Customer, RecordChange, Team } from '../../customers/records/record.ts';
import type { RecordUpdate } from '../../customers/records/record-updates.ts';
import { teamId } from '../../customers/records/team-id.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { checkNewFields } from '../customers/customer-routes.ts';
import { checkAccents } from '../record-checks.ts';
import type { TeamChange } from '../teams/team-changes.ts';
import { checkTeamChange, teamUpdates } from '../teams/team-changes.ts';
import { firstMonthsOfTeam } from '../teams/team-effects.ts';
import { requireScopeToLeaveTeam } from '../writes/blocked-teams.ts';
import type { Fixes } from '../writes/record-warnings.ts';
import { whyWithoutEffect } from '../writes/record-warnings.ts';
import type { CustomerEntry, CustomerFields, EntryResult, TeamEntry } from './import-entries.ts';
import { CUSTOMER_FIELDS, TEAM_FIELDS } from './import-entries.ts';
import type { ImportKeys } from './import-keys.ts';

const SHEET_FIXES: Fixes = {
  missingTeam: 'name its team in the column team',
  dayOfTeam: 'move the day to the column teamFirstDay, and leave firstDay empty',
};

/** The result of an entry, with the change to store unless the entry is unchanged or invalid. */
export interface CheckedEntry<Change> {
  readonly result: EntryResult;
  readonly change?: Change;
  /** The bytes that the change adds to the records. */
  readonly growth?: number;
}

/** What the check of an entry needs to know about its request. */
export interface ImportContext {
  readonly request: ScopedRequest;
  readonly keys: ImportKeys;
  /** Whether the request names its source, and so confirms that its keys are not labels. */
  readonly hasSource: boolean;
  /** The teams that the entries so far have named. */
  readonly teamNames: Set<string>;
  readonly deps: AdminDeps;
}

/** Checks one customer. Unchanged fields are not checked, so an exported list is always valid. */
export function checkCustomerEntry(
  entry: CustomerEntry,
  { request, keys, hasSource, teamNames, deps }: ImportContext,
): CheckedEntry<RecordUpdate<Customer>> {
  let client: string | undefined;
  try {
    client = keys.idOf(entry);
    refuseRotated(client, deps);
    const current = deps.records.ofClient('customer', client);
    const fields = differingFields(entry, current, CUSTOMER_FIELDS);
    const value = withoutNulls({ ...current, ...fields });
    const warnings = warningsOf({ kind: 'customer', client, value }, deps);
    const result = { ...resultOf(client, current, fields), ...warnings };
    if (result.result === 'unchanged') return { result };

    if (current === undefined && !hasSource) refuseLabelAsKey(entry, deps);
    if (current === undefined) keys.checkNewKey(entry);
    checkNewFields(client, withoutNulls(fields), deps);
    checkAccents(withoutNulls(fields), deps, teamNames);
    const change = updateOf(client, fields, deps);
    requireScopeToLeaveTeam(request, client, change.compute(current), deps);
    return { result, change, growth: deps.recordRoom.growthOf(change.id, value) };
  } catch (error) {
    return { result: invalidResult(error, entry, client) };
  }
}

/** Checks one team. */
export function checkTeamEntry(
  entry: TeamEntry,
  { teamNames, deps }: ImportContext,
): CheckedEntry<TeamChange> {
  const { name } = entry;
  const current = deps.records.teams.named(name);
  const fields = differingFields(entry, current, TEAM_FIELDS);
  const client = teamId(name);
  const value = { ...current, ...fields, name };
  const warnings = warningsOf({ kind: 'team', client, value }, deps);
  const result = { ...resultOf(client, current, fields), ...warnings };
  if (result.result === 'unchanged') return { result };

  try {
    const change = { name, fields };
    checkTeamChange(change, deps.config());
    checkAccents({ team: name }, deps, teamNames);
    return { result, change, growth: deps.recordRoom.growthOf({ kind: 'team', client }, value) };
  } catch (error) {
    return { result: invalidResult(error, entry, undefined) };
  }
}

/** Returns the results of checked teams as if they had been stored now. It stores nothing. */
export async function previewTeams(
  teams: readonly CheckedEntry<TeamChange>[],
  deps: AdminDeps,
): Promise<EntryResult[]> {
  const changes = teams.flatMap(({ change }) => change ?? []);
  const updates = await teamUpdates(changes, deps);
  const updatesByChange = new Map(changes.map((change, i) => [change, updates[i]]));

  return teams.map((team) => {
    const update = team.change && updatesByChange.get(team.change);
    if (team.change === undefined || update === undefined) return team.result;
    try {
      const after = update.compute(deps.records.ofClient('team', teamId(team.change.name)));
      return withFirstMonths(team, after ?? undefined, deps);
    } catch (error) {
      return invalidResult(error, {}, undefined);
    }
  });
}

/** Returns the result of a team whose value is `after`, and says when a postponed day begins. */
export function withFirstMonths(
  { result, change }: CheckedEntry<TeamChange>,
  after: Team | undefined,
  deps: AdminDeps,
): EntryResult {
  if (change?.fields.firstDay === undefined || after === undefined) return result;

  const firstMonths = firstMonthsOfTeam(after, deps);
  return firstMonths.length === 0 ? result : { ...result, firstMonths };
}

/** Unchanged entries have warnings too, so that the repetition of a stopped import shows all. */
function warningsOf(change: RecordChange, deps: AdminDeps): Pick<EntryResult, 'warnings'> {
  const warnings = whyWithoutEffect(change, deps.config(), deps.clock, SHEET_FIXES);
  return warnings.length === 0 ? {} : { warnings };
}

function updateOf(client: string, fields: CustomerFields, deps: AdminDeps): RecordUpdate<Customer> {
  const id = { kind: 'customer', client } as const;
  const compute = (current: Customer | undefined): Customer => {
    // This runs again if another instance has removed the customer since the check.
    if (current === undefined) refuseRevoked(client, deps);
    return withoutNulls({ ...current, ...fields });
  };
  return { id, compute, fields: Object.keys(fields) };
}

/** An empty cell or a former team would otherwise change the record that invoices still need. */
function refuseRotated(client: string, { records }: AdminDeps): void {
  if (records.ofClient('rotation', client) === undefined) return;
  throw invalid('this key has been rotated', 'use its new key, or delete the row');
}

/** @throws ProblemError 400 if a key without a valid record had one, as in last month's file */
function refuseRevoked(client: string, { records }: AdminDeps): void {
  const id = { kind: 'customer', client } as const;
  const hint = 'delete the row, or let the key in again with sluice customer add';
  if (records.isDeleted(id)) throw invalid('this customer was removed', hint);
  if (records.has(id)) throw invalid('this customer has expired', hint);
}

/** A label, or a note below the table, would become a key that is easy to guess. */
function refuseLabelAsKey({ key }: CustomerEntry, { records }: AdminDeps): void {
  if (key === undefined) return;

  const hint = 'check the order of the cells, or name the source if this really is a key';
  if (!records.customersWithLabel(key).next().done) {
    throw invalid('the key is the label of another customer', hint);
  }
  if (/\s/.test(key.trim().replace(SCHEME, ''))) {
    throw invalid('the key contains a space, like a label or a note', hint);
  }
}

/** Returns the fields of an entry that would change the record. */
function differingFields<Entry extends CustomerFields, Field extends keyof Customer>(
  entry: Entry,
  current: Customer | undefined,
  names: readonly Field[],
): Partial<Pick<Entry, Field>> {
  const differing: Partial<Pick<Entry, Field>> = {};
  for (const name of names) {
    const value = entry[name];
    if (value !== undefined && !isSameValue(name, current?.[name], value)) differing[name] = value;
  }
  return differing;
}

function isSameValue(
  field: keyof Customer,
  stored: string | number | undefined,
  imported: string | number | null,
): boolean {
  if (typeof stored !== 'string') return (stored ?? null) === imported;
  if (field === 'expires') return Date.parse(stored) === Date.parse(String(imported));

  // A file cannot show white space around a value, or distinguish an empty value from none.
  return stored === imported || textAfterRoundTrip(stored) === (imported ?? '');
}

function withoutNulls(fields: CustomerFields): Customer {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== null));
}

function resultOf(client: string, current: object | undefined, fields: object): EntryResult {
  if (current === undefined) return { result: 'added', client };

  const changes = Object.entries(fields);
  if (changes.length === 0) return { result: 'unchanged', client };
  return {
    result: 'changed',
    client,
    set: changes.filter(([, value]) => value !== null).map(([name]) => name),
    cleared: changes.filter(([, value]) => value === null).map(([name]) => name),
  };
}

/** @throws the error itself, unless it is a refusal */
function invalidResult(
  error: unknown,
  { plan }: CustomerFields,
  client: string | undefined,
): EntryResult {
  if (!(error instanceof ProblemError)) throw error;

  const { detail, hint } = error.problem;
  // If columns are swapped, the unknown plan is a key.
  const cause = detail.replace(`the plan ${JSON.stringify(plan)}`, 'the plan of this row');
  const message = hint === undefined ? cause : `${cause} (${hint})`;
  if (client === undefined) return { result: 'invalid', error: message };

  // The ID of a claim or a certificate contains the value of the column `key`.
  const withoutId = message.replace(writtenId(client), client).replace(client, 'this customer');
  return { result: 'invalid', client, error: withoutId };
}
