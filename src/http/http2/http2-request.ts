import { RequestHead } from '../http-message.ts';
import { decimal, isTarget, isToken, TOKEN } from '../http-syntax.ts';
import type { HeaderField } from './hpack.ts';

/** A request header as HTTP/1.1 would send it. */
export interface RequestHeader {
  readonly method: string;
  readonly target: string;
  /** Its fields begin with Host. */
  readonly head: RequestHead;
}

// What is known of a field, kept in `HeaderField.kind`.
const MALFORMED = 1;
const ORDINARY = 2;
const METHOD = 3;
const SCHEME = 4;
const AUTHORITY = 5;
const PATH = 6;
const HOST = 7;
const COOKIE = 8;
const STATUS = 9;

const PSEUDO_FIELDS = new Map([
  [':method', METHOD],
  [':scheme', SCHEME],
  [':authority', AUTHORITY],
  [':path', PATH],
  [':status', STATUS],
]);
/** Fields of HTTP/1.1 that would mean something else behind the gateway (RFC 9113, 8.2.2). */
const CONNECTION_FIELDS = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'transfer-encoding',
  'upgrade',
]);

/**
 * Reads the header of a request (RFC 9113, 8.3.1).
 * @returns undefined if it is malformed, or if HTTP/1.1 could not express it unambiguously
 */
export function readRequest(received: readonly HeaderField[]): RequestHeader | undefined {
  let method: string | undefined;
  let scheme: string | undefined;
  let authority: string | undefined;
  let target: string | undefined;
  let host: string | undefined;
  let cookieAt = 0;
  const fields = ['host', ''];
  for (const field of received) {
    const { name, value } = field;
    if (field.kind === 0) field.kind = kindOf(name, value);
    const { kind } = field;
    if (kind === ORDINARY) fields.push(name, value);
    else if (kind === COOKIE) {
      // Clients may send each cookie in a field of its own (RFC 9113, 8.2.3).
      if (cookieAt === 0) cookieAt = fields.push(name, value) - 1;
      else fields[cookieAt] += `; ${value}`;
    } else if (kind === HOST) {
      if (host !== undefined) return undefined;
      host = value;
    } else if (kind === MALFORMED || fields.length > 2 || host !== undefined) return undefined;
    else if (kind === METHOD && method === undefined) method = value;
    else if (kind === SCHEME && scheme === undefined) scheme = value;
    else if (kind === PATH && target === undefined) target = value;
    else if (kind === AUTHORITY && authority === undefined) authority = value;
    else return undefined;
  }
  // Servers disagree about which one counts (RFC 9113, 8.3.1).
  if (
    host !== undefined &&
    authority !== undefined &&
    host.toLowerCase() !== authority.toLowerCase()
  )
    return undefined;
  if (method === undefined) return undefined;
  if (method === 'CONNECT')
    return scheme === undefined && target === undefined
      ? { method, target: '', head: new RequestHead(fields) }
      : undefined;
  if (scheme === undefined || target === undefined) return undefined;
  authority ??= host;
  if (authority === undefined) fields.splice(0, 2);
  else fields[1] = authority;
  return { method, target, head: new RequestHead(fields) };
}

/** The header of a response as HTTP/1.1 would send it. */
export interface ResponseFields {
  readonly status: number;
  /** Flat. */
  readonly fields: readonly string[];
  readonly contentLength: number | undefined;
}

/** @returns undefined if it is malformed (RFC 9113, 8.3.2) */
export function readResponse(received: readonly HeaderField[]): ResponseFields | undefined {
  let status = 0;
  let contentLength: number | undefined;
  const fields: string[] = [];
  for (const field of received) {
    const { name, value } = field;
    if (field.kind === 0) field.kind = kindOf(name, value);
    const { kind } = field;
    if (kind === STATUS && status === 0 && fields.length === 0) status = Number(value);
    else if (kind !== ORDINARY && kind !== COOKIE) return undefined;
    else {
      if (name === 'content-length') {
        if (contentLength !== undefined) return undefined;
        contentLength = decimal(value);
      }
      fields.push(name, value);
    }
  }
  return status === 0 ? undefined : { status, fields, contentLength };
}

/** @returns flat; undefined if they are malformed */
export function readTrailers(received: readonly HeaderField[]): readonly string[] | undefined {
  const fields: string[] = [];
  for (const field of received) {
    if (field.kind === 0) field.kind = kindOf(field.name, field.value);
    if (field.kind !== ORDINARY && field.kind !== HOST && field.kind !== COOKIE) return undefined;
    fields.push(field.name, field.value);
  }
  return fields;
}

function kindOf(name: string, value: string): number {
  const pseudo = PSEUDO_FIELDS.get(name);
  if (pseudo !== undefined) return isPseudoValue(pseudo, value) ? pseudo : MALFORMED;
  if (name === '' || CONNECTION_FIELDS.has(name) || !isFieldValue(value)) return MALFORMED;
  for (let i = 0; i < name.length; i++) {
    const c = name.charCodeAt(i);
    if (TOKEN[c] !== 1 || (c >= 65 && c <= 90)) return MALFORMED;
  }
  if (name === 'te' && value !== 'trailers') return MALFORMED;
  if (name === 'content-length' && decimal(value) < 0) return MALFORMED;
  return name === 'host' ? HOST : name === 'cookie' ? COOKIE : ORDINARY;
}

function isPseudoValue(kind: number, value: string): boolean {
  if (kind === METHOD) return isToken(value);
  // There is no 101, because HTTP/2 has no upgrades.
  if (kind === STATUS) return /^[1-9]\d\d$/.test(value) && value !== '101';
  if (kind === SCHEME) return value === 'http' || value === 'https';
  if (kind === AUTHORITY) return value !== '' && isFieldValue(value);
  // An absolute URL would be a second authority.
  return (value === '*' || value.startsWith('/')) && isTarget(value);
}

/** No control characters, and no whitespace around the value (RFC 9113, 8.2.1). */
function isFieldValue(value: string): boolean {
  for (let i = 0; i < value.length; i++) {
    const c = value.charCodeAt(i);
    if ((c < 32 && c !== 9) || c === 127) return false;
  }
  const last = value.charCodeAt(value.length - 1);
  return (
    value === '' ||
    !(value.charCodeAt(0) === 32 || value.charCodeAt(0) === 9 || last === 32 || last === 9)
  );
}
