/** Decides which of the requests that wait for a limit asks next, and what it must leave free. */
import { BoundedCache } from '../../core/bounded-cache.ts';
import type { Priority } from '../../core/types.ts';
import { Heap } from './heap.ts';
import { byEviction, byService, Lane } from './flow.ts';
import type { Ticket } from './ticket.ts';
import { stepsBelow } from './ticket.ts';

/** While this many strangers wait for a counter, none of them becomes known. */
const CROWD = 8;
/** The cache keeps them in two generations of 50,000. */
const MAX_KNOWN_CLIENTS = 100_000;
/** Each step below the highest priority leaves this part of the permits free. */
const SPARE_PER_PRIORITY = 1 / 8;
/** A backlog asks for a rate this much later, so that light clients of other instances go first. */
const BACKLOG_DELAY_MS = 50;

/** A request that is asking the store, or holds a permit. It counts against its client. */
export interface Claim {
  /**
   * Returns the permits that must stay free if the request gets one. It is 0 for a rate.
   *
   * @param max all permits of the counter, of which the result always leaves one to the request
   * @param highest the highest priority that a request for the limit can have, at any instance
   */
  spare(max: number, highest: Priority): number;
  /** Records that the store has allowed the request. It uses up the turn of its client. */
  admit(): void;
  /** Ends the claim after a denial, or when the request holds no permit. Can be called again. */
  release(): void;
}

/** What is remembered about a client, or about all strangers, between its requests. */
interface ClientMemory {
  turn: number;
}

/** The state of one counter. It exists while a request waits or has a claim. */
interface Counter<T extends Ticket> {
  readonly lanes: Map<string, Lane<T>>;
  /** The lanes in which requests wait. */
  readonly waiting: Heap<Lane<T>>;
  /** The requests that wait in the lanes of strangers, by their client. */
  readonly waitingStrangers: Map<string, Set<Place<T>>>;
  /** The claims that count against the lanes of strangers, by their client. */
  readonly claimingStrangers: Map<string, Set<Place<T>>>;
}

/** Where a waiting request or a claim is counted. */
interface Place<T extends Ticket> {
  readonly ticket: T;
  readonly kind: 'waiting' | 'claim';
  /** It changes when a stranger becomes known, and is undefined after the place is given up. */
  lane: Lane<T> | undefined;
}

/**
 * The order of the requests that wait for one limit in this process, for each of its counters.
 *
 * The highest priority goes first, then the client with the fewest permits, and then clients take
 * turns. Without `fair`, requests of one priority are served in the order of their arrival.
 *
 * Instances do not share their queues. Instead, a request leaves as many permits free as its
 * client holds (A. Choudhury and E. Hahne, Dynamic Queue Length Thresholds for Shared-Memory Packet
 * Switches, 1998), and light clients find these permits at any instance.
 *
 * New addresses cost an attacker little, so all unknown clients count as one. A client becomes
 * known when it is admitted while few strangers wait. A flood from known clients is not stopped.
 *
 * Each operation takes O(log n) steps for n waiting requests, and a request changes its lane at
 * most once. Beyond waiting requests and claims, only {@link MAX_KNOWN_CLIENTS} take memory.
 */
export class Order<T extends Ticket> {
  readonly #counters = new Map<string, Counter<T>>();
  readonly #places = new Map<T, Place<T>>();
  /** The lanes of all counters in which requests wait. */
  readonly #evictable = new Heap<Lane<T>>(byEviction);
  readonly #known = new BoundedCache<string, ClientMemory>(MAX_KNOWN_CLIENTS);
  readonly #strangers: ClientMemory = { turn: 0 };
  /** The clock by which turns are given. It advances by the cost of each admitted request. */
  #served = 0;
  #latestTurn = 0;

  /** The number of requests that wait for any counter. */
  get size(): number {
    return this.#places.size;
  }

  /** Whether no request waits or has a claim. */
  get isIdle(): boolean {
    return this.#counters.size === 0;
  }

  /** Lets a request wait. After a denial, it returns to the place that its arrival gives it. */
  add(ticket: T): void {
    if (this.#places.has(ticket)) return;

    const place: Place<T> = { ticket, kind: 'waiting', lane: undefined };
    this.#places.set(ticket, place);
    this.#enter(place);
  }

  /** Ends the waiting of a request, if it waits. Its client keeps its turn. */
  remove(ticket: T): void {
    const place = this.#places.get(ticket);
    if (place === undefined) return;

    this.#places.delete(ticket);
    this.#leave(place);
  }

  /** Returns the waiting request that should ask next for a counter. Changes nothing. */
  next(counter: string): T | undefined {
    return this.#counters.get(counter)?.waiting.first?.head;
  }

  /** Returns the request to deny if too many wait: from the longest lane of the lowest priority. */
  victim(): T | undefined {
    return this.#evictable.first?.tail;
  }

  /** Returns the milliseconds by which a waiting request should ask later than it could. */
  delayMsOf(ticket: T): number {
    const isLate = !ticket.hasPermits && this.#places.get(ticket)?.lane?.hasBacklog;
    return isLate ? BACKLOG_DELAY_MS : 0;
  }

  /** Returns what {@link Claim.spare} would return if the request asked now. */
  spareOf(ticket: T, max: number, highest: Priority): number {
    const lane = this.#counters.get(ticket.counter)?.lanes.get(this.#laneNameOf(ticket));
    return spareOf(ticket, lane === undefined ? 0 : lane.claims, max, highest);
  }

  /**
   * Records that a request asks the store, whether it has waited or not. It no longer waits. The
   * permit counts from now on, or each request of a burst would find that its client holds none.
   */
  claim(ticket: T): Claim {
    const place: Place<T> = { ticket, kind: 'claim', lane: undefined };
    const otherClaims = this.#enter(place).claims - 1;
    this.remove(ticket);

    return {
      spare: (max, highest) => spareOf(ticket, otherClaims, max, highest),
      admit: () => this.#admit(place),
      release: () => this.#leave(place),
    };
  }

  #admit(place: Place<T>): void {
    const { ticket, lane } = place;
    if (lane === undefined || ticket.client === undefined) return;

    const counter = this.#counterOf(ticket);
    const turn = this.#nextTurn(ticket, counter);
    lane.turn = turn;
    this.#reorder(counter, lane);

    const memory = this.#known.get(ticket.client);
    if (memory !== undefined) memory.turn = turn;
    if (!isOfStrangers(lane)) return;

    this.#strangers.turn = turn;
    if (counter.waitingStrangers.size < CROWD) this.#welcome(ticket.client, counter, turn);
  }

  /** A large request for a rate lets each other client use as many units before its next turn. */
  #nextTurn({ hasPermits, cost }: T, counter: Counter<T>): number {
    // When no request waits, no client is owed anything, so old setbacks end.
    if (this.size === 0) this.#served = this.#latestTurn;

    this.#served += hasPermits ? 1 : cost;
    const setback = hasPermits ? 0 : cost * counter.waiting.size;
    const turn = this.#served + setback;
    this.#latestTurn = Math.max(this.#latestTurn, turn);
    return turn;
  }

  /** Makes a stranger known, and moves its requests and claims to lanes of its own. */
  #welcome(client: string, counter: Counter<T>, turn: number): void {
    this.#known.set(detached(client), { turn });

    const waiting = counter.waitingStrangers.get(client) ?? [];
    const claims = counter.claimingStrangers.get(client) ?? [];
    for (const place of [...waiting, ...claims]) {
      this.#leave(place);
      this.#enter(place);
    }
  }

  #enter(place: Place<T>): Lane<T> {
    const { ticket, kind } = place;
    const counter = this.#counterOf(ticket);
    const lane = this.#laneOf(ticket, counter);

    place.lane = lane;
    if (kind === 'waiting') lane.add(ticket);
    else lane.claims += 1;
    this.#reorder(counter, lane);

    if (ticket.client !== undefined && isOfStrangers(lane)) {
      const strangers = strangersOf(counter, place);
      const places = strangers.get(ticket.client) ?? new Set();
      strangers.set(ticket.client, places.add(place));
    }
    return lane;
  }

  #leave(place: Place<T>): void {
    const { ticket, kind, lane } = place;
    if (lane === undefined) return;

    const counter = this.#counterOf(ticket);
    place.lane = undefined;
    if (kind === 'waiting') lane.delete(ticket);
    else lane.claims -= 1;
    this.#reorder(counter, lane);

    if (ticket.client !== undefined && isOfStrangers(lane)) {
      const strangers = strangersOf(counter, place);
      const places = strangers.get(ticket.client);
      places?.delete(place);
      if (places?.size === 0) strangers.delete(ticket.client);
    }

    if (lane.size === 0 && lane.claims === 0) counter.lanes.delete(lane.name);
    if (counter.lanes.size === 0) this.#counters.delete(ticket.counter);
  }

  /** Must follow each change of a lane. */
  #reorder(counter: Counter<T>, lane: Lane<T>): void {
    if (lane.size > 0) {
      counter.waiting.put(lane);
      this.#evictable.put(lane);
    } else {
      counter.waiting.delete(lane);
      this.#evictable.delete(lane);
    }
  }

  #counterOf(ticket: T): Counter<T> {
    const existing = this.#counters.get(ticket.counter);
    if (existing !== undefined) return existing;

    const counter: Counter<T> = {
      lanes: new Map(),
      waiting: new Heap<Lane<T>>(byService),
      waitingStrangers: new Map(),
      claimingStrangers: new Map(),
    };
    this.#counters.set(ticket.counter, counter);
    return counter;
  }

  #laneOf(ticket: T, counter: Counter<T>): Lane<T> {
    const name = this.#laneNameOf(ticket);
    const existing = counter.lanes.get(name);
    if (existing !== undefined) return existing;

    const memory = ticket.client === undefined ? undefined : this.#known.get(ticket.client);
    const lane = new Lane<T>(name, ticket, (memory ?? this.#strangers).turn);
    counter.lanes.set(name, lane);
    return lane;
  }

  /** The lane of strangers has the name of its priority, and no other lane has. */
  #laneNameOf({ priority, client }: T): string {
    if (client === undefined) return `${priority}, everybody`;
    return this.#known.get(client) === undefined ? priority : `${priority}: ${client}`;
  }
}

function isOfStrangers<T extends Ticket>(lane: Lane<T>): boolean {
  return lane.name === lane.priority;
}

function strangersOf<T extends Ticket>(
  counter: Counter<T>,
  { kind }: Place<T>,
): Map<string, Set<Place<T>>> {
  return kind === 'waiting' ? counter.waitingStrangers : counter.claimingStrangers;
}

function spareOf(ticket: Ticket, held: number, max: number, highest: Priority): number {
  if (!ticket.hasPermits) return 0;

  const forOtherClients = ticket.client === undefined ? 0 : held;
  const steps = Math.max(0, stepsBelow(ticket.priority, highest));
  const forHigherPriorities = steps * Math.ceil(max * SPARE_PER_PRIORITY);
  return Math.max(0, Math.min(max - 1, forOtherClients + forHigherPriorities));
}

/** Copies an ID, which may be a slice that would keep a whole request header in memory. */
function detached(id: string): string {
  return Buffer.from(id).toString();
}
