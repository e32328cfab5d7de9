/** Decides on keys that an application gives, without any HTTP request or response. */
import type { DecisionReporter } from './decision-reporter.ts';
import type { KeyCost } from './demands.ts';
import { demandsOfKeys } from './demands.ts';
import type { Evaluation, EvaluationContext, RouteContext } from './evaluation.ts';
import { evaluate } from './evaluation.ts';
import type { Limit } from './limit.ts';
import { routeContextOf } from './route-needs.ts';

/** The limits behind `take` and `reserve` of the library. */
export class KeyLimits {
  readonly #limits: readonly Limit[];
  readonly #context: RouteContext;
  readonly #reporter: DecisionReporter;

  constructor(limits: readonly Limit[], context: EvaluationContext, reporter: DecisionReporter) {
    this.#limits = limits;
    this.#context = routeContextOf(limits, context);
    this.#reporter = reporter;
  }

  /**
   * Charges the cost to all keys or to none. Settle the evaluation if it is allowed. Returns a
   * promise only if a limit needs I/O. An outage of a store never rejects it.
   *
   * @param keys the text of the key of each limit, by the name of the limit
   */
  decide(keys: ReadonlyMap<string, string>, cost: KeyCost): Evaluation | Promise<Evaluation> {
    const demands = demandsOfKeys(this.#limits, keys, cost, this.#context.errors);
    this.#reporter.reportRefusals(demands);

    const evaluation = evaluate(demands, this.#context);
    if (evaluation instanceof Promise) return evaluation.then((done) => this.#report(done));
    return this.#report(evaluation);
  }

  #report(evaluation: Evaluation): Evaluation {
    try {
      this.#reporter.reportEvaluation(evaluation);
      return evaluation;
    } catch (error) {
      return evaluation.abort(error);
    }
  }
}
