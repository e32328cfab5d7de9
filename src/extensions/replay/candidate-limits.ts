/**
 * Finds out what each of several limits would have throttled, for `sluice suggest`.
 *
 * The candidates differ only in their counts, so the limiter reads each request once, for a single
 * limit: the *probe*. Its checks name the counters, and this file decides on them for each
 * candidate, with the gateway's sliding window.
 *
 * Most clients stay far below most candidates. A counter therefore begins as a list of its recent
 * times, and gets the state of a candidate only when that list is as long as the candidate's limit.
 * Until then, the candidate has allowed every request, so the list is enough to compute the state.
 * The list consists of whole buckets, because a window can count a request until its bucket has
 * expired, and because the requests of a bucket share entries (`algorithms/sliding-window.ts`).
 */
import assert from 'node:assert/strict';
import { endOfBucket } from '../../algorithms/sliding-log.ts';
import type { SlidingWindowPolicy, SlidingWindowState } from '../../algorithms/sliding-window.ts';
import { slidingWindow } from '../../algorithms/sliding-window.ts';
import type { Rate } from '../../base/vocabulary/rates.ts';
import type { Check } from '../../sharing/strategy.ts';
import { KEYS_COUNTED } from './tally.ts';

/**
 * The rate of the probe. Its count has no effect on the result. It is high because a denial takes
 * more time than an admission.
 */
export const PROBE_RATE: Rate = { count: 1_000_000, windowMs: 60_000 };

/** What one candidate would have throttled. */
export interface CandidateReport {
  /** The rate, such as `100/1m`. */
  readonly limit: string;
  /** The number of distinct keys, which is the same for all candidates. */
  readonly keys: number;
  /** The number of throttled requests. */
  readonly denied: number;
  /** The number of keys with a throttled request. */
  readonly deniedKeys: number;
}

/** The limits that are tried, in requests per minute, in ascending order. */
const COUNTS = [10, 20, 50, 100, 200, 500, 1_000, 2_000, 5_000, 10_000];
/** Bounds the memory. A counter may be forgotten if this many others are used between its uses. */
const COUNTERS_FOLLOWED = 200_000;

/** Tries all candidates on the requests of a log, in bounded memory. */
export class CandidateLimits {
  readonly #candidates = COUNTS.map((count) => ({ count, denied: 0, keys: new Set<string>() }));
  readonly #keys = new Set<string>();
  #requests = 0;
  /** The counters that were used since {@link #youngSince}, and those of the period before. */
  #young = new Map<string, Counter>();
  #old = new Map<string, Counter>();
  #youngSince = Number.NEGATIVE_INFINITY;

  /** The number of requests so far. */
  get requests(): number {
    return this.#requests;
  }

  /**
   * Decides on a request for each candidate.
   *
   * @param at Unix milliseconds, which must not be less than in the previous call
   * @param key the client that the report counts
   * @param checks what the probe has checked. There are several if a request has several keys, such
   *   as the spellings of a token, and each of them must allow it.
   */
  add(at: number, key: string, checks: readonly Check[]): void {
    this.#requests += 1;
    if (this.#keys.size < KEYS_COUNTED) this.#keys.add(key);
    this.#forgetIdle(at);

    const counters = checks.map((check) => this.#counterOf(check));
    for (const counter of counters) counter.expire(at);

    let index = 0;
    for (const candidate of this.#candidates) {
      if (!counters.some((counter) => counter.mayDeny(index, candidate.count))) break;

      if (!isAllowed(counters, index, candidate.count, at)) {
        candidate.denied += 1;
        if (candidate.keys.size < KEYS_COUNTED) candidate.keys.add(key);
      }
      index += 1;
    }
    // The times are only needed for the candidates that have no state yet.
    if (index < COUNTS.length) for (const counter of counters) counter.remember(at);
  }

  /** Returns the results so far, from the lowest limit to the highest. */
  report(): CandidateReport[] {
    return this.#candidates.map(({ count, denied, keys }) => ({
      limit: `${count}/1m`,
      keys: this.#keys.size,
      denied,
      deniedKeys: keys.size,
    }));
  }

  /** Drops the counters that were not used for a whole window, and so have no units. */
  #forgetIdle(at: number): void {
    const isFull = this.#young.size >= COUNTERS_FOLLOWED;
    if (!isFull && at - this.#youngSince < PROBE_RATE.windowMs) return;

    this.#old = this.#young;
    this.#young = new Map();
    this.#youngSince = at;
  }

  #counterOf({ counter: name, policy }: Check): Counter {
    const young = this.#young.get(name);
    if (young !== undefined) return young;

    assert(policy.algorithm === 'sliding-window', 'the probe has the default algorithm');
    const counter = this.#old.get(name) ?? new Counter(policy);
    this.#young.set(name, counter);
    return counter;
  }
}

/** Charges a request to all counters for one candidate, or to none, as the limiter does. */
function isAllowed(
  counters: readonly Counter[],
  index: number,
  count: number,
  at: number,
): boolean {
  const charged = counters.filter((counter) => counter.windowOf(index, count).charge(at));
  if (charged.length === counters.length) return true;

  for (const counter of charged) counter.windowOf(index, count).refund(at);
  return false;
}

/** One counter of the probe, for all candidates. */
class Counter {
  readonly #probe: SlidingWindowPolicy;
  /** The times of the recent requests, the oldest first. */
  readonly #times: number[] = [];
  /** The windows of the lowest candidates, which have come close to denying a request. */
  readonly #windows: Window[] = [];

  constructor(probe: SlidingWindowPolicy) {
    this.#probe = probe;
  }

  remember(at: number): void {
    this.#times.push(at);
  }

  /** Forgets the times of the buckets that have left the window. */
  expire(now: number): void {
    const until = now - this.#probe.windowMs;
    let expired = 0;
    for (const time of this.#times) {
      if (endOfBucket(this.#probe, time) > until) break;
      expired += 1;
    }
    if (expired > 0) this.#times.splice(0, expired);
  }

  /** Returns false if neither this candidate nor a higher one needs to see the next request. */
  mayDeny(index: number, count: number): boolean {
    return index < this.#windows.length || this.#times.length >= this.#limitOf(count);
  }

  /** Returns the window of a candidate. All lower candidates must have been asked before. */
  windowOf(index: number, count: number): Window {
    const known = this.#windows[index];
    if (known !== undefined) return known;

    const window = new Window({ ...this.#probe, limit: this.#limitOf(count) });
    for (const time of this.#times) window.charge(time);
    this.#windows.push(window);
    return window;
  }

  /** The counter of CORS preflights has a multiple of its limit's count, also for the probe. */
  #limitOf(count: number): number {
    return count * (this.#probe.limit / PROBE_RATE.count);
  }
}

/** The sliding window of one counter for one candidate. */
class Window {
  readonly #policy: SlidingWindowPolicy;
  #state: SlidingWindowState | undefined;

  constructor(policy: SlidingWindowPolicy) {
    this.#policy = policy;
  }

  /** Charges one unit if the limit allows it, and returns whether it does. */
  charge(at: number): boolean {
    const { allowed, next } = slidingWindow.decide(this.#policy, this.#state, 1, at);
    if (allowed) this.#state = next;
    return allowed;
  }

  /** Returns the unit that was charged at this time. */
  refund(at: number): void {
    assert(this.#state !== undefined, 'a refund follows a charge');
    this.#state = slidingWindow.refund(this.#policy, this.#state, 1, at);
  }
}
