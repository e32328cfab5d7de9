/**
 * An instance without listeners or upstreams, which decides on logged requests in virtual time.
 * `sluice replay` uses it to find out what a configuration would have done with an access log,
 * without waiting for the time between the requests.
 */
import type { Config, LimitConfig } from '../config/config.ts';
import type { Telemetry } from '../core/telemetry.ts';
import { silentTelemetry } from '../core/telemetry.ts';
import { HTTP_ERRORS } from '../http/problems/http-errors.ts';
import { createOfflineLimiter } from '../limiter/create-limiter.ts';
import type { Charges, LimitSet, RequestDecision, Waiting } from '../limiter/request-decision.ts';
import type { Route } from '../proxy/router.ts';
import { Router } from '../proxy/router.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import { fieldsOf, normalizeDescribed } from '../request/normalized-request.ts';
import { LocalStrategy } from '../sharing/local/local-strategy.ts';
import type { Check, Reservation } from '../sharing/strategy.ts';
import type { DelayReport } from './delays.ts';
import { Delays } from './delays.ts';
import type { GapReport } from './limit-gaps.ts';
import { LimitGaps } from './limit-gaps.ts';
import type { LogEntry } from './logs/log-entry.ts';
import type { ReplayTime } from './replay-time.ts';

/** What a virtual instance runs with. */
export interface VirtualInstanceOptions {
  readonly config: Config;
  /** The caller moves it to the time of each request. */
  readonly time: ReplayTime;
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

/** A logged request that an instance has received. */
export interface Replayed {
  /** Address of the client, as in the decision. */
  readonly client: string;
  /** It is a promise while the request waits for a limit. */
  readonly decision: ReplayDecision | Promise<ReplayDecision>;
}

/** A logged request never leaves its queue early, and the configuration never changes. */
const PATIENT: Waiting = {};

interface CheckedKey {
  readonly limit: string;
  readonly key: string;
}

/**
 * Runs logged requests through the router and the limiter of the gateway, with `sharing: local` for
 * all limits. A limit does not apply to requests whose key is not in the log.
 */
export class VirtualInstance {
  readonly #time: ReplayTime;
  readonly #host: string | undefined;
  readonly #strategy: RecordingStrategy;
  readonly #router: Router;
  readonly #gaps: ReadonlyMap<string, LimitGaps>;
  /** The waits for each enforced limit with `wait`. */
  readonly #delays = new Map<string, Delays>();
  readonly #noLimits: LimitSet;
  #evicted = 0;

  constructor({ config, time, host }: VirtualInstanceOptions) {
    const { clock } = time;
    this.#time = time;
    this.#host = host;
    for (const { name, waitMs, mode } of config.limits.values()) {
      if (waitMs > 0 && mode === 'enforce') this.#delays.set(name, new Delays());
    }

    const telemetry: Telemetry = {
      ...silentTelemetry,
      evicted: () => void this.#evicted++,
      waited: (limit, outcome, seconds) => this.#delays.get(limit)?.add(outcome, seconds),
    };
    this.#strategy = new RecordingStrategy({ clock, maxKeys: config.memory.maxKeys, telemetry });
    void this.#strategy.start();
    const limiter = createOfflineLimiter(this.#strategy, clock, telemetry);
    const limits = Array.from(
      config.limits.values(),
      (limit): LimitConfig => ({ ...limit, sharing: 'local', lease: 'none' }),
    );
    const compiled = limiter.compile(limits);
    const routes = config.routes.map((route) => ({
      ...route,
      limits: compiled.set(route.limits, undefined, undefined, route.priority),
    }));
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

  /** Returns the waits for a limit so far, or undefined if requests never wait for the limit. */
  delaysOf(limit: string): DelayReport | undefined {
    return this.#delays.get(limit)?.report();
  }

  /** Lets a request arrive at the current time of the clock, and charges its limits. */
  receive(entry: LogEntry): Replayed {
    const { method, target, headers, client = '' } = entry;
    const host = entry.host ?? this.#host;
    const fields = fieldsOf({ ...headers, host });
    const request = normalizeDescribed(
      { method, target, fields, peer: entry.client },
      this.#router.trustedProxies,
    );
    const route = this.#router.find(request);
    if (route === undefined) {
      const isMalformed = request.error !== HTTP_ERRORS.noRoute;
      const decision = { route, isMalformed, client, denied: [], shadowDenied: [], checked: [] };
      return { client, decision };
    }

    const limits = this.#limitsFor(route, entry, request);
    this.#strategy.forgetChecked();
    const decided = limits.decide(request, undefined, undefined, PATIENT);
    // Behind other requests in a queue, a request waits or is throttled without a check.
    const mayBeUnchecked =
      decided instanceof Promise || (limits.mayWait && decided.denied.length > 0);
    const checked = mayBeUnchecked ? keysToCheck(limits, request) : this.#strategy.checked;

    const { clientIp } = request;
    const conclude = ({ response, denied, shadowDenied, charges }: RequestDecision) => {
      if (charges !== undefined) this.#hold(charges, entry);
      const isMalformed = response?.status === 400 && !response.replaces429;
      return { route: route.name, isMalformed, client: clientIp, denied, shadowDenied, checked };
    };
    const decision =
      decided instanceof Promise ? this.#time.waitFor(decided.then(conclude)) : conclude(decided);
    return { client: clientIp, decision };
  }

  /** Settles the charges of a request that is admitted now, after its logged duration. */
  #hold(charges: Charges, { status, durationMs }: LogEntry): void {
    const end = (): void => {
      if (status !== undefined) charges.meter?.begin(status, []);
      charges.settle();
    };
    if (durationMs === undefined) end();
    else this.#time.clock.after(durationMs, end);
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

  /** The keys checked since {@link forgetChecked}, one for each limit. */
  get checked(): readonly CheckedKey[] {
    return this.#checked;
  }

  forgetChecked(): void {
    this.#checked = [];
  }

  override reserve(checks: readonly Check[]): Reservation {
    for (const { limit, counter } of checks) {
      // A limit with several rates has several consecutive checks.
      if (this.#checked.at(-1)?.limit !== limit) this.#checked.push({ limit, key: keyOf(counter) });
    }
    return super.reserve(checks);
  }
}

/** Returns the key of a request for each limit that counts it. */
function keysToCheck(limits: LimitSet, request: LimitedRequest): readonly CheckedKey[] {
  return limits
    .explain(request)
    .flatMap(({ limit, applies, counters: [counter] }) =>
      applies && counter !== undefined ? [{ limit, key: keyOf(counter) }] : [],
    );
}

/** A counter is `LIMIT:STRUCTURE:KEY`, and only the key may contain a colon. */
function keyOf(counter: string): string {
  return counter.slice(counter.indexOf(':', counter.indexOf(':') + 1) + 1);
}
