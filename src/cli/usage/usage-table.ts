/** Shows a usage list as a table. */
import { formatMoney } from '../../base/money.ts';
import { formatTable } from '../../base/text/table.ts';
import type { UsageRow } from '../../extensions/usage/usage-schema.ts';

const CELLS: Readonly<Record<string, (row: UsageRow) => string>> = {
  KEY: (row) => row.key,
  LABEL: (row) => row.label,
  MODEL: (row) => row.model ?? '',
  DAY: (row) => row.day ?? '',
  PLAN: (row) => row.plan ?? '',
  CUSTOMER: (row) => row.customer ?? '',
  'CUSTOMER LABEL': (row) => row.customerLabel ?? '',
  UNITS: (row) => amountOf(row, row.units),
  ADJUSTED: (row) => amountOf(row, row.adjustedUnits || undefined),
  ESTIMATED: (row) => amountOf(row, row.estimatedUnits || undefined),
  QUOTA: (row) => amountOf(row, row.quota),
  FROM: (row) => shortTime(row.from),
  TO: (row) => shortTime(row.to),
  INCOMPLETE: (row) => (row.incompleteSince === undefined ? '' : 'yes'),
};

const NOTE_ON_OTHER =
  '(other) has the adjustments, and the usage without a breakdown, such as that of unregistered ' +
  'clients.\n';

/**
 * Returns a table without the columns that no row needs. The key with the largest usage comes
 * first, and the rows of a key stay together, in their order.
 */
export function usageTable(rows: readonly UsageRow[]): string {
  if (rows.length === 0) return 'no usage in this period\n';

  const totals = Array.from(
    Map.groupBy(rows, ({ key, to }) => `${key} ${to}`),
    ([id, parts]) => ({ id, parts, units: parts.reduce((sum, { units }) => sum + units, 0) }),
  );
  totals.sort((a, b) => b.units - a.units || (a.id < b.id ? -1 : 1));

  const columns = Object.entries(CELLS).filter(([, cellOf]) => rows.some((row) => cellOf(row)));
  const table = formatTable(
    columns.map(([heading]) => heading),
    totals.flatMap(({ parts }) => parts).map((row) => columns.map(([, cellOf]) => cellOf(row))),
  );
  const hasOther = rows.some(({ day, plan, customer }) => (day ?? plan ?? customer) === '(other)');
  return hasOther ? `${table}\n${NOTE_ON_OTHER}` : table;
}

/** Returns a time in UTC without its milliseconds, and only the date if it is midnight. */
export function shortTime(time: string): string {
  return time.replace(/\.\d+Z$/, 'Z').replace('T00:00:00Z', '');
}

function amountOf({ currency }: UsageRow, units: number | undefined): string {
  if (units === undefined) return '';
  return currency === undefined ? String(units) : formatMoney(units);
}
