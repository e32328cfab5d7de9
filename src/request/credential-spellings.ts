/**
 * Normalizes the credentials that limits use as keys. Server frameworks accept different spellings
 * of the same header, cookie or parameter, and without normalization each spelling would have its
 * own quota. Sluice does not know the framework behind it, so an ambiguous request gets a 400 or
 * loses the field. Only routes whose limits depend on such a field pay for the check.
 */

import { isUtf8 } from 'node:buffer';
import { nameAt, valueAt } from '../base/network/flat-fields.ts';
import { withMultibyteDecoded } from '../base/text/percent-decoding.ts';
import { percentEncoder } from '../base/text/percent-encoding.ts';
import type { CredentialNames } from '../http/credential-names.ts';
import { isReadAs } from '../http/http-syntax.ts';
import { rememberedLast } from './remembered.ts';

const INVISIBLE = /[\s\p{Cc}\p{Cf}]/u;
const SPACE = 0x20;
const DELETE = 0x7f;

/**
 * The trimmed value of a header field. For `Authorization`, also normalizes the scheme and the
 * spaces after it.
 */
export function headerValue(lowerName: string, value: string): string {
  const text = trimmed(fieldText(value));
  if (lowerName !== 'authorization') return text;
  const space = text.search(/\s/);
  if (space === -1) return text;

  const scheme = text.charAt(0).toUpperCase() + text.slice(1, space).toLowerCase();
  return `${scheme} ${text.slice(space).trimStart()}`;
}

/** A cookie that some server finds in a Cookie field. Its parts are decoded at most once. */
export class Cookie {
  /** The name as it was sent, without white space around it. */
  readonly name: string;
  /** Whether `=` follows the name. */
  readonly hasValue: boolean;
  readonly #pieces: readonly string[];
  readonly #index: number;
  #value: string | undefined = undefined;
  #decodedName: string | undefined = undefined;
  #bareName: string | undefined = undefined;

  /** Creates the cookie at `index` in the result of {@link splitCookies}. */
  constructor(pieces: readonly string[], index: number) {
    const text = nameAt(pieces, index);
    const equals = text.indexOf('=');
    this.hasValue = equals !== -1;
    this.name = (this.hasValue ? text.slice(0, equals) : text).trim();
    this.#pieces = pieces;
    this.#index = index;
  }

  /** The normalized value. */
  get value(): string {
    this.#value ??= this.hasValue ? cookieValueAt(this.#pieces, this.#index) : '';
    return this.#value;
  }

  /** Returns whether a server could read this cookie as `name`. */
  isReadAs(name: string): boolean {
    // No reading lengthens a name, so thousands of short names need no decoding.
    if (this.name.length < name.length) return false;

    this.#decodedName ??= percentDecoded(this.name);
    this.#bareName ??= bareName(this.name);
    return isReadAs(this.#decodedName, name) || isReadAs(this.#bareName, name);
  }
}

/** Returns the cookies of all Cookie fields in a flat list. All limits share the result. */
export const cookiesIn = rememberedLast((fields: readonly string[]): readonly Cookie[] => {
  const cookies: Cookie[] = [];
  for (let field = 0; field < fields.length; field += 2) {
    if (!isCookieField(nameAt(fields, field))) continue;
    const pieces = splitCookies(valueAt(fields, field));
    for (let i = 0; i < pieces.length; i += 2) {
      if (pieces[i] !== '') cookies.push(new Cookie(pieces, i));
    }
  }
  return cookies;
});

/** Matches the escapes of spaces, control characters and bytes outside ASCII. */
const ESCAPED_BLANKS = /%(?:20|[0189a-f][\da-f])/gi;

/** Returns the normalized value of the cookie at `index` in the result of {@link splitCookies}. */
function cookieValueAt(pieces: readonly string[], index: number): string {
  const cookie = nameAt(pieces, index);
  const value = cookie.slice(cookie.indexOf('=') + 1);

  // A value that contains `=` after a space or a quotation mark looks like the next cookie, as in
  // `sid= YWJj=`.
  const [separator = ';', nextCookie = ''] = pieces.slice(index + 1, index + 3);
  if (/[;,]/.test(separator)) return cookieValue(value);

  const joined = cookieValue(value + separator + nextCookie);
  if (!/[!-~]/.test(value)) return joined;

  // Some bytes of the space may be escaped. They leave no trace at the start of the joined value.
  const isEscapedSpace = !/[!-~]/.test(value.replace(ESCAPED_BLANKS, '')) && /^[!-~]/.test(joined);
  return isEscapedSpace ? joined : cookieValue(value);
}

/** A value in quotes, or up to a space: Python's http.cookies ignores what follows. */
const COOKIE_VALUE = /^(?:"(?:[^"\\]|\\.)*"(?![^ \t])|[^ \t]*)/;
/** Captures the octal code or the character behind a backslash. */
const BACKSLASH_ESCAPE = /\\(?:([0-3][0-7]{2})|(.))/g;

/**
 * Returns the value of a cookie without quotes, backslash escapes (Python) and percent-encoding
 * (Node.js, PHP, Ruby).
 */
export function cookieValue(value: string): string {
  const [text = ''] = COOKIE_VALUE.exec(trimmed(cookieText(value))) ?? [];
  const isQuoted = text.length > 1 && text.startsWith('"') && text.endsWith('"');
  return trimmed(percentDecoded(isQuoted ? withoutBackslashes(text.slice(1, -1)) : text));
}

const NON_ASCII_BYTE = /[\x80-\xff]/;
const ESCAPED_NON_ASCII_BYTE = /%[89a-f][\da-f]/i;
const OTHER_PERCENT_SIGNS = /%(?![89a-f][\da-f])/gi;
const escapeNonAscii = percentEncoder(NON_ASCII_BYTE);

/**
 * Like {@link fieldText}, but also decodes characters of which only some bytes are escaped. Servers
 * that unescape bytes find a no-break space in 0xC2 followed by `%A0`.
 */
function cookieText(value: string): string {
  const isMixed = NON_ASCII_BYTE.test(value) && ESCAPED_NON_ASCII_BYTE.test(value);
  if (!isMixed || /[^\0-\xff]/.test(value)) return fieldText(value);

  // The other escapes must survive this step, because `%22` and `%20` do not delimit the value.
  const bytes = Buffer.from(value.replace(OTHER_PERCENT_SIGNS, '%25'), 'latin1');
  return percentDecoded(escapeNonAscii(bytes));
}

function withoutBackslashes(text: string): string {
  return text.replace(BACKSLASH_ESCAPE, (_all, octal: string | undefined, character: string) =>
    octal === undefined ? character : String.fromCharCode(Number.parseInt(octal, 8)),
  );
}

/**
 * Decodes a field value, which is Latin-1 text, if its bytes are UTF-8: some frameworks remove
 * spaces from the result.
 */
function fieldText(value: string): string {
  if (!/[^\0-\x7f]/.test(value) || /[^\0-\xff]/.test(value)) return value;
  const bytes = Buffer.from(value, 'latin1');
  return isUtf8(bytes) ? bytes.toString() : value;
}

/** Decodes a name or value of a query string (`application/x-www-form-urlencoded`). */
export function parameterText(text: string): string {
  return percentDecoded(text.includes('+') ? text.replaceAll('+', ' ') : text);
}

/**
 * Removes surrounding whitespace and invisible characters, as some frameworks do (Laravel, Python's
 * `strip`).
 */
export function trimmed(text: string): string {
  let start = 0;
  let end = text.length;
  while (start < end && isInvisible(text.charCodeAt(start))) start++;
  while (end > start && isInvisible(text.charCodeAt(end - 1))) end--;
  return text.slice(start, end);
}

function isInvisible(code: number): boolean {
  return code <= SPACE || (code >= DELETE && INVISIBLE.test(String.fromCharCode(code)));
}

/**
 * Decodes percent-encoding, and `%u0061` (ASP.NET). A byte that is not a part of a UTF-8 character
 * is read as Latin-1, so an invalid byte does not change how its neighbors are read. Keeps invalid
 * escapes.
 */
function percentDecoded(encoded: string): string {
  if (!encoded.includes('%')) return encoded;

  // `unescape` is much faster than a callback for each escape, but knows `%u` only in lower case.
  return unescape(withMultibyteDecoded(encoded).replace(/%U(?=[\da-fA-F]{4})/g, '%u'));
}

/**
 * The first header field that a server could read as one of `names` (lower case), although it has
 * another name.
 */
export function otherSpelling(
  fields: readonly string[],
  names: readonly string[],
): string | undefined {
  for (let i = 0; i < fields.length; i += 2) {
    const field = nameAt(fields, i);
    for (const name of names) {
      if (isReadAs(field, name) && !names.includes(field.toLowerCase())) return field;
    }
  }
  return undefined;
}

/**
 * The fields to forward, flat, without those that a server could mistake for a credential. Of
 * several cookies with the same name, only the first is kept, because limits use that one.
 */
export function withoutOtherSpellings(
  fields: readonly string[],
  { headers, cookies }: CredentialNames,
): readonly string[] {
  if (cookies.length === 0 && otherSpelling(fields, headers) === undefined) return fields;
  const out: string[] = [];
  const seen = new Set<string>();
  for (let i = 0; i < fields.length; i += 2) {
    const name = nameAt(fields, i);
    const value = valueAt(fields, i);
    if (otherSpelling([name], headers) !== undefined) continue;
    const isCookie = cookies.length > 0 && isCookieField(name);
    const kept = isCookie ? firstCookies(value, cookies, seen) : value;
    if (!isCookie || kept !== '') out.push(name, kept);
  }
  return out;
}

/** Whether a field is `Cookie`. Comparing the length first spares most names the conversion. */
function isCookieField(name: string): boolean {
  return name.length === 'cookie'.length && name.toLowerCase() === 'cookie';
}

/**
 * Separates cookies. ASP.NET Core also splits at a comma and finds `name=` after any character that
 * is invalid in a value; Python's http.cookies (aiohttp, Bottle) after a space. A name contains
 * no separator, so the lookahead reads each name only once.
 */
const COOKIE_END = /(;\s?|,|(?:[^!-~]|(?<!=)"|\\)(?=[^\0- =;,"\\\x7f-\uffff]+[^!-~]*=))/;
const NOT_IN_NAMES = /[^\w!#$%&'*+.^`|~-]+/;

/**
 * Splits a Cookie field into a list in which cookies and separators alternate. The limits and the
 * forwarded field share the result.
 */
const splitCookies = rememberedLast((value: string): readonly string[] => value.split(COOKIE_END));

/** Returns the last word of a cookie's name: servers ignore different characters around it. */
function bareName(given: string): string {
  if (!NOT_IN_NAMES.test(given)) return given;
  return given.split(NOT_IN_NAMES).findLast((part) => part !== '') ?? '';
}

/**
 * Returns a Cookie field without the repetitions and other spellings of the cookies in `names`.
 * `seen` collects the cookies that were kept, because a request can have several such fields.
 */
function firstCookies(value: string, names: readonly string[], seen: Set<string>): string {
  const pieces = splitCookies(value);
  let kept = '';
  for (let i = 0; i < pieces.length; i += 2) {
    const cookie = new Cookie(pieces, i);
    if (names.some((name) => cookie.isReadAs(name))) {
      if (!cookie.hasValue || !names.includes(cookie.name) || seen.has(cookie.name)) continue;
      seen.add(cookie.name);
    }
    const text = nameAt(pieces, i);
    kept += kept === '' ? text : `${pieces[i - 1]}${text}`;
  }
  return kept;
}
