/**
 * `sluice customer import`: adds and changes the customers and teams of a CSV file. An instance
 * checks all rows first, and only then stores those that change something. An import removes no
 * customer, so an interrupted import is finished by repeating it.
 */

import type {
  CustomerEntry,
  EntryResult,
  ImportResults,
  TeamEntry,
} from '../../accounts/import/import-entries.ts';
import { MAX_BATCH_ENTRIES } from '../../accounts/import/import-entries.ts';
import { reasonOf } from '../../base/errors.ts';
import { plural } from '../../base/text/plural.ts';
import { printable } from '../../base/text/printable.ts';
import { callAdmin } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { printResult } from '../customer/customer.ts';
import { printError } from '../program.ts';
import { readCsvFile } from './csv-file.ts';
import type { RowWarning } from './customer-import-messages.ts';
import { formatCount, groupWarnings, nameOf } from './customer-import-messages.ts';
import type { SheetEntry } from './customer-import-sheet.ts';
import { CUSTOMER_FORMAT, CustomerSheet } from './customer-import-sheet.ts';

/** This is half of the route's limit, which leaves room for the entry that reaches it. */
const MAX_BATCH_BYTES = 1024 * 1024;
/** The instance may wait 2 s for the latest changes, and 8 s for a save. */
const BATCH_TIMEOUT_MS = 30_000;
const CLEAR_LINE = '\r\x1b[K';

/** Each pair of teams that look alike has a warning of its own. */
const MAX_WARNINGS = 20;

const LATER_DAY_WARNING =
  'the team gets its new billing day only when its current month ends, and the first new month ' +
  'has the whole quota';

/** The flags of `sluice customer import`. */
export interface ImportFlags {
  readonly admin?: string;
  readonly source?: string;
  readonly ignoreColumn?: readonly string[];
  readonly dryRun?: boolean;
}

/** Where the batches go. */
interface Target {
  readonly admin: AdminListener;
  readonly source: string | undefined;
}

/** The name of a list in a request and in its response. */
type List = 'teams' | 'customers';

/** An entry with the result of its check. */
interface Checked<Entry = TeamEntry | CustomerEntry> extends SheetEntry<Entry> {
  readonly result: EntryResult;
}

/** The checked entries of a list, and the bytes that the import would add up to its end. */
interface CheckedList<Entry> {
  readonly checked: Checked<Entry>[];
  readonly addedBytes: number | undefined;
}

/** Whether a request only checks its batch, or stores it. */
type Mode =
  { readonly dryRun: true; readonly addedBytes: number | undefined } | { readonly more: boolean };

/** All entries of a file, without repetitions. */
type Plan = Readonly<Record<List, readonly Checked[]>>;

/** Imports a file, or standard input for `-`. Returns 1 if a row is bad, or a request fails. */
export function importCustomersCommand(path: string, flags: ImportFlags): Promise<number> {
  const target = { admin: parseAdminFlag(flags.admin), source: flags.source };
  return printResult(async () => {
    const format = { ...CUSTOMER_FORMAT, ignoredColumns: flags.ignoreColumn ?? [] };
    const sheet = new CustomerSheet(await readCsvFile(path, format));
    const plan = await check(sheet, target).finally(clearProgress);
    printWarnings([...sheet.warnings, ...entryWarnings(plan)]);
    refuseBadRows(sheet);
    if (flags.dryRun) {
      printWarnings(laterDayWarnings(plan.teams));
      return `${changedRows(plan)}${summaryOf(plan)}dry run: nothing was changed\n`;
    }

    printWarnings(await store(plan, target).finally(clearProgress));
    return summaryOf(plan);
  });
}

/** Sends all entries as a dry run, and notes their errors in the sheet. */
async function check(sheet: CustomerSheet, target: Target): Promise<Plan> {
  const { checked: teams, addedBytes } = await checkList('teams', sheet.teams, undefined, target);
  const { checked: customers } = await checkList('customers', sheet.customers, addedBytes, target);
  for (const { row, result } of [...teams, ...customers]) {
    if (result.error !== undefined) sheet.reject(row, result.error);
  }

  const distinct: Checked[] = [];
  for (const customer of customers) {
    const { client } = customer.result;
    if (client !== undefined && sheet.identify(customer, client)) distinct.push(customer);
  }
  return { teams, customers: distinct };
}

/**
 * Sends one list as a dry run. Each batch carries the bytes that the earlier batches would add, so
 * that a file for which the records have no room fails before its first row is stored.
 */
async function checkList<Entry>(
  list: List,
  entries: readonly SheetEntry<Entry>[],
  earlierBytes: number | undefined,
  target: Target,
): Promise<CheckedList<Entry>> {
  const checked: Checked<Entry>[] = [];
  let addedBytes = earlierBytes;
  for (const batch of batchesOf(entries)) {
    showProgress(`checking ${list}`, checked.length, entries.length);
    const response = await send(list, batch, { dryRun: true, addedBytes }, target);
    addedBytes = response.addedBytes;
    for (const [i, { row, entry }] of batch.entries()) {
      const result = response[list][i];
      if (result === undefined) throw new Error(`${target.admin.url} has not checked all rows`);
      checked.push({ row, entry, result });
    }
  }
  return { checked, addedBytes };
}

/** @throws Error if any row is bad, after it has listed all of them */
function refuseBadRows({ badRows }: CustomerSheet): void {
  if (badRows.length === 0) return;

  for (const row of badRows) printError(`${nameOf(row)}: ${row.message}`);
  const count = plural(formatCount(badRows.length), 'row is', 'rows are');
  throw new Error(`nothing was imported, because ${count} invalid`);
}

/**
 * Stores the entries that change something, teams first. Returns the warnings about a failed save,
 * and about billing days that begin later. A team may have got its first usage since the check.
 *
 * @throws Error if a request fails. The earlier batches stay stored
 */
async function store(plan: Plan, target: Target): Promise<string[]> {
  const batches = (['teams', 'customers'] as const).flatMap((list) => {
    const changes = plan[list].filter(({ result }) => result.result !== 'unchanged');
    return Array.from(batchesOf(changes), (entries) => ({ list, entries }));
  });
  const total = batches.reduce((sum, { entries }) => sum + entries.length, 0);

  const warnings: string[] = [];
  const teams: Checked[] = [];
  let stored = 0;
  for (const [i, { list, entries }] of batches.entries()) {
    showProgress('storing changes', stored, total);
    const more = i < batches.length - 1;
    const response = await send(list, entries, { more }, target).catch((error: unknown) => {
      throw new Error(
        `${reasonOf(error)}; the import has stopped after ${formatCount(stored)} of ` +
          `${formatCount(total)} changes (repeat the command to finish it)`,
        { cause: error },
      );
    });
    for (const [j, result] of response.teams.entries()) {
      const team = entries[j];
      if (team !== undefined) teams.push({ ...team, result });
    }

    if (response.warning !== undefined) warnings.push(response.warning);
    stored += entries.length;
  }
  return [...warnings, ...laterDayWarnings(teams)];
}

/** Returns what the instance has said about valid entries, with one warning for each kind. */
function entryWarnings({ teams, customers }: Plan): string[] {
  return groupWarnings(
    [...teams, ...customers].flatMap(
      ({ row, result }) => result.warnings?.map((message) => ({ row, message })) ?? [],
    ),
  );
}

/** Returns one warning for all teams whose new billing day begins later, if there are any. */
function laterDayWarnings(teams: readonly Checked[]): string[] {
  const warnings = teams.flatMap(({ row, result }): RowWarning[] => {
    const month = result.firstMonths?.[0];
    if (month === undefined) return [];
    return [{ row, message: LATER_DAY_WARNING, detail: `from ${month.from} to ${month.to}` }];
  });
  return groupWarnings(warnings);
}

function printWarnings(warnings: readonly string[]): void {
  const distinct = [...new Set(warnings)];
  for (const warning of distinct.slice(0, MAX_WARNINGS)) printError(`warning: ${warning}`);

  const more = distinct.length - MAX_WARNINGS;
  if (more > 0) printError(`warning: there are ${formatCount(more)} more warnings`);
}

function* batchesOf<Item extends SheetEntry<unknown>>(items: readonly Item[]): Generator<Item[]> {
  let batch: Item[] = [];
  let bytes = 0;
  for (const item of items) {
    batch.push(item);
    bytes += Buffer.byteLength(JSON.stringify(item.entry));
    if (batch.length < MAX_BATCH_ENTRIES && bytes < MAX_BATCH_BYTES) continue;

    yield batch;
    batch = [];
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}

async function send(
  list: List,
  batch: readonly SheetEntry<unknown>[],
  mode: Mode,
  { admin, source }: Target,
): Promise<ImportResults> {
  const body = { [list]: batch.map(({ entry }) => entry), source, ...mode };
  const options = { method: 'POST', body, field: list, timeoutMs: BATCH_TIMEOUT_MS } as const;
  return (await callAdmin(admin, '/v1/customers/import', options)) as ImportResults;
}

/** Returns a line for each existing team or customer that changes. */
function changedRows({ teams, customers }: Plan): string {
  const linesOf = (entries: readonly Checked[], owner: string): string[] =>
    entries
      .filter(({ result }) => result.result === 'changed')
      .map(({ row, result: { set = [], cleared = [] } }) => {
        const changes = [
          ...set.map((field) => `changes ${owner} ${field}`),
          ...cleared.map((field) => `clears ${owner} ${field}`),
        ];
        return `${printable(nameOf(row))}: ${changes.join(', ')}\n`;
      });
  return [...linesOf(teams, "the team's"), ...linesOf(customers, 'the')].join('');
}

function summaryOf({ teams, customers }: Plan): string {
  const ofCustomers = `customers: ${countsOf(customers)}\n`;
  return teams.length === 0 ? ofCustomers : `teams: ${countsOf(teams)}\n${ofCustomers}`;
}

/** Returns counts such as `2 added, 3 changed, 0 unchanged; plan cleared for 1`. */
function countsOf(entries: readonly Checked[]): string {
  const byResult = Map.groupBy(entries, ({ result }) => result.result);
  const results = (['added', 'changed', 'unchanged'] as const).map(
    (name) => `${formatCount(byResult.get(name)?.length ?? 0)} ${name}`,
  );

  const clearedFields = entries.flatMap(({ result }) => result.cleared ?? []);
  const cleared = Array.from(
    Map.groupBy(clearedFields, (field) => field),
    ([field, all]) => `; ${field} cleared for ${formatCount(all.length)}`,
  );
  return results.join(', ') + cleared.join('');
}

function showProgress(step: string, done: number, total: number): void {
  if (!process.stderr.isTTY) return;
  process.stderr.write(`${CLEAR_LINE}${step}: ${formatCount(done)} of ${formatCount(total)}`);
}

function clearProgress(): void {
  if (process.stderr.isTTY) process.stderr.write(CLEAR_LINE);
}
