/**
 * Parses the headers of HTTP/1.x responses (RFC 9112). Tolerates what real servers send, unless it
 * makes the end of the body ambiguous.
 */

import { FIRST_INFORMATIONAL } from '../../base/network/statuses.ts';
import { CRLF, HEAD_END, LF, SPACE } from '../characters.ts';
import { fieldValueEnd, listHas, parseDecimal } from '../http-syntax.ts';
import { parseFields, versionAt } from './http1-parser.ts';

/** The `length` of a chunked body. */
export const CHUNKED = -1;
/** The `length` of a body that ends when the connection is closed. */
export const UNTIL_CLOSE = -2;
/** The end of a header whose lines end with LF alone. */
export const BARE_HEAD_END = '\n\n';

// Positions in a status line.
const VERSION_AT = 'HTTP/'.length;
const STATUS_AT = 'HTTP/1.1 '.length;
const STATUS_END = 'HTTP/1.1 200'.length;

/** Error messages quote at most this many characters of a field name. */
const MAX_QUOTED_LENGTH = 40;

/** A parsed response header. */
export interface ResponseHeadText {
  readonly status: number;
  /** Names and trimmed values, alternating. */
  readonly fields: string[];
  /**
   * The bytes of the body, CHUNKED or UNTIL_CLOSE. It is derived from the fields alone, regardless
   * of status and method.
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
 * Returns the index behind the last field of a response header, or -1 if the header is incomplete.
 * Some servers end all lines with LF. If only some lines end so, this returns the first bare LF,
 * because the expected end may never arrive.
 */
export function findResponseHeadEnd(text: string): number {
  if (/^[^\r\n]*\n/.test(text)) return text.search(/\n\r?\n/);

  const end = text.indexOf(HEAD_END);
  return end === -1 ? text.search(/(?<!\r)\n/) : end;
}

/**
 * Parses a complete response header.
 * @param received Latin-1 text that begins with the status line
 * @param headEnd the result of {@link findResponseHeadEnd}
 * @returns the header; or the reason why a field is invalid or the framing ambiguous; or
 *   `undefined` if the text is not HTTP/1.x
 */
export function parseResponseHead(
  received: string,
  headEnd: number,
): ResponseHeadText | string | undefined {
  if (received.charCodeAt(headEnd) !== LF) return parseLines(received, headEnd, true);

  // If only some lines end with LF, an attacker may have added them to a value.
  const bare = received.slice(0, headEnd + BARE_HEAD_END.length);
  if (bare.includes('\r')) return 'some lines end with CRLF, others with LF';

  const text = bare.replaceAll('\n', CRLF);
  return parseLines(text, text.length - HEAD_END.length, false);
}

/** Parses a header whose lines end with CRLF. `mayReuse` is false for irregular servers. */
function parseLines(
  text: string,
  end: number,
  mayReuse: boolean,
): ResponseHeadText | string | undefined {
  const statusLineEnd = text.indexOf(CRLF);
  const status = parseStatusLine(text, statusLineEnd);
  if (status === undefined) return undefined;

  const fields: string[] = [];
  if (!parseFields(text, statusLineEnd + CRLF.length, end, fields)) {
    return describeInvalidLine(text, fields);
  }

  const isHttp10 = versionAt(text, VERSION_AT) === '1.0';
  const found = new ConnectionFields(fields);
  const length = found.bodyLength(isHttp10);
  if (typeof length === 'string') return length;

  return {
    status,
    fields,
    length,
    keepAlive: mayReuse && found.allowsKeepAlive(isHttp10),
    keepAliveSeconds: found.keepAliveSeconds,
    isPersonal: found.isPersonal,
  };
}

/** The fields of a response that determine where it ends and whether its connection is reused. */
class ConnectionFields {
  keepAliveSeconds: number | undefined = undefined;
  isPersonal = false;
  /** Negative if Content-Length is repeated or not a number. */
  #contentLength: number | undefined = undefined;
  /** The Transfer-Encoding fields, joined and in lower case. */
  #coding: string | undefined = undefined;
  #isCodingRepeated = false;
  /** The Connection fields, joined. */
  #connection = '';

  constructor(fields: readonly string[]) {
    for (let i = 0; i < fields.length; i += 2) {
      const name = fields[i] ?? '';
      // Comparing lengths first saves converting most names to lower case.
      if (RELEVANT_LENGTHS.includes(name.length))
        this.#add(name.toLowerCase(), fields[i + 1] ?? '');
    }
  }

  /** Returns the bytes of the body, CHUNKED, UNTIL_CLOSE, or the reason why its end is unclear. */
  bodyLength(isHttp10: boolean): number | string {
    const length = this.#contentLength;
    const coding = this.#coding;
    if (length !== undefined && length < 0) return 'Content-Length is repeated or not a number';
    if (coding === undefined) return length ?? UNTIL_CLOSE;

    if (length !== undefined) return 'both Content-Length and Transfer-Encoding';
    if (coding !== 'chunked' || isHttp10) return `unsupported Transfer-Encoding: ${coding}`;
    return CHUNKED;
  }

  allowsKeepAlive(isHttp10: boolean): boolean {
    if (this.#isCodingRepeated) return false;
    if (this.#connection === '') return !isHttp10;
    if (listHas(this.#connection, 'close')) return false;
    return !isHttp10 || listHas(this.#connection, 'keep-alive');
  }

  #add(name: string, value: string): void {
    if (name === 'content-length') {
      this.#contentLength = this.#contentLength === undefined ? parseDecimal(value) : -1;
    } else if (name === 'transfer-encoding') this.#addCoding(value.toLowerCase());
    else if (name === 'www-authenticate') this.isPersonal ||= /\b(ntlm|negotiate)\b/i.test(value);
    else if (name === 'connection') this.#connection += `,${value}`;
    else if (name === 'keep-alive') this.keepAliveSeconds = timeoutOf(value);
  }

  /**
   * Applications that copy the header of another response repeat its Transfer-Encoding. Like
   * browsers, Sluice reads one layer of chunks then.
   */
  #addCoding(coding: string): void {
    const earlier = this.#coding;
    this.#isCodingRepeated = earlier !== undefined;
    this.#coding = earlier === undefined || earlier === coding ? coding : `${earlier}, ${coding}`;
  }
}

/** The lengths of the names that `ConnectionFields` reads. */
const RELEVANT_LENGTHS = [
  'content-length',
  'transfer-encoding',
  'www-authenticate',
  'connection',
  'keep-alive',
].map((name) => name.length);

/** Returns the status in a line such as `HTTP/1.1 200 OK`, whose reason phrase is optional. */
function parseStatusLine(text: string, end: number): number | undefined {
  if (end < STATUS_END || !text.startsWith('HTTP/')) return undefined;
  if (versionAt(text, VERSION_AT) === undefined) return undefined;
  if (text.charCodeAt(STATUS_AT - 1) !== SPACE) return undefined;

  if (end > STATUS_END && text.charCodeAt(STATUS_END) !== SPACE) return undefined;
  if (fieldValueEnd(text, STATUS_END) !== end) return undefined;

  const status = parseDecimal(text.slice(STATUS_AT, STATUS_END));
  return status >= FIRST_INFORMATIONAL ? status : undefined;
}

/** Describes the line after the valid `fields`. */
function describeInvalidLine(head: string, fields: readonly string[]): string {
  const validLines = 1 + fields.length / 2;
  const line = head.split(CRLF, validLines + 1).at(-1) ?? '';
  if (fields.length > 0 && /^[ \t]/.test(line)) {
    return `${fields.at(-2)} continues on a second line`;
  }
  return `invalid field ${JSON.stringify(quotedName(line))}`;
}

/** Returns the name in a field line for messages, without the value, which may be secret. */
export function quotedName(line: string): string {
  const [name = ''] = line.slice(0, MAX_QUOTED_LENGTH).split(':', 1);
  return name;
}

/** Returns the seconds in a Keep-Alive field such as `timeout=5, max=100`. */
function timeoutOf(value: string): number | undefined {
  const match = /(?:^|[,;\s])timeout\s*=\s*"?(\d{1,6})/i.exec(value);
  return match === null ? undefined : Number(match[1]);
}
