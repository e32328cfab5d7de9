/** Tracks the busiest and most throttled keys of each limit, for `GET /v1/top`. */
import type { Clock } from '../../core/clock.ts';
import type { Random } from '../../core/random.ts';
import { systemRandom } from '../../core/random.ts';
import { SpaceSaving } from '../counting/space-saving.ts';
import { TimeRanking } from '../counting/time-ranking.ts';
import type { KeyNamer } from './known-names.ts';
import { KnownNames } from './known-names.ts';
import type { Summary, TopSummary } from './top-summary.ts';
import { MAX_ROUTES, mergeSummaries, mergeUpstreamTimes, mostFirst } from './top-summary.ts';

/** Keys counted for each limit: no count is more than 1/256 of all requests too high. */
export const CAPACITY = 256;
/** Results cover one to two periods. */
export const PERIOD_MS = 60_000;

/**
 * In place of the name of a limit, asks for a summary whose keys are the names of limits. It shows
 * other instances which limits are worth asking for. No limit can have this name.
 */
export const ALL_LIMITS = '*';

/**
 * The busiest and most throttled keys of each limit over the last one to two minutes, in bounded
 * memory, and those that have used the most units, if a request can cost more than one. Denials in
 * shadow mode count. Keys are given by their id.
 */
export class TopKeys {
  /** Limits whose requests do not cost one unit each. */
  readonly inUnits = new Set<string>();
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #limits = new Map<string, LimitCounts>();
  readonly #names = new Map<string, KnownNames>();

  constructor(clock: Clock, random: Random = systemRandom) {
    this.#clock = clock;
    this.#random = random;
  }

  /** Drops the counts of all other limits. */
  keepOnly(limits: { has(name: string): boolean }): void {
    for (const name of this.#limits.keys()) if (!limits.has(name)) this.#limits.delete(name);
    for (const name of this.#names.keys()) if (!limits.has(name)) this.#names.delete(name);
  }

  /** Counts a request. `route` names where it was denied, and is undefined if it was allowed. */
  observe(limit: string, key: string, route: string | undefined): void {
    const { current, previous } = this.#countsOf(limit);
    current.requested.add(key);
    current.totals.requested += 1;
    if (route === undefined) return;

    current.totals.denied += 1;
    const entry = current.denied.add(key);
    if (entry === undefined) return;
    entry.denials ??= {
      since: previous?.denied.get(key)?.denials?.since ?? this.#clock.now(),
      routes: [],
    };
    const { routes } = entry.denials;
    // Applications that use the library have no routes.
    if (route !== '' && routes.length < MAX_ROUTES && !routes.includes(route)) routes.push(route);
  }

  /** Counts the units that a request has used, if the limit is in {@link inUnits}. */
  used(limit: string, key: string, units: number): void {
    if (units > 0 && this.inUnits.has(limit)) this.#countsOf(limit).current.used.add(key, units);
  }

  /** Counts milliseconds that an upstream has spent on a key, until the monotonic time `now`. */
  spent(limit: string, key: string, ms: number, now: number): void {
    const counts = this.#countsOf(limit, now);
    counts.current.upstreamMs.add(key, ms);
    counts.hasNewTime = true;
  }

  /** Returns the limits for which {@link spent} was called since the last call of this method. */
  takeLimitsWithNewTime(): string[] {
    const changed = [...this.#limits].filter(([, { hasNewTime }]) => hasNewTime);
    for (const [, counts] of changed) counts.hasNewTime = false;
    return changed.map(([limit]) => limit);
  }

  /** Remembers the name of a key, which summaries then have next to its ID. */
  learnName(limit: string, keyId: string, key: string, namer: KeyNamer): void {
    const names = this.#names.get(limit) ?? this.#startNames(limit);
    names.learn(keyId, key, namer);
  }

  #startNames(limit: string): KnownNames {
    const names = new KnownNames((keyId) => {
      const counts = this.#limits.get(limit);
      return [counts?.current, counts?.previous].some((period) => period?.includes(keyId));
    });
    this.#names.set(limit, names);
    return names;
  }

  /** Returns the name of a recent or listed key, if it has one. */
  nameOf(limit: string, keyId: string): string | undefined {
    return this.#names.get(limit)?.get(keyId);
  }

  /** Adds the names of the keys to a summary. */
  #named(limit: string, summary: Summary): Summary {
    if (!this.#names.has(limit)) return summary;

    const keys = summary.keys.map((entry) => {
      const name = this.nameOf(limit, entry.key);
      return name === undefined ? entry : { ...entry, name };
    });
    return { ...summary, keys };
  }

  /** Returns the summary of the limit with this name, or of {@link ALL_LIMITS}. */
  of(limit: string): TopSummary {
    if (limit === ALL_LIMITS) return this.#ofAllLimits();
    const { startedAt, current, previous } = this.#countsOf(limit);
    const periods = previous === undefined ? [current] : [previous, current];
    const merged = (lists: readonly SpaceSaving[]): Summary =>
      this.#named(limit, mergeSummaries(lists.map((list) => list.summary())));
    return {
      seconds:
        (this.#clock.monotonic() - startedAt) / 1_000 + ((periods.length - 1) * PERIOD_MS) / 1_000,
      requested: merged(periods.map(({ requested }) => requested)),
      denied: merged(periods.map(({ denied }) => denied)),
      used: merged(periods.map(({ used }) => used)),
      ...mergeUpstreamTimes(
        periods.map(({ upstreamMs }) => this.#named(limit, upstreamMs.keys.summary())),
      ),
    };
  }

  #ofAllLimits(): TopSummary {
    const limitsBy = (kind: keyof Period['totals']): Summary => {
      const keys = Array.from(this.#limits.keys(), (limit) => {
        const { current, previous } = this.#countsOf(limit);
        const count = current.totals[kind] + (previous?.totals[kind] ?? 0);
        return { key: limit, count, error: 0 };
      });
      return { keys: keys.filter(({ count }) => count > 0).sort(mostFirst), floor: 0 };
    };
    return {
      seconds: (2 * PERIOD_MS) / 1_000,
      requested: limitsBy('requested'),
      denied: limitsBy('denied'),
      used: { keys: [], floor: 0 },
    };
  }

  /** Returns the counts of a limit, after starting a new period if one is due. */
  #countsOf(limit: string, now = this.#clock.monotonic()): LimitCounts {
    let counts = this.#limits.get(limit);
    if (counts === undefined) {
      const current = new Period(this.#random);
      counts = { startedAt: now, current, previous: undefined, hasNewTime: false };
      this.#limits.set(limit, counts);
      return counts;
    }

    const elapsed = now - counts.startedAt;
    if (elapsed >= PERIOD_MS) {
      const isNext = elapsed < 2 * PERIOD_MS;
      counts.previous = isNext ? counts.current : undefined;
      counts.current = new Period(this.#random);
      counts.startedAt = isNext ? counts.startedAt + PERIOD_MS : now;
    }
    return counts;
  }
}

interface LimitCounts {
  /** Start of the current period on the monotonic clock. */
  startedAt: number;
  current: Period;
  previous: Period | undefined;
  hasNewTime: boolean;
}

class Period {
  /** Requests of all keys together. */
  readonly totals = { requested: 0, denied: 0 };
  readonly requested = new SpaceSaving(CAPACITY);
  readonly denied = new SpaceSaving(CAPACITY);
  readonly used = new SpaceSaving(CAPACITY);
  readonly upstreamMs: TimeRanking;

  constructor(random: Random) {
    this.upstreamMs = new TimeRanking(CAPACITY, random);
  }

  /** Returns whether any list has the key. */
  includes(key: string): boolean {
    const lists = [this.requested, this.denied, this.used, this.upstreamMs.keys];
    return lists.some((list) => list.get(key) !== undefined);
  }
}

/** Runs one request per name at a time. Callers that need the same name share its response. */
export class SharedRequests<T> {
  readonly #running = new Map<string, Promise<T>>();

  /** Returns the response of the running request for `name`, or starts `request`. */
  get(name: string, request: (name: string) => Promise<T>): Promise<T> {
    const running = this.#running.get(name);
    if (running !== undefined) return running;
    const response = request(name).finally(() => this.#running.delete(name));
    this.#running.set(name, response);
    return response;
  }
}
