/**
 * Keeps large request bodies from blocking the event loop. They are read in steps after they have
 * arrived. Reading each chunk on arrival would not be enough, because one turn of the event loop
 * can deliver megabytes from each connection.
 */
import type { Clock } from '../core/clock.ts';

/** Time after which the queue lets the event loop continue, in milliseconds. */
const TURN_MS = 4;

/**
 * Runs long computations, such as reading large request bodies, between the turns of the event
 * loop. All computations share one budget of time and take turns, so neither their size nor their
 * number delays other requests.
 */
export class StepQueue {
  readonly #clock: Clock;
  /** The computation that is next comes first. */
  readonly #waiting = new Set<Iterator<void>>();
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Runs a computation to its end, beginning after this turn.
   *
   * @param steps yields after a few milliseconds at most, and never throws
   */
  add(steps: Iterator<void>): void {
    this.#waiting.add(steps);
    this.#schedule();
  }

  /** Abandons a computation, unless it has ended. */
  remove(steps: Iterator<void>): void {
    this.#waiting.delete(steps);
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#clock.endOfTurn(() => this.#run());
  }

  #run(): void {
    this.#isScheduled = false;
    const deadline = this.#clock.monotonic() + TURN_MS;
    for (const steps of this.#waiting) {
      const { done } = steps.next();
      // The step itself may have removed its computation.
      const isWanted = this.#waiting.delete(steps);
      if (isWanted && !done) this.#waiting.add(steps);
      if (this.#clock.monotonic() >= deadline) break;
    }
    this.#schedule();
  }
}
