/** Compares the entries of `POST /v1/customers/import` with the records, and checks them. */

import { textAfterRoundTrip } from '../../admin/csv.ts';
import { writtenId } from '../../customers/client-id.ts';
import type { Customer, RecordChange, RecordValue } from '../../customers/records/record.ts';
import { teamId, teamKey } from '../../customers/records/team-id.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountState, Operator } from '../account-state.ts';
import type { Batch } from '../customers/customer-rules.ts';
import { firstMonthsOfTeam } from '../teams/team-effects.ts';
import type { TeamRequest } from '../teams/team-rules.ts';
import { checkTeam, teamChanges, teamRecordId } from '../teams/team-rules.ts';
import type { Change } from '../writes/change.ts';
import type { Fixes } from '../writes/record-warnings.ts';
import { whyWithoutEffect } from '../writes/record-warnings.ts';
import { batchOf, checkAll, checkedChange, orRefusal } from './import-batch.ts';
import type { CustomerEntry, CustomerFields, EntryResult, TeamEntry } from './import-entries.ts';
import { CUSTOMER_FIELDS, TEAM_FIELDS } from './import-entries.ts';
import { ImportKeys } from './import-keys.ts';

const SHEET_FIXES: Fixes = {
  missingTeam: 'name its team in the column team',
  dayOfTeam: 'move the day to the column teamFirstDay, and leave firstDay empty',
};

/** The body of a request. */
export interface ImportRequest {
  readonly teams?: readonly TeamEntry[];
  readonly customers?: readonly CustomerEntry[];
  readonly source?: string;
}

/** The result of an entry, with the change to store unless the entry is unchanged or invalid. */
export interface CheckedEntry {
  readonly result: EntryResult;
  readonly change?: Change<RecordValue>;
}

/** What the check of an entry needs to know about its request. */
interface ImportContext {
  readonly keys: ImportKeys;
  readonly batch: Batch;
  readonly operator: Operator;
  readonly state: AccountState;
}

/**
 * Checks all entries. The results have their order.
 * @throws ProblemError 400 if the source does not fit the entries
 */
export async function checkEntries(
  { teams = [], customers = [], source }: ImportRequest,
  operator: Operator,
  state: AccountState,
): Promise<Record<'teams' | 'customers', CheckedEntry[]>> {
  const keys = new ImportKeys(customers, source, state);
  const batch = batchOf(
    customers,
    ({ label }) => label,
    (entry) => keys.nameOf(entry).id,
  );
  const context = { keys, batch, operator, state };
  return {
    teams: await checkTeams(teams, context),
    customers: await checkAll(customers, (entry) => checkCustomer(entry, context), state.clock),
  };
}

/** Unchanged fields are not checked, so an exported list is always valid. */
function checkCustomer(entry: CustomerEntry, context: ImportContext): CheckedEntry {
  const { keys, batch, operator, state } = context;
  const name = orRefusal(() => keys.nameOf(entry));
  if (name instanceof ProblemError) return { result: invalidResult(name, entry) };

  const client = name.id;
  const current = state.records.ofClient('customer', client);
  const fields = differingFields(entry, current, CUSTOMER_FIELDS);
  const checked = orRefusal(() =>
    checkedChange({ name, fields, mode: 'import', batch }, operator, state),
  );
  if (checked instanceof ProblemError) return { result: invalidResult(checked, entry, client) };

  const { change, value } = checked;
  const record = { kind: 'customer', client, value } as const;
  const result = {
    ...resultOf(client, current, fields),
    ...warningsOf(record, change.warnings, state),
  };
  return result.result === 'unchanged' ? { result } : { result, change };
}

async function checkTeams(
  entries: readonly TeamEntry[],
  context: ImportContext,
): Promise<CheckedEntry[]> {
  const { state } = context;
  const checked = await checkAll(entries, (entry) => checkTeamEntry(entry, context), state.clock);
  const requests = checked.flatMap(({ request }) => request ?? []);
  const changes = await teamChanges(requests, state);
  const byRequest = new Map(requests.map((request, i) => [request, changes[i]]));

  return checked.map(({ result, request }) => {
    const change = request && byRequest.get(request);
    if (request === undefined || change === undefined) return { result };

    const days = state.records.teams.billingDaysOf(teamKey(request.name));
    const after = orRefusal(() => change.compute(days && { name: request.name, ...days }));
    if (after instanceof ProblemError) return { result: invalidResult(after, {}) };

    const hasNewDay = after !== null && request.fields.firstDay !== undefined;
    const firstMonths = hasNewDay ? firstMonthsOfTeam(after, state) : [];
    return { result: firstMonths.length === 0 ? result : { ...result, firstMonths }, change };
  });
}

function checkTeamEntry(
  entry: TeamEntry,
  { batch, state }: ImportContext,
): { readonly result: EntryResult; readonly request?: TeamRequest } {
  const { name } = entry;
  const current = state.records.teams.named(name);
  const request = { name, fields: differingFields(entry, current, TEAM_FIELDS) };
  const result = resultOf(teamId(name), current, request.fields);
  const isUnchanged = result.result === 'unchanged';

  const warnings = isUnchanged ? [] : orRefusal(() => checkTeam(request, state, batch.teams));
  if (warnings instanceof ProblemError) return { result: invalidResult(warnings, entry) };

  const record = { ...teamRecordId(name), value: { ...current, ...request.fields, name } };
  return {
    result: { ...result, ...warningsOf(record, warnings, state) },
    ...(!isUnchanged && { request }),
  };
}

/** Unchanged entries have warnings too, so that the repetition of a stopped import shows all. */
function warningsOf(
  record: RecordChange,
  ofRules: readonly string[] | undefined,
  { config, clock }: AccountState,
): Pick<EntryResult, 'warnings'> {
  const warnings = [...whyWithoutEffect(record, config(), clock, SHEET_FIXES), ...(ofRules ?? [])];
  return warnings.length === 0 ? {} : { warnings };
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

function invalidResult(
  error: ProblemError,
  { plan }: CustomerFields,
  client?: string,
): EntryResult {
  const { detail, hint } = error.problem;
  // If columns are swapped, the unknown plan is a key.
  const cause = detail.replace(`the plan ${JSON.stringify(plan)}`, 'the plan of this row');
  const message = hint === undefined ? cause : `${cause} (${hint})`;
  if (client === undefined) return { result: 'invalid', error: message };

  // The ID of a claim or a certificate contains the value of the column `key`.
  const withoutId = message.replace(writtenId(client), client).replace(client, 'this customer');
  return { result: 'invalid', client, error: withoutId };
}
