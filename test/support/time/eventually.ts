/** Lets a test wait for a condition instead of a fixed time. */
import { setTimeout as sleep } from 'node:timers/promises';
import { PATIENCE_MS } from './patience.ts';

export interface EventuallyOptions {
  /** Timeout in milliseconds. Set it only if time is the subject. Default `PATIENCE_MS`. */
  readonly within?: number;
  /** Milliseconds between two attempts. By default, the pause grows with the wait, up to 100. */
  readonly every?: number;
  /** Ends the wait early, with the reason of the signal. */
  readonly signal?: AbortSignal | undefined;
}

/** A synchronous check usually reads a variable, whereas an asynchronous check sends a request. */
const MIN_PAUSE_MS = { synchronous: 3, asynchronous: 20 };
const MAX_PAUSE_MS = 100;
/** The default pause is this part of the time that the test has already waited. */
const PAUSE_SHARE = 0.1;

/**
 * Waits until `check` neither throws nor returns false or undefined, and returns its result.
 * Rejects at the deadline with `condition` and the last result. Use this in tests instead of
 * sleeping. If `condition` is a function, it can describe the state at the deadline.
 */
export async function eventually<T>(
  condition: string | (() => string),
  check: () => T | Promise<T>,
  options: EventuallyOptions = {},
): Promise<Exclude<T, false | undefined>> {
  const within = options.within ?? PATIENCE_MS;
  const startedAt = performance.now();
  for (;;) {
    options.signal?.throwIfAborted();
    let last: unknown;
    let minPauseMs = MIN_PAUSE_MS.synchronous;
    try {
      const result = check();
      if (result instanceof Promise) minPauseMs = MIN_PAUSE_MS.asynchronous;
      const value = await result;
      if (value !== false && value !== undefined) return value as Exclude<T, false | undefined>;
      last = value;
    } catch (error) {
      last = error instanceof Error ? error.message : error;
    }
    const waitedMs = performance.now() - startedAt;
    if (waitedMs > within) {
      const expected = typeof condition === 'string' ? condition : condition();
      throw new Error(`not within ${within} ms: ${expected} (last seen: ${String(last)})`);
    }
    await sleep(options.every ?? defaultPauseMs(waitedMs, minPauseMs));
  }
}

/** A check such as a scrape costs milliseconds of CPU time, which a long wait takes from others. */
function defaultPauseMs(waitedMs: number, minPauseMs: number): number {
  return Math.min(Math.max(waitedMs * PAUSE_SHARE, minPauseMs), MAX_PAUSE_MS);
}
