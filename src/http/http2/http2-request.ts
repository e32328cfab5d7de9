/**
 * Validates the decoded fields of HTTP/2 messages, and converts them to the form of HTTP/1.1. The
 * rest of the proxy knows only that form. HTTP/2 has no request line or status line: it sends the
 * method, the path and the status as pseudo-fields, such as `:method`.
 *
 * Spaces and tabs around a value are removed, as in HTTP/1.1. RFC 9113 forbids them (8.2.1), but
 * gRPC libraries send them, for example in the error message `unknown user: `. A `HeaderField`
 * keeps its original value, because the HPACK table must count the same size as the peer does.
 */
import { isUpperCase, withoutBlanks } from '../characters.ts';
import { RequestHead } from '../http-message.ts';
import { fieldValueEnd, isTarget, isToken, parseDecimal, TOKEN } from '../http-syntax.ts';
import type { HeaderField } from './hpack.ts';

/** A request header as HTTP/1.1 would send it. */
export interface RequestHeader {
  readonly method: string;
  readonly target: string;
  /** Its fields begin with Host. */
  readonly head: RequestHead;
}

// What is known of a field, kept in `HeaderField.kind`.
const UNCHECKED = 0;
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
export function readRequestHeader(received: readonly HeaderField[]): RequestHeader | undefined {
  const pseudo: PseudoFields = {
    method: undefined,
    scheme: undefined,
    authority: undefined,
    target: undefined,
  };
  let host: string | undefined;
  const cookies: string[] = [];
  let cookieAt = 0;
  // The first field is reserved for Host.
  const fields = ['host', ''];

  for (const field of received) {
    const { name } = field;
    const value = withoutBlanks(field.value);
    const kind = cachedKindOf(field);
    if (kind === ORDINARY) fields.push(name, value);
    else if (kind === COOKIE) {
      if (cookies.length === 0) {
        fields.push(name, value);
        cookieAt = fields.length - 1;
      }
      cookies.push(value);
    } else if (kind === HOST && host === undefined) host = value;
    else {
      // Pseudo-fields come before all other fields.
      const isTooLate = fields.length > 2 || host !== undefined;
      if (isTooLate || !setPseudoField(pseudo, kind, value)) return undefined;
    }
  }

  // Clients may send each cookie in a field of its own (RFC 9113, 8.2.3). With `+=` instead of
  // `join`, the value would keep two objects in memory for each cookie.
  if (cookies.length > 1) fields[cookieAt] = cookies.join('; ');
  return requestOf(pseudo, host, fields);
}

interface PseudoFields {
  method: string | undefined;
  scheme: string | undefined;
  authority: string | undefined;
  target: string | undefined;
}

/** Returns false if the field is repeated, or is not a pseudo-field of requests. */
function setPseudoField(pseudo: PseudoFields, kind: number, value: string): boolean {
  if (kind === METHOD && pseudo.method === undefined) pseudo.method = value;
  else if (kind === SCHEME && pseudo.scheme === undefined) pseudo.scheme = value;
  else if (kind === PATH && pseudo.target === undefined) pseudo.target = value;
  else if (kind === AUTHORITY && pseudo.authority === undefined) pseudo.authority = value;
  else return false;
  return true;
}

/** Checks that the pseudo-fields are complete, and fills in or removes the reserved Host field. */
function requestOf(
  { method, scheme, authority, target }: PseudoFields,
  host: string | undefined,
  fields: string[],
): RequestHeader | undefined {
  // If Host and :authority differ, servers disagree about which of them counts (RFC 9113, 8.3.1).
  const hasBoth = host !== undefined && authority !== undefined;
  if (hasBoth && host.toLowerCase() !== authority.toLowerCase()) return undefined;
  if (method === undefined) return undefined;

  if (method === 'CONNECT') {
    if (scheme !== undefined || target !== undefined) return undefined;
    return { method, target: '', head: new RequestHead(fields) };
  }
  if (scheme === undefined || target === undefined) return undefined;

  const hostValue = authority ?? host;
  if (hostValue === undefined) fields.splice(0, 2);
  else fields[1] = hostValue;
  return { method, target, head: new RequestHead(fields) };
}

/** The header of a response as HTTP/1.1 would send it. */
export interface ResponseHeader {
  readonly status: number;
  /** Flat. */
  readonly fields: readonly string[];
  readonly contentLength: number | undefined;
}

/** Reads the header of a response (RFC 9113, 8.3.2). Returns `undefined` if it is malformed. */
export function readResponseHeader(received: readonly HeaderField[]): ResponseHeader | undefined {
  let status = 0;
  let contentLength: number | undefined;
  const fields: string[] = [];
  for (const field of received) {
    const { name } = field;
    const value = withoutBlanks(field.value);
    const kind = cachedKindOf(field);
    if (kind === STATUS && status === 0 && fields.length === 0) status = Number(value);
    else if (kind !== ORDINARY && kind !== COOKIE) return undefined;
    else {
      if (name === 'content-length') {
        if (contentLength !== undefined) return undefined;
        contentLength = parseDecimal(value);
      }
      fields.push(name, value);
    }
  }
  return status === 0 ? undefined : { status, fields, contentLength };
}

/** Returns the alternating names and values of trailers, or `undefined` if they are malformed. */
export function readTrailers(received: readonly HeaderField[]): readonly string[] | undefined {
  const fields: string[] = [];
  for (const field of received) {
    const kind = cachedKindOf(field);
    if (kind !== ORDINARY && kind !== HOST && kind !== COOKIE) return undefined;
    fields.push(field.name, withoutBlanks(field.value));
  }
  return fields;
}

/** Fields of the HPACK tables are shared by many messages, and are checked only once. */
function cachedKindOf(field: HeaderField): number {
  if (field.kind === UNCHECKED) field.kind = kindOf(field.name, field.value);
  return field.kind;
}

function kindOf(name: string, value: string): number {
  const pseudo = PSEUDO_FIELDS.get(name);
  if (pseudo !== undefined) return isPseudoValue(pseudo, value) ? pseudo : MALFORMED;
  if (name === '' || CONNECTION_FIELDS.has(name) || !isFieldValue(value)) return MALFORMED;
  for (let i = 0; i < name.length; i++) {
    const code = name.charCodeAt(i);
    if (TOKEN[code] !== 1 || isUpperCase(code)) return MALFORMED;
  }
  if (name === 'te' && withoutBlanks(value) !== 'trailers') return MALFORMED;
  if (name === 'content-length' && parseDecimal(withoutBlanks(value)) < 0) return MALFORMED;

  if (name === 'host') return HOST;
  return name === 'cookie' ? COOKIE : ORDINARY;
}

function isPseudoValue(kind: number, value: string): boolean {
  if (kind === METHOD) return isToken(value);
  // There is no 101, because HTTP/2 has no upgrades.
  if (kind === STATUS) return /^[1-9]\d\d$/.test(value) && value !== '101';
  if (kind === SCHEME) return value === 'http' || value === 'https';
  if (kind === AUTHORITY)
    return value !== '' && isFieldValue(value) && withoutBlanks(value) === value;
  // An absolute URL would be a second authority.
  return (value === '*' || value.startsWith('/')) && isTarget(value);
}

/** Whether the value has no control characters other than tabs (RFC 9113, 8.2.1). */
function isFieldValue(value: string): boolean {
  return fieldValueEnd(value, 0) === value.length;
}
