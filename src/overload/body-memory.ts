/**
 * Makes large request bodies wait for memory, instead of letting them overflow it.
 *
 * In a pod of 512 MiB, all connections may hold 128 MiB. Five LLM calls of 32 MB that arrive
 * together would exceed that, and be evicted. Two simple answers fail. If a body reserved its
 * Content-Length, a client could block all others by announcing bodies that it never sends. If
 * bodies were read until the memory is full, five half-read bodies would wait for each other.
 *
 * A body therefore gets its memory in small steps as it arrives, and each step only if all that it
 * may still need is free. The body that got the last step can then always be completed. This is
 * Dijkstra's banker's algorithm, with a test that is sufficient but not exact.
 *
 * Three rules keep one client from making others wait, also behind the same NAT:
 *
 * - An address begins no more fast bodies at the same time than the memory could hold in full. Its
 *   other bodies count only with the bytes that have arrived, whatever size they announce.
 * - A body that arrives slowly, or that waits in the queue of a limit, delays only its own address.
 * - A body that has stalled delays no client. It counts again only with its next step, so stalled
 *   bodies that continue together cannot wait for each other.
 *
 * If the memory overflows with bodies that do not count, `ConnectionMemory` evicts the client that
 * holds the most.
 */
import type { Clock } from '../base/clock.ts';

/** A body gets this many bytes at a time. Its first bytes up to this size need no claim. */
export const CLAIM_STEP_BYTES = 131_072;
/** The rest of the memory for connections stays free for other requests. */
const SHARE_OF_CONNECTIONS = 3 / 4;
/** A body is slow if it has held memory for this long, not counting its own waits. */
const SLOW_MS = 30_000;
/** A body has stalled if no byte has arrived for this long. TCP resends a lost packet sooner. */
const STALLED_MS = 2_000;
/** A body is fast if, at its pace so far, it gets all the memory that it needs within this time. */
const FAST_MS = 4_000;
/** No event reports that a body was written to its upstream and freed, so waiting bodies poll. */
const RETRY_MS = 20;

/** The request to which a body belongs. */
export interface BodyHolder {
  /** The bytes of memory that the request holds now. */
  readonly buffered: number;
  /** Whether the request waits, for memory or in the queue of a limit. */
  readonly isWaiting: boolean;
}

/** What a body asks for. */
export interface BodyNeed {
  /** The bytes that the body holds if it gets this step. */
  readonly bytes: number;
  /** The most bytes that it can hold until it is forwarded, including copies. */
  readonly mostBytes: number;
}

/** The memory that the large bodies of a process share. */
export class BodyMemory {
  readonly #clock: Clock;
  readonly #capacity: number;
  /** The claims that have got memory. */
  readonly #holding = new Set<BodyClaim>();
  /** The claims that wait for a step, beginning with the longest wait. */
  readonly #waiting = new Map<BodyClaim, BodyNeed>();
  #isRetryScheduled = false;

  /** @param connectionBytes the memory that all connections together may hold */
  constructor(clock: Clock, connectionBytes: number) {
    this.#clock = clock;
    this.#capacity = connectionBytes * SHARE_OF_CONNECTIONS;
  }

  /** Returns a claim that holds nothing yet. `address` is the counted address of the client. */
  claimFor(address: string, holder: BodyHolder): BodyClaim {
    return new BodyClaim(this, this.#clock, address, holder);
  }

  /** Returns whether a claim may take a step now. If not, `claim.grant` is called later. */
  admit(claim: BodyClaim, need: BodyNeed): boolean {
    if (!this.#hasRoom(claim, need)) {
      this.#waiting.set(claim, need);
      this.#scheduleRetry();
      return false;
    }

    this.#waiting.delete(claim);
    this.#holding.add(claim);
    return true;
  }

  /** Takes a claim out of the queue. It keeps its memory. */
  dequeue(claim: BodyClaim): void {
    this.#waiting.delete(claim);
  }

  /** Stops counting the memory of a claim. */
  remove(claim: BodyClaim): void {
    this.#holding.delete(claim);
  }

  #hasRoom(claim: BodyClaim, { mostBytes }: BodyNeed): boolean {
    const now = this.#clock.monotonic();
    let heldBytes = 0;
    let begunBytes = 0;
    for (const other of this.#holding) {
      if (other === claim || other.isStalled(now)) continue;

      const isOwn = other.address === claim.address;
      if (isOwn || !(other.isSlow(now) || other.isQueued)) heldBytes += other.bytes;
      if (isOwn && other.isFast(now)) begunBytes += other.mostBytes;
    }

    // A body that needs more than the capacity is read alone.
    const roomBytes = Math.max(0, this.#capacity - mostBytes);
    return heldBytes <= roomBytes && (this.#holding.has(claim) || begunBytes <= roomBytes);
  }

  #scheduleRetry(): void {
    if (this.#isRetryScheduled) return;

    this.#isRetryScheduled = true;
    this.#clock.after(RETRY_MS, () => this.#retry());
  }

  /** Retries the longest wait of each body that holds memory, and of each other address. */
  #retry(): void {
    this.#isRetryScheduled = false;
    const refusedAddresses = new Set<string>();
    for (const [claim, need] of [...this.#waiting]) {
      const isNew = !this.#holding.has(claim);
      if (!this.#waiting.has(claim) || (isNew && refusedAddresses.has(claim.address))) continue;

      if (this.admit(claim, need)) claim.grant(need);
      else if (isNew) refusedAddresses.add(claim.address);
    }
  }
}

/** The memory of one body, from its first step until its request ends. */
export class BodyClaim {
  readonly #memory: BodyMemory;
  readonly #clock: Clock;
  readonly #holder: BodyHolder;
  readonly address: string;
  #granted: BodyNeed = { bytes: 0, mostBytes: 0 };
  /** When the claim was created, in monotonic milliseconds, postponed by each of its waits. */
  #heldSince: number;
  /** When the body last got a step or a part of its content, in monotonic milliseconds. */
  #movedAt: number;
  #wait: { readonly since: number; readonly resume: () => void } | undefined = undefined;
  #isForwarded = false;

  constructor(memory: BodyMemory, clock: Clock, address: string, holder: BodyHolder) {
    this.#memory = memory;
    this.#clock = clock;
    this.#holder = holder;
    this.address = address;
    this.#heldSince = clock.monotonic();
    this.#movedAt = this.#heldSince;
  }

  /** The bytes that other bodies cannot use. A forwarded body counts only until it is freed. */
  get bytes(): number {
    if (!this.#isForwarded) return this.#granted.bytes;

    const { buffered } = this.#holder;
    return buffered < CLAIM_STEP_BYTES ? 0 : Math.min(buffered, this.#granted.bytes);
  }

  /** The most bytes that the body can hold before it is forwarded. */
  get mostBytes(): number {
    return this.#isForwarded ? 0 : this.#granted.mostBytes;
  }

  /** When the current wait for memory began, in monotonic milliseconds, if the body waits. */
  get waitingSince(): number | undefined {
    return this.#wait?.since;
  }

  /** Whether the request is in the queue of a limit. */
  get isQueued(): boolean {
    return this.#wait === undefined && this.#holder.isWaiting;
  }

  /** Whether the body has taken too long to arrive. `now` is in monotonic milliseconds. */
  isSlow(now: number): boolean {
    return !this.#isForwarded && this.#msSince(this.#heldSince, now) > SLOW_MS;
  }

  /** Whether the body will soon need its `mostBytes`. `now` is in monotonic milliseconds. */
  isFast(now: number): boolean {
    const { bytes, mostBytes } = this.#granted;
    return this.#msSince(this.#heldSince, now) <= (FAST_MS * bytes) / mostBytes;
  }

  /**
   * Whether the client has stopped sending the body, and the body has got no step since then. `now`
   * is in monotonic milliseconds.
   */
  isStalled(now: number): boolean {
    const { bytes, mostBytes } = this.#granted;
    const isArriving = bytes < mostBytes && !this.#isForwarded;
    return isArriving && this.#msSince(this.#movedAt, now) > STALLED_MS;
  }

  /** Returns the time that has passed since `start`, without the current wait for memory. */
  #msSince(start: number, now: number): number {
    return (this.#wait?.since ?? now) - start;
  }

  /** Notes that a part of the body has arrived. */
  moved(): void {
    const now = this.#clock.monotonic();
    if (!this.isStalled(now)) this.#movedAt = now;
  }

  /**
   * Asks for a step, in place of any step that the body is waiting for. Returns true if the body
   * gets it immediately. Otherwise, `resume` is called when it does, and must not throw.
   */
  take(need: BodyNeed, resume: () => void): boolean {
    if (!this.#memory.admit(this, need)) {
      this.#wait = { since: this.#wait?.since ?? this.#clock.monotonic(), resume };
      return false;
    }

    this.#beginStep(need);
    return true;
  }

  /** Ends the wait with the step that it has asked for. Only `BodyMemory` calls this method. */
  grant(need: BodyNeed): void {
    const resume = this.#wait?.resume;
    this.#beginStep(need);
    resume?.();
  }

  #beginStep(need: BodyNeed): void {
    this.#granted = need;
    this.#movedAt = this.#clock.monotonic();
    this.stopWaiting();
  }

  /** Returns the memory that has turned out not to be needed. */
  shrinkTo(bytes: number): void {
    this.#granted = { bytes, mostBytes: bytes };
  }

  /** Ends the wait for a step, if there is one, without calling its `resume`. */
  stopWaiting(): void {
    if (this.#wait === undefined) return;

    this.#heldSince += this.#clock.monotonic() - this.#wait.since;
    this.#wait = undefined;
    this.#memory.dequeue(this);
  }

  /** Notes that the body is being forwarded, so that it will not grow any more. */
  forwarded(): void {
    this.#isForwarded = true;
  }

  /** Returns all memory, because the request has ended. */
  release(): void {
    this.stopWaiting();
    this.#memory.remove(this);
  }
}
