/** Splits the target of a request into authority, path and query (RFC 9112, 3.2). */
import { percentEncoder } from '../base/text/percent-encoding.ts';

/** A parsed request target (RFC 9112, 3.2). */
export interface Target {
  /** From an absolute-form target. Overrides the Host field. */
  readonly authority: string | undefined;
  /** Begins with `/`, or is `*` (only for OPTIONS). */
  readonly path: string;
  /** With its question mark; '' if missing. Only bytes outside ASCII are escaped. */
  readonly query: string;
}

/** Captures the authority of a target in absolute-form, and what follows it. */
const ABSOLUTE_FORM = /^https?:\/\/([^/?]*)(.*)/is;

/** The path segment `.` or `..`, also with escaped dots. */
const DOT_SEGMENT = /\/(?:\.|%2e){1,2}(?:\/|$)/i;

const HIGH_BYTE = /[\x80-\xff]/;
const escapeHighBytes = percentEncoder(HIGH_BYTE);
/** Matches a run of bytes. A query from a log or the library can also have other characters. */
const BYTES = /[\0-\xff]+/g;

/**
 * Parses the origin-form, the absolute-form with http or https, and `*` for OPTIONS. Returns
 * undefined for any other target.
 */
export function parseTarget(method: string, text: string): Target | undefined {
  if (text.startsWith('/')) return splitAtQuery(undefined, text);
  if (text === '*') {
    return method === 'OPTIONS' ? { authority: undefined, path: '*', query: '' } : undefined;
  }

  const [, authority, rest] = ABSOLUTE_FORM.exec(text) ?? [];
  if (rest === undefined) return undefined;
  if (rest === '') return { authority, path: method === 'OPTIONS' ? '*' : '/', query: '' };
  return splitAtQuery(authority, rest.startsWith('/') ? rest : `/${rest}`);
}

/**
 * Returns the reason for a 400 if the path has a dot segment. It is for entry points that cannot
 * rewrite the path: limits would read the resolved path, and the application the received one.
 */
export function dotSegmentProblem({ path }: Target): string | undefined {
  if (!DOT_SEGMENT.test(path)) return undefined;
  return (
    'The path has the segment "." or "..", which only some servers resolve. ' +
    'Send the resolved path.'
  );
}

/**
 * The path of a target that is not valid, for the log: without user information, host and query, as
 * far as possible.
 */
export function loggedPath(target: string): string {
  return target.replace(/[?#].*/, '').replace(/^(?:[a-z]+:\/\/[^/]*|[^/]*@)/i, '');
}

function splitAtQuery(authority: string | undefined, rest: string): Target | undefined {
  const mark = rest.indexOf('?');
  const received = mark === -1 ? '' : rest.slice(mark);
  // Some clients send what users type. Escaped like the path, `é` and `%C3%A9` are one key.
  const query = HIGH_BYTE.test(received)
    ? received.replace(BYTES, (bytes) => escapeHighBytes(Buffer.from(bytes, 'latin1')))
    : received;
  // Requests must not contain fragments (RFC 9110, 4.2.5). An upstream that removes one would see
  // another query.
  if (query.includes('#')) return undefined;
  return { authority, path: mark === -1 ? rest : rest.slice(0, mark), query };
}
