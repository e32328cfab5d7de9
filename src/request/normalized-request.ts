import ipaddr from 'ipaddr.js';
import { canonicalIp } from '../core/ip-address.ts';
import type { PathMode } from '../core/patterns.ts';
import type { HttpError } from '../http/http-errors.ts';
import { CLIENT_ERROR, HTTP_ERRORS } from '../http/http-errors.ts';
import type { HttpVersion } from '../http/http-message.ts';
import { RequestHead } from '../http/http-message.ts';
import { detached, escapeByte, HOST_NAME, isReadAs } from '../http/http-syntax.ts';
import { findCookie, headerValue, parameterText, trimmed } from './credential-spellings.ts';
import { readingsOf } from './form-fields.ts';
import { foldedName } from './json-fields.ts';
import type { LimitedRequest, RequestFields } from './limited-request.ts';
import { AmbiguousField } from './limited-request.ts';
import type { NormalPath } from './normalize-path.ts';
import { normalizePath, pathFor } from './normalize-path.ts';
import type { TrustedProxies } from './trusted-proxies.ts';

/** Bounds the work for one request, because each value is hashed in several spellings. */
const MAX_QUERY_VALUES = 100;

/**
 * A request before normalization: received by the gateway or the forward-auth endpoint, or
 * described by an operator.
 */
export interface ReceivedRequest {
  readonly method: string;
  /** The request target as received. */
  readonly target: string;
  readonly version: HttpVersion;
  readonly head: RequestHead;
  /** Bytes of the body received so far. */
  readonly received?: number;
}

/**
 * A request with host, path and query in canonical form, for routes, limits and upstreams. Headers,
 * cookies and parameters are normalized when a limit reads them.
 */
export class NormalizedRequest implements LimitedRequest {
  readonly #received: ReceivedRequest;
  readonly method: string;
  readonly version: HttpVersion;
  readonly head: RequestHead;
  readonly clientIp: string;
  readonly certificate: string | undefined;
  isPeerTrusted = false;
  peerIp = '';
  body: RequestFields | undefined = undefined;
  /**
   * Set if the request is invalid or has no route. Properties that could not be parsed are empty.
   */
  error: HttpError | undefined;
  /** Host and port as received, for the upstream's Host field; '' if missing. */
  authority = '';
  host = '';
  /** All spellings of the path. */
  spellings = NO_PATH;
  /**
   * The spellings for the upstream of the route; until the route is known, those for loose mode.
   */
  #path: Pick<NormalPath, 'forward' | 'match' | 'decoded'> = NO_PATH;
  /** With its question mark; '' if missing. Only bytes outside ASCII are escaped. */
  search = '';
  /** Name of the route as a key for limits; '' until it is known. */
  route = '';

  /** @param clientIp see {@link TrustedProxies.clientOf} */
  constructor(received: ReceivedRequest, clientIp: string, certificate?: string) {
    const { method, target, version, head } = received;
    this.#received = received;
    this.method = method;
    this.version = version;
    this.head = head;
    this.clientIp = clientIp;
    this.certificate = certificate;
    this.error = this.#normalize(target);
  }

  #normalize(received: string): HttpError | undefined {
    const { head } = this;
    const target = parseTarget(this.method, received);
    if (target === undefined) return HTTP_ERRORS.target;
    const host = readHost(head, this.version, target.authority);
    if (host === undefined) return HTTP_ERRORS.host;
    this.host = host;
    this.authority = target.authority ?? head.host;
    this.search = target.query;
    const path = normalizePath(target.path);
    if (path === undefined) return HTTP_ERRORS.path;
    this.spellings = path;
    this.#path = pathFor('loose', path);
    return undefined;
  }

  /**
   * Called by the router.
   * @param paths how the upstream of the route compares paths
   */
  routeTo(name: string, paths: PathMode): void {
    this.route = name;
    this.#path = pathFor(paths, this.spellings);
  }

  /** Called by the router if limits count the request as one for another route and path. */
  countAs(route: string, path: NormalPath): void {
    this.route = route;
    this.#path = { ...this.#path, decoded: pathFor('loose', path).decoded };
  }

  get bodyBytes(): number {
    return this.head.contentLength ?? this.#received.received ?? 0;
  }

  /** The path as a key for limits. */
  get path(): string {
    return detached(this.#path.decoded);
  }

  /** The path that is forwarded to the upstream. */
  get forwardedPath(): string {
    return this.#path.forward;
  }

  header(name: string): string | undefined {
    const { raw } = this.head;
    let found: string | undefined;
    for (let i = 0; i < raw.length; i += 2) {
      const given = raw[i] ?? '';
      if (given.length !== name.length || (given !== name && given.toLowerCase() !== name))
        continue;
      if (found !== undefined) {
        throw new AmbiguousField(
          `The request has several ${name} headers. Send one: a rate limit depends on it.`,
        );
      }
      found = raw[i + 1] ?? '';
    }
    return found === undefined ? undefined : detached(headerValue(name, found));
  }

  cookie(name: string): string | undefined {
    const { raw } = this.head;
    for (let i = 0; i < raw.length; i += 2) {
      const field = raw[i] ?? '';
      if (field.length !== 6 || field.toLowerCase() !== 'cookie') continue;
      const value = findCookie(raw[i + 1] ?? '', name);
      if (value !== undefined) return detached(value);
    }
    return undefined;
  }

  query(name: string): string | undefined {
    return this.#parameter(name, isReadAs);
  }

  queryField(path: string): string | undefined {
    return this.#parameter(path, isReadAsField);
  }

  queryValues(names: readonly string[]): readonly string[] {
    if (this.search === '') return [];

    const wanted = names.map(foldedName);
    const values = new Set<string>();
    for (const parameter of this.search.slice(1).split(/[&;]/)) {
      const equals = parameter.indexOf('=');
      if (equals === -1) continue;
      const [name = ''] = parameterText(parameter.slice(0, equals)).split('[', 1);
      if (!wanted.includes(foldedName(name))) continue;
      values.add(detached(trimmed(parameterText(parameter.slice(equals + 1)))));
    }

    if (values.size <= MAX_QUERY_VALUES) return [...values];
    const most = `at most ${MAX_QUERY_VALUES} values for ${names.join(', ')}`;
    throw new AmbiguousField(`The query must have ${most}: a rate limit depends on them.`);
  }

  /** @param isSpelling whether a server could read the given name as `name` */
  #parameter(
    name: string,
    isSpelling: (given: string, name: string) => boolean,
  ): string | undefined {
    const text = this.search;
    let found: string | undefined;
    let end = 0;
    for (let start = 1; start < text.length; start = end + 1) {
      end = start;
      while (end < text.length && !isSeparator(text.charCodeAt(end))) end++;
      const equals = text.indexOf('=', start);
      const nameEnd = equals === -1 || equals > end ? end : equals;
      const given = parameterText(text.slice(start, nameEnd));
      if (!isSpelling(trimmed(given), name)) continue;
      // Some servers also separate parameters at `;`, others treat it as a part of the value.
      const separated = text.charAt(start - 1) !== ';' && text.charAt(end) !== ';';
      if (found !== undefined || given !== name || !separated) {
        throw new AmbiguousField(
          `The query must have the parameter ${name} only once, in this spelling, and separated by "&": a rate limit depends on it.`,
        );
      }
      found = trimmed(parameterText(text.slice(nameEnd + 1, end)));
    }
    return found === undefined ? undefined : detached(found);
  }
}

/** A request that the gateway did not receive itself. Another proxy or an operator describes it. */
export interface DescribedRequest {
  readonly method: string;
  /** Origin-form or absolute-form. */
  readonly target: string;
  /** Flat, with names in lower case. Only HTTP/1.0 allows a request without Host. */
  readonly fields: readonly string[];
  /** Address of the connection on which the request was received. */
  readonly peer: string;
}

export function normalizeDescribed(
  described: DescribedRequest,
  trustedProxies: TrustedProxies,
): NormalizedRequest {
  const { method, target } = described;
  const head = new RequestHead(described.fields);
  const peer = canonicalIp(described.peer);
  const isPeerTrusted = peer !== undefined && trustedProxies.contains(peer);
  const clientIp = isPeerTrusted ? trustedProxies.clientOf(peer, head) : (peer ?? '');
  const version = head.hostCount === 0 ? '1.0' : '1.1';
  const request = new NormalizedRequest({ method, target, version, head }, clientIp);
  if (peer === undefined) request.error ??= CLIENT_ERROR;
  request.isPeerTrusted = isPeerTrusted;
  request.peerIp = peer ?? '';
  return request;
}

/** The flat list of some headers. */
export function fieldsOf(
  headers: Readonly<Record<string, string | readonly string[] | undefined>>,
): string[] {
  return Object.entries(headers).flatMap(([name, value = []]) =>
    typeof value === 'string' ? [name, value] : value.flatMap((one) => [name, one]),
  );
}

const NO_PATH: NormalPath = { forward: '', match: '', decoded: '', loose: undefined };

function isReadAsField(given: string, path: string): boolean {
  return isReadAs(given, path) || readingsOf(given).includes(foldedName(path));
}

function isSeparator(code: number): boolean {
  return code === 38 || code === 59;
}

/**
 * The host of a request (RFC 9112, 3.2). HTTP/1.1 requires exactly one valid Host field, HTTP/1.0
 * allows at most one. The authority of an absolute-form target takes precedence.
 */
function readHost(
  head: RequestHead,
  version: HttpVersion,
  authority: string | undefined,
): string | undefined {
  if (head.hostCount > 1 || (head.hostCount === 0 && version !== '1.0')) return undefined;
  const named = head.hostCount === 0 ? '' : normalizeHost(head.host);
  if (named === undefined) return undefined;
  return authority === undefined ? named : normalizeHost(authority);
}

/** A parsed request target (RFC 9112, 3.2). */
export interface Target {
  /** From an absolute-form target. Overrides the Host field. */
  readonly authority: string | undefined;
  /** Begins with `/`, or is `*` (only for OPTIONS). */
  readonly path: string;
  /** With its question mark; '' if missing. Only bytes outside ASCII are escaped. */
  readonly query: string;
}

/**
 * Accepts the origin-form, the absolute-form with http or https, and `*` for OPTIONS.
 * @returns undefined for others
 */
export function parseTarget(method: string, text: string): Target | undefined {
  if (text.charCodeAt(0) === 47) return split(undefined, text);
  if (text === '*')
    return method === 'OPTIONS' ? { authority: undefined, path: '*', query: '' } : undefined;
  const start = schemeEnd(text);
  if (start === -1) return undefined;
  let end = text.length;
  for (let i = start; i < text.length; i++) {
    const c = text.charCodeAt(i);
    if (c === 47 || c === 63) {
      end = i;
      break;
    }
  }
  const authority = text.slice(start, end);
  const rest = text.slice(end);
  if (rest === '') return { authority, path: method === 'OPTIONS' ? '*' : '/', query: '' };
  return split(authority, rest.charCodeAt(0) === 47 ? rest : `/${rest}`);
}

/**
 * The path of a target that is not valid, for the log: without user information, host and query, as
 * far as possible.
 */
export function loggedPath(target: string): string {
  return target.replace(/[?#].*/, '').replace(/^(?:[a-z]+:\/\/[^/]*|[^/]*@)/i, '');
}

function split(authority: string | undefined, rest: string): Target | undefined {
  const mark = rest.indexOf('?');
  const received = mark === -1 ? '' : rest.slice(mark);
  // Some clients send what users type. Escaped like the path, `é` and `%C3%A9` are one key.
  const query = /[\x80-\xff]/.test(received)
    ? received.replace(/[\x80-\xff]/g, (byte) => escapeByte(byte.charCodeAt(0)))
    : received;
  // Requests must not contain fragments (RFC 9110, 4.2.5). An upstream that removes one would see
  // another query.
  if (query.includes('#')) return undefined;
  return { authority, path: mark === -1 ? rest : rest.slice(0, mark), query };
}

function schemeEnd(text: string): number {
  const scheme = text.slice(0, 8).toLowerCase();
  if (scheme === 'https://') return 8;
  return scheme.startsWith('http://') ? 7 : -1;
}

const HOST_CACHE_LIMIT = 1_000;
/**
 * Caches parsed Host fields, because most requests have one of a few. Its size is limited, so that
 * random values cannot fill the memory.
 */
const cache = new Map<string, string>();

/**
 * The host of a Host field or authority: in lower case, without port and trailing dot, so that
 * `Example.com.:80` and `example.com` are equal. IPv6 literals keep their brackets.
 *
 * @returns undefined unless the field is `uri-host [":" port]` (RFC 9112, 3.2). User information,
 *   paths, lists and percent-encoding are invalid
 */
export function normalizeHost(field: string): string | undefined {
  const known = cache.get(field);
  if (known !== undefined) return known;
  const read = readHostField(field);
  if (read === undefined) return undefined;
  const host = detached(read);
  if (cache.size >= HOST_CACHE_LIMIT) cache.clear();
  cache.set(detached(field), host);
  return host;
}

function readHostField(field: string): string | undefined {
  if (field.length > 255 + 6) return undefined;
  let end = field.length;
  if (field.charCodeAt(0) === 91) {
    end = field.indexOf(']') + 1;
    const literal = field.slice(1, end - 1);
    if (end === 0 || literal.includes('%') || !ipaddr.IPv6.isValid(literal)) return undefined;
  } else {
    const colon = field.indexOf(':');
    if (colon !== -1) end = colon;
    for (let i = 0; i < end; i++) if (HOST_NAME[field.charCodeAt(i)] !== 1) return undefined;
  }
  if (!validPort(field, end)) return undefined;
  const name = field.slice(0, end).toLowerCase();
  if (name.startsWith('[')) return `[${ipaddr.IPv6.parse(name.slice(1, -1)).toRFC5952String()}]`;
  const host = name.endsWith('.') ? name.slice(0, -1) : name;
  return host === '' || host.endsWith('.') ? undefined : host;
}

/** Whether the rest of the field is empty, or a colon and at most five digits. */
function validPort(field: string, from: number): boolean {
  if (from === field.length) return true;
  if (field.charCodeAt(from) !== 58 || field.length - from > 6) return false;
  for (let i = from + 1; i < field.length; i++) {
    const c = field.charCodeAt(i);
    if (c < 48 || c > 57) return false;
  }
  return true;
}
