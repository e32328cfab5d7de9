/** Decides on keys that an application gives, without any HTTP request or response. */

import type { Limit } from './compiling/limit.ts';
import { routeContextOf } from './compiling/route-needs.ts';
import type { DecisionReporter } from './deciding/decision-reporter.ts';
import type { KeyCost } from './demands/demands.ts';
import { demandsOfKeys } from './demands/demands.ts';
import type { Evaluation, EvaluationContext, RouteContext } from './evaluation.ts';
import { evaluate } from './evaluation.ts';
import type { WaitOptions } from './waiting/wait-options.ts';
import type { WaitingRoom } from './waiting/waiting-room.ts';

/** How a call of an application waits. */
export interface CallWaiting
  extends Pick<WaitOptions, 'signal' | 'priority' | 'waitMs' | 'waitedMs'> {
  /** For whom the call is made, for limits with `fair`. */
  readonly client?: string | undefined;
}

/** What the calls of an application need from their limiter. */
interface KeyLimitsDeps extends EvaluationContext {
  readonly reporter: DecisionReporter;
  readonly room: WaitingRoom;
}

/** The limits behind `take` and `reserve` of the library. */
export class KeyLimits {
  readonly #limits: readonly Limit[];
  readonly #context: RouteContext;
  readonly #reporter: DecisionReporter;
  readonly #room: WaitingRoom;

  constructor(limits: readonly Limit[], deps: KeyLimitsDeps) {
    this.#limits = limits;
    this.#context = routeContextOf(limits, deps);
    this.#reporter = deps.reporter;
    this.#room = deps.room;
  }

  /**
   * Charges the cost to all keys or to none. Settle the evaluation if it is allowed. Returns a
   * promise only if a limit needs I/O or the call waits. An outage of a store never rejects it.
   *
   * @param keys the text of the key of each limit, by the name of the limit
   * @param waiting without it, the call does not wait, even if a limit has `wait`
   */
  decide(
    keys: ReadonlyMap<string, string>,
    cost: KeyCost,
    waiting?: CallWaiting,
  ): Evaluation | Promise<Evaluation> {
    if (waiting !== undefined) return this.#wait(keys, cost, waiting);

    const demands = demandsOfKeys(this.#limits, keys, cost, this.#context.errors);
    if (this.#room.isPaused(demands)) return this.#wait(keys, cost, { waitMs: 0 });

    this.#reporter.reportRefusals(demands);
    const evaluation = evaluate(demands, this.#context);
    if (evaluation instanceof Promise) return evaluation.then((done) => this.#report(done));
    return this.#report(evaluation);
  }

  /** Lets no call with these keys pass for `ms` milliseconds. Shadow limits are never paused. */
  pause(keys: ReadonlyMap<string, string>, ms: number): void {
    for (const limit of this.#limits) {
      const key = keys.get(limit.name);
      if (key === undefined || limit.shadow) continue;
      this.#room.pause(limit.name, limit.key.idOf(key), ms);
    }
  }

  async #wait(
    keys: ReadonlyMap<string, string>,
    cost: KeyCost,
    { client, ...options }: CallWaiting,
  ): Promise<Evaluation> {
    const context = this.#context;
    const { evaluation, demands, end } = await this.#room.enter({
      ...options,
      isCall: true,
      prepare: () => ({
        demands: demandsOfKeys(this.#limits, keys, cost, context.errors),
        context,
      }),
      clientOf: ({ fair }) => (client === undefined ? undefined : fair?.idOf(client)),
    });
    this.#reporter.reportRefusals(demands);
    return end === 'aborted' ? evaluation : this.#report(evaluation);
  }

  #report(evaluation: Evaluation): Evaluation {
    try {
      if (evaluation.hasBans) this.#reporter.reportBansByDeny(evaluation.countDenials());
      this.#reporter.reportEvaluation(evaluation);
      return evaluation;
    } catch (error) {
      return evaluation.abort(error);
    }
  }
}
