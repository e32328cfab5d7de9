import type { SlidingWindowState } from '../../algorithms/sliding-window.ts';
import { slidingWindow } from '../../algorithms/sliding-window.ts';
import { DENIALS_WINDOW_MS, slidingPolicy } from './ban.ts';

/** The recent denials of one key by one limit, in this process. Times are Unix milliseconds. */
export class DenialCount {
  #state: SlidingWindowState | undefined;
  #expiresAt: number;
  /** The units that were left in the counter of resets, when it was last read. */
  #resetsLeft: number | undefined;

  /** Starts without denials, because the first ones may still wait for their confirmation. */
  constructor(now: number) {
    this.#expiresAt = now + DENIALS_WINDOW_MS;
  }

  /** Whether no denial counts anymore. */
  isExpired(now: number): boolean {
    return now >= this.#expiresAt;
  }

  /** Counts denials. Returns whether there have been `after` denials within the window. */
  add(denials: number, after: number, now: number): boolean {
    const policy = slidingPolicy(after, DENIALS_WINDOW_MS);
    const { next, remaining } = slidingWindow.decide(policy, this.#state, denials, now, now);
    this.#state = next;
    this.#expiresAt = Math.max(this.#expiresAt, slidingWindow.expiresAt(policy, next));
    return remaining === 0;
  }

  /** Drops all denials if the key's counter of resets has fewer units left than before. */
  observeResets(left: number): void {
    if (this.#resetsLeft !== undefined && left < this.#resetsLeft) this.#state = undefined;
    this.#resetsLeft = left;
  }
}
