/**
 * A flow is the unit of fair queuing: the requests of a queue that compete with other requests as
 * one party, usually because one client has sent them. A client that sends more requests makes its
 * flow longer, but does not get served more often. `flow-scheduler.ts` assigns requests to flows.
 */
import type { Priority } from '../../core/types.ts';
import { PRIORITIES } from '../../core/types.ts';
import { Heap } from './heap.ts';

/** A flow with more queued requests than this has a backlog, if its limit has `fair`. */
const MAX_SHORT_FLOW = 8;

/** What fair queuing knows about a request for one counter. */
export interface FlowEntry {
  /** Names the counter, and so its queue, within the limit. */
  readonly counter: string;
  /** Whether the counter has the permits of a `concurrency` limit, and not a rate. */
  readonly hasPermits: boolean;
  /** The most units or permits that the counter can have left. */
  readonly capacity: number;
  readonly priority: Priority;
  /** The highest priority that any request for the limit can have, at any instance. */
  readonly highestPriority: Priority;
  /** The ID of the client by the `fair` key of the limit. It is undefined without `fair`. */
  readonly client: string | undefined;
  /** The units that the request takes from a rate. */
  readonly cost: number;
  /** A sequence number: a request that arrives later has a higher one. */
  readonly arrival: number;
}

/**
 * Whose requests a flow has.
 *
 * - `client`: those of one client that has been admitted before.
 * - `strangers`: those of all other clients, so that new addresses gain an attacker nothing.
 * - `everybody`: all requests, because the limit has no `fair`.
 */
export type FlowKind = 'client' | 'strangers' | 'everybody';

/** The requests of one flow, which all have the same counter and priority. */
export class Flow<Entry extends FlowEntry> {
  /** Identifies the flow among those of its counter. */
  readonly name: string;
  readonly kind: FlowKind;
  readonly priority: Priority;
  /** The number of requests that are being evaluated, or hold a permit. They are not queued. */
  inFlight = 0;
  /** Grows when the flow is served. The flow with the lowest value has been passed over longest. */
  virtualTime: number;
  readonly #hasPermits: boolean;
  // Both heaps have all queued requests. A list would not do: a request that is denied returns to
  // the position of its arrival, and any request can leave.
  readonly #oldestFirst = new Heap<Entry>((a, b) => a.arrival - b.arrival);
  readonly #newestFirst = new Heap<Entry>((a, b) => b.arrival - a.arrival);

  /** Creates an empty flow for requests with the counter and the priority of `entry`. */
  constructor(name: string, kind: FlowKind, entry: FlowEntry, virtualTime: number) {
    this.name = name;
    this.kind = kind;
    this.priority = entry.priority;
    this.virtualTime = virtualTime;
    this.#hasPermits = entry.hasPermits;
  }

  /** The number of queued requests. */
  get length(): number {
    return this.#oldestFirst.size;
  }

  /** Whether requests arrive faster than they are served. Without `fair`, no client is to blame. */
  get hasBacklog(): boolean {
    return this.kind !== 'everybody' && this.length > MAX_SHORT_FLOW;
  }

  /**
   * The request to serve next: the oldest, but the newest of a backlog, because the callers of its
   * oldest requests may have given up (B. Maurer, Fail at Scale, 2015, "adaptive LIFO").
   */
  get head(): Entry | undefined {
    return this.hasBacklog ? this.#newestFirst.first : this.#oldestFirst.first;
  }

  /** The request that would be served last. It is denied if too many requests wait. */
  get tail(): Entry | undefined {
    return this.hasBacklog ? this.#oldestFirst.first : this.#newestFirst.first;
  }

  /**
   * How much of the limit the flow uses. For permits, that is its requests in flight. A rate is not
   * held by anybody, so only a backlog shows a heavy client: the load is then 1, and otherwise 0.
   */
  get load(): number {
    if (this.#hasPermits) return this.inFlight;
    return this.hasBacklog ? 1 : 0;
  }

  add(entry: Entry): void {
    this.#oldestFirst.put(entry);
    this.#newestFirst.put(entry);
  }

  delete(entry: Entry): void {
    this.#oldestFirst.delete(entry);
    this.#newestFirst.delete(entry);
  }
}

/** Sorts flows in the order of service: highest priority, lowest load, lowest virtual time. */
export function byService<Entry extends FlowEntry>(a: Flow<Entry>, b: Flow<Entry>): number {
  return stepsBelow(a.priority, b.priority) || a.load - b.load || a.virtualTime - b.virtualTime;
}

/** Sorts flows in the order in which they lose requests: lowest priority, then longest flow. */
export function byEviction<Entry extends FlowEntry>(a: Flow<Entry>, b: Flow<Entry>): number {
  return stepsBelow(b.priority, a.priority) || b.length - a.length;
}

/** Returns the steps by which a priority is below another one. They are negative if it is above. */
export function stepsBelow(priority: Priority, other: Priority): number {
  return PRIORITIES.indexOf(priority) - PRIORITIES.indexOf(other);
}
