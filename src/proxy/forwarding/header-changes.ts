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
  const out: string[] = [];
  for (let i = 0; i < fields.length; i += 2) {
    const name = nameAt(fields, i);
    if (!changes.names.some((changed) => isReadAs(name, changed)))
      out.push(name, valueAt(fields, i));
  }
  out.push(...changes.set);
  return out;
}
