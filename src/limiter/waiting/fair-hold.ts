/** What an allowed request holds of the limits with `fair`, whose capacity all clients share. */
import type { AppliedLimit } from '../applied-limit.ts';
import type { Evaluation } from '../evaluation.ts';

/**
 * Lets the proxy hold a shared capacity only while the upstream works. Other limits count a request
 * until its client has the whole response, because a slow client only harms itself there.
 */
export class FairHold {
  readonly #evaluation: Evaluation;
  readonly #limits: readonly AppliedLimit[];

  /** Returns the hold of an allowed request, unless no limit with `fair` has counted it. */
  static of(evaluation: Evaluation): FairHold | undefined {
    const limits = evaluation.limits.filter(
      ({ demand, rates }) => demand.limit.fair !== undefined && rates.length > 0,
    );
    return limits.length === 0 ? undefined : new FairHold(evaluation, limits);
  }

  private constructor(evaluation: Evaluation, limits: readonly AppliedLimit[]) {
    this.#evaluation = evaluation;
    this.#limits = limits;
  }

  /** The shortest `wait` of the limits, in milliseconds. */
  get waitMs(): number {
    return Math.min(...this.#limits.map(({ demand }) => demand.limit.waitMs));
  }

  /** Whether another client waits in this process for something that the request holds. */
  get isContended(): boolean {
    return this.#limits.some(
      (applied) => isReturned(applied) && this.#evaluation.isContended?.(applied.demand) === true,
    );
  }

  /** Releases the permits, because the upstream has finished. The request must still be settled. */
  release(): void {
    for (const applied of this.#limits) this.#evaluation.release(applied);
  }
}

/** Whether the end of a request returns something to a limit: a permit, or reserved units. */
function isReturned({ demand, rates }: AppliedLimit): boolean {
  return demand.limit.isMetered || rates.some(({ policy }) => policy.algorithm === 'concurrency');
}
