/**
 * Turns the cells of one row into the entries of an import. Spreadsheets change values that look
 * like numbers, dates or formulas, so this is also where such damage is refused.
 */

import type { CustomerEntry, TeamEntry } from '../../accounts/import/import-entries.ts';
import { CUSTOMER_FIELDS, MAX_IMPORTED_KEY_LENGTH } from '../../accounts/import/import-entries.ts';
import { FORMULA, MISSING_VALUE } from '../../config/mistakes/missing-values.ts';
import {
  INVISIBLE,
  SCIENTIFIC,
  SERIAL_DATE,
  TOTAL,
} from '../../config/mistakes/spreadsheet-damage.ts';
import type { CsvRow } from './csv-file.ts';

/** The columns that name a customer. */
export const NAME_COLUMNS = ['key', 'sha256', 'id'] as const;
/** The columns for the record of the customer's team, with the fields that they set. */
export const TEAM_COLUMNS = {
  teamLabel: 'label',
  teamPlan: 'plan',
  teamFirstDay: 'firstDay',
} as const;
/** All columns of a file of customers. */
export const COLUMNS = [
  ...NAME_COLUMNS,
  ...CUSTOMER_FIELDS,
  'teamLabel',
  'teamPlan',
  'teamFirstDay',
] as const;

/** A column of a file of customers. */
export type Column = (typeof COLUMNS)[number];
/** The cells of one row. */
export type Cells = CsvRow<Column>['cells'];

const MAX_TEXT_LENGTH = 500;
const LAST_DAY_OF_MONTH = 31;
const MONTHS = 12;

const AS_TEXT = 'load the original data again, with this column formatted as text';

/** Matches a small number in the formats of a spreadsheet, such as `17`, `17,00` or `1.7E+01`. */
const FORMATTED_NUMBER = /^\d\d?(?:[.,]\d\d?|(?:[.,]\d+)?E\+?\d+)?$/i;
const YEAR_FIRST = /^(\d{4})[-/.](\d\d?)[-/.](\d\d?)$/;
const YEAR_LAST = /^(\d\d?)[-/.](\d\d?)[-/.](\d{4})$/;
/** Captures the date, the hour and minute, the seconds, and the zone. */
const DATE_TIME = /^(\S+?)[T ](\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?(Z|UTC|[+-]\d\d(?::?\d\d)?)?$/i;
const DATE_FORMAT_HINT = 'give the column the date format yyyy-mm-dd, as in 2030-01-31';
const DATE_HINT = 'write a date as 2030-01-31, or a time as 2030-01-31T18:00:00Z';

/** Why a cell cannot be used. The message has the fix in parentheses, and never has a key. */
export class CellError extends Error {}

/**
 * Returns the customer of a row. An empty cell removes its field.
 * @throws CellError
 */
export function customerOf(cells: Cells): CustomerEntry {
  const entry: Partial<Record<Column, string | number | null>> = {};
  for (const column of NAME_COLUMNS) {
    if (cells[column]) entry[column] = readName(column, cells[column]);
  }
  for (const column of CUSTOMER_FIELDS) {
    const cell = cells[column];
    if (cell !== undefined) entry[column] = cell === '' ? null : readField(column, cell);
  }
  return entry as CustomerEntry;
}

/**
 * Returns what a row says about its team, or `undefined` if it says nothing. An empty cell keeps
 * its field, because people fill these columns only in the first row of a team.
 *
 * @throws CellError
 */
export function teamOf(cells: Cells): TeamEntry | undefined {
  const fields = Object.entries(TEAM_COLUMNS).flatMap(([name, field]) => {
    const column = name as Column;
    return cells[column] ? [[field, readField(column, cells[column])]] : [];
  });
  if (fields.length === 0) return undefined;

  if (cells.team) return { name: cells.team, ...Object.fromEntries(fields) };
  throw new CellError('it describes a team, but names none (fill in the column team)');
}

function readName(column: Column, cell: string): string {
  refuseDamage(column, cell);
  if (MISSING_VALUE.test(cell)) {
    throw new CellError(`the ${column} stands for a missing value (fill it in, or delete the row)`);
  }
  if (TOTAL.test(cell)) throw new CellError('it is a total, and not a customer (delete the row)');
  if (INVISIBLE.test(cell)) {
    throw new CellError(`the ${column} has a line break or an invisible character (remove it)`);
  }
  return checkLength(column, cell, MAX_IMPORTED_KEY_LENGTH);
}

function readField(column: Column, cell: string): string | number {
  if (column === 'expires') return readTime(cell);
  if (column === 'firstDay' || column === 'teamFirstDay') return readDay(column, cell);

  // Different teams would get one name, and share its quota.
  if (column === 'team') refuseDamage(column, cell);
  return checkLength(column, cell, MAX_TEXT_LENGTH);
}

function refuseDamage(column: Column, cell: string): void {
  if (SCIENTIFIC.test(cell)) {
    throw new CellError(
      `the spreadsheet has turned the ${column} into a number in scientific notation, ` +
        `which has lost digits (${AS_TEXT})`,
    );
  }
  if (FORMULA.test(cell)) {
    throw new CellError(`the ${column} is a formula, or the error of a formula (${AS_TEXT})`);
  }
}

function checkLength(column: Column, cell: string, maxLength: number): string {
  if (cell.length <= maxLength || Array.from(cell).length <= maxLength) return cell;
  throw new CellError(`the ${column} has more than ${maxLength} characters (shorten it)`);
}

function readDay(column: Column, cell: string): number {
  const day = FORMATTED_NUMBER.test(cell) ? Number(cell.replace(',', '.')) : Number.NaN;
  if (Number.isInteger(day) && day >= 1 && day <= LAST_DAY_OF_MONTH) return day;
  throw new CellError(
    `${column} is not a day of the month (use a whole number from 1 to ${LAST_DAY_OF_MONTH})`,
  );
}

/** Returns a time in RFC 3339. A date alone stands for 00:00 UTC, as in `--expires`. */
function readTime(cell: string): string {
  const [, date, minutes, seconds = ':00', zone] = DATE_TIME.exec(cell) ?? [];
  if (date === undefined) return `${readDate(cell)}T00:00:00Z`;

  const day = readDate(date);
  const isDateAlone = zone === undefined && /^[0:.]+$/.test(minutes + seconds);
  if (zone === undefined && !isDateAlone) {
    throw new CellError(`expires is ${cell}, which has no time zone (${DATE_HINT})`);
  }

  const time = `${day}T${minutes}${seconds}${offsetOf(zone ?? 'Z')}`;
  if (!Number.isNaN(Date.parse(time)) && !minutes?.startsWith('24')) return time;
  throw new CellError(`expires is ${cell}, but there is no such time (${DATE_HINT})`);
}

function offsetOf(zone: string): string {
  const [, hours, minutes = '00'] = /^([+-]\d\d):?(\d\d)?$/.exec(zone) ?? [];
  return hours === undefined ? 'Z' : `${hours}:${minutes}`;
}

/** Returns a date as `2030-01-31`. It may end with its year if only one reading is possible. */
function readDate(text: string): string {
  const yearFirst = YEAR_FIRST.exec(text);
  if (yearFirst !== null) {
    return existingDate(text, Number(yearFirst[1]), Number(yearFirst[2]), Number(yearFirst[3]));
  }

  const yearLast = YEAR_LAST.exec(text);
  if (yearLast === null) {
    const cause = SERIAL_DATE.test(text) ? 'a plain number, and not' : 'in an unknown format for';
    throw new CellError(`expires is ${cause} a date (${DATE_FORMAT_HINT})`);
  }

  const numbers = [Number(yearLast[1]), Number(yearLast[2])];
  const month = Math.min(...numbers);
  const day = Math.max(...numbers);
  if (day > MONTHS || day === month) return existingDate(text, Number(yearLast[3]), month, day);
  throw new CellError(
    `expires is ${text}, which is ambiguous, because either number can be the month ` +
      `(${DATE_FORMAT_HINT})`,
  );
}

function existingDate(text: string, year: number, month: number, day: number): string {
  const date = new Date(Date.UTC(year, month - 1, day));
  const exists = date.getUTCFullYear() === year && date.getUTCMonth() === month - 1;
  if (exists) return date.toISOString().slice(0, 'YYYY-MM-DD'.length);
  throw new CellError(`expires is ${text}, but there is no such day (${DATE_HINT})`);
}
