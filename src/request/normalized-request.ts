import assert from 'node:assert/strict';
import type { AddressFiles } from '../base/network/address-files.ts';
import { nameAt, valueAt } from '../base/network/flat-fields.ts';
import type { GeoIp } from '../base/network/geoip.ts';
import { canonicalIp } from '../base/network/ip-address.ts';
import { TRANSLATOR_PREFIX, untranslated } from '../base/network/translated-address.ts';
import { detached } from '../base/text/detached.ts';
import type { PathMode } from '../base/text/patterns.ts';
import type { BodyFraming, HttpVersion } from '../http/http-message.ts';
import { RequestHead } from '../http/http-message.ts';
import type { HttpError } from '../http/problems/http-errors.ts';
import { CLIENT_ERROR, HTTP_ERRORS } from '../http/problems/http-errors.ts';
import { cookiesIn, headerValue } from './credential-spellings.ts';
import { foldedName } from './folded.ts';
import { readHost } from './host.ts';
import type { LimitedRequest, RequestFields, SentField } from './limited-request.ts';
import { AmbiguousField } from './limited-request.ts';
import type { NamedTarget } from './named-targets.ts';
import type { NormalPath } from './normalize-path.ts';
import { normalizePath, normalizeReading, pathFor, spellingBytes } from './normalize-path.ts';
import { isTooComplex, MAX_UNCHECKED_LENGTH } from './path-complexity.ts';
import type { RoutedPath } from './path-params.ts';
import { paramValuesOf, sentParamOf } from './path-params.ts';
import type { QueryParameter } from './query-parameters.ts';
import { parametersOf, parametersReadAs, parametersReadAsField } from './query-parameters.ts';
import { parseTarget } from './request-target.ts';
import { cookieValuesIn, headerValuesIn } from './sent-values.ts';
import type { TrustedProxies } from './trusted-proxies.ts';

/** Bounds the work for one request, because each value is hashed in several spellings. */
const MAX_QUERY_VALUES = 100;
/** The heap bytes of an alias with its share of the combined limits, without its path. */
const ALIAS_BYTES = 1_000;
/** Without a reason, each abort would create a DOMException with a stack trace. */
const ABORT_REASON = 'the client has left';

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
  /** How the body is delimited, if the connection shows it. */
  readonly framing?: BodyFraming | undefined;
  /** Bytes of the body received so far. */
  readonly received?: number;
  /** It is false while the end of the body has not been received. */
  readonly complete?: boolean;
}

/**
 * A request with host, path and query in canonical form, for routes, limits and upstreams. Headers,
 * cookies and parameters are normalized when a limit reads them.
 */
export class NormalizedRequest implements LimitedRequest {
  #received: ReceivedRequest;
  method: string;
  readonly version: HttpVersion;
  head: RequestHead;
  readonly clientIp: string;
  readonly receivedIp: string;
  readonly certificate: string | undefined;
  /** Whether the connection comes from a trusted proxy. */
  isPeerTrusted = false;
  peerIp = '';
  /** The path that the upstream gets, without `%2E` and `%7E`. The proxy sets it. */
  upstreamPath: string | undefined = undefined;
  /** Whether the route replaces or removes `Authorization`. The proxy sets it with the path. */
  losesAuthorization = false;
  /** The fields of the body, once it has been read for the limits that need it. */
  body: RequestFields | undefined = undefined;
  bodyError: HttpError | undefined = undefined;
  /**
   * Set if the request is invalid or has no route. Properties that could not be parsed are empty.
   */
  error: HttpError | undefined;
  /** Host and port as received, for the upstream's Host field; '' if missing. */
  authority = '';
  /** The host in lower case, without a port. It is empty if the request names none. */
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
  /** The router sets it with the route. */
  geoIp: GeoIp | undefined = undefined;
  addressFiles: AddressFiles | undefined = undefined;
  #pattern: string | undefined = undefined;
  #mode: PathMode = 'loose';
  /** The readings of the path whose routes have named segments. */
  #readings: RoutedPath[] | undefined = undefined;
  /** The results of {@link paramValues} by name, which all limits share. */
  #params: Map<string, readonly string[] | AmbiguousField> | undefined = undefined;
  #departure: AbortController | undefined = undefined;
  aliases: readonly NormalizedRequest[] | undefined = undefined;
  /** The router sets it with the aliases. */
  skippedLimits: readonly string[] | undefined = undefined;
  /** Whether the upstream must not get the headers that name a path, because it has no route. */
  hidesNamedPaths = false;
  readonly isPrefixed: boolean;
  original: NormalizedRequest | undefined = undefined;

  /**
   * Normalizes a request. It does not throw for an invalid request, but sets `error`.
   *
   * @param clientIp the address of the client, behind any trusted proxies
   * @param certificate the subject of the client's TLS certificate
   * @param named replaces the method, host and path; see {@link aliasFor}
   */
  constructor(
    received: ReceivedRequest,
    clientIp: string,
    certificate?: string,
    named?: NamedTarget,
  ) {
    const { method, target, version, head } = received;
    this.#received = received;
    this.method = named?.method ?? method;
    this.version = version;
    this.head = head;
    this.receivedIp = clientIp;
    this.clientIp = clientIp.startsWith(TRANSLATOR_PREFIX) ? untranslated(clientIp) : clientIp;
    this.certificate = certificate;
    this.isPrefixed = named?.isPrefixed ?? false;
    if (named === undefined) {
      this.error = this.#normalize(target);
    } else {
      this.host = named.host;
      this.spellings = named.spellings;
      this.#path = pathFor('loose', named.spellings);
    }
  }

  /** Returns this request with a method, host and path that its headers name, without a route. */
  aliasFor(named: NamedTarget): NormalizedRequest {
    const alias = new NormalizedRequest(this.#received, this.receivedIp, this.certificate, named);
    alias.original = this;
    // Applications that take their path from a header still parse the query of the request line.
    alias.search = this.search;
    alias.isPeerTrusted = this.isPeerTrusted;
    alias.peerIp = this.peerIp;
    alias.geoIp = this.geoIp;
    alias.addressFiles = this.addressFiles;
    alias.body = this.body;
    alias.setForwarding(this.upstreamPath, this.losesAuthorization);
    return alias;
  }

  /** Sets or releases the fields of the body, which the aliases share. */
  setBody(body: RequestFields | undefined): void {
    this.body = body;
    for (const alias of this.aliases ?? []) alias.body = body;
  }

  /** Notes what the upstream will get, which is the same for the aliases. */
  setForwarding(upstreamPath: string | undefined, losesAuthorization: boolean): void {
    this.upstreamPath = upstreamPath;
    this.losesAuthorization = losesAuthorization;
    for (const alias of this.aliases ?? []) alias.setForwarding(upstreamPath, losesAuthorization);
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
    if (target.path.length > MAX_UNCHECKED_LENGTH && isTooComplex(target.path)) {
      return HTTP_ERRORS.complexPath;
    }

    const path = normalizePath(target.path);
    if (path === undefined) return HTTP_ERRORS.path;
    this.spellings = path;
    this.#path = pathFor('loose', path);
    return undefined;
  }

  /** The bytes of memory that the normalized path and query hold, beyond the received request. */
  get buffered(): number {
    let bytes = spellingBytes(this.spellings) + this.search.length;
    if (this.aliases !== undefined) {
      for (const alias of this.aliases) bytes += ALIAS_BYTES + alias.buffered;
    }
    if (this.#readings === undefined) return bytes;

    for (const { path } of this.#readings) bytes += spellingBytes(path);
    return bytes;
  }

  /** Signals that the client has left while its token waited for a check. */
  get signal(): AbortSignal {
    this.#departure ??= new AbortController();
    return this.#departure.signal;
  }

  /** Ends the waits that listen to {@link signal}. */
  abort(): void {
    this.#departure?.abort(ABORT_REASON);
  }

  /**
   * Drops all that the client has sent, and the reference to its connection. The request has ended,
   * but its limits may still wait for a store. They then report only its route and its address.
   */
  forget(): void {
    this.abort();
    this.#received = NO_REQUEST;
    this.method = NO_REQUEST.method;
    this.head = NO_REQUEST.head;
    this.authority = '';
    this.host = '';
    this.spellings = NO_PATH;
    this.#path = NO_PATH;
    this.upstreamPath = undefined;
    this.search = '';
    this.#readings = undefined;
    this.#params = undefined;
    this.body = undefined;
    this.#departure = undefined;
    if (this.aliases !== undefined) for (const alias of this.aliases) alias.forget();
    this.aliases = undefined;
  }

  /** Records the route that the router has found, its pattern, and how it compares paths. */
  routeTo(name: string, paths: PathMode, pattern?: string): void {
    this.route = name;
    this.#pattern = pattern;
    this.#mode = paths;
    this.#readings = undefined;
    this.#params = undefined;
    this.#path = pathFor(paths, this.spellings);
  }

  /** Called by the router if limits count the request toward the route of a reading. */
  countAs(route: string, reading: string): void {
    const path = normalizeReading(reading);
    assert(path !== undefined, 'a reading that has a route is valid');
    this.route = route;
    this.#path = { ...this.#path, decoded: pathFor('loose', path).decoded };
  }

  /** Called by the router if the upstream may read the named segments from this path. */
  addReading(pattern: string | undefined, path: NormalPath): void {
    if (!pattern?.includes('{')) return;
    this.#readings ??= [];
    this.#readings.push({ pattern, mode: 'loose', path });
    this.#params = undefined;
  }

  /**
   * Returns the value of a named segment in each reading of the path that has it.
   *
   * @throws AmbiguousField if servers disagree about where the segment starts or ends
   */
  paramValues(name: string): readonly string[] {
    this.#params ??= new Map();
    const values =
      this.#params.get(name) ?? paramValuesOf([this.#routedPath, ...(this.#readings ?? [])], name);
    this.#params.set(name, values);
    if (values instanceof AmbiguousField) throw values;
    return values;
  }

  /** Returns a named segment with its case, unless it has `;parameters`. */
  sentParam(name: string): string | undefined {
    return sentParamOf(this.#routedPath, name);
  }

  get #routedPath(): RoutedPath {
    return { pattern: this.#pattern, mode: this.#mode, path: this.spellings };
  }

  /** The announced size of the body, or else the bytes received so far. */
  get bodyBytes(): number {
    return this.head.contentLength ?? this.#received.received ?? 0;
  }

  /** Whether the connection delivers a body without an announced length. */
  get isChunked(): boolean {
    return this.#received.framing === 'chunked';
  }

  /** The bytes received so far, or `undefined` if the body is complete. */
  get incompleteBodyBytes(): number | undefined {
    const { received, complete } = this.#received;
    // A server can start its work after the last announced byte, even if an HTTP/2 stream is open.
    return complete === false && received !== this.head.contentLength ? received : undefined;
  }

  /** The path as a key for limits. */
  get path(): string {
    return detached(this.#path.decoded);
  }

  /** The path that is forwarded to the upstream. */
  get forwardedPath(): string {
    return this.#path.forward;
  }

  /** {@link forwardedPath} with the received `%2E` and `%7E`, unless it had dot segments. */
  get escapedPath(): string {
    const { escaped = this.#path.forward } = this.spellings;
    return this.#mode === 'loose' ? escaped.replace(/^\/+/, '/') : escaped;
  }

  /**
   * Returns the normalized value of a header, whose `name` is in lower case.
   *
   * @throws AmbiguousField if the header is repeated
   */
  header(name: string): string | undefined {
    const { raw } = this.head;
    let found: string | undefined;
    for (let i = 0; i < raw.length; i += 2) {
      const given = nameAt(raw, i);
      if (given.length !== name.length || (given !== name && given.toLowerCase() !== name))
        continue;
      if (found !== undefined) {
        throw new AmbiguousField(
          `The request has several ${name} headers. Send one: a rate limit depends on it.`,
        );
      }
      found = valueAt(raw, i);
    }
    return found === undefined ? undefined : detached(headerValue(name, found));
  }

  /** Returns the normalized value of the first cookie with this name. */
  cookie(name: string): string | undefined {
    const cookie = cookiesIn(this.head.raw).find((each) => each.hasValue && each.name === name);
    return cookie && detached(cookie.value);
  }

  /**
   * Returns the decoded value of a parameter of the query.
   *
   * @throws AmbiguousField if servers could disagree about the value
   */
  query(name: string): string | undefined {
    if (this.search === '') return undefined;
    return onlyValueOf(parametersReadAs(this.search, name), name);
  }

  /**
   * Returns the parameter that a server could take for a field of the body, such as `user.name`.
   *
   * @throws AmbiguousField if servers could disagree about the value
   */
  queryField(path: string): string | undefined {
    if (this.search === '') return undefined;
    return onlyValueOf(parametersReadAsField(this.search, path), path);
  }

  /**
   * Returns every value that some server could read under one of the names.
   *
   * @throws AmbiguousField if there are more than {@link MAX_QUERY_VALUES}
   */
  queryValues(names: readonly string[]): readonly string[] {
    if (this.search === '') return [];

    const values = this.allQueryValues(names);
    if (values.length <= MAX_QUERY_VALUES) return values;
    const most = `at most ${MAX_QUERY_VALUES} values for ${names.join(', ')}`;
    throw new AmbiguousField(`The query must have ${most}: a rate limit depends on them.`);
  }

  /** Like {@link queryValues}, but for any number of values. */
  protected allQueryValues(names: readonly string[]): readonly string[] {
    const wanted = names.map(foldedName);
    const values = new Set<string>();
    for (const parameter of parametersOf(this.search)) {
      if (!parameter.hasValue || parameter.bounds === 'across-semicolon') continue;
      const [name = ''] = parameter.name.split('[', 1);
      if (wanted.includes(foldedName(name))) values.add(detached(parameter.value));
    }
    return [...values];
  }

  /** Returns every value that some server could read for a field, outside the body. */
  sentValues({ kind, name }: SentField): readonly string[] {
    if (kind === 'header') return headerValuesIn(this.head.raw, name);
    if (kind === 'cookie') return cookieValuesIn(this.head.raw, name);

    const find = kind === 'body' ? parametersReadAsField : parametersReadAs;
    return find(this.search, name).map(({ value }) => value);
  }
}

/**
 * Returns the value of the only parameter among those that a server could read as `name`.
 *
 * @throws AmbiguousField if servers could disagree about the value
 */
function onlyValueOf(parameters: readonly QueryParameter[], name: string): string | undefined {
  const [first, second] = parameters.filter(({ bounds }) => bounds !== 'across-semicolon');
  if (first === undefined) return undefined;
  if (second === undefined && first.name === name && first.bounds === 'clear') {
    return detached(first.value);
  }
  throw new AmbiguousField(
    `The query must have the parameter ${name} only once, spelled exactly like this, and ` +
      'separated from other parameters by "&": a rate limit depends on it.',
  );
}

/** A request that the gateway did not receive itself. Another proxy or an operator describes it. */
export interface DescribedRequest {
  readonly method: string;
  /** Origin-form or absolute-form. */
  readonly target: string;
  /** Flat, with names in lower case. Only HTTP/1.0 allows a request without Host. */
  readonly fields: readonly string[];
  /** How the body is delimited, if the fields do not show it. */
  readonly framing?: BodyFraming | undefined;
  /**
   * Address of the connection on which the request was received. If a log does not contain the
   * address, it is undefined, and the request has no value for the key `ip`.
   */
  readonly peer: string | undefined;
}

/** Normalizes a described request as if the gateway had received it. Problems are in `error`. */
export function normalizeDescribed(
  described: DescribedRequest,
  trustedProxies: TrustedProxies,
): NormalizedRequest {
  const { method, target, framing } = described;
  const head = new RequestHead(described.fields);
  const peer = described.peer === undefined ? undefined : canonicalIp(described.peer);
  const isPeerTrusted = peer !== undefined && trustedProxies.addresses.contains(peer);
  const clientIp = isPeerTrusted ? trustedProxies.clientOf(peer, head) : (peer ?? '');
  const version = head.hostCount === 0 ? '1.0' : '1.1';
  const request = new NormalizedRequest({ method, target, version, head, framing }, clientIp);
  if (peer === undefined && described.peer !== undefined) request.error ??= CLIENT_ERROR;
  request.isPeerTrusted = isPeerTrusted;
  request.peerIp = peer ?? '';
  return request;
}

/** Converts the headers of Node.js to a flat list, in which names and values alternate. */
export function fieldsOf(
  headers: Readonly<Record<string, string | readonly string[] | undefined>>,
): string[] {
  return Object.entries(headers).flatMap(([name, value = []]) =>
    typeof value === 'string' ? [name, value] : value.flatMap((one) => [name, one]),
  );
}

const NO_PATH: NormalPath = { forward: '', match: '', decoded: '', loose: undefined };
const NO_REQUEST: ReceivedRequest = {
  method: '',
  target: '',
  version: '1.1',
  head: new RequestHead([]),
};
