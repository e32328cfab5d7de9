/**
 * Changes a request so that its response has a whole body that Sluice can read. If a limit finds
 * the cost in that body, a client could otherwise let the server do the work, and hide the cost:
 * with HEAD, with a range that ends before the cost, with a condition that leads to a 304, or by
 * accepting only a compression for which Sluice has no decoder.
 *
 * Nothing is refused, because a whole and uncompressed response is a valid answer to all of these
 * requests. Fields that hide nothing keep their spelling, because a signature may cover them.
 */
import { nameAt, valueAt } from '../../base/network/flat-fields.ts';
import { isReadAs, METHOD_OVERRIDES } from '../../http/http-syntax.ts';
import { isReadableCoding } from '../../limiter/costs/decompressor.ts';

/** With GET and HEAD, these fields ask for a 304. With other methods, they guard a change. */
const CACHE_CONDITIONS = ['if-none-match', 'if-modified-since'];

/** The parts of a request that select the form of its response. */
export interface ResponseSelection {
  readonly method: string;
  /** Names and values alternate. */
  readonly fields: readonly string[];
}

/** Returns the method and the header fields that the upstream gets. */
export function askForReadableResponse({ method, fields }: ResponseSelection): ResponseSelection {
  const sentMethod = method === 'HEAD' ? 'GET' : method;
  const sentFields: string[] = [];
  for (let i = 0; i < fields.length; i += 2) {
    const name = nameAt(fields, i);
    const value = sentValue(name, valueAt(fields, i), sentMethod);
    if (value !== undefined) sentFields.push(name, value);
  }
  return { method: sentMethod, fields: sentFields };
}

/** Returns the value of a field for the upstream, or `undefined` if the field is removed. */
function sentValue(name: string, value: string, method: string): string | undefined {
  const isName = (known: string): boolean => isReadAs(name, known);

  if (isName('accept-encoding')) return readableCodings(value);
  // A range of other units, such as `items=0-9`, selects a page of a list, which is a whole body.
  if (isName('range')) return /bytes/i.test(value) ? undefined : value;
  if (method === 'GET' && CACHE_CONDITIONS.some(isName)) return undefined;
  return METHOD_OVERRIDES.some(isName) ? value.replace(/\bHEAD\b/gi, 'GET') : value;
}

/** Removes the codings that Sluice cannot read from the value of Accept-Encoding. */
function readableCodings(accepted: string): string {
  const entries = accepted.split(',').map((entry) => entry.trim());
  const readable = entries.filter((entry) => isReadableCoding(codingOf(entry)));
  if (readable.length === entries.length) return accepted;

  // An entry for `identity` may forbid it, which would leave the server without any choice.
  const compressions = readable.filter((entry) => codingOf(entry) !== 'identity');
  return compressions.length === 0 ? 'identity' : compressions.join(', ');
}

/** Returns the name in an entry such as `gzip;q=0.8`, in lower case. */
function codingOf(entry: string): string {
  const [coding = ''] = entry.split(';', 1);
  return coding.trimEnd().toLowerCase();
}
