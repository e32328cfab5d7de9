/**
 * Tells an upstream that hangs from a client that is impatient.
 *
 * Most clients wait for less than `timeout`, so an upstream that hangs causes canceled requests
 * instead of 504s. A healthy upstream has canceled requests, too, such as long polls, but it
 * answers other requests in the meantime. A fixed time cannot tell these cases apart, and the usual
 * latency is unknown if the upstream hangs from the start.
 *
 * A long poll without other traffic looks like a request that hangs.
 */

/** A client that leaves sooner has probably changed its mind, for example by another click. */
export const MIN_GIVE_UP_MS = 1_000;

/** The counts of an upstream at the moment when a client began to wait for it. */
export interface WaitStart {
  readonly responsiveness: Responsiveness;
  /** In monotonic milliseconds. */
  readonly at: number;
  readonly asked: number;
  readonly answered: number;
}

/** Counts the requests of this process to one upstream, and their answers. */
export class Responsiveness {
  readonly upstream: string;
  #asked = 0;
  #answered = 0;
  /** The number of requests that wait for their response header now. */
  #waiting = 0;

  constructor(upstream: string) {
    this.upstream = upstream;
  }

  /** Returns the counts for a wait that begins at `now`, in monotonic milliseconds. */
  startAt(now: number): WaitStart {
    return { responsiveness: this, at: now, asked: this.#asked, answered: this.#answered };
  }

  /** Counts a complete request that has been forwarded. Call `ended` once for each. */
  asked(): void {
    this.#asked++;
    this.#waiting++;
  }

  /** Counts a request that no longer waits for its response header. */
  ended(isAnswered: boolean): void {
    this.#waiting--;
    if (isAnswered) this.#answered++;
  }

  /** Whether the upstream has left most requests unanswered during a long wait that ends `now`. */
  hasHungSince(start: WaitStart, now: number): boolean {
    if (now - start.at < MIN_GIVE_UP_MS) return false;

    const asked = this.#asked - start.asked;
    const answered = this.#answered - start.answered;
    // Requests that hang can hold all permits of a limit, so that no further request is forwarded.
    const isStuck = answered === 0 && this.#waiting > 0;
    // An upstream that hangs may still answer a few requests, such as health checks.
    return isStuck || answered < asked / 2;
  }
}
