import type { SlidingWindowState } from '../../algorithms/sliding-window.ts';
import { slidingWindow } from '../../algorithms/sliding-window.ts';
import { slidingPolicy } from './ban.ts';

/** The recent denials of one key by one limit, in this process. Times are Unix milliseconds. */
export class DenialCount {
  /** By the window of the rate that has denied, because each denial counts for that long. */
  readonly #states = new Map<number, SlidingWindowState>();
  #expiresAt = 0;
  /** The units that were left in the counter of resets, when it was last read. */
  #resetsLeft: number | undefined;

  /** Whether no denial counts anymore. */
  isExpired(now: number): boolean {
    return now >= this.#expiresAt;
  }

  /** Counts a denial by a rate with this window. Returns whether it has denied `after` times. */
  add(windowMs: number, after: number, now: number): boolean {
    const policy = slidingPolicy(after, windowMs);
    const { next, remaining } = slidingWindow.decide(policy, this.#states.get(windowMs), 1, now);
    this.#states.set(windowMs, next);
    this.#expiresAt = Math.max(this.#expiresAt, slidingWindow.expiresAt(policy, next));
    return remaining === 0;
  }

  /** Drops all denials if the key's counter of resets has fewer units left than before. */
  observeResets(left: number): void {
    if (this.#resetsLeft !== undefined && left < this.#resetsLeft) this.#states.clear();
    this.#resetsLeft = left;
  }
}
