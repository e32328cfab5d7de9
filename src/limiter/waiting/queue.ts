/** Decides when the requests that wait for one counter ask the store. */
import type { Clock, Timer } from '../../core/clock.ts';
import type { Holdup } from './queue-denial.ts';
import type { Order } from './flow-scheduler.ts';
import type { Poller, Polls } from './polls.ts';
import type { Ticket } from './ticket.ts';

/** The most requests of a queue that ask at once, or within one turn of the event loop. */
const MAX_BATCH = 256;
/** Units that are taken late also return late, so a batch must grow within few round trips. */
const BATCH_GROWTH = 3;

/** What a queue needs from the waiting room. */
export interface QueueDeps<T extends Ticket> {
  readonly clock: Clock;
  readonly polls: Polls;
  /** Has the waiting requests of all counters of the limit. */
  readonly order: Order<T>;
  /** Takes the head out of the order and lets it ask. {@link Queue.answered} must follow. */
  ask(head: T, queue: Queue<T>): void;
  /** Returns the units or permits that must be left for a request. */
  needsOf(ticket: T): number;
  /** Reports that no request waits or asks anymore. */
  onEmpty(): void;
}

/**
 * The queue of one counter in this process. It is either awake, and lets its head ask, or sleeps
 * after a denial. A queue that sleeps always has a timer, or waits for its turn to poll.
 *
 * Each success lets more requests ask at the same time, as long as enough is left. The batch thus
 * multiplies with each round trip, like the slow start of TCP, and processes that wake together do
 * not each ask for all that is left.
 */
export class Queue<T extends Ticket> implements Poller {
  /** The last denial by the counter, if there was one. */
  holdup: Holdup | undefined = undefined;
  /** The queue of another limit to which a head has moved since this queue last woke up. */
  divertedTo: Queue<T> | undefined = undefined;
  readonly #counter: string;
  readonly #deps: QueueDeps<T>;
  #isAsleep = false;
  #alarm: { readonly at: number; readonly timer: Timer } | undefined = undefined;
  #asking = 0;
  #batch = 1;
  /** Whether the loop that lets heads ask is running, or continues at the end of the turn. */
  #isServing = false;
  /** Whether the check in flight is the first after a poll. */
  #isPolling = false;
  /** Whether units or permits have returned since the last check began. */
  #hasRelease = false;
  /** Whether another process has taken units for which this queue had waited. */
  #isContended = false;

  constructor(counter: string, deps: QueueDeps<T>) {
    this.#counter = counter;
    this.#deps = deps;
  }

  /** The queues of a limit share their order, and so their turn to poll. */
  get group(): object {
    return this.#deps.order;
  }

  /** The request that asks next. */
  get head(): T | undefined {
    return this.#deps.order.next(this.#counter);
  }

  /** Whether a new request has to join, because it would otherwise overtake a request. */
  get isBusy(): boolean {
    return this.head !== undefined || this.#asking >= this.#batch;
  }

  get isAsleep(): boolean {
    return this.#isAsleep;
  }

  /** Records that the counter has denied a request, whether that request had waited or not. */
  denied(holdup: Holdup): void {
    const last = this.holdup;
    const wasDue = last !== undefined && last.retryAt <= this.#deps.clock.monotonic();
    if (this.#isPolling && wasDue) this.#isContended = true;

    this.holdup = holdup;
    this.#batch = 1;
    this.#isPolling = false;
    this.#isAsleep = !this.#hasRelease;
  }

  /** Records that a head was allowed, and for how many more requests like it the rest suffices. */
  allowed(further: number): void {
    this.#batch = Math.max(1, Math.min(this.#batch + BATCH_GROWTH, further, MAX_BATCH));
    if (!this.#isPolling) return;

    this.#isPolling = false;
    this.#deps.polls.succeeded();
  }

  /** Records that the check of a head is over, and that the request has left or has returned. */
  answered(): void {
    this.#asking -= 1;
    this.update();
  }

  /** Records that a request of this process has released a permit or refunded units. */
  released(): void {
    this.#hasRelease = true;
    this.#wake();
    this.#serveLater();
  }

  /** Lets the head ask now. */
  poll(): void {
    this.#isPolling = true;
    this.#wake();
    this.update();
  }

  /** Must follow each change of the waiting requests. */
  update(): void {
    if (!this.#isAsleep) this.#serve();

    const { head, holdup } = this;
    if (head === undefined) {
      if (this.#asking === 0) this.#end();
    } else if (this.#isAsleep && holdup !== undefined) {
      this.#setAlarm(this.#timeToAsk(head, holdup));
    }
  }

  #serve(): void {
    if (this.#isServing) return;

    this.#isServing = true;
    let served = 0;
    while (served < MAX_BATCH && !this.#isAsleep && this.#asking < this.#batch) {
      const { head } = this;
      if (head === undefined) break;

      served += 1;
      this.#asking += 1;
      this.#hasRelease = false;
      this.#deps.ask(head, this);
    }
    this.#isServing = false;

    if (served === MAX_BATCH) this.#serveLater();
  }

  #serveLater(): void {
    if (this.#isServing) return;

    this.#isServing = true;
    this.#deps.clock.endOfTurn(() => {
      this.#isServing = false;
      this.update();
    });
  }

  #timeToAsk(head: T, holdup: Holdup): number {
    const { clock, order, needsOf } = this.#deps;
    if (needsOf(head) < holdup.needs && !holdup.isUnavailable) return clock.monotonic();

    const askAt = this.#isContended ? holdup.askAtIfContended : holdup.askAt;
    return askAt + order.delayMsOf(head);
  }

  /** An alarm only moves forward, so that a stream of denials cannot keep the head from asking. */
  #setAlarm(at: number): void {
    if (this.#alarm !== undefined && this.#alarm.at <= at) return;

    const { clock, polls } = this.#deps;
    this.#alarm?.timer.cancel();
    const ms = Math.max(0, Math.ceil(at - clock.monotonic()));
    this.#alarm = { at, timer: clock.after(ms, () => polls.request(this)) };
  }

  #wake(): void {
    this.#isAsleep = false;
    this.divertedTo = undefined;
    this.#alarm?.timer.cancel();
    this.#alarm = undefined;
    this.#deps.polls.cancel(this);
  }

  #end(): void {
    this.#wake();
    this.#deps.onEmpty();
  }
}
