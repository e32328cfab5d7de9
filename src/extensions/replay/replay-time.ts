/** The virtual time of a replay. */
import assert from 'node:assert/strict';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { VirtualClock } from '../../base/virtual-clock.ts';

/**
 * Timers run for at most this time between two requests, because those of several years would take
 * too long. After that, the wall clock jumps to the next request.
 */
const MAX_STEP_MS = 3_600_000;
/** No request waits for this long, because `wait` is at most an hour. */
const LAST_WAIT_ENDS_MS = 7_200_000;

/**
 * Moves a virtual clock from one logged request to the next. While requests wait in queues, it lets
 * promises resolve after each timer, so that a request continues at the time of its admission.
 */
export class ReplayTime {
  readonly clock = new VirtualClock(0);
  #waiting = 0;

  /** Counts a request as waiting until its decision is made, and returns that decision. */
  async waitFor<T>(decision: Promise<T>): Promise<T> {
    this.#waiting += 1;
    try {
      return await decision;
    } finally {
      this.#waiting -= 1;
    }
  }

  /**
   * Moves the clock to the time of the next request, in Unix milliseconds. Returns a promise only
   * while requests wait, because awaiting one for each line of a log is slow. Other promises
   * therefore settle only between batches of lines, so no decision may depend on them.
   */
  moveTo(at: number): Promise<void> | undefined {
    const { clock } = this;
    const step = at - clock.now();
    const isFirst = clock.now() === 0;
    const advance = isFirst ? 0 : Math.min(step, MAX_STEP_MS);
    const until = clock.monotonic() + advance;

    if (this.#waiting > 0) return this.#arriveAfterWaits(until, advance, step);
    this.#arrive(until, advance, step);
    return undefined;
  }

  async #arriveAfterWaits(until: number, advance: number, step: number): Promise<void> {
    await this.#runWhileWaiting(until);
    this.#arrive(until, advance, step);
  }

  /** Runs the timers up to the monotonic time `until`. The wall clock skips the rest of `step`. */
  #arrive(until: number, advance: number, step: number): void {
    const { clock } = this;
    if (advance > 0) clock.advance(until - clock.monotonic());
    clock.stepWall(step - advance);
  }

  /** Lets time pass after the end of the log, until all requests have their decisions. */
  async finish(): Promise<void> {
    await this.#runWhileWaiting(this.clock.monotonic() + LAST_WAIT_ENDS_MS);
    assert.equal(this.#waiting, 0, 'a request waits beyond its deadline');
  }

  /** Runs one timer after the other, until no request waits or the monotonic time is `until`. */
  async #runWhileWaiting(until: number): Promise<void> {
    do await nextIteration();
    while (this.#waiting > 0 && this.clock.step(until));
  }
}
