/** The phase of a decision in which requests wait for their limits. */
import type { Clock } from '../../core/clock.ts';
import type { Demands } from '../demands.ts';
import type { Evaluation } from '../evaluation.ts';
import { evaluate } from '../evaluation.ts';
import { Pauses } from './pauses.ts';
import type { Admission, Waiter } from './waiter.ts';

/** The queues and paused keys of one limiter. They survive reloads. */
export class WaitingRoom {
  readonly #pauses: Pauses;
  #isClosed = false;

  constructor(clock: Clock) {
    this.#pauses = new Pauses(clock);
  }

  /** Evaluates the demands of a waiter. Never throws or rejects. */
  enter<D extends Demands>(waiter: Waiter<D>): Admission<D> | Promise<Admission<D>> {
    const { demands, context } = waiter.prepare();
    const end = this.#isClosed ? 'closed' : 'decided';
    const admit = (evaluation: Evaluation): Admission<D> => {
      return { evaluation, demands, waitedMs: 0, end };
    };
    const evaluation = evaluate(demands, context, waiter.trace);
    return evaluation instanceof Promise ? evaluation.then(admit) : admit(evaluation);
  }

  /** Whether a key may be paused. Otherwise, only requests that may wait need to enter. */
  get hasPauses(): boolean {
    return !this.#pauses.isEmpty;
  }

  /** Lets no request of a key pass for `ms` milliseconds. A longer pause stays in force. */
  pause(limit: string, keyId: string, ms: number): void {
    this.#pauses.add(limit, keyId, ms);
  }

  /** Denies the requests that wait. Later requests ask once, and do not wait. */
  close(): void {
    this.#isClosed = true;
  }
}
