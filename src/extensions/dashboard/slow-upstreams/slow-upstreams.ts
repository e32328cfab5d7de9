/** Finds the upstreams that are much slower than usual, for the dashboard and for alerts. */
import type { Clock, Timer } from '../../../base/clock.ts';
import type { EndedWaits, OpenWaits } from '../../../telemetry/metrics/upstream-waits.ts';
import { addWaits, countOf } from '../../../telemetry/metrics/upstream-waits.ts';
import type { PeriodWaits } from './route-latency.ts';
import { IDLE, RouteLatency } from './route-latency.ts';

/** Bounds memory and work. Further routes are judged together, for each upstream. */
const MAX_ROUTES = 200;
/** Stands for the further routes. No route has an empty name. */
const OTHER_ROUTES = '';
/** A route is forgotten after a week without requests, such as a route that a reload removed. */
const MAX_IDLE_SECONDS = 7 * 24 * 3_600;

/** The waits of all processes of an instance. */
export interface WaitSource {
  /** Returns the waits that have ended since the last call. */
  takeEndedWaits(): readonly EndedWaits[];
  openWaits(): readonly OpenWaits[];
}

/** An upstream that is much slower than usual on some routes. */
export interface SlowUpstream {
  /** When the problem was found, in milliseconds since the Unix epoch. */
  readonly since: number;
  readonly routes: readonly string[];
  /** The median wait of the late requests, on the route that has slowed down most. */
  readonly seconds: number;
  /** The usual median wait on that route. */
  readonly usualSeconds: number;
  /** The requests of all routes that were waiting for the upstream in the last second. */
  readonly unanswered: number;
}

interface WatchedRoute {
  readonly latency: RouteLatency;
  /** The second that is being collected. */
  second: PeriodWaits;
  idleSeconds: number;
}

/**
 * Judges each route once per second, in the main process of an instance. Routes are judged apart,
 * so that more traffic on a route that is always slow is not reported. A reload keeps what is
 * known about a route, unless the route gets another upstream.
 */
export class SlowUpstreams {
  readonly #clock: Clock;
  readonly #source: WaitSource;
  readonly #byUpstream = new Map<string, Map<string, WatchedRoute>>();
  #routeCount = 0;
  #open: readonly OpenWaits[] = [];
  readonly #timer: Timer;

  constructor(clock: Clock, source: WaitSource) {
    this.#clock = clock;
    this.#source = source;
    this.#timer = clock.every(1_000, () => this.#addSecond());
  }

  /** Describes the problem of an upstream. Returns undefined if it is as fast as usual. */
  get(upstream: string): SlowUpstream | undefined {
    const slow = [...(this.#byUpstream.get(upstream) ?? [])]
      .flatMap(([route, { latency }]) => (latency.slowness ? [{ route, ...latency.slowness }] : []))
      .toSorted((a, b) => b.seconds / b.usualSeconds - a.seconds / a.usualSeconds);
    const [worst] = slow;
    if (worst === undefined) return undefined;

    const open = this.#open.filter((waits) => waits.upstream === upstream);
    return {
      since: Math.min(...slow.map(({ since }) => since)),
      routes: slow.map(({ route }) => route).filter((route) => route !== OTHER_ROUTES),
      seconds: worst.seconds,
      usualSeconds: worst.usualSeconds,
      unanswered: open.reduce((sum, { unanswered }) => sum + countOf(unanswered), 0),
    };
  }

  /** Returns the routes of an upstream that seem to have hung ever since their first request. */
  silentRoutes(upstream: string): string[] {
    return [...(this.#byUpstream.get(upstream) ?? [])]
      .filter(([route, { latency }]) => route !== OTHER_ROUTES && latency.isSilent)
      .map(([route]) => route);
  }

  /** Stops judging. */
  close(): void {
    this.#timer.cancel();
  }

  #addSecond(): void {
    this.#open = this.#source.openWaits();
    for (const ended of this.#source.takeEndedWaits()) this.#collect({ ...IDLE, ...ended });
    for (const open of this.#open) this.#collect({ ...IDLE, ...open });

    const now = this.#clock.now();
    for (const routes of this.#byUpstream.values()) {
      for (const [name, route] of routes) {
        route.latency.addSecond(route.second, now);
        route.idleSeconds = route.second === IDLE ? route.idleSeconds + 1 : 0;
        route.second = IDLE;
        if (route.idleSeconds > MAX_IDLE_SECONDS) {
          routes.delete(name);
          this.#routeCount--;
        }
      }
    }
  }

  /** Adds waits to the current second of their route. */
  #collect(waits: EndedWaits & OpenWaits): void {
    const route = this.#watched(waits.upstream, waits.route);
    const { answered, failed, unanswered, overtaken } = route.second;
    route.second = {
      answered: addWaits(answered, waits.answered),
      failed: addWaits(failed, waits.failed),
      unanswered: addWaits(unanswered, waits.unanswered),
      overtaken: overtaken + waits.overtaken,
    };
  }

  #watched(upstream: string, route: string): WatchedRoute {
    const routes = this.#byUpstream.get(upstream) ?? new Map<string, WatchedRoute>();
    this.#byUpstream.set(upstream, routes);

    const name = routes.has(route) || this.#routeCount < MAX_ROUTES ? route : OTHER_ROUTES;
    let watched = routes.get(name);
    if (watched === undefined) {
      watched = { latency: new RouteLatency(), second: IDLE, idleSeconds: 0 };
      routes.set(name, watched);
      this.#routeCount++;
    }
    return watched;
  }
}
