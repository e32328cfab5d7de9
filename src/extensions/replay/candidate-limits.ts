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
import { keyOf } from './recording-strategy.ts';
import { KEYS_COUNTED } from './tally.ts';

/** The rate of the probe. Any count would give the same result. */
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

/** All that is known about one counter of the probe while it is in use. */
interface Followed {
  /** The client that the report counts. */
  readonly key: string;
  readonly all: Counter;
  readonly withoutStatic: Counter;
  /** Whether the key is known to be among the distinct keys of both trials. */
  isCounted: boolean;
}

/** Tries all candidates on the requests of a log, with and without those for static files. */
export class CandidateLimits {
  readonly #all = new Trial();
  readonly #withoutStatic = new Trial();
  #requests = 0;
  /**
   * The counters that were used since {@link #youngSince}, and those of the period before. A
   * `BoundedCache` would keep idle counters until it is full, and each can take many kilobytes.
   */
  #young = new Map<string, Followed>();
  #old = new Map<string, Followed>();
  #youngSince = Number.NEGATIVE_INFINITY;

  /** The number of requests so far. */
  get requests(): number {
    return this.#requests;
  }

  /**
   * Decides on a request for each candidate, and returns the key that the report counts it for.
   *
   * @param at Unix milliseconds, which must not be less than in the previous call
   * @param checks what the probe has checked. There are several if a request has several keys, such
   *   as the spellings of a token, and each of them must allow it.
   */
  add(at: number, checks: readonly Check[], isStatic: boolean): string {
    this.#requests += 1;
    this.#forgetIdle(at);

    const followed = checks.map((check) => this.#follow(check));
    const client = followed[0];
    assert(client !== undefined, 'a strategy is asked only if there is a check');
    if (!client.isCounted) this.#countKey(client, isStatic);

    const { key } = client;
    this.#all.add(at, key, followed.map(counterOfAll));
    if (!isStatic) this.#withoutStatic.add(at, key, followed.map(counterWithoutStatic));
    return key;
  }

  /** Returns the results so far, from the lowest limit to the highest. */
  report(): { all: CandidateReport[]; withoutStatic: CandidateReport[] } {
    return { all: this.#all.report(), withoutStatic: this.#withoutStatic.report() };
  }

  /** Drops the counters that were not used for a whole window, and so have no units. */
  #forgetIdle(at: number): void {
    const isFull = this.#young.size >= COUNTERS_FOLLOWED;
    if (!isFull && at - this.#youngSince < PROBE_RATE.windowMs) return;

    this.#old = this.#young;
    this.#young = new Map();
    this.#youngSince = at;
  }

  #follow({ counter: name, policy }: Check): Followed {
    const young = this.#young.get(name);
    if (young !== undefined) return young;

    assert(policy.algorithm === 'sliding-window', 'the probe has the default algorithm');
    const followed = this.#old.get(name) ?? {
      key: keyOf(name),
      all: new Counter(policy),
      withoutStatic: new Counter(policy),
      isCounted: false,
    };
    this.#young.set(name, followed);
    return followed;
  }

  /** Searching the large sets of keys is slow. A key in the smaller set is in both sets. */
  #countKey(client: Followed, isStatic: boolean): void {
    client.isCounted = this.#withoutStatic.hasKey(client.key);
    if (client.isCounted) return;

    this.#all.addKey(client.key);
    if (isStatic) return;
    this.#withoutStatic.addKey(client.key);
    client.isCounted = true;
  }
}

const counterOfAll = ({ all }: Followed): Counter => all;
const counterWithoutStatic = ({ withoutStatic }: Followed): Counter => withoutStatic;

/** What each candidate throttles of one selection of the requests. */
class Trial {
  readonly #candidates = COUNTS.map((count) => ({ count, denied: 0, keys: new Set<string>() }));
  readonly #keys = new Set<string>();

  hasKey(key: string): boolean {
    return this.#keys.has(key);
  }

  addKey(key: string): void {
    if (this.#keys.size < KEYS_COUNTED) this.#keys.add(key);
  }

  /** Decides on a request of the client `key`, which all of the counters must allow. */
  add(at: number, key: string, counters: readonly Counter[]): void {
    let index = 0;
    for (const candidate of this.#candidates) {
      if (!mayDeny(counters, index, candidate.count, at)) {
        // The times are only needed for the candidates that have no state yet.
        for (const counter of counters) counter.remember(at);
        return;
      }

      if (!isAllowed(counters, index, candidate.count, at)) {
        candidate.denied += 1;
        if (candidate.keys.size < KEYS_COUNTED) candidate.keys.add(key);
      }
      index += 1;
    }
  }

  report(): CandidateReport[] {
    return this.#candidates.map(({ count, denied, keys }) => ({
      limit: `${count}/1m`,
      keys: this.#keys.size,
      denied,
      deniedKeys: keys.size,
    }));
  }
}

function mayDeny(counters: readonly Counter[], index: number, count: number, at: number): boolean {
  for (const counter of counters) if (counter.mayDeny(index, count, at)) return true;
  return false;
}

/** Charges a request to all counters for one candidate, or to none, as the limiter does. */
function isAllowed(
  counters: readonly Counter[],
  index: number,
  count: number,
  at: number,
): boolean {
  const first = counters[0];
  // Fast path: most requests have one key.
  if (first !== undefined && counters.length === 1) {
    return first.windowOf(index, count, at).charge(at);
  }

  const windows = counters.map((counter) => counter.windowOf(index, count, at));
  const charged = windows.filter((window) => window.charge(at));
  if (charged.length === windows.length) return true;

  for (const window of charged) window.refund(at);
  return false;
}

/** One counter of the probe, for all candidates. */
class Counter {
  readonly #probe: SlidingWindowPolicy;
  /** The times of the recent requests, the oldest first. They expire only when they are read. */
  #times: number[] = [];
  /** The windows of the lowest candidates, which have come close to denying a request. */
  readonly #windows: Window[] = [];

  constructor(probe: SlidingWindowPolicy) {
    this.#probe = probe;
  }

  remember(at: number): void {
    // Most counters get a single request, and `push` would reserve room for 17.
    if (this.#times.length === 0) this.#times = [at];
    else this.#times.push(at);
  }

  /** Forgets the times of the buckets that have left the window. */
  #expire(now: number): void {
    const until = now - this.#probe.windowMs;
    let expired = 0;
    for (const time of this.#times) {
      if (endOfBucket(this.#probe, time) > until) break;
      expired += 1;
    }
    if (expired > 0) this.#times.splice(0, expired);
  }

  /** Returns false if neither this candidate nor a higher one needs to see the next request. */
  mayDeny(index: number, count: number, now: number): boolean {
    if (index < this.#windows.length) return true;

    const limit = this.#limitOf(count);
    if (this.#times.length >= limit) this.#expire(now);
    return this.#times.length >= limit;
  }

  /** Returns the window of a candidate. All lower candidates must have been asked before. */
  windowOf(index: number, count: number, now: number): Window {
    return this.#windows[index] ?? this.#addWindow(count, now);
  }

  #addWindow(count: number, now: number): Window {
    this.#expire(now);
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
