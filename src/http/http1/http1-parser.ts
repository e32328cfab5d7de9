/**
 * Parses the headers of HTTP/1.x requests and responses (RFC 9112). Rejects anything that two
 * parsers could read differently.
 */

import { isForwardable } from '../../core/http.ts';
import type { HttpError } from '../http-errors.ts';
import { HTTP_ERRORS } from '../http-errors.ts';
import type { BodyFraming, HttpVersion, RequestHead } from '../http-message.ts';
import { decimal, isTarget, listHas, TOKEN } from '../http-syntax.ts';

const MAX_METHOD = 32;

/** A parsed request header. */
export interface RequestText {
  readonly method: string;
  readonly target: string;
  /** 0 or 1. */
  readonly version: HttpVersion;
  /** Flat: name, value, name, value. */
  readonly fields: readonly string[];
}

/**
 * @param text Latin-1
 * @param at where the request line begins
 * @param end index of the empty line's CRLF CRLF
 */
export function parseRequest(text: string, at: number, end: number): RequestText | HttpError {
  const lineEnd = text.indexOf('\r\n', at);
  const methodEnd = text.indexOf(' ', at);
  const targetEnd = lineEnd - 9;
  const method = text.slice(at, methodEnd);
  if (methodEnd === -1 || methodEnd > targetEnd)
    return startError(text, at) ?? HTTP_ERRORS.malformed;
  if (!isForwardable(method)) return startError(text, at) ?? HTTP_ERRORS.malformed;
  const minor = text.charCodeAt(lineEnd - 1) - 48;
  if (!text.startsWith(' HTTP/', targetEnd) || text.charCodeAt(lineEnd - 2) !== 46)
    return HTTP_ERRORS.malformed;
  if (text.charCodeAt(lineEnd - 3) !== 49 || (minor !== 0 && minor !== 1))
    return versionError(text, lineEnd);
  const target = text.slice(methodEnd + 1, targetEnd);
  if (!isTarget(target)) return HTTP_ERRORS.malformed;
  const fields: string[] = [];
  if (lineEnd < end && !parseFields(text, lineEnd + 2, end, fields)) return HTTP_ERRORS.malformed;
  return {
    method,
    target,
    version: minor === 0 ? '1.0' : '1.1',
    fields,
  };
}

/**
 * Checks an incomplete header for errors, so that input that is not HTTP fails immediately instead
 * of after a timeout.
 */
export function startError(text: string, at: number): HttpError | undefined {
  if (text.length === at + 1 && text.charCodeAt(at) === 13) return undefined;
  let i = at;
  while (i < text.length && TOKEN[text.charCodeAt(i)] === 1) i++;
  if (i < text.length && (i === at || text.charCodeAt(i) !== 32)) return HTTP_ERRORS.malformed;
  if (i - at > MAX_METHOD) return HTTP_ERRORS.malformed;
  if (i < text.length && !isForwardable(text.slice(at, i))) return HTTP_ERRORS.method;
  for (; i < text.length; i++) {
    const c = text.charCodeAt(i);
    if (c >= 32 ? c === 127 : c !== 9 && c !== 13 && c !== 10) return HTTP_ERRORS.malformed;
    // Lines end in CRLF. Parsers disagree about whether a bare CR or LF ends a line.
    if (c === 10 && text.charCodeAt(i - 1) !== 13) return HTTP_ERRORS.malformed;
    if (c === 13 && i + 1 < text.length && text.charCodeAt(i + 1) !== 10)
      return HTTP_ERRORS.malformed;
  }
  return undefined;
}

function versionError(text: string, lineEnd: number): HttpError {
  return /^\d\.\d$/.test(text.slice(lineEnd - 3, lineEnd))
    ? HTTP_ERRORS.version
    : HTTP_ERRORS.malformed;
}

/**
 * The index of the request line. Skips empty lines, which some clients send after a request (RFC
 * 9112, 2.2).
 */
export function startOf(text: string): number {
  let start = 0;
  while (text.startsWith('\r\n', start)) start += 2;
  return start;
}

/**
 * How the end of the request body is determined (RFC 9112, 6). Anything that two parsers could read
 * differently is `malformed`: both Content-Length and Transfer-Encoding, several lengths, an
 * invalid Transfer-Encoding, or one in HTTP/1.0.
 */
export function requestFraming(head: RequestHead, version: HttpVersion): BodyFraming {
  const coding = head.transferEncoding;
  if (coding === undefined) {
    if (head.contentLength === undefined) return 'none';
    return head.contentLength < 0 ? 'malformed' : 'length';
  }
  if (head.contentLength !== undefined || version === '1.0') return 'malformed';
  if (coding === 'chunked' || coding.toLowerCase() === 'chunked') return 'chunked';
  // A valid list that ends in `chunked` contains codings that Sluice does not support: 501.
  // Otherwise the end is ambiguous: 400.
  const codings = coding.toLowerCase().split(',');
  const named = codings.every((part) => part.trim() !== '' && part.trim() !== 'identity');
  const last = codings.at(-1)?.trim() === 'chunked';
  return named && last && codings.filter((part) => part.trim() === 'chunked').length === 1
    ? 'unsupported'
    : 'malformed';
}

/**
 * Special values for the length of a response body: it is chunked, or ends when the connection is
 * closed.
 */
export const CHUNKED = -1;
export const UNTIL_CLOSE = -2;

export interface ResponseHeadText {
  readonly status: number;
  /** Flat: name, value, name, value. Values are trimmed. */
  readonly fields: string[];
  /**
   * Length of the body, CHUNKED or UNTIL_CLOSE. Derived from the fields alone, regardless of status
   * and method.
   */
  readonly length: number;
  /** Whether the connection may carry another request. */
  readonly keepAlive: boolean;
  /** Seconds for which the server keeps an idle connection, if specified. */
  readonly keepAliveSeconds: number | undefined;
  /** NTLM or Negotiate may authenticate the connection, so that it belongs to one client. */
  readonly isPersonal: boolean;
}

/**
 * Where the last field of a response header ends; -1 if the header is incomplete. Some servers end
 * all lines with LF. If only some do, it is the first of these, because the expected end may never
 * arrive.
 */
export function findResponseHeadEnd(text: string): number {
  if (/^[^\r\n]*\n/.test(text)) return text.search(/\n\r?\n/);
  const end = text.indexOf('\r\n\r\n');
  return end === -1 ? text.search(/(?<!\r)\n/) : end;
}

/**
 * @param received Latin-1, begins with the status line
 * @param headEnd see `findResponseHeadEnd`
 * @returns a string if a field is invalid or the framing ambiguous, with the reason; undefined if
 *   it is not HTTP/1.x
 */
export function parseResponseHead(
  received: string,
  headEnd: number,
): ResponseHeadText | string | undefined {
  const isBare = received.charCodeAt(headEnd) === 10;
  const text = isBare ? received.slice(0, headEnd + 2).replaceAll('\n', '\r\n') : received;
  const end = isBare ? text.length - 4 : headEnd;
  // If only some lines end with LF, an attacker may have added them to a value.
  if (isBare && received.slice(0, headEnd + 2).includes('\r'))
    return 'some lines end with CRLF, others with LF';
  const firstEnd = text.indexOf('\r\n');
  const status = parseStatusLine(text, firstEnd);
  if (status < 0) return undefined;
  const oldServer = text.charCodeAt(7) === 48;
  const fields: string[] = [];
  if (firstEnd < end && !parseFields(text, firstEnd + 2, end, fields))
    return invalidLine(text, fields);
  let length: number | undefined;
  let coding: string | undefined;
  let isRepeated = false;
  let isPersonal = false;
  let connection = '';
  let seconds: number | undefined;
  for (let i = 0; i < fields.length; i += 2) {
    const name = fields[i] ?? '';
    if (name.length === 14) {
      if (name.toLowerCase() === 'content-length')
        length = length === undefined ? decimal(fields[i + 1] ?? '') : -1;
    } else if (name.length === 17) {
      if (name.toLowerCase() === 'transfer-encoding') {
        const value = (fields[i + 1] ?? '').toLowerCase();
        // Applications that copy the header of another response repeat it. Like browsers, read one
        // layer of chunks.
        isRepeated = coding !== undefined;
        coding = coding === undefined || coding === value ? value : `${coding}, ${value}`;
      }
    } else if (name.length === 16) {
      if (name.toLowerCase() === 'www-authenticate')
        isPersonal ||= /\b(ntlm|negotiate)\b/i.test(fields[i + 1] ?? '');
    } else if (name.length === 10) {
      const lower = name.toLowerCase();
      if (lower === 'connection') connection += `,${fields[i + 1]}`;
      else if (lower === 'keep-alive') seconds = keepAliveSeconds(fields[i + 1] ?? '');
    }
  }
  if (length !== undefined && length < 0) return 'Content-Length is repeated or not a number';
  if (coding !== undefined && length !== undefined)
    return 'both Content-Length and Transfer-Encoding';
  if (coding !== undefined && (coding !== 'chunked' || oldServer))
    return `unsupported Transfer-Encoding: ${coding}`;
  const keepAlive =
    connection === ''
      ? !oldServer
      : !listHas(connection, 'close') && (!oldServer || listHas(connection, 'keep-alive'));
  return {
    status,
    fields,
    length: coding !== undefined ? CHUNKED : (length ?? UNTIL_CLOSE),
    keepAlive: keepAlive && !isRepeated && !isBare,
    keepAliveSeconds: seconds,
    isPersonal,
  };
}

/** Describes the line after the valid `fields`. Omits the value, which may be secret. */
function invalidLine(head: string, fields: readonly string[]): string {
  const line = head.split('\r\n', fields.length / 2 + 2).at(-1) ?? '';
  if (fields.length > 0 && /^[ \t]/.test(line))
    return `${fields.at(-2)} continues on a second line`;
  return `invalid field ${JSON.stringify(line.slice(0, 40).split(':', 1)[0])}`;
}

/**
 * @returns the status in a line such as `HTTP/1.1 200 OK`; -1 if the line is invalid. The reason
 *   phrase is optional
 */
function parseStatusLine(text: string, end: number): number {
  if (end < 12 || !text.startsWith('HTTP/1.')) return -1;
  const minor = text.charCodeAt(7);
  if ((minor !== 48 && minor !== 49) || text.charCodeAt(8) !== 32) return -1;
  if (end > 12 && text.charCodeAt(12) !== 32) return -1;
  for (let i = 12; i < end; i++) if (!isFieldChar(text.charCodeAt(i))) return -1;
  const status = decimal(text.slice(9, 12));
  return status >= 100 ? status : -1;
}

/**
 * Reads the field lines from `at` to the CRLF at `end`.
 *
 * @returns false if one is malformed or uses obsolete line folding
 */
export function parseFields(text: string, at: number, end: number, out: string[]): boolean {
  let start = at;
  while (start < end) {
    let lineEnd = text.indexOf('\r\n', start);
    if (lineEnd === -1 || lineEnd > end) lineEnd = end;
    let colon = start;
    while (colon < lineEnd && TOKEN[text.charCodeAt(colon)] === 1) colon++;
    if (colon === start || text.charCodeAt(colon) !== 58) return false;
    let first = colon + 1;
    while (first < lineEnd && isBlank(text.charCodeAt(first))) first++;
    let last = lineEnd;
    while (last > first && isBlank(text.charCodeAt(last - 1))) last--;
    for (let i = first; i < last; i++) if (!isFieldChar(text.charCodeAt(i))) return false;
    out.push(text.slice(start, colon), text.slice(first, last));
    start = lineEnd + 2;
  }
  return true;
}

function isBlank(code: number): boolean {
  return code === 32 || code === 9;
}

/** Everything but control characters; a tab is allowed, a bare CR or LF is not. */
function isFieldChar(code: number): boolean {
  return code >= 32 ? code !== 127 : code === 9;
}

function keepAliveSeconds(value: string): number | undefined {
  const match = /(?:^|[,;\s])timeout\s*=\s*"?(\d{1,6})/i.exec(value);
  return match === null ? undefined : Number(match[1]);
}
