/**
 * Learns from recent responses how large the next response of a key will be. What is learned here
 * only decides about reservations, never about a charge.
 *
 * Sizes are output tokens for LLM calls, and units for other costs. Tokens are not converted to
 * units, because one key can use models with very different prices.
 */
import { BoundedCache } from '../../base/bounded-cache.ts';
import { firstIndex } from '../../base/first-index.ts';

/** How many keys are remembered, and how many responses of each. */
const MAX_KEYS = 2_000;
const MAX_SIZES = 100;
/** With fewer responses than this, a key is expected to need at least as much as a new key. */
const ENOUGH_SIZES = 8;
/** A response that has outgrown its reservation is expected to grow at least by this factor. */
const GROWTH = 1.5;
/** How much of the gap between the learned and the latest cached share each response closes. */
const CACHE_LEARNING_RATE = 0.5;
/** A cache can expire at any time, so a part of the input is always expected to be uncached. */
const MAX_CACHED_SHARE = 0.9;

/** The sizes that are assumed where responses do not show them. They are not parts of a quota. */
export interface Assumptions {
  /** The guess before any response. */
  readonly first: number;
  /** The lowest guess. After many short responses, a key could ask for many long ones at once. */
  readonly least: number;
}

/** What the responses to one key have shown. */
interface History {
  readonly sizes: RecentSizes;
  /** The fraction of the input tokens that servers have read from their cache. */
  cachedShare: number;
}

/** The guesses for the keys of one limit. */
export class Estimates {
  readonly #assumptions: Assumptions;
  readonly #coveredShare: number;
  readonly #histories = new BoundedCache<string, History>(MAX_KEYS);
  /** The first response of each recent key. Each key counts once, however busy it is. */
  readonly #firstSizes = new RecentSizes();

  /**
   * @param coveredShare the fraction of responses that a guess should cover. If it is low, many
   *   long responses at once exceed the limit. If it is high, reservations hold unneeded units.
   */
  constructor(assumptions: Assumptions, coveredShare: number) {
    this.#assumptions = assumptions;
    this.#coveredShare = coveredShare;
    this.#firstSizes.add(assumptions.first);
  }

  /** Returns the expected size of a response that has not begun. */
  guess(keyId: string): number {
    const sizes = this.#histories.get(keyId)?.sizes;
    if (sizes === undefined) return this.#guessForNewKey();

    const least = sizes.count < ENOUGH_SIZES ? this.#guessForNewKey() : this.#assumptions.least;
    return Math.max(least, sizes.quantile(this.#coveredShare));
  }

  /** Returns the expected size of a response that has reached `soFar`. Other keys do not count. */
  forecast(keyId: string, soFar: number): number {
    const typical = this.#histories.get(keyId)?.sizes.quantile(this.#coveredShare, soFar) ?? 0;
    return Math.max(typical, soFar * GROWTH);
  }

  /** Returns the fraction of a key's input tokens that are expected to be cached. */
  cachedShare(keyId: string): number {
    return Math.min(MAX_CACHED_SHARE, this.#histories.get(keyId)?.cachedShare ?? 0);
  }

  /** Records the size of a complete response. */
  learnSize(keyId: string, size: number): void {
    const { sizes } = this.#historyOf(keyId);
    if (sizes.count === 0) this.#firstSizes.add(size);
    sizes.add(size);
  }

  /** Records the fraction of a request's input tokens that were cached. */
  learnCachedShare(keyId: string, share: number): void {
    const history = this.#historyOf(keyId);
    history.cachedShare += (share - history.cachedShare) * CACHE_LEARNING_RATE;
  }

  /** Only a majority of keys can raise the guess for a new key, and none can lower it. */
  #guessForNewKey(): number {
    return Math.max(this.#assumptions.first, this.#firstSizes.lowerMedian());
  }

  #historyOf(keyId: string): History {
    let history = this.#histories.get(keyId);
    if (history === undefined) {
      history = { sizes: new RecentSizes(), cachedShare: 0 };
      this.#histories.set(keyId, history);
    }
    return history;
  }
}

/** The last {@link MAX_SIZES} sizes. */
class RecentSizes {
  /** In the order of their arrival. */
  readonly #sizes: number[] = [];
  /** The same sizes in ascending order. Each call asks for a quantile, and adds one size. */
  readonly #sorted: number[] = [];

  get count(): number {
    return this.#sizes.length;
  }

  add(size: number): void {
    this.#sizes.push(size);
    this.#sorted.splice(this.#countUpTo(size), 0, size);

    const oldest = this.#sizes.length > MAX_SIZES ? this.#sizes.shift() : undefined;
    if (oldest !== undefined) this.#sorted.splice(this.#countUpTo(oldest) - 1, 1);
  }

  /** Returns the number of sizes that are at most `size`. */
  #countUpTo(size: number): number {
    return firstIndex(this.#sorted, (each) => each > size);
  }

  /** Returns the size that covers `share` of the sizes above `threshold`, or 0 without any. */
  quantile(share: number, threshold = -1): number {
    const skipped = this.#countUpTo(threshold);
    return this.#sorted[skipped + Math.floor((this.count - skipped) * share)] ?? 0;
  }

  /** Returns the size that more than half of the sizes reach, or 0 without any. */
  lowerMedian(): number {
    return this.#sorted[Math.floor((this.count - 1) / 2)] ?? 0;
  }
}
