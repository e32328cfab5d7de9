/** The queues of all counters of one limit in this process. */
import { FlowScheduler } from './flow-scheduler.ts';
import type { QueueDeps } from './queue.ts';
import { Queue } from './queue.ts';
import type { QueueEntry } from './waiting-request.ts';

/** The most requests that wait for one limit in a process. */
const MAX_WAITING_REQUESTS = 2_500;
/** The same bound for calls of an application, which hold no connection and come in batches. */
const MAX_WAITING_CALLS = 100_000;

/** What the queues of all limits share. */
export type LimitQueuesDeps = Pick<QueueDeps, 'clock' | 'polls' | 'evaluate'>;

/** Has the scheduler and the queues of a limit. A queue exists only while a request needs it. */
export class LimitQueues {
  /** Has the requests of all queues. A caller that adds or removes one must update its queue. */
  readonly scheduler = new FlowScheduler<QueueEntry>();
  readonly #deps: LimitQueuesDeps;
  readonly #queues = new Map<string, Queue>();
  /** The units that admitted requests of a metered limit have reserved, by their counter. */
  readonly #reserved = new Map<string, number>();

  constructor(deps: LimitQueuesDeps) {
    this.#deps = deps;
  }

  /** Whether the scheduler is idle, and no request has a queue or reserved units. */
  get isIdle(): boolean {
    return this.scheduler.isIdle && this.#queues.size === 0 && this.#reserved.size === 0;
  }

  /** Returns the queue of an entry's counter, if there is one. */
  find({ counter }: QueueEntry): Queue | undefined {
    return this.#queues.get(counter);
  }

  /** Queues a request, and returns its queue, which the caller must update. */
  enqueue(entry: QueueEntry): Queue {
    this.scheduler.enqueue(entry);
    return this.find(entry) ?? this.#open(entry.counter);
  }

  /**
   * Records that a request is admitted, and returns the function to call once when it has ended.
   * Its reservation counts from now on: its meter only starts after the next head is evaluated.
   */
  admit(entry: QueueEntry): () => void {
    const { hasPermits, demand } = entry;
    const reserved = demand.billedBy === 'meter' ? demand.cost : 0;
    this.scheduler.admit(entry);
    if (!hasPermits) this.scheduler.release(entry);
    this.#addReserved(entry, reserved);

    return () => {
      this.scheduler.release(entry);
      this.#addReserved(entry, -reserved);
      if (hasPermits || reserved > 0) this.find(entry)?.released();
    };
  }

  /** Returns the units of a counter that requests of this process may soon refund. */
  reservedOf({ counter }: QueueEntry): number {
    return this.#reserved.get(counter) ?? 0;
  }

  /**
   * Returns the request to deny, if too many wait since `newcomer` was queued. Requests never
   * displace the calls of an application, and calls never displace requests.
   */
  surplus(newcomer: QueueEntry): QueueEntry | undefined {
    const { size, queuedCalls } = this.scheduler;
    const isFull = newcomer.isCall
      ? queuedCalls > MAX_WAITING_CALLS
      : size - queuedCalls > MAX_WAITING_REQUESTS;
    if (!isFull) return undefined;

    const victim = this.scheduler.victim();
    return victim?.isCall === newcomer.isCall ? victim : newcomer;
  }

  #addReserved(entry: QueueEntry, units: number): void {
    const total = this.reservedOf(entry) + units;
    if (total > 0) this.#reserved.set(entry.counter, total);
    else this.#reserved.delete(entry.counter);
  }

  #open(counter: string): Queue {
    const queue: Queue = new Queue(counter, {
      ...this.#deps,
      scheduler: this.scheduler,
      onEmpty: () => {
        if (this.#queues.get(counter) === queue) this.#queues.delete(counter);
      },
    });
    this.#queues.set(counter, queue);
    return queue;
  }
}
