/** Remembers how the recent DNS lookups of a name have failed. */
import type { Clock } from '../clock.ts';

/** A miss is the answer that a name does not exist, or has no records of the requested type. */
const MISS_CODES: ReadonlySet<unknown> = new Set(['ENOTFOUND', 'ENODATA']);
/** The number of misses in a row after which a name is gone. */
const MISSES_UNTIL_GONE = 4;
/**
 * Misses that are closer together count as one. Otherwise, the lookups for a burst of connections
 * would turn a short gap in DNS into a name that is gone.
 */
const MIN_MISS_DISTANCE_MS = 4_000;
/** A lookup that fails after this time has probably timed out: resolvers wait at least 1 second. */
const SLOW_FAILURE_MS = 500;

/** Distinguishes a name that no longer exists from a name whose name server fails. */
export class LookupHistory {
  /** Whether four lookups in a row were misses, and no lookup has succeeded since. */
  isGone = false;
  /** Whether the last lookup has failed after a long wait. */
  isSilent = false;
  readonly #clock: Clock;
  #misses = 0;
  /** The time of the last miss that was counted, in monotonic milliseconds. */
  #missedAt = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs a lookup, and passes on its result or its error. */
  async record<Result>(lookUp: () => Promise<Result>): Promise<Result> {
    const startedAt = this.#clock.monotonic();
    try {
      const result = await lookUp();
      this.isGone = false;
      this.isSilent = false;
      this.#misses = 0;
      return result;
    } catch (error) {
      const now = this.#clock.monotonic();
      this.isSilent = now - startedAt >= SLOW_FAILURE_MS;
      const isMiss = error instanceof Error && 'code' in error && MISS_CODES.has(error.code);
      if (isMiss) this.#countMiss(now);
      else this.#misses = 0;
      throw error;
    }
  }

  #countMiss(now: number): void {
    if (this.#misses > 0 && now - this.#missedAt < MIN_MISS_DISTANCE_MS) return;
    this.#missedAt = now;
    this.#misses++;
    if (this.#misses >= MISSES_UNTIL_GONE) this.isGone = true;
  }
}
