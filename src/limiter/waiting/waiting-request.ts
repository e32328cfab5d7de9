/** One request from its entry into the waiting room until its admission. */
import type { Timer } from '../../core/clock.ts';
import type { Demand } from '../demands/demands.ts';
import { Demands, smallestCapacity } from '../demands/demands.ts';
import type { Evaluation } from '../evaluation.ts';
import type { Ticket } from './ticket.ts';
import type { Admission, Attempt, Waiter } from './wait-options.ts';

/** The ticket of a request for one of the limits for which it may wait. */
export interface VisitTicket extends Ticket {
  readonly visit: Visit;
  readonly demand: Demand;
  /** The most units or permits that the counter can have left. */
  readonly capacity: number;
  /** When the request has waited too long for this limit, on the monotonic clock. */
  readonly deadline: number;
}

/** The state of a request in the waiting room. At any time, it is in at most one queue. */
export class Visit<D extends Demands = Demands> {
  readonly waiter: Waiter<D>;
  /** When the request began to wait, on the monotonic clock. */
  readonly since: number;
  attempt: Attempt<D>;
  tickets: readonly VisitTicket[];
  /** Whether the configuration has changed since the attempt was prepared. */
  isOutdated = false;
  /** The ticket with which the request is in a queue. It is undefined while the request asks. */
  seat: VisitTicket | undefined = undefined;
  /** The name of the limit for which the request has last waited, if it has ever joined a queue. */
  waitedFor: string | undefined = undefined;
  /** The timer that ends the wait. */
  expiry: { readonly at: number; readonly timer: Timer } | undefined = undefined;
  /** Listens to the signal of the waiter, from the time when the request first joins a queue. */
  onAbort: (() => void) | undefined = undefined;
  readonly #arrival: number;
  #admission: Admission<D> | undefined = undefined;
  #resolve: (() => void) | undefined = undefined;

  /** @param arrival a number that grows with each request */
  constructor(waiter: Waiter<D>, arrival: number, now: number) {
    this.waiter = waiter;
    this.since = now - (waiter.waitedMs ?? 0);
    this.#arrival = arrival;
    this.attempt = waiter.prepare();
    this.tickets = this.#ticketsOfAttempt();
  }

  get isAborted(): boolean {
    return this.waiter.signal?.aborted === true;
  }

  /** Whether the demands belong to an old configuration, or to a past calendar period. */
  needsRenewal(unixMs: number): boolean {
    if (this.isOutdated) return true;

    return this.attempt.demands.list.some(({ rates }) =>
      rates.some(({ policy }) => policy.algorithm === 'calendar-window' && policy.end <= unixMs),
    );
  }

  /** Finds the demands again. The request keeps its arrival, and so its place among the others. */
  renew(): void {
    this.isOutdated = false;
    this.attempt = this.waiter.prepare();
    this.tickets = this.#ticketsOfAttempt();
  }

  /** Returns the ticket for a demand, if the request may wait for its limit. */
  ticketFor(demand: Demand): VisitTicket | undefined {
    return this.tickets.find((ticket) => ticket.demand === demand);
  }

  /** Returns the demands of the enforced limits for which the request may not wait. */
  impatientDemands(): Demands {
    const impatient = new Demands();
    for (const demand of this.attempt.demands.list) {
      if (!demand.limit.shadow && this.ticketFor(demand) === undefined) impatient.list.push(demand);
    }
    return impatient;
  }

  /** Ends the visit. Call it only once. */
  finish(outcome: Omit<Admission, 'demands'>): void {
    this.expiry?.timer.cancel();
    if (this.onAbort !== undefined) this.waiter.signal?.removeEventListener('abort', this.onAbort);

    this.#admission = { ...outcome, demands: this.attempt.demands };
    this.#resolve?.();
  }

  /** Whether the visit is over, and an evaluation has made its final decision. */
  hasEndedWith(evaluation: Evaluation): boolean {
    return this.#admission?.evaluation === evaluation;
  }

  /** Returns the admission, or a promise if the visit is not over yet. Call it only once. */
  result(): Admission<D> | Promise<Admission<D>> {
    if (this.#admission !== undefined) return this.#admission;

    return new Promise((resolve) => {
      this.#resolve = () => resolve(this.result());
    });
  }

  #ticketsOfAttempt(): VisitTicket[] {
    const { demands } = this.attempt;
    if (demands.refusal !== undefined) return [];

    const priority = this.waiter.priority ?? demands.priority ?? 'normal';
    const tickets: VisitTicket[] = [];
    for (const demand of demands.list) {
      const { limit, rates, cost } = demand;
      const waitMs = this.waiter.waitMs ?? limit.waitMs;
      if (waitMs <= 0 || limit.shadow || rates.length === 0) continue;

      tickets.push({
        visit: this,
        demand,
        counter: counterOf(demand),
        capacity: smallestCapacity(rates),
        hasPermits: rates.some(({ policy }) => policy.algorithm === 'concurrency'),
        deadline: this.since + waitMs,
        priority,
        // All requests without the key of `fair` count as one client.
        client: limit.fair && (this.waiter.clientOf?.(limit) ?? ''),
        cost,
        arrival: this.#arrival,
      });
    }
    return tickets;
  }
}

/** Plans with different numbers can share a counter, but the one must not block the other. */
function counterOf({ keyId, rates }: Demand): string {
  return `${keyId} ${rates.map(({ description }) => description).join()}`;
}
