/** Finds the requests whose client keeps a shared capacity from other clients by being slow. */
import type { FairHold } from '../../limiter/request-decision.ts';

/** The part of `wait` for which a client may stall. The rest is left to the clients that wait. */
export const STALL_PART_OF_WAIT = 1 / 2;
/** A client moves almost nothing below 32 kbit/s, which is less than the slowest phones have. */
const MIN_BYTES_PER_MS = 4;

type WatchedHold = Pick<FairHold, 'waitMs' | 'isContended'>;

/**
 * Measures for how long the upstream has been waiting for a client that moves almost nothing. The
 * bytes that a client has moved earlier earn it no credit, or it could buy a long stall with them.
 */
export class StallWatch {
  readonly #hold: WatchedHold;
  readonly #maxStallMs: number;
  /** When the client last made progress or did not have to, in monotonic milliseconds. */
  #progressAt: number | undefined = undefined;
  /** The bytes that the client had moved at that time. */
  #progressBytes = 0;

  constructor(hold: WatchedHold) {
    this.#hold = hold;
    this.#maxStallMs = hold.waitMs * STALL_PART_OF_WAIT;
  }

  /**
   * Takes a sample, and returns whether the request has to make room for another client.
   *
   * @param now the monotonic time in milliseconds
   * @param awaitsClient whether the upstream cannot continue until the client sends or reads
   * @param movedBytes the bytes that the client has sent and read since the request began
   */
  mustEnd(now: number, awaitsClient: boolean, movedBytes: number): boolean {
    const hasMoved = movedBytes - this.#progressBytes >= MIN_BYTES_PER_MS * this.#maxStallMs;
    if (this.#progressAt === undefined || !awaitsClient || hasMoved) {
      this.#progressAt = now;
      this.#progressBytes = movedBytes;
    }
    return now - this.#progressAt >= this.#maxStallMs && this.#hold.isContended;
  }
}
