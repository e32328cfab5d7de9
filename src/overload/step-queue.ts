/**
 * Keeps large request bodies from blocking the event loop. They are read in steps after they have
 * arrived. Reading each chunk on arrival would not be enough, because one turn of the event loop
 * can deliver megabytes from each connection.
 */
import assert from 'node:assert/strict';
import type { Clock } from '../core/clock.ts';

/** Time after which the queue lets the event loop continue, in milliseconds. */
const TURN_MS = 4;

/**
 * Runs long computations, such as reading large request bodies, between the turns of the event
 * loop. All computations share one budget of time, so neither their size nor their number delays
 * other requests. Client addresses take turns, and so do the computations of each address: many
 * bodies from one address delay another address no more than one body does.
 */
export class StepQueue {
  readonly #clock: Clock;
  /** The computations by address. What is next comes first, and no set is empty. */
  readonly #waiting = new Map<string, Set<Iterator<void>>>();
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Runs a computation to its end, beginning after this turn.
   *
   * @param address the client address, as `countedAddress` returns it
   * @param steps yields after a few milliseconds at most, and never throws
   */
  add(address: string, steps: Iterator<void>): void {
    const computations = this.#waiting.get(address) ?? new Set();
    computations.add(steps);
    this.#waiting.set(address, computations);
    this.#schedule();
  }

  /** Abandons a computation, unless it has ended. */
  remove(address: string, steps: Iterator<void>): void {
    const computations = this.#waiting.get(address);
    computations?.delete(steps);
    if (computations?.size === 0) this.#waiting.delete(address);
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    this.#clock.endOfTurn(() => this.#run());
  }

  #run(): void {
    this.#isScheduled = false;
    const deadline = this.#clock.monotonic() + TURN_MS;
    for (const [address, computations] of this.#waiting) {
      this.#step(address, computations);
      if (this.#clock.monotonic() >= deadline) break;
    }
    this.#schedule();
  }

  /** Runs one step of an address, and moves both the computation and the address to the back. */
  #step(address: string, computations: Set<Iterator<void>>): void {
    const [steps] = computations;
    assert(steps !== undefined, 'an address waits only while it has a computation');

    const { done } = steps.next();
    // The step itself may have removed its computation, or added others.
    if (done) this.remove(address, steps);
    else if (computations.delete(steps)) computations.add(steps);

    const remaining = this.#waiting.get(address);
    this.#waiting.delete(address);
    if (remaining !== undefined) this.#waiting.set(address, remaining);
  }
}
