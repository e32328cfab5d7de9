/**
 * `sluice usage adjust`: adds or credits units, for one client or for the rows of a file. A client
 * may be named by its API key, so it is sent only in a body, and no message repeats it.
 */

import { reasonOf, SluiceError } from '../../base/errors.ts';
import { pagesOf } from '../../base/pages.ts';
import { plural } from '../../base/text/plural.ts';
import { printable } from '../../base/text/printable.ts';
import { suggest } from '../../base/text/suggest.ts';
import { withHint } from '../../config/config-errors.ts';
import type {
  AdjustmentOutcome,
  AdjustmentsResult,
  RequestedAdjustment,
} from '../../extensions/usage/adjustment-schema.ts';
import {
  formatUnits,
  MAX_ID_LENGTH,
  MAX_REASON_LENGTH,
  readUnits,
  UNITS_HINT,
} from '../../extensions/usage/adjustment-units.ts';
import { callAdmin, printWarning } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { withoutNotes } from '../client/client-argument.ts';
import type { CsvFile, RowError } from '../import/csv-file.ts';
import { print, printError, usageError } from '../program.ts';
import type { UsageFlags } from './usage.ts';
import { checkedAdminOf, isPeriod, PERIOD_HINT, USAGE_TIMEOUT_MS, usagePath } from './usage.ts';
import { shortTime } from './usage-table.ts';

/** The flags of `sluice usage adjust`. */
export interface AdjustFlags extends UsageFlags {
  readonly units?: string;
  readonly id?: string;
  readonly reason?: string;
  readonly file?: string;
  readonly dryRun?: boolean;
}

const COLUMNS = ['client', 'units', 'id', 'reason', 'period'] as const;
type Column = (typeof COLUMNS)[number];
type Fields = { readonly [Name in Column]?: string | undefined };

/** A valid row of the file. */
interface Row {
  readonly number: number;
  readonly adjustment: RequestedAdjustment;
}

/** Why the value of a column or a flag cannot be used. */
interface FieldError {
  readonly column: Column;
  readonly cause: string;
}

/** The admin API takes this many adjustments in one request. */
const ROWS_PER_REQUEST = 500;
const MAX_ROWS = 200_000;
/** With the longest values, the rows of one request still fit into its body. */
const MAX_LENGTHS = { client: 1_000, id: MAX_ID_LENGTH, reason: MAX_REASON_LENGTH };
const REPEAT_HINT = 'repeat the command; an ID counts only once';

/**
 * Returns the exit code, which is 1 if an adjustment is refused or a request fails.
 * @throws SluiceError SLUICE_USAGE if the client or a flag is wrong
 */
export async function adjustUsageCommand(
  client: string | undefined,
  flags: AdjustFlags,
): Promise<number> {
  const admin = checkedAdminOf(flags);
  if ((client === undefined) === (flags.file === undefined)) {
    throw usageError('name either one client, or a file with --file');
  }

  try {
    if (flags.file !== undefined) await adjustFromFile(flags.file, admin, flags);
    else await adjustOne({ ...flags, client }, admin, flags);
    return 0;
  } catch (error) {
    if (error instanceof SluiceError && error.code === 'SLUICE_USAGE') throw error;
    printError(error);
    return 1;
  }
}

async function adjustOne(fields: Fields, admin: AdminListener, flags: AdjustFlags): Promise<void> {
  const adjustment = adjustmentOf(fields);
  if ('cause' in adjustment) {
    const { column, cause } = adjustment;
    throw usageError(`${column === 'client' ? 'the client' : `--${column}`} ${cause}`);
  }

  const result = await send(admin, flags.limit, [adjustment], flags.dryRun === true);
  const [outcome] = result.adjustments;
  if (outcome === undefined) throw new Error(result.errors.map(messageOf).join('; '));

  await print(`${printable(describe(outcome, result, flags))}\n`);
  printWarning(result);
}

function describe(
  { key, units, from, to, total }: AdjustmentOutcome,
  { currency }: AdjustmentsResult,
  { dryRun }: AdjustFlags,
): string {
  const amount = (value: number): string => formatUnits(value, currency !== undefined);
  const period = `in the period from ${shortTime(from)} to ${shortTime(to)}`;
  if (total === undefined) return `${key}: this ID has already counted ${amount(units)} ${period}`;

  const [done, planned] = units < 0 ? ['credited', 'would credit'] : ['added', 'would add'];
  const change = `${dryRun ? planned : done} ${amount(Math.abs(units))}`;
  return `${key}: ${change} ${period}, for a total of ${amount(total)}`;
}

/** Checks all rows before it stores one. */
async function adjustFromFile(
  path: string,
  admin: AdminListener,
  flags: AdjustFlags,
): Promise<void> {
  const { rows, errors } = await readRows(path, flags);
  const batches = batchesOf(rows);
  const sendBatch = (batch: readonly Row[], dryRun: boolean): Promise<AdjustmentsResult> =>
    send(
      admin,
      flags.limit,
      batch.map((row) => row.adjustment),
      dryRun,
    );

  let results: AdjustmentsResult[] = [];
  const firstRows = new Map<string, number>();
  for (const batch of batches) {
    const result = await sendBatch(batch, true);
    errors.push(...rowErrorsOf(batch, result, firstRows));
    results.push(result);
  }
  throwIfBad(errors);

  if (!flags.dryRun) {
    results = [];
    try {
      for (const batch of batches) results.push(await sendBatch(batch, false));
    } catch (error) {
      throw new Error(`${reasonOf(error)}; some rows may be stored (${REPEAT_HINT})`);
    }
  }
  await print(`${summaryOf(results, flags)}\n`);
  printWarning(results[0]);
}

async function readRows(
  path: string,
  flags: AdjustFlags,
): Promise<{ readonly rows: Row[]; readonly errors: RowError[] }> {
  const { readCsvFile } = await import('../import/csv-file.ts');
  const file = await readCsvFile(path, { columns: COLUMNS, maxRows: MAX_ROWS });
  for (const warning of file.warnings) printError(`warning: ${warning}`);
  skipUnknownColumns(file);

  const defaults: Fields = flags;
  for (const column of ['client', 'units', 'id', 'reason'] as const) {
    if (file.columns.includes(column) || defaults[column] !== undefined) continue;
    const flag = column === 'client' ? '' : `, or give --${column} for all rows`;
    throw new Error(`the file has no column ${column} (add it${flag})`);
  }

  const rows: Row[] = [];
  const errors = [...file.errors];
  for (const { number, cells } of file.rows) {
    const values = COLUMNS.map((column) => [column, cells[column] || defaults[column]]);
    const adjustment = adjustmentOf(Object.fromEntries(values) as Fields);
    if ('cause' in adjustment)
      errors.push({ number, message: `${adjustment.column} ${adjustment.cause}` });
    else rows.push({ number, adjustment });
  }
  return { rows, errors };
}

/**
 * Warns of each unknown column, such as one with remarks.
 * @throws Error if it may be meant as `period`. That column is optional, so the units would be
 *   billed in the current period
 */
function skipUnknownColumns({ columns, unknownColumns }: CsvFile<Column>): void {
  for (const { name, description } of unknownColumns) {
    const resemblesPeriod = /perio/i.test(name) || suggest(name, ['period']) !== undefined;
    if (resemblesPeriod && !columns.includes('period')) {
      throw new Error(`${description} is unknown (rename it to period, or delete it)`);
    }
    printError(`warning: ${description} is ignored, because its name is unknown`);
  }
}

/** Keeps the rows of a client together, so that a dry run sees the additions before its credit. */
function batchesOf(rows: readonly Row[]): Row[][] {
  const batches: Row[][] = [];
  for (const ofClient of Map.groupBy(rows, (row) => row.adjustment.client).values()) {
    for (const page of pagesOf(ofClient, ROWS_PER_REQUEST)) {
      const last = batches.at(-1);
      if (last !== undefined && last.length + page.length <= ROWS_PER_REQUEST) last.push(...page);
      else batches.push([...page]);
    }
  }
  return batches;
}

/**
 * Returns the refusals of a dry run. A row that repeats the ID and the key of another row is an
 * error even with the same units, because two members of a team would be billed as one.
 *
 * @param firstRows the number of the first row of each key and ID so far, which this call extends
 */
function rowErrorsOf(
  batch: readonly Row[],
  { adjustments, errors }: AdjustmentsResult,
  firstRows: Map<string, number>,
): RowError[] {
  const refusals = new Map(errors.map((error) => [error.index, error]));
  const outcomes = adjustments.values();
  return batch.flatMap(({ number }, index) => {
    const refusal = refusals.get(index);
    if (refusal !== undefined) {
      const client = refusal.key === undefined ? '' : `${refusal.key}: `;
      return { number, message: client + messageOf(refusal) };
    }

    const outcome = outcomes.next().value;
    const name = `${outcome?.key} ${outcome?.id}`;
    const first = firstRows.get(name);
    if (first === undefined) firstRows.set(name, number);
    const hint = 'add up their units in one row, or give each row an ID of its own';
    const message = `${outcome?.key}: row ${first} has the same ID for this client (${hint})`;
    return first === undefined ? [] : { number, message };
  });
}

function throwIfBad(errors: readonly RowError[]): void {
  if (errors.length === 0) return;

  for (const { number, message } of errors.toSorted((a, b) => a.number - b.number)) {
    printError(`row ${number}: ${message}`);
  }
  const count = plural(errors.length, 'row is', 'rows are');
  throw new Error(`nothing was adjusted, because ${count} invalid`);
}

function summaryOf(results: readonly AdjustmentsResult[], { dryRun }: AdjustFlags): string {
  const all = results.flatMap(({ adjustments }) => adjustments);
  const added = all.filter(({ isNew }) => isNew);
  const sum = added.reduce((total, { units }) => total + units, 0);
  const amount = formatUnits(sum, results[0]?.currency !== undefined);
  const count = plural(added.length, 'adjustment');
  const known = all.length - added.length;
  const repeats = known === 0 ? '' : `; ${known} had been stored before`;
  return `${dryRun ? 'would store' : 'stored'} ${count}, with ${amount} in total${repeats}`;
}

/** Checks what can be checked without the instance. */
function adjustmentOf(fields: Fields): RequestedAdjustment | FieldError {
  // A file cannot keep the white space around a value, and its ID must match the same flag.
  const client = withoutNotes(fields.client ?? '');
  const units = fields.units?.trim() ?? '';
  const id = fields.id?.trim() ?? '';
  const reason = fields.reason?.trim() ?? '';
  const { period } = fields;

  const texts = { client, id, reason };
  for (const column of ['client', 'id', 'reason'] as const) {
    const { length } = texts[column];
    const max = MAX_LENGTHS[column];
    if (length === 0) return { column, cause: 'is missing (each adjustment needs one)' };
    if (length > max) return { column, cause: `is too long (use at most ${max} characters)` };
  }
  if (units === '') return { column: 'units', cause: `is missing (${UNITS_HINT})` };
  // The caller puts the name of the column or the flag before the cause.
  const reading = readUnits(units, '');
  if ('error' in reading) {
    return { column: 'units', cause: withHint(reading.error.message.trim(), reading.error.hint) };
  }
  if (period === undefined) return { ...texts, units };
  if (isPeriod(period)) return { ...texts, units, period };
  return { column: 'period', cause: `is invalid (${PERIOD_HINT})` };
}

async function send(
  admin: AdminListener,
  limit: string,
  adjustments: readonly RequestedAdjustment[],
  dryRun: boolean,
): Promise<AdjustmentsResult> {
  const body = { adjustments, dryRun };
  const options = { method: 'POST', body, field: 'errors', timeoutMs: USAGE_TIMEOUT_MS } as const;
  return (await callAdmin(admin, `${usagePath(limit)}/adjustments`, options)) as AdjustmentsResult;
}

function messageOf({ detail, hint }: AdjustmentsResult['errors'][number]): string {
  return hint === undefined ? detail : `${detail} (${hint})`;
}
