/** Finds the keys with the most requests within one minute, for `sluice suggest`. */
import { BoundedCache } from '../../base/bounded-cache.ts';

/** The busiest minute of one key. */
export interface KeyPeak {
  readonly key: string;
  readonly requests: number;
  /** The time of the last of these requests, in Unix milliseconds. */
  readonly untilMs: number;
}

/** The requests of one key in one second of Unix time. */
interface Bucket {
  readonly second: number;
  requests: number;
}

/** The last minute in which a key was active. */
interface Minute {
  /** The oldest bucket comes first. */
  readonly buckets: Bucket[];
  /** The sum of the buckets. */
  requests: number;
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
      minute = { buckets: [], requests: 0 };
      this.#minutes.set(key, minute);
    }

    const { buckets } = minute;
    while (buckets[0] !== undefined && buckets[0].second <= second - WINDOW_SECONDS) {
      minute.requests -= buckets[0].requests;
      buckets.shift();
    }
    const last = buckets.at(-1);
    if (last?.second === second) last.requests += 1;
    else buckets.push({ second, requests: 1 });
    minute.requests += 1;
    return minute.requests;
  }
}
