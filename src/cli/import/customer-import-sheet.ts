/** The customers and teams of a file, and what is wrong with its rows. */
import type { CustomerEntry, TeamEntry } from '../../accounts/import/import-entries.ts';
import { CUSTOMER_FIELDS, HEX_DIGEST } from '../../accounts/import/import-entries.ts';
import { lookAlikeWarning, lookOfTeam } from '../../config/mistakes/team-look.ts';
import type { CsvFile, CsvFormat, CsvRow, UnknownColumn } from './csv-file.ts';
import type { Cells, Column } from './customer-import-cells.ts';
import {
  CellError,
  COLUMNS,
  customerOf,
  NAME_COLUMNS,
  TEAM_COLUMNS,
  teamOf,
} from './customer-import-cells.ts';
import type { RowName, RowWarning } from './customer-import-messages.ts';
import { groupWarnings } from './customer-import-messages.ts';

/** The largest number of customers with which Sluice is tested. */
const SUPPORTED_CUSTOMERS = 100_000;
/** Matches a key that a spreadsheet may have treated as a number. */
const NUMBER = /^\d+$/;

const HASH_WARNING =
  'a sha256 matches no request if it has a salt (try one real key before you move the traffic)';
const NUMERIC_KEY_WARNING =
  'the key has only digits (compare it with the original, because spreadsheets drop leading ' +
  'zeros and round after 15 digits)';
const HASH_AS_KEY_WARNING =
  'the key looks like a SHA-256, but clients must send exactly this value ' +
  '(if it is the hash of the real key, move it to the column sha256)';

/** The format of a file of customers. */
export const CUSTOMER_FORMAT: CsvFormat<Column> = {
  columns: COLUMNS,
  literalColumns: ['key'],
  maxRows: SUPPORTED_CUSTOMERS,
  maxRowsHint: 'Sluice supports at most that many customers',
};

/** An entry, with the row that it comes from. The row of a team is the first that describes it. */
export interface SheetEntry<Entry> {
  readonly row: RowName;
  readonly entry: Entry;
}

/** A row that prevents the import. */
export interface BadRow extends RowName {
  readonly message: string;
}

/** A team whose fields may come from several rows. */
interface SheetTeam {
  readonly row: RowName;
  entry: TeamEntry;
  /** The first row that has stated each field. */
  readonly statedIn: Partial<Record<keyof TeamEntry, RowName>>;
}

/** Collects the entries of a file. It finds the errors that need no instance. */
export class CustomerSheet {
  readonly customers: SheetEntry<CustomerEntry>[] = [];
  readonly warnings: string[];
  readonly #teams = new Map<string, SheetTeam>();
  readonly #badRows = new Map<number, BadRow>();
  /** The first row of each customer, by its ID. */
  readonly #firstRows = new Map<string, SheetEntry<CustomerEntry>>();

  /** @throws Error if the file has no column that names a customer, or has unknown columns */
  constructor({ columns, unknownColumns, rows, errors, warnings }: CsvFile<Column>) {
    if (!NAME_COLUMNS.some((column) => columns.includes(column))) {
      throw new Error(
        'the header has no column key, sha256 or id (key is only for the exact value that ' +
          'clients send, sha256 for its SHA-256, and id for an ID from sluice customer list)',
      );
    }
    refuseUnknownColumns(unknownColumns);

    // The cells of these rows may have moved, so their label may be a key.
    for (const { number, message } of errors) this.reject({ number }, message);
    for (const row of rows) this.#add(row);
    const hasHashes = rows.some(({ cells }) => cells.sha256 && !cells.key);
    this.warnings = [
      ...warnings,
      ...(hasHashes ? [HASH_WARNING] : []),
      ...groupWarnings([...rows.flatMap(keyWarnings), ...teamWarnings(rows)]),
    ];
  }

  get teams(): SheetEntry<TeamEntry>[] {
    return [...this.#teams.values()];
  }

  /** The bad rows in the order of the file, each with its first error. */
  get badRows(): BadRow[] {
    return [...this.#badRows.values()].sort((a, b) => a.number - b.number);
  }

  /** Notes that a row is bad. */
  reject(row: RowName, message: string): void {
    if (!this.#badRows.has(row.number)) this.#badRows.set(row.number, { ...row, message });
  }

  /**
   * Notes the ID of a row, which only an instance can compute. Returns false if an earlier row has
   * the same ID, and rejects both rows if they differ.
   */
  identify(customer: SheetEntry<CustomerEntry>, client: string): boolean {
    const first = this.#firstRows.get(client);
    if (first === undefined) {
      this.#firstRows.set(client, customer);
      return true;
    }

    const field = CUSTOMER_FIELDS.find((each) => first.entry[each] !== customer.entry[each]);
    if (field !== undefined) {
      const difference = `has the same key, but another ${field} (keep only one of the rows)`;
      this.#rejectBoth(first.row, customer.row, difference);
    }
    return false;
  }

  #add(csvRow: CsvRow<Column>): void {
    const { cells } = csvRow;
    const row = rowNameOf(csvRow);
    try {
      this.customers.push({ row, entry: customerOf(cells) });
      const team = teamOf(cells);
      if (team !== undefined) this.#addTeam(row, team);
    } catch (error) {
      if (!(error instanceof CellError)) throw error;
      this.reject(row, error.message);
    }
  }

  #addTeam(row: RowName, stated: TeamEntry): void {
    const team = this.#teams.get(stated.name) ?? { row, entry: stated, statedIn: {} };
    this.#teams.set(stated.name, team);

    for (const [column, field] of Object.entries(TEAM_COLUMNS)) {
      if (stated[field] === undefined) continue;

      team.statedIn[field] ??= row;
      team.entry = { [field]: stated[field], ...team.entry };
      if (team.entry[field] === stated[field]) continue;

      const difference = `has the same team, but another ${column} (give the team one value)`;
      this.#rejectBoth(team.statedIn[field], row, difference);
    }
  }

  #rejectBoth(first: RowName, second: RowName, difference: string): void {
    this.reject(first, `row ${second.number} ${difference}`);
    this.reject(second, `row ${first.number} ${difference}`);
  }
}

/**
 * Another system may mark its revoked keys in a column of any name, such as `enabled` or `status`.
 * Only the operator knows whether a column matters.
 */
function refuseUnknownColumns(columns: readonly UnknownColumn[]): void {
  if (columns.length === 0) return;

  const listed = columns.map(({ description }) => description).join(', ');
  throw new Error(
    `nothing was imported, because Sluice does not know ${listed}; whatever such a column ` +
      'contains, all rows will become active (delete the rows of disabled keys, and then pass ' +
      '--ignore-column NAME for each column; if a column holds a field such as plan or expires, ' +
      "give it that field's name)",
  );
}

function rowNameOf({ number, cells }: CsvRow<Column>): RowName {
  return { number, label: safeLabelOf(cells) };
}

/** Some people label a customer with its key. If the key has a space, the two may be swapped. */
function safeLabelOf({ label, key }: Cells): string | undefined {
  if (!label || !key) return label || undefined;

  const maySwap = /\s/.test(key) && !/\s/.test(label);
  return maySwap || label.includes(key) ? undefined : label;
}

/** These are not errors, because real keys can have the same forms. */
function keyWarnings(row: CsvRow<Column>): RowWarning[] {
  const { key = '' } = row.cells;
  if (NUMBER.test(key)) return [{ row: rowNameOf(row), message: NUMERIC_KEY_WARNING }];
  if (HEX_DIGEST.test(key)) return [{ row: rowNameOf(row), message: HASH_AS_KEY_WARNING }];
  return [];
}

/**
 * Names that only look alike are different teams. They are not errors, because generated names can
 * differ only in case. The instance finds such pairs too, but only within one batch.
 */
function teamWarnings(rows: readonly CsvRow<Column>[]): RowWarning[] {
  const firstNames = new Map<string, string>();
  const warnings = new Map<string, RowWarning>();
  for (const row of rows) {
    const { team } = row.cells;
    if (!team) continue;

    const look = lookOfTeam(team);
    const first = firstNames.get(look) ?? team;
    firstNames.set(look, first);
    if (first === team || warnings.has(team)) continue;

    warnings.set(team, { row: rowNameOf(row), message: lookAlikeWarning(team, first) });
  }
  return [...warnings.values()];
}
