/** Counts how much time each upstream spends on each of its clients. */
import { SpaceSaving } from './space-saving.ts';
import { CAPACITY, PERIOD_MS } from './top-keys.ts';

/** The number of clients that are reported for each upstream and limit. */
const REPORTED_CLIENTS = 8;
/** After this many requests to an upstream in one period, its ordinary requests are sampled. */
const UNSAMPLED_REQUESTS = 10_000;
/** One of this many ordinary requests is then counted, with this weight. */
const SAMPLE_WEIGHT = 8;
/** A request is ordinary if it takes less than this many times the mean. */
const ORDINARY_FACTOR = 4;
/** The fractions of its multiples are spread evenly, even for clients that take turns. */
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2;

/** The recent work of an upstream: in total, and for the clients that take the most time. */
export interface UpstreamLoad extends Work {
  readonly upstream: string;
  readonly clients: readonly ClientLoad[];
}

/** An amount of work of an upstream. */
export interface Work {
  readonly ms: number;
  /** The number of requests that have begun. */
  readonly requests: number;
}

/** The work for one client, without the part that may belong to other clients. */
export interface ClientLoad extends Work {
  /** The limit whose key identifies the client. Without a limit, `key` is an address. */
  readonly limit?: string | undefined;
  readonly key: string;
}

/** Who has sent a request to which upstream. */
export interface UpstreamClient extends Pick<ClientLoad, 'limit' | 'key'> {
  readonly upstream: string;
}

interface Counts {
  ms: number;
  requests: number;
  /** The milliseconds of each client, by the limit that identifies it. */
  readonly byLimit: Map<string | undefined, SpaceSaving>;
}

/**
 * The time of the upstreams over the last one to two minutes, in bounded memory.
 *
 * The lists of busiest keys cannot say who keeps one upstream busy, because a limit can span
 * several upstreams, and a route can have several limits or none. Here, each request counts for
 * exactly one client.
 */
export class UpstreamClients {
  #current = new Map<string, Counts>();
  #previous = new Map<string, Counts>();
  /** The start of the current period on the monotonic clock. */
  #startedAt = Number.NEGATIVE_INFINITY;

  /**
   * Adds milliseconds of work for a request. `now` is in monotonic milliseconds.
   *
   * @param requests 1 for the first time of a request, and 0 for further time
   */
  add({ upstream, limit, key }: UpstreamClient, ms: number, requests: number, now: number): void {
    this.#advanceTo(now);
    let counts = this.#current.get(upstream);
    if (counts === undefined) {
      counts = { ms: 0, requests: 0, byLimit: new Map() };
      this.#current.set(upstream, counts);
    }
    counts.ms += ms;
    counts.requests += requests;

    const weight = requests === 0 ? 1 : weightOf(ms, counts);
    if (weight === 0) return;

    let clients = counts.byLimit.get(limit);
    if (clients === undefined) {
      clients = new SpaceSaving(CAPACITY);
      counts.byLimit.set(limit, clients);
    }
    const client = clients.add(key, weight * ms);
    if (client !== undefined) client.requests += weight * requests;
  }

  /** Returns the load of each upstream that has worked recently. */
  loads(now: number): UpstreamLoad[] {
    this.#advanceTo(now);
    const all = [...this.#previous, ...this.#current];
    return mergeLoads(all.map(([upstream, counts]) => loadOf(upstream, counts)));
  }

  #advanceTo(now: number): void {
    const elapsed = now - this.#startedAt;
    if (elapsed < PERIOD_MS) return;

    const isNext = elapsed < 2 * PERIOD_MS;
    this.#previous = isNext ? this.#current : new Map();
    this.#current = new Map();
    this.#startedAt = isNext ? this.#startedAt + PERIOD_MS : now;
  }
}

/**
 * Returns for how many requests the latest one counts, or 0 to skip it. Sampling saves time on a
 * busy instance. Expensive requests always count, because their client may send only a few.
 */
function weightOf(ms: number, all: Work): number {
  const isOrdinary = ms < (ORDINARY_FACTOR * all.ms) / all.requests;
  if (all.requests <= UNSAMPLED_REQUESTS || !isOrdinary) return 1;

  const position = all.requests * GOLDEN_RATIO;
  return position - Math.floor(position) < 1 / SAMPLE_WEIGHT ? SAMPLE_WEIGHT : 0;
}

function loadOf(upstream: string, { ms, requests, byLimit }: Counts): UpstreamLoad {
  const clients = [...byLimit].flatMap(([limit, counted]) =>
    counted.highest(REPORTED_CLIENTS).map((client) => {
      return { limit, key: client.key, ms: client.count - client.error, requests: client.requests };
    }),
  );
  return { upstream, ms, requests, clients };
}

/** Adds up the loads of periods or workers. The clients with the most time come first. */
export function mergeLoads(loads: readonly UpstreamLoad[]): UpstreamLoad[] {
  const byUpstream = Map.groupBy(loads, ({ upstream }) => upstream);
  return Array.from(byUpstream, ([upstream, parts]) => {
    const clients = new Map<string, ClientLoad>();
    for (const client of parts.flatMap((part) => part.clients)) {
      const known = clients.get(clientId(client));
      clients.set(clientId(client), known ? { ...client, ...sumOf([known, client]) } : client);
    }
    return {
      upstream,
      ...sumOf(parts),
      clients: [...clients.values()].sort((a, b) => b.ms - a.ms),
    };
  });
}

/** Returns a text that is the same only for loads of the same client. */
export function clientId({ limit, key }: ClientLoad): string {
  return limit === undefined ? key : `${limit} ${key}`;
}

function sumOf(parts: readonly Work[]): Work {
  return {
    ms: parts.reduce((sum, { ms }) => sum + ms, 0),
    requests: parts.reduce((sum, { requests }) => sum + requests, 0),
  };
}
