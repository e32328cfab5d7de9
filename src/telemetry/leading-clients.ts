/** Finds the client that stands out among those that keep an upstream busy. */
import { medianOf } from './median.ts';
import type { ClientLoad, UpstreamLoad } from './upstream-clients.ts';
import { clientId } from './upstream-clients.ts';

/** How often {@link LeadingClients.remember} is called. */
export const REMEMBER_MS = 10_000;
/** Earlier loads are kept for a quarter of an hour. */
const REMEMBERED_LOADS = (15 * 60_000) / REMEMBER_MS;
/** The shares of fewer requests are a matter of chance, and are not remembered. */
const MIN_REQUESTS = 20;
/** A client leads if it has this share of the time, and far more time than the next client. */
const MIN_SHARE = 0.2;
/** "Far more" means this many times as much. */
const FAR_MORE = 2;

/** A client that uses an unusual share of the time of an upstream. */
export interface LeadingClient extends Pick<ClientLoad, 'limit' | 'key'> {
  /** Its part of the upstream's time in the last one to two minutes, from 0 to 1. */
  readonly share: number;
}

/**
 * Decides whether one client stands out.
 *
 * The victims of a slow upstream wait too, so the largest customer has the most time in any outage.
 * A client therefore stands out only if it leads by far, and its lead is unusual: its requests take
 * far longer than other requests, or its share is far higher than it was earlier.
 */
export class LeadingClients {
  readonly #loads: () => readonly UpstreamLoad[];
  /** Loads of earlier times, the oldest first. */
  readonly #earlier: (readonly UpstreamLoad[])[] = [];

  /** @param loads returns the recent loads of the whole instance */
  constructor(loads: () => readonly UpstreamLoad[]) {
    this.#loads = loads;
  }

  /** Remembers the present shares, for later comparisons. */
  remember(): void {
    this.#earlier.push(this.#loads().filter(({ requests }) => requests >= MIN_REQUESTS));
    if (this.#earlier.length > REMEMBERED_LOADS) this.#earlier.shift();
  }

  /** Returns the client that stands out for an upstream, if there is one. */
  of(upstream: string): LeadingClient | undefined {
    const load = this.#loads().find((each) => each.upstream === upstream);
    const [first, second] = load?.clients ?? [];
    // The only client of an upstream is not unusual.
    if (load === undefined || first === undefined || second === undefined) return undefined;

    const share = first.ms / load.ms;
    if (share < MIN_SHARE || first.ms < FAR_MORE * second.ms) return undefined;

    const isUnusual = hasExpensiveRequests(first, load) || this.#hasGrown(first, upstream, share);
    return isUnusual ? { limit: first.limit, key: first.key, share } : undefined;
  }

  /** Compares with the median of the earlier shares, which a short pause does not change. */
  #hasGrown(client: ClientLoad, upstream: string, share: number): boolean {
    const loads = this.#earlier.flat().filter((load) => load.upstream === upstream);
    if (loads.length === 0) return false;

    const usualShare = medianOf(loads.map((load) => shareOf(client, load)));
    return share >= FAR_MORE * usualShare;
  }
}

function hasExpensiveRequests(client: ClientLoad, all: UpstreamLoad): boolean {
  // Requests that have begun in an earlier period add time, but are no longer counted.
  const ownMs = client.ms / Math.max(1, client.requests);
  const othersMs = (all.ms - client.ms) / Math.max(1, all.requests - client.requests);
  return ownMs >= FAR_MORE * othersMs;
}

function shareOf(client: ClientLoad, { clients, ms }: UpstreamLoad): number {
  const found = clients.find((each) => clientId(each) === clientId(client));
  return found === undefined ? 0 : found.ms / ms;
}
