/**
 * Stops sharing the connections of a server that sends more than its responses announce.
 *
 * Sluice sees surplus bytes only if they arrive before the next request is sent. If they arrive
 * later, they look like the response to that request, which may come from another client. Closing
 * the one connection is therefore not enough: each request needs a connection of its own.
 */
import type { Clock } from '../../base/clock.ts';

/** Each return to sharing can give away a response, but the server may be repaired by then. */
export const SHARING_PAUSE_MS = 3_600_000;

/**
 * Whether requests may share the connections to one entry of `servers`. All addresses of a name
 * have one state, because they run the same application, and new pods would otherwise start again.
 */
export class ConnectionSharing {
  readonly #clock: Clock;
  /** The end of the pause, in monotonic milliseconds; undefined if there is none. */
  #resumesAt: number | undefined = undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isPaused(): boolean {
    if (this.#resumesAt === undefined) return false;
    if (this.#clock.monotonic() < this.#resumesAt) return true;
    this.#resumesAt = undefined;
    return false;
  }

  /** Begins or extends the pause. Returns true if it has begun. */
  pause(): boolean {
    const wasPaused = this.isPaused;
    this.#resumesAt = this.#clock.monotonic() + SHARING_PAUSE_MS;
    return !wasPaused;
  }
}
