/** Finds the keys with the most requests within one minute, for `sluice suggest`. */
import { BoundedCache } from '../../base/bounded-cache.ts';

/** The busiest minute of one key. */
export interface KeyPeak {
  readonly key: string;
  readonly requests: number;
  /** The time of the last of these requests, in Unix milliseconds. */
  readonly untilMs: number;
}

const KEYS_SHOWN = 5;
const WINDOW_SECONDS = 60;
/** Bounds the memory. A key may be forgotten if 10,000 others come between two of its requests. */
const KEYS_FOLLOWED = 20_000;

/**
 * Ranks keys by their peak, in bounded memory. The minute of a peak can begin at any second,
 * because a limit also sees a burst that spans two minutes of the clock.
 */
export class BusiestKeys {
  readonly #minutes = new BoundedCache<string, Minute>(KEYS_FOLLOWED);
  #peaks: readonly KeyPeak[] = [];

  /** The highest peaks so far, in descending order. The earlier peak wins a tie. */
  get peaks(): readonly KeyPeak[] {
    return this.#peaks;
  }

  /** Counts a request at a time in Unix milliseconds. Times must not go back. */
  add(at: number, key: string): void {
    const requests = this.#count(Math.floor(at / 1_000), key);
    const lowest = this.#peaks[KEYS_SHOWN - 1];
    if (lowest !== undefined && requests <= lowest.requests) return;

    const toBeat = this.#peaks.find((peak) => peak.key === key) ?? lowest;
    if (toBeat !== undefined && requests <= toBeat.requests) return;

    const others = this.#peaks.filter((peak) => peak !== toBeat);
    const peak = { key, requests, untilMs: at };
    this.#peaks = [...others, peak].sort((a, b) => b.requests - a.requests);
  }

  /** Counts a request, and returns the requests of its key in the last minute. */
  #count(second: number, key: string): number {
    let minute = this.#minutes.get(key);
    if (minute === undefined) {
      minute = new Minute();
      this.#minutes.set(key, minute);
    }
    return minute.add(second);
  }
}

/** The requests of one key in one second of Unix time. */
interface Bucket {
  readonly second: number;
  readonly requests: number;
}

/**
 * The last minute in which a key was active. The latest second is not among the buckets, so that
 * the many keys with one request per minute need no buckets.
 */
class Minute {
  #second = 0;
  #requestsInSecond = 0;
  /** The seconds before the latest, the oldest first. */
  #earlier: Bucket[] | undefined = undefined;
  /** The sum of all seconds. */
  #requests = 0;

  /** Counts a request in a second of Unix time, and returns the requests of the last minute. */
  add(second: number): number {
    if (second !== this.#second) this.#moveTo(second);
    this.#requestsInSecond += 1;
    this.#requests += 1;
    return this.#requests;
  }

  #moveTo(second: number): void {
    const lastExpired = second - WINDOW_SECONDS;
    if (this.#requests === 0 || this.#second <= lastExpired) {
      this.#earlier = undefined;
      this.#requests = 0;
    } else {
      const latest = { second: this.#second, requests: this.#requestsInSecond };
      if (this.#earlier === undefined) this.#earlier = [latest];
      else this.#earlier.push(latest);

      const earlier = this.#earlier;
      while (earlier[0] !== undefined && earlier[0].second <= lastExpired) {
        this.#requests -= earlier[0].requests;
        earlier.shift();
      }
    }
    this.#second = second;
    this.#requestsInSecond = 0;
  }
}
