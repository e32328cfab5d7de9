/** Notices that the records do not fit into Redis. */
import type { Clock } from '../../base/clock.ts';
import { StoreError } from '../../base/errors.ts';

/** A failover or a restart loses records once, or twice if the former primary returns. */
const NOTABLE_SETBACKS = 3;
const WINDOW_MS = 60_000;

/**
 * A Redis that is too small either refuses the records that a repair writes back, or evicts them
 * again. No repair ends then, and an instance that starts gets only some of the records. Such an
 * instance may have exactly the records that Redis has, so the digests do not show the problem.
 */
export class RepairSetbacks {
  readonly #clock: Clock;
  /** The monotonic times of the latest setbacks, the oldest first. */
  #times: readonly number[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether Redis has repeatedly lost or refused records in the last minute. */
  get areFrequent(): boolean {
    const oldest = this.#times.at(-NOTABLE_SETBACKS);
    return oldest !== undefined && this.#clock.monotonic() - oldest < WINDOW_MS;
  }

  /** Notes that Redis has lost records. */
  add(): void {
    this.#times = [...this.#times, this.#clock.monotonic()].slice(-NOTABLE_SETBACKS);
  }

  /** Ends like `repair`, and notes a setback if the repair fails because Redis is full. */
  async watch(repair: Promise<void>): Promise<void> {
    try {
      await repair;
    } catch (error) {
      if (error instanceof StoreError && error.kind === 'out-of-memory') this.add();
      throw error;
    }
  }
}
