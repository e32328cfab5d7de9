/** A fair queue, which keeps one client from delaying the expensive tasks of all others. */
import { RoundRobin } from './round-robin.ts';

/**
 * Runs a limited number of tasks at once, and serves waiting clients in round-robin order.
 * A new client waits for one task of each other client, however many tasks they have queued.
 */
export class FairQueue {
  readonly #maxRunning: number;
  readonly #maxWaiting: number;
  /** The functions that start the waiting tasks. */
  readonly #waiting = new RoundRobin<() => void>();
  #running = 0;

  constructor({ maxRunning, maxWaiting }: { maxRunning: number; maxWaiting: number }) {
    this.#maxRunning = maxRunning;
    this.#maxWaiting = maxWaiting;
  }

  /**
   * Runs the task when the client is next. Returns `undefined` if the task is refused, because the
   * client has no place left in the queue.
   *
   * A client may only wait with as many tasks as there are free places, so that it never fills more
   * than half of all places.
   *
   * @param signal takes the task out of the queue, and rejects the result with its reason. A task
   *   that has started, or need not wait, runs to its end.
   */
  run<T>(client: string, task: () => Promise<T>, signal?: AbortSignal): Promise<T> | undefined {
    if (this.#running < this.#maxRunning) return this.#start(task);
    if (signal?.aborted) return Promise.reject(signal.reason);

    const freePlaces = this.#maxWaiting - this.#waiting.size;
    if (this.#waiting.sizeOf(client) >= freePlaces) return undefined;

    return new Promise((resolve, reject) => {
      const start = (): void => {
        signal?.removeEventListener('abort', leave);
        resolve(this.#start(task));
      };
      const leave = (): void => {
        this.#waiting.delete(client, start);
        reject(signal?.reason);
      };
      this.#waiting.add(client, start);
      signal?.addEventListener('abort', leave, { once: true });
    });
  }

  async #start<T>(task: () => Promise<T>): Promise<T> {
    this.#running++;
    try {
      return await task();
    } finally {
      this.#running--;
      this.#startNext();
    }
  }

  #startNext(): void {
    if (this.#waiting.size === 0) return;
    const start = this.#waiting.shift();
    start();
  }
}
