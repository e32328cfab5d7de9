/** The methods and HTTP endpoints of Envoy's rate limit service. A call is prepared, counted and
 * then answered. */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../../base/clock.ts';
import { LogThrottle } from '../../base/log-throttle.ts';
import type { ErrorLog, Logger } from '../../base/logger.ts';
import type { RateLimitSettings } from '../../config/config.ts';
import { callResponse } from './call-response.ts';
import type { DomainConfig } from './config/limit-tree.ts';
import { LimitTree } from './config/limit-tree.ts';
import type { HitCounter } from './counting/hit-counters.ts';
import type { PreparedCall } from './prepared-call.ts';
import { prepare } from './prepared-call.ts';
import { TooLargeError } from './protocol/bounded-decoding.ts';
import { RateLimitResponse_Code } from './protocol/generated/rls_pb.ts';
import type {
  ErrorHandlers,
  HttpEndpoint,
  HttpReply,
  UnaryMethod,
} from './protocol/grpc-service.ts';
import { GrpcError } from './protocol/grpc-service.ts';
import type { Response } from './protocol/messages.ts';
import {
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
/** The status of gRPC for the health check of an unknown service. */
const NOT_FOUND = 5;
const { OK, OVER_LIMIT } = RateLimitResponse_Code;
/** Minimum time between two warnings with the same reason. */
const WARN_AFTER_MS = 60_000;

interface RateLimitServiceDeps {
  readonly clock: Clock;
  readonly metrics: ServiceMetrics;
  readonly logger: Logger;
  readonly errors: ErrorLog;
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
    ['/rlconfig', () => plain(200, this.#tree?.list() ?? '')],
  ]);
  readonly errorHandlers: ErrorHandlers = {
    answerUnread: (path, reason) => this.#answerUnread(path, reason),
    reportError: (error) => this.#errors.report('rateLimitService', error),
  };
  readonly #counters: HitCounter;
  readonly #clock: Clock;
  readonly #metrics: ServiceMetrics;
  readonly #logger: Logger;
  readonly #errors: ErrorLog;
  /** Limits the warnings about each reason for not counting a call. */
  readonly #warnings: LogThrottle;
  #tree: LimitTree | undefined;
  #settings: Partial<RateLimitSettings> = {};
  #hasConfig = false;

  constructor(counters: HitCounter, { clock, metrics, logger, errors }: RateLimitServiceDeps) {
    this.#counters = counters;
    this.#clock = clock;
    this.#metrics = metrics;
    this.#logger = logger;
    this.#errors = errors;
    this.#warnings = new LogThrottle(clock, { intervalMs: WARN_AFTER_MS });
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
    if (service !== '' && service !== 'ratelimit') {
      throw new GrpcError(NOT_FOUND, 'unknown service');
    }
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
      return callResponse(call, await this.#counters.add(call.checks, timeoutMs), this.#settings);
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
    if (this.#warnings.tryAcquire(reason)) {
      const hint = 'see docs/guides/replace-envoys-rate-limit-service.md#memory-and-size-limits';
      const fields = { reason, hint };
      this.#logger.warn(
        fields,
        'rateLimitService: call exceeds a memory or size limit, and is ' +
          'treated as over the limit without being counted',
      );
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

function plain(status: number, body: string): HttpReply {
  return { status, contentType: 'text/plain', body };
}
