/** Bounds how often the queues of a process ask in vain. */
import type { Clock, Timer } from '../../core/clock.ts';

/** The polls that may start at once. */
const BURST = 10;
/** Together with the burst, no second has more than 200 polls. */
const POLLS_PER_MS = (200 - BURST) / 1_000;

/** A queue that wants to ask again. */
export interface Poller {
  poll(): void;
}

/**
 * Lets queues take turns at polling. With a key such as `ip`, clients decide how many queues there
 * are, and could otherwise overload the store with requests that only wait.
 */
export class Polls {
  readonly #clock: Clock;
  /** The queues that are due, in the order in which they became due. */
  readonly #due = new Set<Poller>();
  #credit = BURST;
  #creditedAt: number;
  #timer: Timer | undefined = undefined;
  #isRunning = false;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#creditedAt = clock.monotonic();
  }

  /** Calls `poll` when it is the turn of the queue, which may be at once. */
  request(poller: Poller): void {
    this.#due.add(poller);
    this.#run();
  }

  /** Gives up the turn of a queue, if it has requested one. */
  cancel(poller: Poller): void {
    this.#due.delete(poller);
  }

  /** Takes back a poll that has admitted a request, so that the bound caps no throughput. */
  succeeded(): void {
    this.#credit = Math.min(BURST, this.#credit + 1);
    this.#run();
  }

  #run(): void {
    if (this.#isRunning) return;

    const now = this.#clock.monotonic();
    this.#credit = Math.min(BURST, this.#credit + (now - this.#creditedAt) * POLLS_PER_MS);
    this.#creditedAt = now;

    this.#isRunning = true;
    for (const poller of this.#due) {
      if (this.#credit < 1) break;

      this.#credit -= 1;
      this.#due.delete(poller);
      poller.poll();
    }
    this.#isRunning = false;

    if (this.#due.size === 0 || this.#timer !== undefined) return;
    this.#timer = this.#clock.after(Math.ceil(1 / POLLS_PER_MS), () => {
      this.#timer = undefined;
      this.#run();
    });
  }
}
