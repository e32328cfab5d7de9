/**
 * Reads a table as a spreadsheet saves it: UTF-8 with or without a byte order mark, with commas,
 * semicolons or tabs, with a title or empty rows, and with its columns in any order and case.
 * Cells can contain API keys, so no error repeats a cell below the header.
 */
import { createReadStream } from 'node:fs';
import type { Options } from 'csv-parse/sync';
import { CsvError, parse } from 'csv-parse/sync';
import { withoutFormulaGuard } from '../../admin/csv.ts';
import { reasonOf } from '../../base/errors.ts';

const DELIMITERS = [',', ';', '\t'];
/** The header must be among this many rows at the top of the file. */
const HEADER_SEARCH_ROWS = 20;
/** A command may run in the container of an instance, whose memory it then shares. */
const MAX_FILE_MIB = 32;
const MIB = 1024 * 1024;
/** Matches a short name without digits. */
const PLAIN_NAME = /^[\p{L} _.()-]{1,24}$/u;
/** Matches the words of `revoked_at`, `isActive` or `STATUS`. */
const WORD = /\p{Lu}?\p{Ll}+|\p{Lu}+|\p{Lo}+/gu;
/** Random letters form more words than a name, or longer words. */
const MAX_WORDS = 3;
const MAX_WORD_LENGTH = 12;
const SAVE_AS_CSV = 'in the spreadsheet, save it as "CSV UTF-8"';

const SYNTAX: Options = {
  record_delimiter: ['\r\n', '\n', '\r'],
  relax_column_count: true,
  skip_empty_lines: true,
  trim: true,
};

/** What a command expects of its file. */
export interface CsvFormat<Column extends string> {
  /** All columns that a file may have. The caller checks that the required ones are present. */
  readonly columns: readonly Column[];
  /** The columns in which an apostrophe in front of `=`, `+`, `-` or `@` belongs to the value. */
  readonly literalColumns?: readonly Column[];
  /** The names of columns that are not read, in any usual spelling. They may be in `columns`. */
  readonly ignoredColumns?: readonly string[];
  readonly maxRows: number;
  /** What to do about a file with more rows. */
  readonly maxRowsHint?: string;
}

/** A row below the header that is not empty. */
export interface CsvRow<Column extends string> {
  /** The number that a spreadsheet shows next to the row. The first row of the file is 1. */
  readonly number: number;
  /** The cells, without white space around them. Only a column that the file lacks is missing. */
  readonly cells: Readonly<Partial<Record<Column, string>>>;
}

/** Why a row cannot be used. */
export interface RowError {
  readonly number: number;
  /** The cause, followed by the fix in parentheses. */
  readonly message: string;
}

/** A column that the format neither reads nor ignores. */
export interface UnknownColumn {
  /** The cell in the header. It may be an API key, so messages use `description`. */
  readonly name: string;
  /** Such as `column 3 ("status")`, or only `column 3` if the name may be an API key. */
  readonly description: string;
}

/** The content of a file. */
export interface CsvFile<Column extends string> {
  /** The columns that the file has. */
  readonly columns: readonly Column[];
  /** The unknown columns that have a value in any of `rows`. The caller decides about them. */
  readonly unknownColumns: readonly UnknownColumn[];
  readonly rows: readonly CsvRow<Column>[];
  /** The rows whose cells do not fit the header. They are not in `rows`. */
  readonly errors: readonly RowError[];
  /** What the user should know, such as that a title was skipped. */
  readonly warnings: readonly string[];
}

/** A row before its cells have names. */
interface RawRow {
  readonly number: number;
  readonly cells: readonly string[];
}

/** The row with the names of the columns. */
interface Header extends RawRow {
  readonly delimiter: string;
}

/**
 * Reads a file, or standard input if the path is `-`.
 * @throws Error with a message of one line if the file as a whole cannot be used
 */
export async function readCsvFile<Column extends string>(
  path: string,
  format: CsvFormat<Column>,
): Promise<CsvFile<Column>> {
  return parseCsvFile(await readBytes(path), format);
}

/** Like {@link readCsvFile}, for the bytes of a file. */
export function parseCsvFile<Column extends string>(
  bytes: Uint8Array,
  format: CsvFormat<Column>,
): CsvFile<Column> {
  const text = decode(bytes);
  const header = findHeader(text, format.columns);
  const ignored = new Set(format.ignoredColumns?.map(plainNameOf));
  const names = header.cells.map((name) => (ignored.has(plainNameOf(name)) ? '' : name));
  const columns = columnsOf({ ...header, cells: names }, format.columns);
  const plainNames = new Set(header.cells.filter(isFilled).map(plainNameOf));

  const rows: CsvRow<Column>[] = [];
  const errors: RowError[] = [];
  const warnings: string[] = [];
  const filledPositions = new Set<number>();
  forEachRow(text, { delimiter: header.delimiter }, (row) => {
    const { number } = row;
    if (number < header.number) warnings.push(skipTitle(row, header));
    if (number <= header.number) return;

    if (rows.length + errors.length === format.maxRows) throw tooManyRows(format);
    const message = whyRowDoesNotFit(row, header, plainNames);
    if (message !== undefined) {
      errors.push({ number, message });
      return;
    }

    rows.push({ number, cells: namedCells(row, columns, format) });
    for (const [i, cell] of row.cells.entries()) if (isFilled(cell)) filledPositions.add(i);
  });

  const unknownColumns = names.flatMap((name, i) => {
    const isUnknown = isFilled(name) && columns[i] === undefined;
    return isUnknown && filledPositions.has(i) ? unknownColumn(name.trim(), i) : [];
  });
  const knownColumns = columns.filter((column) => column !== undefined);
  return { columns: knownColumns, unknownColumns, rows, errors, warnings };
}

async function readBytes(path: string): Promise<Buffer> {
  const pieces: Buffer[] = [];
  let size = 0;
  try {
    for await (const piece of path === '-' ? process.stdin : createReadStream(path)) {
      size += piece.length;
      if (size > MAX_FILE_MIB * MIB) break;
      pieces.push(piece);
    }
  } catch (error) {
    throw new Error(`cannot read the file: ${reasonOf(error)}`, { cause: error });
  }
  if (size <= MAX_FILE_MIB * MIB) return Buffer.concat(pieces);
  throw new Error(`the file is larger than ${MAX_FILE_MIB} MiB (split it into several files)`);
}

function decode(bytes: Uint8Array): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw new Error(`the file is not text in the encoding UTF-8 (${SAVE_AS_CSV})`);
  }
}

/**
 * Calls `visit` for each row that is not empty.
 * @throws Error if a quotation mark is misplaced, because the rows after it are then unknown
 */
function forEachRow(text: string, options: Options, visit: (row: RawRow) => void): void {
  let parsed = 0;
  try {
    parse(text, {
      ...SYNTAX,
      ...options,
      on_record(cells: string[], { empty_lines }) {
        parsed++;
        if (cells.some(isFilled)) visit({ number: parsed + empty_lines, cells });
        return null;
      },
    });
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;

    // The parser's message quotes the cell.
    throw new Error(
      `row ${parsed + Number(error['empty_lines']) + 1} has a misplaced or unclosed quotation ` +
        'mark (put the whole cell in quotation marks, and double those inside it)',
    );
  }
}

function isFilled(cell: string): boolean {
  return cell.trim() !== '';
}

/** Returns the row and the delimiter that give the most known names of columns. */
function findHeader(text: string, known: readonly string[]): Header {
  let header: Header | undefined;
  let mostNames = 0;
  for (const delimiter of DELIMITERS) {
    // With the wrong delimiter, quotation marks are in the middle of cells.
    const lenient = { relax_quotes: true, skip_records_with_error: true, trim: false };
    forEachRow(firstLinesOf(text), { ...lenient, delimiter }, (row) => {
      const names = row.cells.filter((cell) => columnNamed(cell, known) !== undefined).length;
      if (names <= mostNames) return;
      mostNames = names;
      header = { ...row, delimiter };
    });
  }
  if (header !== undefined) return header;

  if (!isFilled(text)) {
    throw new Error('the file is empty (for standard input, kubectl exec and docker exec need -i)');
  }
  throw new Error(
    `the file has no header (its first row must name the columns, out of ${known.join(', ')}, ` +
      `with commas, semicolons or tabs between them; ${SAVE_AS_CSV})`,
  );
}

function firstLinesOf(text: string): string {
  return text.split(/\r\n|\n|\r/, HEADER_SEARCH_ROWS).join('\n');
}

/** Finds a column under any usual spelling, such as `First Day` or `first_day` for `firstDay`. */
function columnNamed<Column extends string>(
  name: string,
  known: readonly Column[],
): Column | undefined {
  const plain = plainNameOf(name);
  return known.find((column) => column.toLowerCase() === plain);
}

function plainNameOf(name: string): string {
  return name.replaceAll(/[\s"_-]/g, '').toLowerCase();
}

/**
 * Returns the column at each position, or `undefined` where the header has no known name.
 * @throws Error if a name is repeated
 */
function columnsOf<Column extends string>(
  { number, cells }: Header,
  known: readonly Column[],
): (Column | undefined)[] {
  const columns = cells.map((cell) => columnNamed(cell, known));
  const repeated = columns.find((column, i) => column !== undefined && columns.indexOf(column) < i);
  if (repeated === undefined) return columns;
  throw new Error(`the header in row ${number} has the column ${repeated} twice (delete one)`);
}

/** In a table whose rows and columns are swapped, the header consists of keys. */
function unknownColumn(name: string, position: number): UnknownColumn {
  const column = `column ${position + 1}`;
  return { name, description: mayBeKey(name) ? column : `${column} ("${name}")` };
}

function mayBeKey(name: string): boolean {
  if (!PLAIN_NAME.test(name)) return true;

  const words = name.match(WORD) ?? [];
  return words.length > MAX_WORDS || words.some((word) => word.length > MAX_WORD_LENGTH);
}

/**
 * Returns the warning about a row above the header.
 * @throws Error if the row may be data, as in a table that was sorted together with its header
 */
function skipTitle({ number, cells }: RawRow, header: Header): string {
  const isTitle = cells.filter(isFilled).length === 1 && header.cells.filter(isFilled).length > 1;
  if (isTitle) return `row ${number} is skipped as a title, because it is above the header`;

  throw new Error(
    `row ${number} is above the header, which is in row ${header.number} ` +
      '(delete the title, or move the header to the top)',
  );
}

function tooManyRows({ maxRows, maxRowsHint }: CsvFormat<string>): Error {
  const hint = maxRowsHint ?? 'split it into several files';
  return new Error(`the file has more than ${maxRows.toLocaleString('en')} rows (${hint})`);
}

/** @param plainNames the header's names, in the form of {@link plainNameOf} */
function whyRowDoesNotFit(
  { cells }: RawRow,
  { cells: names }: Header,
  plainNames: ReadonlySet<string>,
): string | undefined {
  // The header of an appended file can have another case and order.
  const isName = (cell: string): boolean => plainNames.has(plainNameOf(cell));
  if (cells.filter(isFilled).every(isName)) {
    return 'it repeats the header (delete it, and check the order of the columns below it)';
  }

  const needed = names.findLastIndex(isFilled) + 1;
  if (cells.length < needed) {
    return (
      `it has only ${cells.length} of the header's ${needed} cells ` +
      '(add the missing cells, even if they are empty, or delete the row)'
    );
  }

  const stray = cells.findIndex((cell, i) => isFilled(cell) && !isFilled(names[i] ?? ''));
  if (stray === -1) return undefined;
  return (
    `cell ${stray + 1} has a value, but no name in the header ` +
    '(name its column, or put quotation marks around a cell that contains the delimiter)'
  );
}

function namedCells<Column extends string>(
  { cells }: RawRow,
  columns: readonly (Column | undefined)[],
  { literalColumns = [] }: CsvFormat<Column>,
): Partial<Record<Column, string>> {
  const named: Partial<Record<Column, string>> = {};
  for (const [i, cell] of cells.entries()) {
    const column = columns[i];
    if (column === undefined) continue;
    named[column] = (literalColumns.includes(column) ? cell : withoutFormulaGuard(cell)).trim();
  }
  return named;
}
