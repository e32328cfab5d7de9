/** An instance without listeners or upstreams, which decides on logged requests in virtual time. */
import type { Config, LimitConfig } from '../config/config.ts';
import type { Clock } from '../core/clock.ts';
import { silentTelemetry } from '../core/telemetry.ts';
import { HTTP_ERRORS } from '../http/http-errors.ts';
import { createOfflineLimiter } from '../limiter/create-limiter.ts';
import type { LimitSet, RequestDecision } from '../limiter/request-decision.ts';
import type { Route } from '../proxy/router.ts';
import { Router } from '../proxy/router.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import { fieldsOf, normalizeDescribed } from '../request/normalized-request.ts';
import { LocalStrategy } from '../sharing/local/local-strategy.ts';
import type { Check, Reservation } from '../sharing/strategy.ts';
import type { GapReport } from './limit-gaps.ts';
import { LimitGaps } from './limit-gaps.ts';
import type { LogEntry } from './log-entry.ts';

/** What a virtual instance runs with. */
export interface VirtualInstanceOptions {
  readonly config: Config;
  /** The caller sets it to the time of each request. */
  readonly clock: Clock;
  /** Host of requests that are logged without one. */
  readonly host: string | undefined;
}

/** The decision on one logged request. */
export interface ReplayDecision {
  /** The name of the route. It is undefined if no route matches or the request is malformed. */
  readonly route: string | undefined;
  /** The gateway would respond with 400. */
  readonly isMalformed: boolean;
  /**
   * Address of the client. If no route matches, this is the logged address, which may be a trusted
   * proxy.
   */
  readonly client: string;
  /** Limits that denied the request. */
  readonly denied: readonly string[];
  /** Limits in shadow mode that would have denied it. */
  readonly shadowDenied: readonly string[];
  readonly checked: readonly CheckedKey[];
}

interface CheckedKey {
  readonly limit: string;
  readonly key: string;
}

/**
 * Runs logged requests through the router and the limiter of the gateway, with `sharing: local` for
 * all limits. A limit does not apply to requests whose key is not in the log.
 */
export class VirtualInstance {
  readonly #clock: Clock;
  readonly #host: string | undefined;
  readonly #strategy: RecordingStrategy;
  readonly #router: Router;
  readonly #gaps: ReadonlyMap<string, LimitGaps>;
  readonly #noLimits: LimitSet;
  #evicted = 0;

  constructor({ config, clock, host }: VirtualInstanceOptions) {
    this.#clock = clock;
    this.#host = host;
    const telemetry = { ...silentTelemetry, evicted: () => void this.#evicted++ };
    this.#strategy = new RecordingStrategy({ clock, maxKeys: config.memory.maxKeys, telemetry });
    void this.#strategy.start();
    const limiter = createOfflineLimiter(this.#strategy, clock);
    const limits = Array.from(
      config.limits.values(),
      (limit): LimitConfig => ({ ...limit, sharing: 'local', lease: 'none' }),
    );
    const compiled = limiter.compile(limits);
    const routes = config.routes.map((route) => ({ ...route, limits: compiled.set(route.limits) }));
    this.#gaps = new Map(
      limits.map((limit) => [limit.name, new LimitGaps(limit, host !== undefined)]),
    );
    this.#noLimits = compiled.set([]);
    this.#router = new Router(routes, config.trustedProxies, config.clientIpHeader);
  }

  /** Limits that depend on data that is not in the log. */
  get gaps(): readonly GapReport[] {
    return Array.from(this.#gaps.values(), (gaps) => gaps.report()).filter(
      (report) => report !== undefined,
    );
  }

  /** Counters evicted because of `memory.maxKeys`. */
  get evicted(): number {
    return this.#evicted;
  }

  /** Decides on a request at the current time of the clock, and charges its limits. */
  decide(entry: LogEntry): ReplayDecision {
    const { method, target, headers, client } = entry;
    const host = entry.host ?? this.#host;
    const fields = fieldsOf({ ...headers, host });
    const request = normalizeDescribed(
      { method, target, fields, peer: client },
      this.#router.trustedProxies,
    );
    const route = this.#router.find(request);
    if (route === undefined) {
      const isMalformed = request.error !== HTTP_ERRORS.noRoute;
      return { route, isMalformed, client, denied: [], shadowDenied: [], checked: [] };
    }
    const limits = this.#limitsFor(route, entry, request);
    // LocalStrategy decides synchronously.
    const { response, denied, shadowDenied, charges } = limits.decide(request) as RequestDecision;
    const end = (): void => {
      if (entry.status !== undefined) charges?.meter?.begin(entry.status, []);
      charges?.settle();
    };
    if (entry.durationMs === undefined) end();
    else if (charges !== undefined) this.#clock.after(entry.durationMs, end);
    return {
      route: route.name,
      isMalformed: response?.status === 400,
      client: request.clientIp,
      denied,
      shadowDenied,
      checked: this.#strategy.takeChecked(),
    };
  }

  #limitsFor(route: Route, entry: LogEntry, request: LimitedRequest): LimitSet {
    let isDecidable = true;
    for (const name of route.limits.names) {
      if (this.#gaps.get(name)?.recordGaps(entry, request)) isDecidable = false;
    }
    // A key that is not in the log does not count as missing.
    return isDecidable ? route.limits : this.#noLimits.and(route.limits, true);
  }
}

/** A {@link LocalStrategy} that records the checked keys. */
class RecordingStrategy extends LocalStrategy {
  #checked: CheckedKey[] = [];

  /** The keys checked since the last call, one for each limit. */
  takeChecked(): readonly CheckedKey[] {
    const checked = this.#checked;
    this.#checked = [];
    return checked;
  }

  override reserve(checks: readonly Check[]): Reservation {
    for (const { limit, counter } of checks) {
      // A limit with several rates has several consecutive checks.
      if (this.#checked.at(-1)?.limit !== limit) this.#checked.push({ limit, key: keyOf(counter) });
    }
    return super.reserve(checks);
  }
}

/** A counter is `LIMIT:STRUCTURE:KEY`, and only the key may contain a colon. */
function keyOf(counter: string): string {
  return counter.slice(counter.indexOf(':', counter.indexOf(':') + 1) + 1);
}
