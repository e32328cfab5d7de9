/** What the parsers of single values return. */
import type { ErrorDescription } from './config-errors.ts';

/** The result of parsing a value: the value, or an error. Messages never contain credentials. */
export type ParseResult<T> = { readonly value: T } | { readonly error: ErrorDescription };

/** Returns the result for a value that is refused. */
export function invalid(
  code: string,
  message: string,
  hint?: string,
): { readonly error: ErrorDescription } {
  return { error: { code, message, hint } };
}
