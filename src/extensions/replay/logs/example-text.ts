/** Makes a part of a log safe to show as an example, in a terminal or in JSON. */
import { printable } from '../../../base/text/printable.ts';

/** Matches the beginning of a query: a question mark, or the name of its field in a JSON log. */
const QUERY_START = /\?|"(?:args|query_string|query)"/;

/**
 * Shortens a string to `maxLength` characters, and replaces its control characters, which can
 * change a terminal. The result ends where a query begins, because queries may be secret. Nothing
 * after the query is kept: in an invalid line, a query can contain spaces and quotation marks.
 */
export function exampleText(text: string, maxLength: number): string {
  const query = QUERY_START.exec(text);
  const end = Math.min(maxLength, query === null ? text.length : query.index + query[0].length);
  return printable(text.slice(0, end)) + (end < text.length ? '…' : '');
}
