/**
 * The patterns of a configuration: hosts and paths of routes, and keys of overrides. Validates and
 * compares them. `PatternIndex` finds the routes that match a request.
 */

import { posix } from 'node:path';
import { MULTIBYTE_CHARACTER } from './percent-decoding.ts';

/** Why a pattern is invalid, and how to fix it. */
export interface PatternError {
  readonly message: string;
  readonly hint: string;
}

/** The longest name that DNS allows (RFC 1035, 2.3.4). */
const MAX_HOST_LENGTH = 253;
const SLASH = '/'.charCodeAt(0);
const LABEL = /^[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?$/;

/**
 * A host pattern is `api.example.com` (that host), `*.example.com` (one or more labels before it,
 * never the bare domain), or an IPv6 literal in brackets. Compared without case and without port.
 */
export function hostPatternError(pattern: string): PatternError | undefined {
  const hint = 'use api.example.com, or *.example.com for all its subdomains';
  const text = pattern.toLowerCase();
  if (text === '*' || text === '*.')
    return { message: 'matches any host', hint: 'remove host to match any host' };
  if (text === '_')
    return { message: 'does not stand for any host', hint: 'remove host to match any host' };
  if (/^\[[0-9a-f:.]+\]$/.test(text)) return undefined;

  if (text.includes('://')) return { message: 'has a scheme', hint };
  if (text.includes('/')) return { message: 'has a path', hint: 'set path instead' };
  if (/:\d*$/.test(text)) return { message: 'has a port', hint: 'remove the port; it is ignored' };
  if (text.endsWith('.')) return { message: 'ends in a dot', hint: 'remove the dot' };

  const labels = (text.startsWith('*.') ? text.slice(2) : text).split('.');
  if (text.length > MAX_HOST_LENGTH || !labels.every((label) => LABEL.test(label))) {
    return { message: 'is not a host pattern', hint };
  }
  return undefined;
}

/** A segment of a path pattern that matches any text except an empty one. */
export const ANY_SEGMENT = /(?<=\/)\{[\w-]*\}(?=\/|$)/g;

/**
 * Parts of patterns in other products: `:id`, `<id>`, `[id]`, `{id:int}`, and regular expressions.
 * The last character of a match is the one that has a meaning there.
 */
export const FOREIGN_SYNTAX = /\/:|[<>[\]\\^|{}]|\.\+|\$$/;
/** In the path of a route, a `*` before the end is foreign, too. */
const FOREIGN = new RegExp(`\\*|${FOREIGN_SYNTAX.source}`);
/** Matches what separates paths that were meant as a list: `/a, /b`, `/a /b` or `*.css,*.js`. */
export const PATH_LIST = /,\s|[,\s](?:\/|\*\.)/;
const LIST_HINT = 'use a list of paths, such as [/login, /signup]';
/** Captures the name in `:name`, `{name:int}`, `<int:name>` and `[name]`. */
const FOREIGN_PARAMETER = /^(?::|\{|<(?:\w+:)?|\[(?=\w+\]))([a-z][\w-]*)/i;

/**
 * Splits a path pattern into its text and its end: `/v1/*` into `/v1` and `/*`, `/v1*` into `/v1`
 * and `*`.
 */
export function splitPattern(pattern: string): readonly [text: string, end: string] {
  if (pattern.endsWith('/*')) return [pattern.slice(0, -'/*'.length), '/*'];
  return pattern.endsWith('*') ? [pattern.slice(0, -'*'.length), '*'] : [pattern, ''];
}

/**
 * A path pattern is `/health` (that path), `/v1/*` (`/v1` and everything below it) or `/v1*`
 * (everything that starts with this text, such as `/v10`). `{id}` stands for any segment. It is
 * compared with normalized paths, and must be normalized too. Otherwise equal patterns could differ
 * in their spelling.
 */
export function pathPatternError(pattern: string): PatternError | undefined {
  if (!pattern.startsWith('/')) return { message: 'must start with /', hint: hintFor(pattern) };
  if (PATH_LIST.test(pattern)) {
    const hint = `${LIST_HINT}; within one path, write %2C for a comma`;
    return { message: 'has several paths', hint };
  }
  // `.*` is probably a regular expression.
  if (FOREIGN.test(pattern.replace(ANY_SEGMENT, '').replace(/(?<!\.)\*$/, '')))
    return { message: 'has an unsupported pattern', hint: hintFor(pattern) };

  const path = pattern.replace(/\*$/, '');
  if (/[?#]/.test(path))
    return { message: 'has a query or fragment', hint: 'remove it; only the path is compared' };
  // biome-ignore lint/suspicious/noControlCharactersInRegex: request targets cannot hold them
  if (/[\u0000-\u0020"`\u007f-\u{10ffff}]/u.test(path)) {
    return {
      message: 'has a character that must be percent-encoded',
      hint: `use ${percentEncode(path)}`,
    };
  }
  if (/%(?![0-9A-Fa-f]{2})/.test(path))
    return { message: 'has a % without two hexadecimal digits', hint: 'use %25 for a %' };

  const normal = normalize(path) + pattern.slice(path.length);
  return normal === pattern ? undefined : { message: 'is not normalized', hint: `use ${normal}` };
}

/** Names the pattern that was probably meant by a pattern in the syntax of another product. */
function hintFor(pattern: string): string {
  // A placeholder in place of the alternatives would match far more paths.
  if (pattern.includes('|')) return LIST_HINT;

  const path = pattern.replace(/^[~^=][^/]*|\$$/g, '').replaceAll('[^/]', '.');
  const segments = path.replace(/^\//, '').split('/');
  const translated = segments.map((segment, i) => {
    if (!FOREIGN.test(`/${segment}`) || /^\{[\w-]+\}$/.test(segment)) return segment;
    if (i === segments.length - 1 && /\*|\.{3}/.test(segment))
      return segment.replace(/^([\w-]+)\.?\*$|.+/, '$1*');

    const name = FOREIGN_PARAMETER.exec(segment)?.[1] ?? 'id';
    return `{${name}}`;
  });

  const meant = `/${translated.join('/')}`;
  const isValid = meant !== pattern && pathPatternError(meant) === undefined;
  return `use ${isValid ? meant : '/exact, /prefix/* or /users/{id}'}`;
}

/**
 * How an upstream compares paths. `loose`: like frameworks that ignore case, trailing slashes and
 * `;parameters`.
 */
export type PathMode = 'loose' | 'exact';

/** The canonical form of all normalized paths that are equal in loose mode. */
export function loosePath(path: string): string {
  let loose = path;
  if (loose.includes(';')) loose = loose.replace(/;[^/]*/g, '').replace(/\/{2,}/g, '/');
  if (loose.includes('%')) loose = loose.replace(ESCAPED_UNICODE, lowerCaseEscapes);
  return looseAscii(loose);
}

/** {@link loosePath} for a path without `;`, in which no escape stands for a capital letter. */
export function looseAscii(path: string): string {
  let end = path.length;
  while (end > 1 && path.charCodeAt(end - 1) === SLASH) end--;
  return path.slice(0, end).toLowerCase();
}

/** {@link loosePath} for a pattern. */
export function loosePattern(pattern: string): string {
  const [text, end] = splitPattern(pattern);
  const loose = loosePath(text);
  return loose === '/' && end !== '' ? end : loose + end;
}

const HIGH_BYTE = '%[89A-F][0-9A-F]';
/**
 * Matches a whole run of escapes outside ASCII, if it is valid UTF-8. The lookbehind allows only
 * one attempt for each run, so the time is linear.
 */
const ESCAPED_UNICODE = new RegExp(
  `(?<!${HIGH_BYTE})(?:${MULTIBYTE_CHARACTER})+(?!${HIGH_BYTE})`,
  'gi',
);

/** `%C3%89` (É) becomes `%C3%A9` (é). The escapes must be valid UTF-8. */
function lowerCaseEscapes(escapes: string): string {
  return encodeURIComponent(decodeURIComponent(escapes).toLowerCase());
}

/**
 * Compiles a pattern in which `*` matches any number of characters. Matching takes linear time: it
 * searches each literal piece once, from left to right, and never backtracks.
 */
export function compileGlob(pattern: string): (text: string) => boolean {
  return compileGlobPieces(pattern.split('*'));
}

/** Compiles a glob from the literal pieces around its wildcards. A piece can contain `*`. */
export function compileGlobPieces(pieces: readonly string[]): (text: string) => boolean {
  const [first = '', ...rest] = pieces;
  const last = rest.pop();
  if (last === undefined) return (text) => text === first;

  const middle = rest.filter((piece) => piece !== '');
  const fixed = first.length + last.length;
  return (text) => {
    if (text.length < fixed || !text.startsWith(first) || !text.endsWith(last)) return false;

    let from = first.length;
    const end = text.length - last.length;
    for (const piece of middle) {
      const at = text.indexOf(piece, from);
      if (at === -1 || at + piece.length > end) return false;
      from = at + piece.length;
    }
    return true;
  };
}

/**
 * Whether `outer` matches every key that `inner` matches. Only a `*` of `outer` can match a `*` of
 * `inner`, so `inner` can be matched like text.
 */
export function globCovers(outer: string, inner: string): boolean {
  return compileGlob(outer)(inner.replace(/\*+/g, '*'));
}

const UNRESERVED = /[A-Za-z0-9._~-]/;

function normalize(path: string): string {
  const decoded = path.replace(/%([0-9A-Fa-f]{2})/g, (triplet, hex: string) => {
    const char = String.fromCharCode(Number.parseInt(hex, 16));
    return UNRESERVED.test(char) ? char : triplet;
  });
  // A dot segment at the end leaves its slash (RFC 3986, 5.2.4).
  return posix.normalize(decoded.replace(/\/\.{1,2}$/, '$&/'));
}

function percentEncode(path: string): string {
  try {
    return encodeURI(path);
  } catch {
    return 'percent-encoding';
  }
}
