/** Puts logged requests in the order in which they began. Servers log them when they end. */

import { charactersOf } from './entry-memory.ts';
import type { LogEntry } from './log-entry.ts';

/** A request with its place in the log. */
export interface LoggedRequest {
  readonly entry: LogEntry;
  readonly file: string;
  readonly line: number;
}

/** A logged request with the time at which it is replayed. */
export interface TimedRequest extends LoggedRequest {
  /** Unix milliseconds, whole. Never less than that of the request before. */
  readonly at: number;
}

const NONE: readonly never[] = [];
/** The buffer grows by this factor before it is sorted, because sorting is slow. */
const SORT_AT = 1.25;
/** Size of the sorting buffer: two minutes at a few hundred requests per second. */
const HELD = 20_000;
/**
 * The sorting buffer holds fewer requests if they average more than 1,600 characters, as in a flood
 * with long URLs. Together with {@link MAX_CHARACTERS_PER_SECOND}, this fits a heap of 256 MB.
 */
const HELD_CHARACTERS = 32_000_000;
/** Maximum number of requests that are distributed over the same second together. */
const MAX_PER_SECOND = 50_000;
/** Maximum size of the requests that are distributed over the same second together. */
const MAX_CHARACTERS_PER_SECOND = 16_000_000;

/**
 * Sorts requests by time if no more than {@link HELD} others lie between their places. Requests
 * with a time in whole seconds are spread evenly over the second, in the order of the log, because
 * as a burst they would exceed limits.
 */
export class RequestSorter {
  readonly #held: number;
  readonly #waiting: LoggedRequest[] = [];
  #waitingCharacters = 0;
  /** Whether the buffer is in order, as it always is for many logs. */
  #isSorted = true;
  #latest = Number.NEGATIVE_INFINITY;
  #released = Number.NEGATIVE_INFINITY;
  #now = Number.NEGATIVE_INFINITY;
  /** Requests of the same whole second. */
  #second: LoggedRequest[] = [];
  #secondCharacters = 0;
  /** How far the log deviates from the order of time. */
  readonly disorder = {
    /** Requests that were logged after later ones. */
    outOfOrder: 0,
    /**
     * Requests that were logged too late to be sorted. They are replayed at the time of the
     * previous request.
     */
    late: 0,
    /**
     * Late requests whose duration does not explain the delay. They come in long runs, as in the
     * logs of two servers in one file, and a run is replayed as a burst that never happened.
     */
    misplaced: 0,
    /** The greatest delay of a late request, in milliseconds. */
    latestMs: 0,
  };

  constructor(held = HELD) {
    this.#held = held;
  }

  /** Returns the requests that are next, if any. */
  push(request: LoggedRequest): readonly TimedRequest[] {
    const { atMs } = request.entry;
    if (atMs < this.#latest) {
      this.disorder.outOfOrder += 1;
      this.#isSorted = false;
    } else {
      this.#latest = atMs;
    }
    this.#waiting.push(request);
    this.#waitingCharacters += charactersOf(request.entry);
    const hasRoom =
      this.#waiting.length <= this.#held * SORT_AT &&
      this.#waitingCharacters <= HELD_CHARACTERS * SORT_AT;
    return hasRoom ? NONE : this.#releaseAllBut(this.#held);
  }

  /** Returns the remaining requests. */
  end(): readonly TimedRequest[] {
    return [...this.#releaseAllBut(0), ...this.#spreadSecond()];
  }

  /** Releases the earliest requests, until at most `held` remain, and their size is in bounds. */
  #releaseAllBut(held: number): readonly TimedRequest[] {
    if (!this.#isSorted) this.#waiting.sort((a, b) => a.entry.atMs - b.entry.atMs);
    this.#isSorted = true;

    const released: TimedRequest[] = [];
    let count = 0;
    for (const request of this.#waiting) {
      const remaining = this.#waiting.length - count;
      if (remaining <= held && this.#waitingCharacters <= HELD_CHARACTERS) break;

      const characters = charactersOf(request.entry);
      this.#waitingCharacters -= characters;
      count += 1;
      for (const timed of this.#next(request, characters)) released.push(timed);
    }
    this.#waiting.splice(0, count);
    return released;
  }

  #next(request: LoggedRequest, characters: number): readonly TimedRequest[] {
    const { atMs, wholeSecond, durationMs = 0 } = request.entry;
    if (atMs < this.#released) {
      this.disorder.late += 1;
      if (atMs + durationMs < this.#released) this.disorder.misplaced += 1;
      this.disorder.latestMs = Math.max(this.disorder.latestMs, this.#released - atMs);
    } else {
      this.#released = atMs;
    }

    const hasRoom =
      this.#second.length < MAX_PER_SECOND && this.#secondCharacters < MAX_CHARACTERS_PER_SECOND;
    const isSameSecond = wholeSecond && atMs === this.#second[0]?.entry.atMs && hasRoom;
    const before = isSameSecond ? NONE : this.#spreadSecond();
    if (!wholeSecond) return [...before, this.#timed(request, atMs)];
    this.#second.push(request);
    this.#secondCharacters += characters;
    return before;
  }

  #spreadSecond(): readonly TimedRequest[] {
    const requests = this.#second;
    if (requests.length === 0) return NONE;

    this.#second = [];
    this.#secondCharacters = 0;
    return requests.map((request, i) =>
      this.#timed(request, request.entry.atMs + (i * 1_000) / requests.length),
    );
  }

  #timed({ entry, file, line }: LoggedRequest, at: number): TimedRequest {
    this.#now = Math.max(this.#now, Math.floor(at));
    return { entry, file, line, at: this.#now };
  }
}
