/**
 * Keeps large request bodies from blocking the event loop. They are read in steps after they have
 * arrived. Reading each chunk on arrival would not be enough, because one iteration of the event
 * loop can deliver megabytes from each connection.
 */
import type { Clock } from '../base/clock.ts';
import type { AcceptPriority } from './accept-priority.ts';
import { RoundRobin } from './round-robin.ts';

/** Time after which the queue lets the event loop continue, in milliseconds. */
const BUDGET_MS = 4;

/**
 * What a computation may return. It is `heavy` if its result causes long work soon, outside of the
 * queue. Computations of the same size end together, so the queue lets only one of these end in an
 * iteration of the event loop.
 */
export type Ending = 'light' | 'heavy';

/**
 * Runs long computations, such as reading large request bodies, between the iterations of the event
 * loop. All computations share one budget of time, so neither their size nor their number delays
 * other requests. Client addresses are served in round-robin order, and so are the computations of
 * each address: many bodies from one address delay another address no more than one body does.
 */
export class StepQueue {
  readonly #clock: Clock;
  readonly #priority: AcceptPriority;
  readonly #waiting = new RoundRobin<Iterator<void>>();
  #isScheduled = false;

  constructor(clock: Clock, priority: AcceptPriority) {
    this.#clock = clock;
    this.#priority = priority;
  }

  /**
   * Runs a computation to its end, beginning after this iteration.
   *
   * @param address the client address, as `countedAddress` returns it
   * @param steps yields after a few milliseconds at most, never throws, and may return an `Ending`
   */
  add(address: string, steps: Iterator<void>): void {
    this.#waiting.add(address, steps);
    this.#schedule();
  }

  /** Abandons a computation, unless it has ended. */
  remove(address: string, steps: Iterator<void>): void {
    this.#waiting.delete(address, steps);
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#priority.afterAccepts(() => this.#run());
  }

  #run(): void {
    this.#isScheduled = false;
    const deadline = this.#clock.monotonic() + BUDGET_MS;
    while (this.#waiting.size > 0) {
      const { address, item: steps } = this.#waiting.rotate();
      const { done, value } = steps.next();
      if (done) this.#waiting.delete(address, steps);
      if (value === 'heavy' || this.#clock.monotonic() >= deadline) break;
    }
    this.#schedule();
  }
}
