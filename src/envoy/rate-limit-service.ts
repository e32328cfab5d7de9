import assert from 'node:assert/strict';
import type { Buffer } from 'node:buffer';
import type { RateLimitSettings } from '../config/config.ts';
import type { Clock } from '../core/clock.ts';
import type { Logger } from '../core/logger.ts';
import { ErrorLog } from '../core/logger.ts';
import { hashIfLong } from '../core/long-text.ts';
import type { DomainConfig, RateLimit } from './config/limit-tree.ts';
import { LimitTree } from './config/limit-tree.ts';
import type { Counted, HitCounter } from './counting/hit-counters.ts';
import { TooLargeError } from './protocol/bounded-decoding.ts';
import { RateLimitResponse_Code } from './protocol/generated/rls_pb.ts';
import type { Fallbacks, HttpEndpoint, HttpReply, UnaryMethod } from './protocol/grpc-service.ts';
import { GrpcError } from './protocol/grpc-service.ts';
import type { Descriptor, Header, Request, Response, Status } from './protocol/messages.ts';
import {
  isUnit,
  readHealthRequest,
  readJsonRequest,
  readRequest,
  writeHealthResponse,
  writeJsonResponse,
  writeResponse,
} from './protocol/messages.ts';
import type { ServiceMetrics } from './service-metrics.ts';

const SHOULD_RATE_LIMIT = '/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit';
const HEALTH_CHECK = '/grpc.health.v1.Health/Check';
const JSON_PATH = '/json';
/** Status codes of gRPC. */
const UNKNOWN = 2;
const NOT_FOUND = 5;
const { OK, OVER_LIMIT } = RateLimitResponse_Code;
/** The largest number in a `uint32` field. */
const MAX_UNITS = 2 ** 32 - 1;
/** Fraction of a limit from which on `near_limit` counts. */
const NEAR_LIMIT = 0.8;
/** Longer names of quotas are hashed, because a call keeps them while it waits for Redis. */
const MAX_QUOTA_BYTES = 1_024;
/** Minimum time between two warnings with the same reason. */
const WARN_AFTER_MS = 60_000;

interface RateLimitServiceDeps {
  readonly clock: Clock;
  readonly metrics: ServiceMetrics;
  readonly logger: Logger;
}

/**
 * Answers the requests of Envoy's rate limit protocol, like envoyproxy/ratelimit.
 *
 * Envoy allows a request after any error. Therefore only calls that no client of Envoy can cause,
 * such as one without a domain, get an error. Other uncounted calls are over the limit.
 */
export class RateLimitService {
  /** If it is false, health checks fail, but requests get answers. */
  isServing = true;
  readonly methods: ReadonlyMap<string, UnaryMethod> = new Map<string, UnaryMethod>([
    [SHOULD_RATE_LIMIT, (message, timeoutMs) => this.#shouldRateLimit(message, timeoutMs)],
    [HEALTH_CHECK, (message) => this.#checkHealth(readHealthRequest(message))],
  ]);
  readonly endpoints: ReadonlyMap<string, HttpEndpoint> = new Map<string, HttpEndpoint>([
    [JSON_PATH, (_, body) => this.#answerJson(body)],
    ['/healthcheck', () => (this.#isHealthy ? plain(200, 'OK') : plain(500, ''))],
    ['/rlconfig', () => plain(200, this.#tree?.text ?? '')],
  ]);
  readonly fallbacks: Fallbacks = {
    answerUnread: (path, reason) => this.#answerUnread(path, reason),
    reportError: (error) => this.#errors.report('rateLimitService', error),
  };
  readonly #counters: HitCounter;
  readonly #clock: Clock;
  readonly #metrics: ServiceMetrics;
  readonly #logger: Logger;
  readonly #errors: ErrorLog;
  /** When each reason for not counting a call was last logged, on the monotonic clock. */
  readonly #warnedAt = new Map<string, number>();
  #tree: LimitTree | undefined;
  #settings: Partial<RateLimitSettings> = {};
  #hasConfig = false;

  constructor(counters: HitCounter, { clock, metrics, logger }: RateLimitServiceDeps) {
    this.#counters = counters;
    this.#clock = clock;
    this.#metrics = metrics;
    this.#logger = logger;
    this.#errors = new ErrorLog(clock, logger);
  }

  /**
   * Applies a configuration, at the start and at each reload.
   *
   * @param domains is undefined until the xDS server has sent its limits
   */
  use(domains: readonly DomainConfig[] | undefined, settings: RateLimitSettings): void {
    this.#tree = domains && new LimitTree(domains, settings.mergeDomains);
    this.#settings = settings;
    this.#hasConfig = !settings.requireConfig || (domains !== undefined && domains.length > 0);
  }

  get #isHealthy(): boolean {
    return this.isServing && this.#hasConfig;
  }

  #checkHealth(service: string): string {
    if (service !== '' && service !== 'ratelimit')
      throw new GrpcError(NOT_FOUND, 'unknown service');
    return writeHealthResponse(this.#isHealthy);
  }

  #shouldRateLimit(message: Buffer, timeoutMs: number | undefined): Promise<string> {
    const startedAt = this.#clock.monotonic();
    const ended = (isError: boolean): void => {
      this.#metrics.rateLimitCall(this.#clock.monotonic() - startedAt, isError);
    };
    return this.#decide(message, readRequest, timeoutMs).then(
      (response) => {
        ended(response.statuses === undefined);
        return this.#write(response, writeResponse);
      },
      (error: unknown) => {
        ended(true);
        throw error;
      },
    );
  }

  #answerJson(body: Buffer): Promise<HttpReply> {
    const decided = this.#decide(body, readJsonRequest);
    return decided.then((response) => this.#write(response, jsonReply), badRequest);
  }

  /** Encodes a response. If a bug prevents that, the client gets only the overall code. */
  #write<Reply>(response: Response, write: (response: Response) => Reply): Reply {
    try {
      return write(response);
    } catch (error) {
      this.#errors.report('rateLimitService', error);
      return write({ overallCode: response.overallCode });
    }
  }

  /**
   * Rejects with a GrpcError if the call is invalid. This function is not async, because it would
   * then keep the body while it waits for Redis.
   */
  #decide(body: Buffer, read: typeof readRequest, timeoutMs?: number): Promise<Response> {
    try {
      const call = prepare(read(body), this.#tree, this.#settings.mode, this.#metrics);
      return this.#count(call, timeoutMs);
    } catch (error) {
      if (error instanceof GrpcError) return Promise.reject(error);
      if (error instanceof TooLargeError) return Promise.resolve(this.#refuse(error.message));
      return Promise.resolve(this.#answerAfterBug(error, this.#settings.mode !== 'shadow'));
    }
  }

  async #count(call: PreparedCall, timeoutMs: number | undefined): Promise<Response> {
    try {
      return responseTo(call, await this.#counters.add(call.checks, timeoutMs), this.#settings);
    } catch (error) {
      const hasEnforcedLimit = call.checks.some(({ match }) => !match.shadow);
      return this.#answerAfterBug(error, hasEnforcedLimit && this.#settings.mode !== 'shadow');
    }
  }

  #answerAfterBug(error: unknown, isEnforced: boolean): Response {
    this.#errors.report('rateLimitService', error);
    return { overallCode: isEnforced && this.#settings.onFailure !== 'allow' ? OVER_LIMIT : OK };
  }

  #answerUnread(path: string, reason: string): string | HttpReply | undefined {
    if (path === JSON_PATH) return jsonReply(this.#refuse(reason));
    if (path !== SHOULD_RATE_LIMIT) return undefined;

    this.#metrics.rateLimitCall(0, true);
    return writeResponse(this.#refuse(reason));
  }

  /** Answers a call that exceeds a bound. Clients can cause this, so `onFailure` is ignored. */
  #refuse(reason: string): Response {
    const now = this.#clock.monotonic();
    const warnedAt = this.#warnedAt.get(reason);
    if (warnedAt === undefined || now - warnedAt >= WARN_AFTER_MS) {
      this.#warnedAt.set(reason, now);
      const fields = { reason, hint: 'see docs/envoy-rate-limit.md#memory-and-size-limits' };
      this.#logger.warn(fields, 'rateLimitService: uncounted call is over the limit');
    }
    return { overallCode: this.#settings.mode === 'shadow' ? OK : OVER_LIMIT };
  }
}

function jsonReply(response: Response): HttpReply {
  const status = response.overallCode === OK ? 200 : 429;
  return { status, contentType: 'application/json', body: writeJsonResponse(response) };
}

function badRequest(): HttpReply {
  return plain(400, 'Bad Request\n');
}

type PreparedCall = ReturnType<typeof prepare>;
type Check = PreparedCall['checks'][number];

/**
 * Finds the limits of a request. The result contains no long values.
 * @throws GrpcError
 */
function prepare(
  request: Request,
  tree: LimitTree | undefined,
  mode: string | undefined,
  metrics: ServiceMetrics,
) {
  const { domain, descriptors, hits } = request;
  if (domain === '') throw new GrpcError(UNKNOWN, 'rate limit domain must not be empty');
  if (descriptors.length === 0)
    throw new GrpcError(UNKNOWN, 'rate limit descriptor list must not be empty');
  if (tree === undefined) throw new GrpcError(UNKNOWN, 'no rate limit configuration loaded');

  const matches = descriptors.map(({ entries, limit }) => tree.find(domain, entries, limit));
  const replaced = new Set(matches.flatMap((match) => match?.limit.replaces ?? []));
  const checks = descriptors.flatMap((descriptor, index) => {
    const match = matches[index];
    if (match === undefined || match.limit.isUnlimited || replaced.has(match.limit.name)) return [];

    const quota = match.quota || mode === 'quota' ? quotaOf(descriptor.entries) : undefined;
    const source = descriptor.limit === undefined ? 'config' : 'request';
    return {
      index,
      match,
      quota,
      limit: match.limit.units,
      counter: match.counter,
      windowMs: match.windowMs,
      units: Math.min(descriptor.hits ?? Math.max(1, hits), MAX_UNITS),
      isRefund: descriptor.isRefund,
      isForced: descriptor.hits !== undefined,
      shadow: match.shadow || quota !== undefined || mode === 'shadow',
      series: metrics.limitHits(domain, ...match.paths, source),
      currentLimit: currentLimitOf(match.limit),
    };
  });
  return {
    checks,
    quotas: new Set(checks.flatMap(({ quota }) => quota ?? [])).size,
    /** These statuses are final for descriptors without a check. */
    statuses: matches.map((match) => uncheckedStatusOf(match?.limit)),
  };
}

function currentLimitOf({ name, units, unit, multiplier }: RateLimit): Status['currentLimit'] {
  assert(isUnit(unit), 'the unit of a limit was not validated');
  return {
    name,
    requestsPerUnit: units,
    unit,
    unitMultiplier: multiplier === 1 ? undefined : multiplier,
  };
}

function uncheckedStatusOf(limit: RateLimit | undefined): Status {
  return { code: OK, limitRemaining: limit?.isUnlimited ? MAX_UNITS : 0 };
}

/**
 * Returns the name of a quota. Descriptors of one model share a quota. Quotas deny a request only
 * if no model is left that could serve it.
 */
function quotaOf(entries: Descriptor['entries']): string {
  const ofModel = entries.filter(
    ({ key }) => key === 'backend_name' || key === 'model_name_override',
  );
  const naming = ofModel.length > 0 ? ofModel : entries;
  const name = JSON.stringify(naming.map(({ key, value }) => [key, value]));
  return hashIfLong(name, MAX_QUOTA_BYTES);
}

/** The numbers of one limit for the header fields `RateLimit-*`. */
interface ShownLimit {
  readonly limit: number;
  readonly remaining: number;
  readonly resetSeconds: number;
}

/** Compares the count of each check with its limit, and updates the metrics of the limit. */
function responseTo(
  { checks, quotas, statuses }: PreparedCall,
  counted: readonly Counted[],
  { mode, headers }: Partial<RateLimitSettings>,
): Response {
  const usedUpQuotas = new Set<string>();
  let isDeniedByLimit = false;
  /** The limit that denies the request, or has the fewest units left. */
  let shown: ShownLimit | undefined;
  for (const [i, check] of checks.entries()) {
    const { match, limit, quota, isRefund, currentLimit } = check;
    const { count, resetMs } = counted[i] ?? assert.fail('a check has no count');
    const isOver = !isRefund && count > limit;
    const isDenied = isOver && !match.shadow;
    const remaining = Math.max(0, limit - count);
    const resetSeconds = Math.ceil(resetMs / 1_000);
    statuses[check.index] = {
      code: isDenied ? OVER_LIMIT : OK,
      currentLimit,
      limitRemaining: remaining,
      durationUntilReset: { seconds: BigInt(resetSeconds) },
      shadowOverLimit: isOver && match.shadow,
    };

    const deniesRequest = isDenied && quota === undefined;
    if (deniesRequest) isDeniedByLimit = true;
    if (isDenied && quota !== undefined) usedUpQuotas.add(quota);
    if (deniesRequest || shown === undefined || remaining < shown.remaining) {
      shown = { limit, remaining, resetSeconds };
    }
    if (!isRefund) countHits(check, count);
  }

  const isDenied = isDeniedByLimit || (quotas > 0 && usedUpQuotas.size === quotas);
  return {
    overallCode: isDenied && mode !== 'shadow' ? OVER_LIMIT : OK,
    statuses,
    responseHeadersToAdd: headers && shown !== undefined ? headersOf(shown) : [],
  };
}

function headersOf({ limit, remaining, resetSeconds }: ShownLimit): Header[] {
  return [
    { key: 'RateLimit-Limit', value: String(limit) },
    { key: 'RateLimit-Remaining', value: String(remaining) },
    { key: 'RateLimit-Reset', value: String(resetSeconds) },
  ];
}

/** Divides the units on both sides of a threshold. */
function countHits({ match, series, units, limit }: Check, count: number): void {
  const excess = Math.min(units, Math.max(0, count - limit));
  series.total_hits.add(units);
  series.over_limit.add(excess);
  if (match.shadow) series.shadow_mode.add(excess);
  if (count <= limit) series.within_limit.add(units);
  const near = Math.max(count - units, Math.floor(limit * NEAR_LIMIT));
  series.near_limit.add(Math.max(0, Math.min(count, limit) - near));
}

function plain(status: number, body: string): HttpReply {
  return { status, contentType: 'text/plain', body };
}
