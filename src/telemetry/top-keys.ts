import type { Clock } from '../core/clock.ts';
import { hash } from '../core/hash.ts';

/** Keys counted for each limit: no count is more than 1/256 of all requests too high. */
const CAPACITY = 256;
/** Results cover one to two periods. */
const PERIOD_MS = 60_000;
/** For each throttled key. */
const MAX_ROUTES = 3;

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
  readonly #limits = new Map<string, LimitCounts>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Drops the counts of all other limits. */
  keepOnly(limits: { has(name: string): boolean }): void {
    for (const name of this.#limits.keys()) if (!limits.has(name)) this.#limits.delete(name);
  }

  /** @param route where the request was denied; undefined: it was allowed */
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

  /** A request has used these units. */
  used(limit: string, key: string, units: number): void {
    if (units > 0 && this.inUnits.has(limit)) this.#countsOf(limit).current.used.add(key, units);
  }

  /** @param limit the name of a limit, or {@link ALL_LIMITS} */
  of(limit: string): TopSummary {
    if (limit === ALL_LIMITS) return this.#ofAllLimits();
    const { startedAt, current, previous } = this.#countsOf(limit);
    const periods = previous === undefined ? [current] : [previous, current];
    return {
      seconds:
        (this.#clock.monotonic() - startedAt) / 1_000 + ((periods.length - 1) * PERIOD_MS) / 1_000,
      requested: mergeSummaries(periods.map(({ requested }) => requested.summary())),
      denied: mergeSummaries(periods.map(({ denied }) => denied.summary())),
      used: mergeSummaries(periods.map(({ used }) => used.summary())),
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

  #countsOf(limit: string): LimitCounts {
    const now = this.#clock.monotonic();
    let counts = this.#limits.get(limit);
    if (counts === undefined) {
      counts = { startedAt: now, current: new Period(), previous: undefined };
      this.#limits.set(limit, counts);
      return counts;
    }
    const elapsed = now - counts.startedAt;
    if (elapsed >= PERIOD_MS) {
      const isNext = elapsed < 2 * PERIOD_MS;
      counts.previous = isNext ? counts.current : undefined;
      counts.current = new Period();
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
}

class Period {
  /** Requests of all keys together. */
  readonly totals = { requested: 0, denied: 0 };
  readonly requested = new SpaceSaving(CAPACITY);
  readonly denied = new SpaceSaving(CAPACITY);
  readonly used = new SpaceSaving(CAPACITY);
}

/** The busiest and most throttled keys of one limit. Named like the fields of `GET /v1/top`. */
export interface TopSummary {
  /** The time that the counts cover. */
  readonly seconds: number;
  readonly requested: Summary;
  readonly denied: Summary;
  /** In units. Empty if each request costs one. */
  readonly used: Summary;
}

/** The keys with the highest counts, in descending order. */
export interface Summary {
  readonly keys: readonly KeyCount[];
  /** The highest count that any other key can have. */
  readonly floor: number;
}

/** The true count is from `count − error` to `count`. */
interface KeyCount {
  readonly key: string;
  readonly count: number;
  readonly error: number;
  /** Only in {@link TopSummary.denied}. */
  readonly denials?: Denials;
}

interface Denials {
  /** The first one without a pause of a minute or two. Unix milliseconds. */
  readonly since: number;
  readonly routes: string[];
}

/**
 * Finds the most frequent keys of a stream in the memory of `capacity` keys: Space-Saving (A.
 * Metwally, D. Agrawal, A. El Abbadi, Efficient Computation of Frequent and Top-k Elements in Data
 * Streams, ICDT 2005). A new key replaces the one with the lowest count. After n keys, no count is
 * too low, or too high by more than `n / capacity`, and every key with a higher true count than
 * that is included.
 *
 * Keys that are not included are counted together by their hash, and replace another one only if
 * their count exceeds the lowest (N. Homem, J. P. Carvalho, Finding top-k elements in data streams,
 * Information Sciences 180, 2010). Otherwise, each request of a rare key would replace one, which
 * costs more than a decision in memory.
 *
 * A binary heap has the lowest count at its root: adding a key takes O(log capacity).
 */
export class SpaceSaving {
  readonly #capacity: number;
  readonly #entries = new Map<string, Entry>();
  readonly #heap: Entry[] = [];
  /**
   * By hash: at least the true count of each key that is not included, and at most the lowest count
   * in the heap.
   */
  #others: Float64Array | undefined;

  /** @param capacity 1 or more */
  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  /** Returns undefined if the key is not included. */
  add(key: string, times = 1): Entry | undefined {
    const known = this.#entries.get(key);
    if (known !== undefined) {
      known.count += times;
      this.#sink(known);
      return known;
    }
    const least = this.#heap[0];
    if (this.#heap.length < this.#capacity || least === undefined) {
      const entry: Entry = {
        key,
        count: times,
        error: 0,
        denials: undefined,
        index: this.#heap.length,
      };
      this.#entries.set(key, entry);
      this.#heap.push(entry);
      this.#rise(entry);
      return entry;
    }
    this.#others ??= new Float64Array(this.#capacity * 8);
    const others = this.#others;
    const cell = hash(key, 0) % others.length;
    const before = others[cell] ?? 0;
    if (before + times <= least.count) {
      others[cell] = before + times;
      return undefined;
    }
    this.#entries.delete(least.key);
    others[hash(least.key, 0) % others.length] = least.count;
    least.key = key;
    least.error = before;
    least.count = before + times;
    least.denials = undefined;
    this.#entries.set(key, least);
    this.#sink(least);
    return least;
  }

  get(key: string): Entry | undefined {
    return this.#entries.get(key);
  }

  summary(): Summary {
    const full = this.#heap.length >= this.#capacity;
    const keys = this.#heap
      .map(({ key, count, error, denials }) => ({ key, count, error, ...(denials && { denials }) }))
      .sort(mostFirst);
    return { keys, floor: full ? (this.#heap[0]?.count ?? 0) : 0 };
  }

  #rise(entry: Entry): void {
    while (entry.index > 0) {
      const parent = this.#heap[(entry.index - 1) >> 1];
      if (parent === undefined || parent.count <= entry.count) return;
      this.#swap(parent, entry);
    }
  }

  #sink(entry: Entry): void {
    for (;;) {
      const left = this.#heap[2 * entry.index + 1];
      const right = this.#heap[2 * entry.index + 2];
      const child =
        right !== undefined && left !== undefined && right.count < left.count ? right : left;
      if (child === undefined || child.count >= entry.count) return;
      this.#swap(entry, child);
    }
  }

  #swap(parent: Entry, child: Entry): void {
    const { index } = parent;
    parent.index = child.index;
    child.index = index;
    this.#heap[parent.index] = parent;
    this.#heap[child.index] = child;
  }
}

interface Entry {
  key: string;
  count: number;
  error: number;
  denials: Denials | undefined;
  /** In the heap. */
  index: number;
}

/**
 * Summarizes several streams together (P. K. Agarwal et al., Mergeable Summaries, PODS 2012). A key
 * that is missing in a summary may have had a count up to its floor there, so that all bounds still
 * hold.
 */
export function mergeSummaries(summaries: readonly Summary[]): Summary {
  const floor = summaries.reduce((sum, each) => sum + each.floor, 0);
  const merged = new Map<
    string,
    { key: string; count: number; error: number; denials?: Denials }
  >();
  for (const { keys, floor: own } of summaries) {
    for (const { key, count, error, denials } of keys) {
      const entry = merged.get(key) ?? { key, count: floor, error: floor };
      // The entry starts with the floors of all streams.
      entry.count += count - own;
      entry.error += error - own;
      if (denials !== undefined) entry.denials = mergeDenials(entry.denials ?? denials, denials);
      merged.set(key, entry);
    }
  }
  return { keys: [...merged.values()].sort(mostFirst), floor };
}

function mergeDenials(a: Denials, b: Denials): Denials {
  const routes = [...new Set([...a.routes, ...b.routes])].slice(0, MAX_ROUTES);
  return { since: Math.min(a.since, b.since), routes };
}

function mostFirst(a: KeyCount, b: KeyCount): number {
  return b.count - a.count || a.error - b.error || (a.key < b.key ? -1 : 1);
}

/** The summary of another instance. */
export interface SentTop extends TopSummary {
  /** Name of its machine. */
  readonly host: string;
}

/** The sum over all instances that responded. */
export interface FleetTop extends TopSummary {
  readonly instances: readonly {
    readonly id: string;
    readonly host: string;
    readonly seconds: number;
  }[];
  /** Ids of live instances that did not respond in time. */
  readonly missing: readonly string[];
}

export function mergeTops(all: readonly TopSummary[]): TopSummary {
  return {
    seconds: all.reduce((longest, { seconds }) => Math.max(longest, seconds), 0),
    requested: mergeSummaries(all.map(({ requested }) => requested)),
    denied: mergeSummaries(all.map(({ denied }) => denied)),
    used: mergeSummaries(all.map(({ used }) => used)),
  };
}

/** @param found summaries by the id of their instance */
export function addUpTops(
  found: ReadonlyMap<string, SentTop>,
  missing: readonly string[],
): FleetTop {
  return {
    ...mergeTops([...found.values()]),
    instances: [...found].map(([id, { host, seconds }]) => ({ id, host, seconds })),
    missing,
  };
}

/** Bounds of a message. Keys that are cut off raise the floor. */
const MAX_KEYS = 100;
const MAX_KEY_LENGTH = 128;
const MAX_HOST_LENGTH = 253;
/** Other characters could control the terminal that shows them. */
const KEY = /^[!-~]+$/;
const HOST = /^[ -~]*$/;

export function writeTop({ host, seconds, requested, denied, used }: SentTop): string {
  const rounded = Math.round(seconds * 10) / 10;
  const name = host.slice(0, MAX_HOST_LENGTH).replace(/[^ -~]/g, '?');
  return JSON.stringify([1, name, rounded, ...[requested, denied, used].map(sentSummary)]);
}

/** Returns undefined if `text` is invalid or has another version. */
export function readTop(text: string): SentTop | undefined {
  const [version, host, seconds, ...lists] = parseArray(text);
  const [requested, denied, used] = lists.map(readSummary);
  if (
    version !== 1 ||
    typeof host !== 'string' ||
    host.length > MAX_HOST_LENGTH ||
    !HOST.test(host)
  )
    return undefined;
  if (!isCount(seconds) || requested === undefined || denied === undefined || used === undefined)
    return undefined;
  return { host, seconds, requested, denied, used };
}

type SentKey = readonly [
  key: string,
  count: number,
  error: number,
  since?: number,
  routes?: readonly string[],
];

function sentSummary({ keys, floor }: Summary): readonly [floor: number, keys: readonly SentKey[]] {
  const sent = keys.slice(0, MAX_KEYS).map(({ key, count, error, denials }): SentKey => {
    return denials === undefined
      ? [key, count, error]
      : [key, count, error, denials.since, denials.routes];
  });
  return [Math.max(floor, keys[MAX_KEYS]?.count ?? 0), sent];
}

function readSummary(list: unknown): Summary | undefined {
  const [floor, sent] = Array.isArray(list) ? (list as unknown[]) : [];
  if (!isCount(floor) || !Array.isArray(sent) || sent.length > MAX_KEYS) return undefined;
  const keys: KeyCount[] = [];
  for (const each of sent as unknown[]) {
    const [key, count, error, since, routes = []] = Array.isArray(each) ? (each as unknown[]) : [];
    if (!isKey(key) || !isCount(count) || !isCount(error) || error > count) return undefined;
    if (!Array.isArray(routes) || routes.length > MAX_ROUTES || !routes.every(isKey))
      return undefined;
    keys.push({ key, count, error, ...(isCount(since) && { denials: { since, routes } }) });
  }
  return { keys, floor };
}

function isKey(value: unknown): value is string {
  return typeof value === 'string' && value.length <= MAX_KEY_LENGTH && KEY.test(value);
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && value >= 0 && value <= Number.MAX_SAFE_INTEGER;
}

function parseArray(text: string): readonly unknown[] {
  try {
    const value: unknown = JSON.parse(text);
    return Array.isArray(value) ? value : [];
  } catch {
    return [];
  }
}

/** Runs one request per name at a time. Callers that need the same name share its response. */
export class SharedRequests<T> {
  readonly #running = new Map<string, Promise<T>>();

  get(name: string, request: (name: string) => Promise<T>): Promise<T> {
    const running = this.#running.get(name);
    if (running !== undefined) return running;
    const response = request(name).finally(() => this.#running.delete(name));
    this.#running.set(name, response);
    return response;
  }
}
