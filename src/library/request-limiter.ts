/**
 * The rate limiting middleware of the library, without the parts that depend on a web framework. An
 * adapter, such as that for Express, describes its request as an `AdaptedExchange`. This file finds
 * the keys, asks the limiter, and returns the denial if there is one.
 */

import type { AddressFiles } from '../base/network/address-files.ts';
import type { GeoIp } from '../base/network/geoip.ts';
import type { KeySource, LimitConfig } from '../config/config.ts';
import { countsMoney, hasTrustedProxies } from '../config/config.ts';
import { KEY_SOURCES } from '../config/keys/key-sources.ts';
import { HTTP_ERRORS, noStoreFields, ownResponse } from '../http/problems/http-errors.ts';
import { needsResponse, outlivesClient } from '../limiter/deciding/needs-response.ts';
import type {
  Charges,
  GivenSender,
  Passed,
  RequestDecision,
} from '../limiter/deciding/request-decision.ts';
import { stopped, UNLIMITED } from '../limiter/deciding/request-decision.ts';
import { badRequest } from '../limiter/responses/problem.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import type { TargetParts } from '../request/named-targets.ts';
import { mayNameTargets, namedTargetsOf, partsReadBy } from '../request/named-targets.ts';
import { hasControlCharacter } from '../request/normalize-path.ts';
import type { DescribedRequest, NormalizedRequest } from '../request/normalized-request.ts';
import { normalizeDescribed } from '../request/normalized-request.ts';
import { dotSegmentProblem, parseTarget } from '../request/request-target.ts';
import type { TrustedProxies } from '../request/trusted-proxies.ts';
import { forwardedAddress } from '../request/trusted-proxies.ts';
import type { UntrustedProxies } from '../request/untrusted-proxies.ts';
import type { AbandonedRequest, AbandonedRequests, HandlerWatch } from './abandoned-requests.ts';
import {
  checkedAbandonTimeout,
  checkedPlan,
  checkedPriority,
  checkOptionNames,
} from './call-options.ts';
import { customerFields } from './customer-fields.ts';
import type { KeyLimiter } from './engine.ts';
import type { KeyTexts } from './key-texts.ts';
import type { LibraryConfig } from './options.ts';
import { NO_ADDRESS } from './peer-address.ts';
import type { AdapterOptions, CustomerFields, Denial } from './types/index.d.ts';

/** What all adapters of one limiter share. */
export interface AdapterContext {
  readonly limiter: KeyLimiter;
  readonly settings: LibraryConfig;
  readonly geoIp: GeoIp;
  readonly addressFiles: AddressFiles | undefined;
  readonly trustedProxies: TrustedProxies;
  readonly untrustedProxies: UntrustedProxies;
  /** The limits and keys that each request has passed, because middleware can be mounted twice. */
  readonly checked: WeakMap<object, Set<string>>;
  /** The registered customer of each allowed request that has one. */
  readonly customers: WeakMap<object, CustomerFields>;
  readonly abandoned: AbandonedRequests;
}

/** A request and its future response, as an adapter describes them. */
export interface AdaptedExchange extends Omit<DescribedRequest, 'peer'> {
  /** The address of the connection; undefined if it has ended before the address was read. */
  readonly peer: string | undefined;
  /**
   * Resolves with the status of the response. It is undefined if the client has left before the
   * response, or if the handler has passed the request on.
   */
  readonly ended: Promise<number | undefined>;
  /** Starts to watch the handler. Returns undefined if a late response could not be seen. */
  watchHandler?(): HandlerWatch | undefined;
  /** See {@link GivenSender.mayMissStatus}. */
  readonly mayMissStatus?: boolean;
  /** Returns a signal that is aborted when the client leaves. It is created on demand. */
  departure(): AbortSignal;
  setHeader(name: string, value: string): void;
}

/**
 * The denial of a request that has ended while it waited. A response would be lost, so
 * `onDenied` is not called. nginx logs such requests with this status.
 */
export const CLIENT_LEFT: Denial = {
  status: 499,
  denied: [],
  retryAfterMs: 0,
  headers: {},
  body: '',
};

/** A warning is logged if a key function returns no valid key for this many first requests. */
const KEYLESS_REQUESTS_TO_WARN = 5;

const ADAPTER_OPTIONS = [
  'key',
  'plan',
  'clientIp',
  'priority',
  'limits',
  'abandonTimeout',
  'onDenied',
];
const NO_KEYS: KeyTexts = new Map();

/**
 * Limits the requests of one middleware. `R` is the request of the framework, which its options
 * receive.
 */
export class RequestLimiter<R extends object> {
  /** Whether no option replaces the client address that the framework reports as `request.ip`. */
  readonly usesAddressOfFramework: boolean;
  readonly #context: AdapterContext;
  readonly #options: AdapterOptions<R>;
  readonly #limits: readonly string[];
  /** Whether an enforced limit reads the host, the path or the query. */
  readonly #readsTarget: boolean;
  /** The parts of the target that limits read. */
  readonly #parts: TargetParts;
  /** The parts of the target that enforced limits read. */
  readonly #enforcedParts: TargetParts;
  /** Whether a limit can deny requests, because it is not in shadow mode. */
  readonly #isEnforced: boolean;
  readonly #shadowLimits: readonly string[];
  readonly #abandonTimeoutMs: number;
  #hasSeenKey = false;
  #keylessRequests = 0;

  /** @throws TypeError if the limits cannot apply to requests with these options */
  constructor(context: AdapterContext, options: AdapterOptions<R> = {}) {
    checkOptionNames(options, ADAPTER_OPTIONS);
    const { config, names } = context.settings;
    this.usesAddressOfFramework = options.clientIp === undefined && !hasTrustedProxies(config);
    this.#context = context;
    this.#options = options;
    this.#limits = options.limits ?? names;
    if (this.#limits.length === 0) {
      throw new TypeError(`limits: missing (such as ${[...config.limits.keys()].join(', ')})`);
    }

    const limits = this.#limits.flatMap((name) => config.limits.get(name) ?? []);
    const keySources = options.key ? [] : limits.flatMap(({ key }) => key.flat());
    const fairSources = limits.flatMap(({ fair = [] }) => fair.flat());
    if (fairSources.some(isUnreadable)) {
      throw new TypeError(
        'fair: middleware cannot read request bodies or routes (use ip or a header)',
      );
    }
    const conditionSources = limits
      .flatMap(({ match, except }) => [...match, ...except].flat())
      .flatMap(({ part }) => part);
    if (conditionSources.some(isUnreadable)) {
      const hint = 'add the middleware only where the limit applies';
      throw new TypeError(
        `match, except: middleware cannot read request bodies or routes (${hint})`,
      );
    }
    if (keySources.some(isUnreadable)) {
      const hint = 'set the option key: (request) => …';
      throw new TypeError(`key: middleware cannot read request bodies or routes (${hint})`);
    }
    if (limits.some(countsMoney)) {
      const hint = 'use take or reserve, with a cost in millionths of a dollar';
      throw new TypeError(`rate: middleware cannot read the price of an LLM call (${hint})`);
    }
    checkedPriority(options.priority);
    const { abandonTimeout = context.settings.abandonTimeoutMs } = options;
    this.#abandonTimeoutMs = checkedAbandonTimeout(abandonTimeout);

    // A limit in shadow mode changes no response, so what only it reads need not be valid.
    const enforced = limits.filter(({ mode }) => mode !== 'shadow');
    const sourcesOf = ({ key, match, except }: LimitConfig): KeySource[] => [
      ...(options.key ? [] : key.flat()),
      ...[...match, ...except].flat().flatMap(({ part }) => part),
    ];
    const sources = enforced.flatMap(sourcesOf);
    this.#readsTarget = sources.some(({ kind }) => KEY_SOURCES[kind].from === 'target');
    this.#parts = partsReadBy(limits.flatMap(sourcesOf));
    this.#enforcedParts = partsReadBy(sources);
    this.#isEnforced = enforced.length > 0;
    this.#shadowLimits = limits.filter(({ mode }) => mode === 'shadow').map(({ name }) => name);
  }

  /**
   * Charges a request and sets the headers of its response. Resolves with undefined if the request
   * may reach its handler. Rejects if a function of the application throws.
   */
  async run(request: R, exchange: AdaptedExchange): Promise<Denial | undefined> {
    const decision = await this.#decide(request, exchange);
    if (decision === undefined) return CLIENT_LEFT;

    if (decision.kind === 'pass') this.#settleAtEnd(decision, exchange);

    const { response, headers, denied } = decision;
    setHeaders(exchange, headers);
    if (response === undefined) return undefined;

    const { status, contentType, body, fields } = ownResponse(response, headers, exchange.fields);
    setHeaders(exchange, fields);
    setHeaders(exchange, noStoreFields(headers));
    const retryAfterMs = retryTimeIn(headers);
    return { status, denied, retryAfterMs, headers: { 'Content-Type': contentType }, body };
  }

  /** Settles the charges when the response has been sent, or when the client has left. */
  #settleAtEnd(decision: Passed, exchange: AdaptedExchange): void {
    const { charges } = decision;
    if (charges === undefined) return;

    const mayOutliveClient = this.#abandonTimeoutMs > 0 && needsResponse(decision);
    const handler = mayOutliveClient ? exchange.watchHandler?.() : undefined;
    const onEnd = (status: number | undefined): void => {
      if (status === undefined && handler !== undefined) {
        this.#abandon(decision, charges, exchange.method, handler);
      } else settle(charges, status);
    };
    // The framework is done with the request by then, so a bug would end the application.
    exchange.ended
      .then(onEnd)
      .catch((error: unknown) => this.#context.settings.errors.report('middleware', error));
  }

  /** Settles a request whose client has left: now, or when its handler responds. */
  #abandon(decision: Passed, charges: Charges, method: string, handler: HandlerWatch): void {
    const request: AbandonedRequest = {
      handler,
      isAwaited() {
        const isComplete = handler.isComplete();
        return outlivesClient(decision, { method, isComplete, looksLikeGrpc: false });
      },
      settle: (status) => settle(charges, status),
    };
    if (request.isAwaited()) this.#context.abandoned.add(request, this.#abandonTimeoutMs);
    else request.settle(undefined);
  }

  /** Resolves with undefined if the client has left while its request waited. */
  async #decide(request: R, exchange: AdaptedExchange): Promise<RequestDecision | undefined> {
    const { trustedProxies, untrustedProxies } = this.#context;

    // A request without an address is denied. If such requests shared a counter, a throttled client
    // would get another quota by resetting its connections.
    const address = this.#addressFromApplication(request) ?? exchange.peer;
    if (address === undefined && this.#isEnforced) {
      return invalidKey('The connection closed before the address of the client was known.');
    }

    const keys = this.#options.key && this.#readKeys(await this.#options.key(request));
    if (keys instanceof TypeError) return invalidKey(keys.message);

    const planName = this.#options.plan && checkedPlan(await this.#options.plan(request));

    const limits = this.#takeUncheckedLimits(request, keys);
    if (limits.length === 0) return UNLIMITED;

    const described = { ...exchange, peer: address ?? NO_ADDRESS };
    const normalized = normalizeDescribed(described, trustedProxies);
    normalized.geoIp = this.#context.geoIp;
    normalized.addressFiles = this.#context.addressFiles;
    if (keys === undefined || keys.size === 0) {
      untrustedProxies.observe(normalized.receivedIp, normalized.head.forwardedFor);
    }

    // No route declares `paths: exact` here, and the framework may trim control characters.
    if (hasControlCharacter(normalized.spellings.match)) normalized.error ??= HTTP_ERRORS.path;
    // Limits would not apply to a request that they cannot read.
    if (this.#readsTarget && normalized.error) return stopped(normalized.error);

    // Express and Fastify route `/admin/x/../..` as it is, whereas limits would read it as `/`.
    const readsPath = this.#enforcedParts.path;
    const target = readsPath ? parseTarget(exchange.method, exchange.target) : undefined;
    const problem = target && dotSegmentProblem(target);
    if (problem !== undefined) return stopped(badRequest('bad_request', problem));
    if (!this.#addAliases(normalized)) return stopped(HTTP_ERRORS.ambiguousTarget);

    const { mayMissStatus } = exchange;
    const given = { keys, planName, mayMissStatus, keepsCookies: true };
    return this.#decideOrWait(request, normalized, limits, given, exchange);
  }

  /**
   * Lets the limits also count the methods, hosts and paths that headers name, because later
   * middleware may read those headers. Returns false if enforced limits cannot check them.
   */
  #addAliases(request: NormalizedRequest): boolean {
    if (!mayNameTargets(request, this.#parts)) return true;

    const targets =
      namedTargetsOf(request, this.#parts) ?? namedTargetsOf(request, this.#enforcedParts);
    if (targets === undefined) return false;

    if (targets.length > 0) request.aliases = targets.map((target) => request.aliasFor(target));
    return true;
  }

  /** Asks the limits, and remembers the customer of an allowed request for its handler. */
  async #decideOrWait(
    request: R,
    normalized: LimitedRequest,
    limits: readonly string[],
    given: GivenSender,
    exchange: AdaptedExchange,
  ): Promise<RequestDecision | undefined> {
    let signal: AbortSignal | undefined;
    const { decision, caller } = await this.#context.limiter.decide(normalized, limits, given, {
      priority: this.#options.priority,
      departure() {
        signal = exchange.departure();
        return signal;
      },
    });
    if (decision.kind === 'stop') return signal?.aborted ? undefined : decision;

    const { customerId, customer } = caller;
    if (customerId !== undefined && customer !== undefined) {
      this.#context.customers.set(request, customerFields(customerId, customer));
    }
    return decision;
  }

  /** Returns the client address from `clientIp`, or from a framework that knows the proxies. */
  #addressFromApplication(request: R): string | undefined {
    let addresses: unknown;
    if (this.#options.clientIp !== undefined) {
      addresses = this.#options.clientIp(request);
    } else if (this.usesAddressOfFramework && 'ip' in request) {
      addresses = request.ip;
    }

    if (typeof addresses !== 'string') return undefined;
    return forwardedAddress(addresses.slice(addresses.lastIndexOf(',') + 1));
  }

  /**
   * Reads the result of the key function. An invalid key is returned as an error instead of being
   * thrown, because a client can cause it, for example with an object in JSON. Limits in shadow
   * mode treat an invalid key as a missing key.
   */
  #readKeys(key: unknown): KeyTexts | TypeError {
    if (key === undefined || key === null) {
      this.#countKeylessRequest(`it has returned ${key}`);
      return NO_KEYS;
    }

    try {
      const keys = this.#context.limiter.keyTexts.read(key, this.#limits, this.#shadowLimits);
      if (keys.size === 0) this.#countKeylessRequest('it has returned an invalid key');
      else this.#hasSeenKey = true;
      return keys;
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      this.#countKeylessRequest(error.message);
      return this.#isEnforced ? error : NO_KEYS;
    }
  }

  /** Warns once about a key function that has never worked. */
  #countKeylessRequest(reason: string): void {
    if (this.#hasSeenKey) return;
    this.#keylessRequests += 1;
    if (this.#keylessRequests !== KEYLESS_REQUESTS_TO_WARN) return;

    const hint =
      'Check that the function returns the key, and that the limiter runs after authentication ' +
      'and body parsing. Ignore this warning if these requests really have no key.';
    const fields = { limits: this.#limits, requests: this.#keylessRequests, reason, hint };
    const message =
      'the key function has not returned a key yet, so whenMissing has applied to all requests';
    this.#context.settings.logger.warn(fields, message);
  }

  /** Returns the limits that have not checked this request with this key yet, and records them. */
  #takeUncheckedLimits(request: R, keys: KeyTexts | undefined): readonly string[] {
    const checked = this.#context.checked.get(request) ?? new Set();
    this.#context.checked.set(request, checked);

    const unchecked: string[] = [];
    for (const name of this.#limits) {
      const id = keys === undefined ? name : JSON.stringify([name, keys.get(name)]);
      if (!checked.has(id)) unchecked.push(name);
      checked.add(id);
    }

    // The limiter prepares each array once, so the usual case returns the same array.
    return unchecked.length === this.#limits.length ? this.#limits : unchecked;
  }
}

/** Settles a request that has ended. Without a status, the request stays charged. */
function settle(charges: Charges, status: number | undefined): void {
  try {
    if (status !== undefined) charges.meter?.begin(status, []);
  } finally {
    charges.settle(true);
  }
}

function isUnreadable({ kind }: KeySource): boolean {
  const { from } = KEY_SOURCES[kind];
  return from === 'body' || from === 'route';
}

function invalidKey(detail: string): RequestDecision {
  return stopped(badRequest('bad_key', detail));
}

/** Returns the milliseconds of `Retry-After`, or Infinity if a denial suggests no retry. */
function retryTimeIn(fields: readonly string[]): number {
  const index = fields.indexOf('Retry-After');
  return index === -1 ? Number.POSITIVE_INFINITY : Number(fields[index + 1]) * 1_000;
}

/** @param fields names and values, alternating */
function setHeaders(exchange: AdaptedExchange, fields: readonly string[]): void {
  let name: string | undefined;
  for (const text of fields) {
    if (name === undefined) {
      name = text;
    } else {
      exchange.setHeader(name, text);
      name = undefined;
    }
  }
}
