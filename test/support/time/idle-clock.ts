/**
 * The clock of all `.test.ts` files. Its time passes only while the test has nothing else to do.
 *
 * A busy machine can stop a test, or its Redis, for seconds. With the real clock, a timeout then
 * expires although the reply is on its way, or a window ends between two lines of the test. Longer
 * timeouts only make this rarer. A virtual clock prevents it, but each test would have to advance
 * it for every retry and heartbeat of an instance.
 *
 * This clock advances by itself, like the paused clock of Tokio (`tokio::time::pause`). Its timers
 * count **idle time**, in which the event loop waits for input, and no server of the test is
 * working or stopped by the machine. A timeout therefore expires only if nothing is about to
 * respond. A timer can be later than a real timer, but never earlier.
 *
 * - Without a server, the monotonic time is the idle time, and the wall clock stands still. A test
 *   that waits for the end of a window fails every time, and needs a virtual clock.
 * - Redis and etcd keep their real clocks, so both readings are real in a test that has a server.
 *   An instance must still reconnect and recover while such a test sends requests nonstop. Its
 *   timers therefore also count steps: see {@link MIN_STEPS}. Heartbeats do not use this clock.
 *
 * The state of a server comes from Linux's /proc. On other systems, its delays count as idle time.
 * So does the work of other threads, such as reading a file, and of a child process that
 * `spawnOwned` has not started. A server in an endless loop stops all timers.
 */
import type { Clock, Timer } from '../../../src/base/clock.ts';
import { repeating } from '../../../src/base/clock.ts';
import { isAnyChildWorking } from '../machine/child.ts';

/**
 * The wall clock of a test without a server: 2025-06-15T15:06:40Z. It is in the past, so that the
 * certificates that tests create have not expired.
 */
export const STANDING_TIME = 1_750_000_000_000;

/** The event loop wakes up this often. A longer wait was a pause, and counts only as one step. */
const STEP_MS = 20;

/**
 * In a busy test with a server, a timer expires without idle time, but only after at least this
 * many steps. Each step is another iteration of the event loop, and a request needs far fewer.
 */
const MIN_STEPS = 50;

interface PendingTimer {
  readonly dueIdleMs: number;
}

export class IdleClock implements Clock {
  readonly #hasServer: () => boolean;
  /** The timers that have neither fired nor been canceled, in the order of their creation. */
  readonly #pending = new Set<PendingTimer>();
  /** The number of steps in which the test had a server, and no server was working. */
  #steps = 0;
  #idleMs = 0;
  /** The idle time of the event loop, as Node.js measures it, that has been counted. */
  #countedUntil = idleTimeOfLoop();
  #monotonicMs = 0;
  /** The real and the idle time at the last call of {@link monotonic}. */
  #lastReading = { realMs: exact(performance.now()), idleMs: 0 };

  /** @param hasServer returns whether the current test has a server, and so needs the real time */
  constructor(hasServer: () => boolean) {
    this.#hasServer = hasServer;
    setInterval(() => this.#step(), STEP_MS).unref();
  }

  now(): number {
    return this.#hasServer() ? Date.now() : STANDING_TIME;
  }

  monotonic(): number {
    if (!this.#hasServer()) this.#countIdleTime();

    const reading = { realMs: exact(performance.now()), idleMs: this.#idleMs };
    const source = this.#hasServer() ? 'realMs' : 'idleMs';
    this.#monotonicMs += reading[source] - this.#lastReading[source];
    this.#lastReading = reading;
    return this.#monotonicMs;
  }

  after(ms: number, fn: () => void): Timer {
    const timer = { dueIdleMs: this.#idleMs + this.#uncountedMs() + ms };
    const dueStep = this.#steps + Math.max(ms / STEP_MS, MIN_STEPS);
    const fireIfDue = (): void => {
      this.#countIdleTime();
      const leftMs = Math.min(timer.dueIdleMs - this.#idleMs, (dueStep - this.#steps) * STEP_MS);
      if (leftMs > 0 || this.#hasDueTimerBefore(timer)) {
        handle = setTimeout(fireIfDue, Math.max(1, Math.ceil(leftMs))).unref();
        return;
      }
      this.#pending.delete(timer);
      fn();
    };
    let handle = setTimeout(fireIfDue, ms).unref();
    this.#pending.add(timer);
    return {
      cancel: () => {
        this.#pending.delete(timer);
        clearTimeout(handle);
      },
    };
  }

  /** After a pause, several timers can be due, and Node.js may wake up a later one first. */
  #hasDueTimerBefore(timer: PendingTimer): boolean {
    if (timer.dueIdleMs > this.#idleMs) return false;

    let first: PendingTimer | undefined;
    for (const each of this.#pending) {
      if (first === undefined || each.dueIdleMs < first.dueIdleMs) first = each;
    }
    return first !== timer;
  }

  every(ms: number, fn: () => void): Timer {
    return repeating(this, ms, fn);
  }

  endOfIteration(fn: () => void): void {
    setImmediate(fn);
  }

  #step(): void {
    const waitedMs = this.#takeUncountedMs();
    if (isAnyChildWorking()) return;
    this.#idleMs += waitedMs;
    if (this.#hasServer()) this.#steps += 1;
  }

  #countIdleTime(): void {
    const waitedMs = this.#takeUncountedMs();
    if (waitedMs > 0 && !isAnyChildWorking()) this.#idleMs += waitedMs;
  }

  #takeUncountedMs(): number {
    const waitedMs = this.#uncountedMs();
    this.#countedUntil = idleTimeOfLoop();
    return waitedMs;
  }

  #uncountedMs(): number {
    return Math.min(idleTimeOfLoop() - this.#countedUntil, STEP_MS);
  }
}

function idleTimeOfLoop(): number {
  return exact(performance.nodeTiming.idleTime);
}

/**
 * Rounds to a binary fraction, with which sums are exact. Two readings of this clock can be equal,
 * and `(reading + 60_000) - reading` must then not exceed 60 seconds by a rounding error.
 */
function exact(ms: number): number {
  return Math.floor(ms * 1_024) / 1_024;
}
