/** Makes a partition wait longer after each claim that has failed. */
import type { Clock } from '../../core/clock.ts';
import type { Random } from '../../core/random.ts';

/** The longest wait after the first failure. It doubles with each failure, up to the maximum. */
const FIRST_WAIT_MS = 100;
const MAX_WAIT_MS = 1_000;

/** Each wait is between half of its longest time and all of it, so that claimants drift apart. */
export class ClaimBackoff {
  readonly #clock: Clock;
  readonly #random: Random;
  /** By partition: the longest time of its current wait, and the monotonic end of the wait. */
  readonly #waits = new Map<number, { readonly longestMs: number; readonly until: number }>();

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  /** Whether the partition must not be claimed yet. */
  isWaiting(partition: number): boolean {
    const wait = this.#waits.get(partition);
    return wait !== undefined && this.#clock.monotonic() < wait.until;
  }

  /** Begins the next wait of a partition. */
  failed(partition: number): void {
    const last = this.#waits.get(partition);
    const longestMs = last ? Math.min(2 * last.longestMs, MAX_WAIT_MS) : FIRST_WAIT_MS;
    const waitMs = longestMs - this.#random.below(longestMs / 2);
    this.#waits.set(partition, { longestMs, until: this.#clock.monotonic() + waitMs });
  }

  /** Forgets the failures of a partition, because it has a leader. */
  reset(partition: number): void {
    this.#waits.delete(partition);
  }

  /** Forgets all failures, because the members have changed. */
  resetAll(): void {
    this.#waits.clear();
  }
}
