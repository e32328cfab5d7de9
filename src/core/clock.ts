/** Time and timers for all of Sluice, behind an interface that tests can replace. */

/** A scheduled callback. */
export interface Timer {
  cancel(): void;
}

/**
 * The only source of time and timers. It is injected, so that tests and the lab run the same code
 * in virtual time.
 */
export interface Clock {
  /** Whole milliseconds since the Unix epoch. Jumps when the clock of the machine is set. */
  now(): number;
  /**
   * Milliseconds with fractions since an arbitrary time. Never goes back. For durations and local
   * deadlines.
   */
  monotonic(): number;
  /** Runs `fn` once after `ms` milliseconds. Does not keep the process alive. */
  after(ms: number, fn: () => void): Timer;
  /** Runs `fn` every `ms` milliseconds until canceled. Does not keep the process alive. */
  every(ms: number, fn: () => void): Timer;
  /** Runs `fn` after the current turn of the event loop has delivered all available input. */
  endOfTurn(fn: () => void): void;
}

/**
 * Implements {@link Clock.every} with {@link Clock.after}. Schedules the next call before `fn`
 * runs.
 */
export function repeating(clock: Pick<Clock, 'after'>, ms: number, fn: () => void): Timer {
  let timer: Timer;
  const tick = (): void => {
    timer = clock.after(ms, tick);
    fn();
  };
  timer = clock.after(ms, tick);
  return { cancel: () => timer.cancel() };
}

/** Resolves after `ms` milliseconds of the clock. The wait does not keep the process alive. */
export function sleep(clock: Pick<Clock, 'after'>, ms: number): Promise<void> {
  return new Promise((resolve) => void clock.after(ms, resolve));
}

/**
 * The pause between two steps. A request needs several turns of the event loop, and would otherwise
 * wait for all steps.
 */
const PAUSE_MS = 10;

/** Maps each item in a step of its own, so that requests are not delayed for longer than one. */
export async function mapInSteps<T, R>(
  clock: Clock,
  items: Iterable<T>,
  map: (item: T) => R,
): Promise<readonly R[]> {
  const results: R[] = [];
  for (const item of items) {
    results.push(map(item));
    await sleep(clock, PAUSE_MS);
  }
  return results;
}

class SystemClock implements Clock {
  now(): number {
    return Date.now();
  }
  monotonic(): number {
    return performance.now();
  }
  after(ms: number, fn: () => void): Timer {
    const handle = setTimeout(fn, ms);
    handle.unref();
    return { cancel: () => clearTimeout(handle) };
  }
  every(ms: number, fn: () => void): Timer {
    const handle = setInterval(fn, ms);
    handle.unref();
    return { cancel: () => clearInterval(handle) };
  }
  endOfTurn(fn: () => void): void {
    setImmediate(fn);
  }
}

export const systemClock: Clock = new SystemClock();

/**
 * Settles like `work`, or rejects with `late()` after `ms` milliseconds. Does not stop the work;
 * its later result is dropped.
 */
export function withDeadline<T>(
  clock: Clock,
  ms: number,
  work: Promise<T>,
  late: () => Error,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = clock.after(ms, () => reject(late()));
    void work.then(resolve, reject).finally(() => timer.cancel());
  });
}

/**
 * Time limits for many short calls, with one timer for all. Setting one per call would take longer
 * than the call.
 */
export class Deadlines {
  readonly #clock: Clock;
  /** By what to do then. */
  readonly #deadlines = new Map<() => void, number>();
  #next = Number.POSITIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Calls `late` after `deadline`, on the monotonic clock. */
  add(late: () => void, deadline: number): void {
    this.#deadlines.set(late, deadline);
    if (deadline >= this.#next) return;
    this.#next = deadline;
    this.#clock.after(Math.max(0, Math.ceil(deadline - this.#clock.monotonic())), () => {
      const now = Math.max(deadline, this.#clock.monotonic());
      // If the event loop was blocked, replies may have arrived that are not read yet.
      if (deadline === this.#next) this.#clock.endOfTurn(() => this.#check(now));
    });
  }

  /** Returns false if `late` was called. */
  remove(late: () => void): boolean {
    return this.#deadlines.delete(late);
  }

  #check(now: number): void {
    this.#next = Number.POSITIVE_INFINITY;
    for (const [late, deadline] of [...this.#deadlines]) {
      if (deadline > now) this.add(late, deadline);
      else if (this.remove(late)) late();
    }
  }
}
