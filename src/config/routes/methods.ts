/** Reads the request methods of routes and conditions. */
import { isForwardable, KNOWN_METHODS } from '../../base/network/http.ts';
import { suggest } from '../../base/text/suggest.ts';
import type { ParseResult } from '../parse-result.ts';

/** The words with which other products match every method. */
const EVERY_METHOD: ReadonlySet<string> = new Set(['ALL', 'ANY']);

/**
 * Accepts unknown methods, too, unless they look like a misspelling of a known method. Errors call
 * the value `shown`.
 */
export function readMethod(value: string, shown: string): ParseResult<string> {
  const method = value.toUpperCase();
  if (KNOWN_METHODS.has(method)) return { value: method };

  const invalid = (hint: string): ParseResult<string> => ({
    error: { code: 'bad-method', message: `${shown} is not a request method`, hint },
  });
  if (EVERY_METHOD.has(method)) return invalid('remove method to match every method');

  const near = suggest(method, KNOWN_METHODS);
  if (near !== undefined) return invalid(`did you mean "${near}"?`);
  if (isForwardable(method)) return { value: method };
  return invalid('use GET, POST, PUT, PATCH, DELETE, HEAD, OPTIONS, …');
}
