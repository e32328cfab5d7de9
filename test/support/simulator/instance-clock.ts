/** Gives each simulated process its own time, so that it can be paused or killed alone. */
import type { Clock, Timer } from '../../../src/base/clock.ts';
import { repeating } from '../../../src/base/clock.ts';
import type { VirtualClock } from '../../../src/base/virtual-clock.ts';

/** How the clock of a process relates to true time. */
export interface InstanceClockOptions {
  /** True time. */
  readonly base: VirtualClock;
  /** How far the wall clock is ahead of true time. */
  readonly skewMs?: number;
  /** How much faster than true time both clocks run, in parts per million. */
  readonly driftPpm?: number;
}

/**
 * The clock and event loop of one simulated process. During a pause of the process (SIGSTOP,
 * swapping, garbage collection), its callbacks wait and time continues. After {@link kill}, nothing
 * runs any more.
 */
export class InstanceClock implements Clock {
  readonly #base: VirtualClock;
  readonly #rate: number;
  readonly #origin: number;
  #skewMs: number;
  #isPaused = false;
  #isDead = false;
  #timers: (() => void)[] = [];
  #input: (() => void)[] = [];

  constructor({ base, skewMs = 0, driftPpm = 0 }: InstanceClockOptions) {
    this.#base = base;
    this.#rate = 1 + driftPpm / 1e6;
    // `now` is rounded down. Otherwise, the clocks of restarted instances would be up to a
    // millisecond slow.
    this.#origin = Math.ceil(base.now() - base.monotonic() - 0.001);
    this.#skewMs = skewMs;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }
  get isDead(): boolean {
    return this.#isDead;
  }

  now(): number {
    return Math.floor(this.#origin + this.monotonic() + this.#skewMs);
  }
  monotonic(): number {
    return this.#base.monotonic() * this.#rate;
  }
  after(ms: number, fn: () => void): Timer {
    let isCanceled = false;
    const run = (): void => {
      if (!isCanceled) fn();
    };
    const timer = this.#base.after(Math.max(0, ms) / this.#rate, () =>
      this.#run(run, this.#timers),
    );
    return {
      cancel: () => {
        isCanceled = true;
        timer.cancel();
      },
    };
  }
  /** Like in Node.js, ticks missed during a pause become one tick at its end. */
  every(ms: number, fn: () => void): Timer {
    return repeating(this, ms, fn);
  }
  endOfIteration(fn: () => void): void {
    this.after(0, fn);
  }

  /** Delivers input from a socket: now, or at the end of the pause. */
  receive(fn: () => void): void {
    this.#run(fn, this.#input);
  }

  #run(fn: () => void, waiting: (() => void)[]): void {
    if (this.#isDead) return;
    if (this.#isPaused) waiting.push(fn);
    else fn();
  }

  /** Sets the wall clock forward, like an operator or NTP. */
  stepWall(ms: number): void {
    this.#skewMs += ms;
  }
  pause(): void {
    this.#isPaused = true;
  }
  /**
   * Like Node.js, runs the due timers before it reads from sockets, each in an iteration of its
   * own.
   */
  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    for (const fn of [...this.#timers.splice(0), ...this.#input.splice(0)])
      this.#base.after(0, () => this.receive(fn));
  }
  kill(): void {
    this.#isDead = true;
  }
}
