/** The queues of all counters of one limit in this process. */
import type { Clock } from '../../core/clock.ts';
import { needsOf } from '../../sharing/strategy.ts';
import type { Claim } from './flow-scheduler.ts';
import { Order } from './flow-scheduler.ts';
import type { Polls } from './polls.ts';
import type { QueueDeps } from './queue.ts';
import { Queue } from './queue.ts';
import type { VisitTicket } from './waiting-request.ts';

/** The most requests that wait for one limit in a process. */
const MAX_WAITING = 2_500;

/** What the queues of all limits share. */
export interface LimitQueuesDeps extends Pick<QueueDeps<VisitTicket>, 'ask'> {
  readonly clock: Clock;
  readonly polls: Polls;
}

/** Has the order and the queues of a limit. A queue exists only while a request needs it. */
export class LimitQueues {
  readonly #deps: LimitQueuesDeps;
  readonly #order = new Order<VisitTicket>();
  readonly #queues = new Map<string, Queue<VisitTicket>>();
  /** The units that admitted requests of a metered limit have reserved, by their counter. */
  readonly #reserved = new Map<string, number>();

  constructor(deps: LimitQueuesDeps) {
    this.#deps = deps;
  }

  /** Whether no request waits, asks or holds permits or reserved units. */
  get isIdle(): boolean {
    return this.#order.isIdle && this.#queues.size === 0 && this.#reserved.size === 0;
  }

  /** Returns the queue of a ticket's counter, if there is one. */
  find({ counter }: VisitTicket): Queue<VisitTicket> | undefined {
    return this.#queues.get(counter);
  }

  /** Lets a request wait, and returns its queue, which the caller must update. */
  add(ticket: VisitTicket): Queue<VisitTicket> {
    this.#order.add(ticket);
    return this.find(ticket) ?? this.#open(ticket.counter);
  }

  /** Ends the waiting of a request. The caller must update its queue. */
  remove(ticket: VisitTicket): void {
    this.#order.remove(ticket);
  }

  /** Counts a request that asks the store against its client. The request no longer waits. */
  claim(ticket: VisitTicket): Claim {
    return this.#order.claim(ticket);
  }

  /**
   * Records that a request is admitted, and returns the function to call once when it has ended.
   * Its reservation counts from now on: its meter only starts after the next head has asked.
   */
  admit(ticket: VisitTicket, claim: Claim): () => void {
    const { hasPermits, demand, cost } = ticket;
    const reserved = demand.billedBy === 'meter' ? cost : 0;
    claim.admit();
    if (!hasPermits) claim.release();
    this.#addReserved(ticket, reserved);

    return () => {
      claim.release();
      this.#addReserved(ticket, -reserved);
      if (hasPermits || reserved > 0) this.find(ticket)?.released();
    };
  }

  /** Returns the units of a counter that requests of this process may soon refund. */
  reservedOf({ counter }: VisitTicket): number {
    return this.#reserved.get(counter) ?? 0;
  }

  #addReserved(ticket: VisitTicket, units: number): void {
    const total = this.reservedOf(ticket) + units;
    if (total > 0) this.#reserved.set(ticket.counter, total);
    else this.#reserved.delete(ticket.counter);
  }

  /** Returns the request to deny, if too many wait. */
  surplus(): VisitTicket | undefined {
    return this.#order.size > MAX_WAITING ? this.#order.victim() : undefined;
  }

  #open(counter: string): Queue<VisitTicket> {
    const queue: Queue<VisitTicket> = new Queue(counter, {
      ...this.#deps,
      order: this.#order,
      needsOf: (ticket) => this.#needsOf(ticket),
      onEmpty: () => {
        if (this.#queues.get(counter) === queue) this.#queues.delete(counter);
      },
    });
    this.#queues.set(counter, queue);
    return queue;
  }

  #needsOf(ticket: VisitTicket): number {
    const { demand, capacity, hasPermits } = ticket;
    if (!hasPermits) return needsOf(demand);
    return 1 + this.#order.spareOf(ticket, capacity, demand.limit.highestPriority);
  }
}
