/** The requests of one client within the queue of a counter. */
import type { Priority } from '../../core/types.ts';
import { Heap } from './heap.ts';
import type { Ticket } from './ticket.ts';
import { stepsBelow } from './ticket.ts';

/** A client with more waiting requests than this has a backlog. */
const MAX_SHORT_LANE = 8;

/**
 * The requests of one priority that share a turn: those of a known client, those of all strangers,
 * or all requests if the limit has no `fair`.
 */
export class Lane<T extends Ticket> {
  readonly name: string;
  readonly priority: Priority;
  /** The requests that are asking the store, or have got a permit and not yet released it. */
  claims = 0;
  /** Of lanes that are otherwise equal, the one with the lowest turn is next. */
  turn: number;
  readonly #isFair: boolean;
  readonly #hasPermits: boolean;
  readonly #oldest = new Heap<T>((a, b) => a.arrival - b.arrival);
  readonly #newest = new Heap<T>((a, b) => b.arrival - a.arrival);

  /** Creates an empty lane for requests like `ticket`. */
  constructor(name: string, ticket: Ticket, turn: number) {
    this.name = name;
    this.priority = ticket.priority;
    this.turn = turn;
    this.#isFair = ticket.client !== undefined;
    this.#hasPermits = ticket.hasPermits;
  }

  /** The number of waiting requests. */
  get size(): number {
    return this.#oldest.size;
  }

  /** Whether the client sends more than it gets. */
  get hasBacklog(): boolean {
    return this.#isFair && this.size > MAX_SHORT_LANE;
  }

  /**
   * The request to serve next. A backlog is served newest first, because the callers of its oldest
   * requests may have given up (B. Maurer, Fail at Scale, ACM Queue 13, 2015, "adaptive LIFO").
   */
  get head(): T | undefined {
    return this.hasBacklog ? this.#newest.first : this.#oldest.first;
  }

  /** The request that would be served last. */
  get tail(): T | undefined {
    return this.hasBacklog ? this.#oldest.first : this.#newest.first;
  }

  /** How heavy the client is: its permits or, because a rate has none, 1 for a backlog. */
  get load(): number {
    return this.#hasPermits ? this.claims : Number(this.hasBacklog);
  }

  add(ticket: T): void {
    this.#oldest.put(ticket);
    this.#newest.put(ticket);
  }

  delete(ticket: T): void {
    this.#oldest.delete(ticket);
    this.#newest.delete(ticket);
  }
}

/** Sorts the lane first that is served next. */
export function byService<T extends Ticket>(a: Lane<T>, b: Lane<T>): number {
  return stepsBelow(a.priority, b.priority) || a.load - b.load || a.turn - b.turn;
}

/** Sorts the lane first that loses a request if too many wait. */
export function byEviction<T extends Ticket>(a: Lane<T>, b: Lane<T>): number {
  return stepsBelow(b.priority, a.priority) || b.size - a.size;
}
