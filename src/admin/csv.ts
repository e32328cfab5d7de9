/** Writes CSV (RFC 4180) that is safe to open in a spreadsheet, and to print in a terminal. */

/**
 * Matches where a spreadsheet could begin a formula (OWASP, "CSV Injection"). Some programs skip
 * white space, accept full-width signs, or split cells at a semicolon despite the quotes. Text that
 * already has apostrophes there gets another one, so that a reader can always remove the first.
 */
const FORMULA_START = /^(?='*(?:[\t\r\n]|\s*[=+\-@＝＋－＠]))|(?<=;)(?='*[ "]*[=+\-@])/g;
/** Matches the apostrophes that were inserted at {@link FORMULA_START}. */
const FORMULA_GUARD = /^'(?='*(?:[\t\r\n]|\s*[=+\-@＝＋－＠]))|(?<=;)'(?='*[ "]*[=+\-@])/g;
/** Matches a credit in dollars. It is not a formula, and a spreadsheet must add it. */
const NEGATIVE_AMOUNT = /^-\d+\.\d{6}$/;
/** Matches the control characters that are neither tabs nor line breaks. */
const TERMINAL_CONTROLS = /[^\P{Cc}\t\r\n]/gu;

/** Returns one line. Text that could be a formula gets an apostrophe in front. */
export function csvLine(cells: readonly (string | number)[]): string {
  return `${cells.map(csvCell).join(',')}\r\n`;
}

/** Removes the apostrophes that {@link csvLine} adds to a cell. */
export function withoutFormulaGuard(cell: string): string {
  return cell.replace(FORMULA_GUARD, '');
}

/** Returns what a reader that trims cells gets back, if {@link csvLine} has written this text. */
export function textAfterRoundTrip(text: string): string {
  return withoutControls(text).toWellFormed().trim();
}

function csvCell(value: string | number): string {
  if (typeof value === 'number' || NEGATIVE_AMOUNT.test(value)) return `"${value}"`;
  return `"${withoutControls(value).replace(FORMULA_START, "'").replaceAll('"', '""')}"`;
}

function withoutControls(text: string): string {
  return text.replace(TERMINAL_CONTROLS, '\ufffd');
}
