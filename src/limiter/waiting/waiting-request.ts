/** One request, from its arrival in the waiting room until its result. */
import assert from 'node:assert/strict';
import type { Timer } from '../../base/clock.ts';
import { needsOf } from '../../sharing/strategy.ts';
import type { Demand } from '../demands/demands.ts';
import { Demands, smallestCapacity } from '../demands/demands.ts';
import type { Evaluation } from '../evaluation.ts';
import type { FlowEntry } from './flow.ts';
import { spareStepsOf } from './spare-units.ts';
import type { PreparedDemands, WaitOptions, WaitResult } from './wait-options.ts';

/** Represents a request in the queue of one counter. */
export interface QueueEntry extends FlowEntry {
  readonly request: WaitingRequest;
  readonly demand: Demand;
  /** When the request has waited too long for this limit, on the monotonic clock. */
  readonly deadline: number;
  /** The steps of priority for which the request leaves units of a rate free. */
  readonly spareSteps: number;
  /** Whether the limit has no `wait`, so that only the holds of other requests delay this one. */
  readonly isOnlyForHolds: boolean;
}

/** The state of a request in the waiting room. At any time, it is in at most one queue. */
export class WaitingRequest<D extends Demands = Demands> {
  readonly options: WaitOptions<D>;
  /** When the request began to wait, on the monotonic clock. */
  readonly since: number;
  prepared: PreparedDemands<D>;
  /** One entry for each limit for which the request may wait. */
  entries: readonly QueueEntry[];
  /** Whether the configuration has changed since the demands were prepared. */
  isOutdated = false;
  /** The entry that is in a queue now. It is undefined while the request is evaluated. */
  queuedEntry: QueueEntry | undefined = undefined;
  /** The name of the limit for which the request has last waited, if it has ever joined a queue. */
  waitedFor: string | undefined = undefined;
  /** The timer that ends the wait. */
  expiry: { readonly at: number; readonly timer: Timer } | undefined = undefined;
  /** Listens to the abort signal, from the time when the request first joins a queue. */
  onAbort: (() => void) | undefined = undefined;
  readonly #arrival: number;
  #result: WaitResult<D> | undefined = undefined;
  #resolve: (() => void) | undefined = undefined;

  /** Prepares the demands. `arrival` is a number that grows with each request. */
  constructor(options: WaitOptions<D>, arrival: number, now: number) {
    this.options = options;
    this.since = now - (options.waitedMs ?? 0);
    this.#arrival = arrival;
    this.prepared = options.prepare();
    this.entries = this.#createEntries();
  }

  get isAborted(): boolean {
    return this.options.signal?.aborted === true;
  }

  /** Whether the demands belong to an old configuration, or to a past calendar period. */
  needsRenewal(unixMs: number): boolean {
    if (this.isOutdated) return true;

    return this.prepared.demands.list.some(({ rates }) =>
      rates.some(({ policy }) => policy.algorithm === 'calendar-window' && policy.end <= unixMs),
    );
  }

  /** Finds the demands again. The request keeps its arrival, and so its position in a queue. */
  renew(): void {
    this.isOutdated = false;
    this.prepared = this.options.prepare();
    this.entries = this.#createEntries();
  }

  /** Returns the entry for a demand, if the request may wait for its limit. */
  entryFor(demand: Demand): QueueEntry | undefined {
    return this.entries.find((entry) => entry.demand === demand);
  }

  /** Returns the entry for a demand, if the request may wait for whatever denies it. */
  patientEntryFor(demand: Demand): QueueEntry | undefined {
    const entry = this.entryFor(demand);
    return entry?.isOnlyForHolds ? undefined : entry;
  }

  /**
   * Lets the request wait for another key of an entry's demand, and returns the entry for that.
   * The old entry must be neither queued nor in flight.
   */
  moveToKey(entry: QueueEntry, ofKey: Demand): QueueEntry {
    const moved = { ...entry, counter: counterOf(ofKey) };
    this.entries = this.entries.map((each) => (each === entry ? moved : each));
    return moved;
  }

  /** Returns the demands of the enforced limits for which the request may not wait. */
  impatientDemands(): Demands {
    const impatient = new Demands();
    for (const demand of this.prepared.demands.list) {
      const isImpatient = !demand.limit.shadow && this.patientEntryFor(demand) === undefined;
      if (isImpatient) impatient.list.push(demand);
    }
    return impatient;
  }

  /** Ends the wait, and delivers its result. */
  finish(outcome: Omit<WaitResult, 'demands'>): void {
    assert(this.#result === undefined, 'a request has only one result');
    assert(this.queuedEntry === undefined, 'a request leaves its queue before it ends');

    this.expiry?.timer.cancel();
    if (this.onAbort !== undefined) this.options.signal?.removeEventListener('abort', this.onAbort);

    this.#result = { ...outcome, demands: this.prepared.demands };
    this.#resolve?.();
  }

  /** Whether the wait is over, and an evaluation has made its final decision. */
  hasEndedWith(evaluation: Evaluation): boolean {
    return this.#result?.evaluation === evaluation;
  }

  /** Returns the result, or a promise if the wait is not over yet. Call it only once. */
  result(): WaitResult<D> | Promise<WaitResult<D>> {
    if (this.#result !== undefined) return this.#result;

    return new Promise((resolve) => {
      this.#resolve = () => resolve(this.result());
    });
  }

  #createEntries(): QueueEntry[] {
    const { demands } = this.prepared;
    if (demands.refusal !== undefined) return [];

    const priority = this.options.priority ?? demands.priority ?? 'normal';
    const entries: QueueEntry[] = [];
    for (const demand of demands.list) {
      const { limit, rates, cost } = demand;
      const waitMs = this.options.waitMs ?? (demand.holdOf ? limit.holdWaitMs : limit.waitMs);
      if (waitMs <= 0 || limit.shadow || rates.length === 0) continue;

      const hasPermits = rates.some(({ policy }) => policy.algorithm === 'concurrency');
      entries.push({
        request: this,
        demand,
        counter: counterOf(demand),
        capacity: smallestCapacity(rates),
        hasPermits,
        deadline: this.since + waitMs,
        isOnlyForHolds: demand.holdOf !== undefined && limit.waitMs === 0,
        priority,
        highestPriority: limit.highestPriority,
        spareSteps: hasPermits ? 0 : spareStepsOf(demand, priority, this.options.priority),
        // All requests without the key of `fair` count as one client.
        client: limit.fair && (this.options.clientOf?.(limit) ?? ''),
        cost: hasPermits ? 1 : Math.max(1, cost, needsOf(demand)),
        arrival: this.#arrival,
        isCall: this.options.isCall === true,
      });
    }
    return entries;
  }
}

/** Plans with different numbers can share a counter, but the one must not block the other. */
export function counterOf({ keyId, rates }: Demand): string {
  return `${keyId} ${rates.map(({ description }) => description).join()}`;
}
