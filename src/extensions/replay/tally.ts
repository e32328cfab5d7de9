/**
 * The statistics of `sluice replay`, which runs an access log through a configuration: totals for
 * each route and limit, the busiest keys, peaks and a timeline. Their memory does not grow with the
 * length of the log.
 */

import type { Mode } from '../../base/vocabulary/limit-options.ts';
import type { Config } from '../../config/config.ts';
import { withAlternatives } from '../../config/config.ts';
import { SpaceSaving } from '../dashboard/counting/space-saving.ts';
import type { ReplayDecision } from './virtual-instance.ts';

/** Sums up the decisions on a whole log, in bounded memory. */
export class Tally {
  readonly #routes: ReadonlyMap<string | undefined, { requests: number; denied: number }>;
  readonly #limits: ReadonlyMap<string, LimitTally>;
  readonly #second = new Peak(1_000);
  readonly #minute = new Peak(60_000);
  readonly #timeline = new Timeline();
  readonly #counts = {
    requests: 0,
    /** Denied by a limit: 403, 429 or 503. */
    denied: 0,
    /** No route matches: 404. */
    unrouted: 0,
    /** The gateway would respond with 400. */
    malformed: 0,
    /** The setting `block` lists the client: 403. */
    blocked: 0,
  };

  constructor({ routes, limits }: Config) {
    this.#routes = new Map(
      withAlternatives(routes).map(({ name }) => [name, { requests: 0, denied: 0 }]),
    );
    this.#limits = new Map(
      Array.from(limits.values(), ({ name, mode }) => [name, new LimitTally(name, mode)]),
    );
  }

  /**
   * Counts a decision.
   * @param at Unix milliseconds, which must not be less than in the previous call
   */
  add(at: number, decision: ReplayDecision): void {
    const { route, isMalformed, isBlocked, denied, shadowDenied, checked } = decision;
    const isDenied = denied.length > 0;
    this.#counts.requests += 1;
    this.#second.add(at);
    this.#minute.add(at);
    this.#timeline.add(at, isDenied);
    if (isDenied) this.#counts.denied += 1;
    if (isBlocked) this.#counts.blocked += 1;
    if (isMalformed) this.#counts.malformed += 1;
    else if (route === undefined) this.#counts.unrouted += 1;
    const counts = this.#routes.get(route);
    if (counts !== undefined) {
      counts.requests += 1;
      if (isDenied) counts.denied += 1;
    }
    for (const { limit, key } of checked) this.#limits.get(limit)?.addChecked(key);
    for (const limit of denied) this.#addDenial(at, limit, decision);
    for (const limit of shadowDenied) this.#addDenial(at, limit, decision);
  }

  #addDenial(at: number, limit: string, { checked }: ReplayDecision): void {
    this.#limits.get(limit)?.addDenied(at, checked.find((each) => each.limit === limit)?.key);
  }

  /** Returns the statistics of all decisions so far. */
  report() {
    return {
      ...this.#counts,
      busiestSecond: this.#second.report,
      busiestMinute: this.#minute.report,
      routes: Array.from(this.#routes, ([route = '', counts]) => ({ route, ...counts })),
      limits: Array.from(this.#limits.values(), (limit) => limit.report()),
      timeline: this.#timeline.report(),
    };
  }
}

/** Keys counted for each limit: no count is more than 1/512 of all requests too high. */
const KEYS_FOLLOWED = 512;
/** Maximum number of distinct keys. */
export const KEYS_COUNTED = 200_000;
const KEYS_SHOWN = 20;

class LimitTally {
  readonly #name: string;
  readonly #mode: Mode;
  readonly #minute = new Peak(60_000);
  readonly #topChecked = new SpaceSaving(KEYS_FOLLOWED);
  readonly #topDenied = new SpaceSaving(KEYS_FOLLOWED);
  readonly #keys = new Set<string>();
  readonly #deniedKeys = new Set<string>();
  #checked = 0;
  #denied = 0;
  #firstAt: number | undefined;
  #lastAt: number | undefined;

  constructor(name: string, mode: Mode) {
    this.#name = name;
    this.#mode = mode;
  }

  addChecked(key: string): void {
    this.#checked += 1;
    countKey(key, this.#topChecked, this.#keys);
  }

  /**
   * Counts a denial at a time in Unix milliseconds. The key is undefined if the request was denied
   * without a check, because it has no key or an override denies it.
   */
  addDenied(at: number, key: string | undefined): void {
    this.#denied += 1;
    this.#firstAt ??= at;
    this.#lastAt = at;
    this.#minute.add(at);
    if (key === undefined) {
      this.#checked += 1;
      return;
    }
    countKey(key, this.#topDenied, this.#deniedKeys);
  }

  report() {
    return {
      limit: this.#name,
      /** Requests that the limit applied to. */
      requests: this.#checked,
      /** Requests that the limit denied, or would have denied if it is in shadow mode. */
      denied: this.#denied,
      shadow: this.#mode === 'shadow',
      keys: this.#keys.size,
      /** Keys with a denied request. */
      deniedKeys: this.#deniedKeys.size,
      /** There may be more keys: at most {@link KEYS_COUNTED} are counted. */
      keysAtLeast: this.#deniedKeys.size >= KEYS_COUNTED,
      /** The first and last denial in Unix milliseconds, if there was any. */
      firstDenialMs: this.#firstAt,
      lastDenialMs: this.#lastAt,
      /** The minute with the most denied requests. */
      worstMinute: this.#minute.report,
      /** Most first. A count is at most `error` too high. */
      topDenied: this.#topDenied.summary().keys.slice(0, KEYS_SHOWN),
      topRequested: this.#topChecked.summary().keys.slice(0, KEYS_SHOWN),
    };
  }
}

/** Adds a key to the ranking, and to the distinct keys unless the ranking has seen it before. */
function countKey(key: string, ranking: SpaceSaving, distinct: Set<string>): void {
  const ranked = ranking.add(key);
  const isRepeated = ranked !== undefined && ranked.count - ranked.error > 1;
  if (!isRepeated && distinct.size < KEYS_COUNTED) distinct.add(key);
}

/** The span of time with the most events. */
export interface PeakReport {
  readonly count: number;
  /** Unix milliseconds at which it begins. */
  readonly fromMs: number;
}

/**
 * Finds the span with the most events. Spans are aligned to Unix time, and the first span wins a
 * tie. Times must not go back.
 */
export class Peak {
  readonly #spanMs: number;
  #index = Number.NEGATIVE_INFINITY;
  #count = 0;
  #highest: PeakReport | undefined;

  constructor(spanMs: number) {
    this.#spanMs = spanMs;
  }

  /** Counts an event at a time in Unix milliseconds. */
  add(at: number): void {
    const index = Math.floor(at / this.#spanMs);
    if (index !== this.#index) {
      this.#index = index;
      this.#count = 0;
    }

    this.#count += 1;
    if (this.#count > (this.#highest?.count ?? 0))
      this.#highest = { count: this.#count, fromMs: index * this.#spanMs };
  }

  /** The busiest span, or undefined if there was no event. */
  get report(): PeakReport | undefined {
    return this.#highest;
  }
}

/** All requests and denied requests in consecutive buckets of equal length. */
export type TimelineReport = ReturnType<Timeline['report']>;

const MAX_BUCKETS = 120;
const BUCKET_SIZES_MS = [
  1_000, 5_000, 15_000, 60_000, 300_000, 900_000, 3_600_000, 21_600_000, 86_400_000,
] as const;

/**
 * Counts requests over a time of unknown length. If there are more than {@link MAX_BUCKETS}
 * buckets, they become longer.
 */
export class Timeline {
  #bucketMs: number = BUCKET_SIZES_MS[0];
  #buckets = new Map<number, { requests: number; denied: number }>();
  #first = Number.POSITIVE_INFINITY;
  #last = Number.NEGATIVE_INFINITY;

  /** Counts a request at a time in Unix milliseconds. */
  add(at: number, isDenied: boolean): void {
    this.#count(at, 1, isDenied ? 1 : 0);
    while (this.#last - this.#first >= MAX_BUCKETS) this.#widen();
  }

  report() {
    const length = this.#buckets.size === 0 ? 0 : this.#last - this.#first + 1;
    const buckets = Array.from({ length }, (_, i) => this.#buckets.get(this.#first + i));
    return {
      bucketSeconds: this.#bucketMs / 1_000,
      /** Unix milliseconds at which the first bucket begins. */
      fromMs: length === 0 ? 0 : this.#first * this.#bucketMs,
      requests: buckets.map((bucket) => bucket?.requests ?? 0),
      denied: buckets.map((bucket) => bucket?.denied ?? 0),
    };
  }

  #count(at: number, requests: number, denied: number): void {
    const index = Math.floor(at / this.#bucketMs);
    this.#first = Math.min(this.#first, index);
    this.#last = Math.max(this.#last, index);
    let bucket = this.#buckets.get(index);
    if (bucket === undefined) {
      bucket = { requests: 0, denied: 0 };
      this.#buckets.set(index, bucket);
    }
    bucket.requests += requests;
    bucket.denied += denied;
  }

  /** Takes the next size, and from days on twice the size. */
  #widen(): void {
    const buckets = this.#buckets;
    const bucketMs = this.#bucketMs;

    this.#buckets = new Map();
    this.#bucketMs = BUCKET_SIZES_MS.find((size) => size > bucketMs) ?? bucketMs * 2;
    this.#first = Number.POSITIVE_INFINITY;
    this.#last = Number.NEGATIVE_INFINITY;
    for (const [index, { requests, denied }] of buckets)
      this.#count(index * bucketMs, requests, denied);
  }
}
