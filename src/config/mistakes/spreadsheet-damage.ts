/** Recognizes what a spreadsheet leaves in a cell in place of the original value. */

/** Matches a number as a spreadsheet shortens it, such as `1.23E+15`. */
export const SCIENTIFIC = /^-?\d+(?:[.,]\d+)?E[+-]\d+$/i;
/** Matches the first cell of a row with sums, which would become a key that anybody can guess. */
export const TOTAL = /^(?:(?:grand |sub)?totals?|sum|count):?$/i;
/** Matches a line break, an invisible character, or the remains of a wrong encoding. */
export const INVISIBLE = /[\p{Cc}\p{Cf}\ufffd]/u;
/** Matches a date that has lost its format, and shows the days since 1900. */
export const SERIAL_DATE = /^\d{5}(?:[.,]\d+)?$/;
