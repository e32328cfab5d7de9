import assert from 'node:assert/strict';
import type { Buffer } from 'node:buffer';
import type { RateLimitSettings } from '../../config/config.ts';
import type { DomainConfig } from '../../config/limit-tree.ts';
import { LimitTree } from '../../config/limit-tree.ts';
import type { Clock } from '../../core/clock.ts';
import type { Logger } from '../../core/logger.ts';
import { ErrorLog } from '../../core/logger.ts';
import { hashIfLong } from '../../core/long-text.ts';
import { integerField, textOf } from '../../core/protobuf.ts';
import type { Counted, HitCounter } from '../../sharing/redis/hit-counters.ts';
import type { Metrics } from '../../telemetry/metrics.ts';
import type { Fallbacks, HttpEndpoint, HttpReply, UnaryMethod } from '../grpc-service.ts';
import { GrpcError, INTERNAL } from '../grpc-service.ts';
import type { RateLimitRequest } from './messages.ts';
import { readRequest, requestFromJson, responseAsJson, TooLargeError, writeMessage } from './messages.ts';

const SHOULD_RATE_LIMIT = '/envoy.service.ratelimit.v3.RateLimitService/ShouldRateLimit';
const JSON_PATH = '/json';
const UNKNOWN = 2;
const NOT_FOUND = 5;
const OK = 1;
const OVER_LIMIT = 2;
const MAX_UNITS = 2 ** 32 - 1;
/** Fraction of a limit from which on `near_limit` counts. */
const NEAR_LIMIT = 0.8;
const HEADERS = ['RateLimit-Limit', 'RateLimit-Remaining', 'RateLimit-Reset'];
/** Longer names of quotas are hashed, because a call keeps them while it waits for Redis. */
const MAX_QUOTA_BYTES = 1_024;
/** Minimum time between two warnings with the same reason. */
const WARN_AFTER_MS = 60_000;

interface RateLimitServiceDeps {
  readonly clock: Clock;
  readonly metrics: Metrics;
  readonly logger: Logger;
}

/** The response to a call. Its fields have the names that they have in JSON. */
interface Response {
  readonly overallCode: typeof OK | typeof OVER_LIMIT;
  /** Is missing if the call was not counted. */
  readonly statuses?: readonly object[];
  readonly responseHeadersToAdd?: readonly object[];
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
    ['/grpc.health.v1.Health/Check', (message) => this.#checkHealth(textOf(message, 1))],
  ]);
  readonly endpoints: ReadonlyMap<string, HttpEndpoint> = new Map<string, HttpEndpoint>([
    [JSON_PATH, (_, body) => this.#decide(body, readJson).then(jsonReply, badRequest)],
    ['/healthcheck', () => (this.#isHealthy ? plain(200, 'OK') : plain(500, ''))],
    ['/rlconfig', () => plain(200, this.#tree?.text ?? '')],
  ]);
  readonly fallbacks: Fallbacks = {
    answerUnread: (path, reason) => this.#answerUnread(path, reason),
    reportError: (error) => this.#errors.report('rateLimitService', error),
  };
  readonly #counters: HitCounter;
  readonly #clock: Clock;
  readonly #metrics: Metrics;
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

  /** Applies a configuration, at the start and at each reload. @param domains undefined: not known yet */
  use(domains: readonly DomainConfig[] | undefined, settings: RateLimitSettings): void {
    this.#tree = domains && new LimitTree(domains, settings.mergeDomains);
    this.#settings = settings;
    this.#hasConfig = !settings.requireConfig || (domains !== undefined && domains.length > 0);
  }

  get #isHealthy(): boolean {
    return this.isServing && this.#hasConfig;
  }

  #checkHealth(service: string): string {
    if (service !== '' && service !== 'ratelimit') throw new GrpcError(NOT_FOUND, 'unknown service');
    return integerField(1, this.#isHealthy ? 1 : 2);
  }

  #shouldRateLimit(message: Buffer, timeoutMs: number | undefined): Promise<string> {
    const startedAt = this.#clock.monotonic();
    const ended = (isError: boolean): void => {
      this.#metrics.rateLimitCall(this.#clock.monotonic() - startedAt, isError);
    };
    return this.#decide(message, readProtobuf, timeoutMs).then(
      (response) => {
        ended(response.statuses === undefined);
        return writeMessage('response', response);
      },
      (error: unknown) => {
        ended(true);
        throw error;
      },
    );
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
    return writeMessage('response', this.#refuse(reason));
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

/** @throws GrpcError if the message is invalid */
function readProtobuf(message: Buffer): RateLimitRequest {
  try {
    return readRequest(message);
  } catch (error) {
    throw error instanceof RangeError ? new GrpcError(INTERNAL, error.message) : error;
  }
}

/** @throws GrpcError if the JSON is invalid */
function readJson(json: Buffer): RateLimitRequest {
  try {
    return readRequest(requestFromJson(json));
  } catch (error) {
    const isInvalid = [SyntaxError, TypeError, RangeError].some((type) => error instanceof type);
    throw isInvalid ? new GrpcError(INTERNAL, 'invalid JSON') : error;
  }
}

function jsonReply(response: Response): HttpReply {
  const status = response.overallCode === OK ? 200 : 429;
  return { status, contentType: 'application/json', body: responseAsJson(response) };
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
function prepare(request: RateLimitRequest, tree: LimitTree | undefined, mode: string | undefined, metrics: Metrics) {
  const { domain, descriptors, hits } = request;
  if (domain === '') throw new GrpcError(UNKNOWN, 'rate limit domain must not be empty');
  if (descriptors.length === 0) throw new GrpcError(UNKNOWN, 'rate limit descriptor list must not be empty');
  if (tree === undefined) throw new GrpcError(UNKNOWN, 'no rate limit configuration loaded');

  const matches = descriptors.map(({ entries, limit }) => tree.find(domain, entries, limit));
  const replaced = new Set(matches.flatMap((match) => match?.limit.replaces ?? []));
  const checks = descriptors.flatMap((descriptor, index) => {
    const match = matches[index];
    if (match === undefined || match.limit.isUnlimited || replaced.has(match.limit.name)) return [];

    const { name, units: limit, unit, multiplier } = match.limit;
    const quota = match.quota || mode === 'quota' ? quotaOf(descriptor.entries) : undefined;
    const source = descriptor.limit === undefined ? 'config' : 'request';
    return {
      index,
      match,
      quota,
      limit,
      counter: match.counter,
      windowMs: match.windowMs,
      units: Math.min(descriptor.hits ?? Math.max(1, hits), MAX_UNITS),
      isRefund: descriptor.isRefund,
      isForced: descriptor.hits !== undefined,
      shadow: match.shadow || quota !== undefined || mode === 'shadow',
      series: metrics.limitHits(domain, ...match.paths, source),
      currentLimit: { name, requestsPerUnit: limit, unit, unitMultiplier: multiplier === 1 ? undefined : multiplier },
    };
  });
  return {
    checks,
    quotas: new Set(checks.flatMap(({ quota }) => quota ?? [])).size,
    /** Final for descriptors without a check. */
    statuses: matches.map((match): object => ({ code: OK, limitRemaining: match?.limit.isUnlimited ? MAX_UNITS : 0 })),
  };
}

/** Descriptors of one model share a quota. Quotas deny a request only if no model is left that could serve it. */
function quotaOf(entries: readonly { readonly key: string }[]): string {
  const ofModel = entries.filter(({ key }) => key === 'backend_name' || key === 'model_name_override');
  return hashIfLong(JSON.stringify(ofModel.length > 0 ? ofModel : entries), MAX_QUOTA_BYTES);
}

/** Compares the count of each check with its limit, and updates the metrics of the limit. */
function responseTo(
  { checks, quotas, statuses }: PreparedCall,
  counted: readonly Counted[],
  { mode, headers }: Partial<RateLimitSettings>,
): Response {
  /** The quotas that are used up. undefined stands for limits that are not quotas. */
  const exceeded = new Set<string | undefined>();
  /** The values of {@link HEADERS}: from the limit that denies, or has the fewest units left. */
  let shown: readonly number[] = [];
  let shownRemaining = Number.POSITIVE_INFINITY;
  for (const [i, check] of checks.entries()) {
    const { match, limit, quota, isRefund, currentLimit } = check;
    const { count, resetMs } = counted[i] ?? assert.fail('a check has no count');
    const isOver = !isRefund && count > limit;
    const isDenied = isOver && !match.shadow;
    const limitRemaining = Math.max(0, limit - count);
    const durationUntilReset = Math.ceil(resetMs / 1_000);
    statuses[check.index] = {
      code: isDenied ? OVER_LIMIT : OK,
      currentLimit,
      limitRemaining,
      durationUntilReset,
      shadowOverLimit: isOver && match.shadow,
    };

    if (isDenied) exceeded.add(quota);
    const denies = isDenied && quota === undefined;
    if (denies || limitRemaining < shownRemaining) {
      shown = [limit, limitRemaining, durationUntilReset];
      shownRemaining = limitRemaining;
    }
    if (!isRefund) countHits(check, count);
  }

  const headerFields = shown.map((value, i) => ({ key: HEADERS[i], value: String(value) }));
  const isDenied = exceeded.has(undefined) || (quotas > 0 && exceeded.size === quotas);
  return {
    overallCode: isDenied && mode !== 'shadow' ? OVER_LIMIT : OK,
    statuses,
    responseHeadersToAdd: headers ? headerFields : [],
  };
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
