/** Changes flat lists of header fields, in which names and values alternate. */

import { nameAt, valueAt } from '../../base/network/flat-fields.ts';
import type { HeaderChanges } from '../../config/config.ts';
import { isReadAs } from '../../http/http-syntax.ts';

/** Fields about a body that no longer hold if Sluice has changed it. */
export const ABOUT_BODY: ReadonlySet<string> = new Set([
  'content-length',
  'content-md5',
  'content-digest',
  'digest',
  'etag',
  'accept-encoding',
]);

/**
 * Applies the `requestHeaders` or `responseHeaders` of a route. Also removes other spellings of the
 * names, such as X_User, because clients could otherwise forge a header that the application reads
 * as X-User.
 */
export function changedFields(fields: string[], changes: HeaderChanges | undefined): string[] {
  if (changes === undefined) return fields;
  // A configuration is frozen, and V8 has no fast path for the methods of frozen arrays.
  const names = [...changes.names];
  const out: string[] = [];
  for (let i = 0; i < fields.length; i += 2) {
    const name = nameAt(fields, i);
    if (!isReadAsAny(name, names)) out.push(name, valueAt(fields, i));
  }
  for (const text of changes.set) out.push(text);
  return out;
}

function isReadAsAny(given: string, names: readonly string[]): boolean {
  for (const name of names) if (isReadAs(given, name)) return true;
  return false;
}
