/** Writes CSV (RFC 4180) that is safe to open in a spreadsheet. */

/**
 * Matches where a spreadsheet could begin a formula (OWASP, "CSV Injection"). Some programs skip
 * white space, accept full-width signs, or split cells at a semicolon despite the quotes.
 */
const FORMULA_START = /^(?=[\t\r\n]|\s*[=+\-@＝＋－＠])|(?<=;)(?=[ "]*[=+\-@])/g;

/** Returns one line. Text that could be a formula gets an apostrophe in front. */
export function csvLine(cells: readonly (string | number)[]): string {
  return `${cells.map(csvCell).join(',')}\r\n`;
}

function csvCell(value: string | number): string {
  const text = typeof value === 'number' ? String(value) : value.replace(FORMULA_START, "'");
  return `"${text.replaceAll('"', '""')}"`;
}
