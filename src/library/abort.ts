/** Handles the abort signals of an application in the way of Node.js's own functions. */

/**
 * The callbacks of each signal. Thousands of calls may share a signal, and Node.js warns of a leak
 * above ten listeners, so a signal gets only one.
 */
const callbacksBySignal = new WeakMap<AbortSignal, Set<() => void>>();

/** Has the name, code and cause of the error of `node:timers/promises`, which is not exported. */
export class AbortError extends Error {
  override readonly name = 'AbortError';
  readonly code = 'ABORT_ERR';

  constructor(signal: AbortSignal) {
    super('The operation was aborted', { cause: signal.reason });
  }
}

/**
 * Calls back when a signal is aborted, or at once if it already is.
 *
 * @returns a function that removes the callback
 */
export function onAbort(signal: AbortSignal, callback: () => void): () => void {
  if (signal.aborted) callback();

  const callbacks = callbacksBySignal.get(signal) ?? new Set();
  callbacksBySignal.set(signal, callbacks);
  if (callbacks.size === 0) signal.addEventListener('abort', runCallbacks);
  callbacks.add(callback);

  return () => {
    callbacks.delete(callback);
    if (callbacks.size === 0) signal.removeEventListener('abort', runCallbacks);
  };
}

function runCallbacks(this: AbortSignal): void {
  for (const callback of callbacksBySignal.get(this) ?? []) callback();
}

/** Settles like `work`, unless the signal is aborted first. It then rejects with an AbortError. */
export function unlessAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  return new Promise((resolve, reject) => {
    const removeCallback = onAbort(signal, () => reject(new AbortError(signal)));
    work.finally(removeCallback).then(resolve, reject);
  });
}
