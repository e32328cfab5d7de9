/** Writes a usage list as JSON or CSV, a page at a time. */
import { csvLine } from '../../admin/csv.ts';
import { printableJson } from '../../base/text/printable.ts';
import type { UsageList } from './usage-list.ts';
import type { UsageRow } from './usage-schema.ts';

type Column = keyof UsageRow | 'formerLimits';

/** The columns that every CSV begins with. */
const FIRST_COLUMNS = [
  'key',
  'label',
  'units',
  'from',
  'to',
  'incompleteSince',
  'estimatedUnits',
  'estimatedRequests',
] as const;

/** Yields the JSON. If the list fails, the text is not valid JSON. */
export async function* asJson(list: UsageList): AsyncGenerator<string> {
  yield '{"usage":[';
  let separator = '';
  for await (const rows of list.pages()) {
    yield separator + rows.map((row) => printableJson(row)).join(',');
    separator = ',';
  }

  const { formerLimits } = list;
  const rest = JSON.stringify({ ...list.gap, ...(formerLimits.length > 0 && { formerLimits }) });
  yield rest === '{}' ? ']}' : `],${rest.slice(1)}`;
}

/**
 * Yields the CSV. If a loss has left no row that could show it, a row without a key does.
 *
 * Each part but the last ends inside a quoted cell, because an HTTP/1.0 proxy hides that a response
 * was aborted. A list that fails is therefore not valid CSV.
 */
export async function* asCsv(list: UsageList): AsyncGenerator<string> {
  const columns = columnsOf(list);
  const formerLimits = list.formerLimits.join(' ');
  const lineOf = (row: UsageRow): string =>
    csvLine(
      columns.map((column) => (column === 'formerLimits' ? formerLimits : (row[column] ?? ''))),
    );

  let unsent = `${columns.join(',')}\r\n`;
  let hasRows = false;
  let isLossShown = false;
  for await (const rows of list.pages()) {
    hasRows = true;
    isLossShown ||= rows.some((row) => row.incompleteSince !== undefined);
    const text = unsent + rows.map(lineOf).join('');
    const closingQuote = text.lastIndexOf('"');
    unsent = text.slice(closingQuote);
    yield text.slice(0, closingQuote);
  }

  const hidesLoss = list.gap.incompleteSince !== undefined && !isLossShown;
  const hidesFormerLimits = formerLimits !== '' && !hasRows;
  yield hidesLoss || hidesFormerLimits ? unsent + lineOf(list.rowWithoutKey()) : unsent;
}

/** New columns come last, for programs that read by position. */
function columnsOf({ isMoney, grouping, formerLimits }: UsageList): Column[] {
  const columns: Column[] = [...FIRST_COLUMNS];
  if (isMoney) columns.push('amount', 'estimatedAmount', 'currency');
  if (grouping === 'key') columns.push('quota', 'percentUsed');
  else columns.push(grouping);
  if (grouping === 'customer') columns.push('customerLabel');
  columns.push('incompleteUntil');
  if (formerLimits.length > 0) columns.push('formerLimits');
  columns.push('adjustedUnits');
  return columns;
}
