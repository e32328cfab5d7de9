/** The life of one limit's cost for one request: reserved, perhaps raised, and finally charged. */
import type { Telemetry } from '../../base/vocabulary/telemetry.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import type { Limit } from '../compiling/limit.ts';
import type { AppliedLimit, AppliedRate } from '../deciding/applied-limit.ts';
import { countedMsOf } from '../deciding/applied-limit.ts';
import type { Evaluation } from '../evaluation.ts';
import type { Charge } from './charge.ts';
import { chargeOf, FREE } from './charge.ts';
import type { Gauge } from './gauge.ts';
import { wholeUnits } from './gauge.ts';
import type { LimitMemory } from './limit-memory.ts';
import type { ObservedResponse } from './observed-response.ts';

/** What an {@link OpenCost} works with. */
export interface OpenCostDeps {
  readonly request: LimitedRequest;
  readonly gauge: Gauge;
  readonly memory: LimitMemory;
  readonly evaluation: Evaluation;
  readonly telemetry: Telemetry;
}

/** Holds the reservation of an allowed request. End it once, by `close` or `cancel`. */
export class OpenCost {
  readonly #applied: AppliedLimit;
  readonly #deps: OpenCostDeps;
  /** When the request was allowed, on the monotonic clock. */
  readonly #since: number;

  constructor(applied: AppliedLimit, deps: OpenCostDeps) {
    this.#applied = applied;
    this.#deps = deps;
    const { context } = deps.evaluation;
    this.#since = context.clock.monotonic();
    deps.memory.addHeld(applied.demand.keyId, applied.units);
    for (const { hold } of applied.rates) hold?.keepAlive(context);
  }

  get limit(): Limit {
    return this.#applied.demand.limit;
  }

  /** Whether the response body can change the cost. */
  get needsBody(): boolean {
    return this.#deps.gauge.needsBody;
  }

  /** Holds more units if the response has outgrown the reservation. */
  keepUpWith(response: ObservedResponse): void {
    if (this.limit.reserve === 'max') return;

    const { gauge, memory } = this.#deps;
    const held = this.#applied.units;
    const forecast = gauge.forecast(response, held);
    if (forecast === undefined) return;

    const { keyId, ceiling = Number.POSITIVE_INFINITY } = this.#applied.demand;
    const units = Math.min(wholeUnits(forecast), ceiling);
    if (units <= held) return;

    memory.addHeld(keyId, units - held);
    this.#applied.units = units;
    for (const rate of this.#applied.rates) this.#raise(rate, units, response);
  }

  #raise(rate: AppliedRate, units: number, response: ObservedResponse): void {
    const { gauge, evaluation } = this.#deps;
    const { demand } = this.#applied;
    if (rate.hold !== undefined && demand.holdOf !== undefined) {
      rate.hold.raise(demand.holdOf(demand, rate.planned, units).units, evaluation.context);
    } else if (this.#elapsedMs < countedMsOf(rate)) {
      evaluation.correctRate(rate, units);
    } else {
      // Units that are added after the window of the decision cannot be refunded.
      const known = wholeUnits(gauge.read(response, this.#elapsedMs).known);
      evaluation.correctRate(rate, Math.max(rate.cost, known));
    }
  }

  get #elapsedMs(): number {
    return this.#deps.evaluation.context.clock.monotonic() - this.#since;
  }

  /** Charges a request that a server has received. Its response may be missing or cut short. */
  close(response: ObservedResponse | undefined): void {
    const { request, gauge, telemetry } = this.#deps;
    const reading = gauge.read(response, this.#elapsedMs);
    const isError = response?.isError === true;

    // What the header decides is complete without the body.
    if (response !== undefined && !isError && (response.isComplete || !gauge.needsBody)) {
      if (reading.report === 'final') gauge.learn(response);
      else telemetry.costUnknown(this.limit.name);
    }

    const hasResponse = response !== undefined;
    const isBodyComplete = request.incompleteBodyBytes === undefined;
    const outcome = { reading, isError, hasResponse, isBodyComplete };
    this.#replaceReservation(chargeOf(this.#applied.demand, outcome), reading.lacksPrice);
  }

  /** Gives the reservation back, and charges nothing. */
  cancel(): void {
    this.#replaceReservation(FREE);
  }

  #replaceReservation({ units, estimatedUnits, model }: Charge, lacksPrice = false): void {
    const { memory, evaluation } = this.#deps;
    memory.addHeld(this.#applied.demand.keyId, -this.#applied.units);
    this.#applied.units = units;
    const now = evaluation.context.clock.now();
    for (const rate of this.#applied.rates) {
      evaluation.correctRate(rate, belongsToPastPeriod(rate, now) ? 0 : units);
    }
    evaluation.finalize(this.#applied, { estimatedUnits, model, lacksPrice });
  }
}

/**
 * Whether a request has held units of a calendar period that has ended. Invoices list its cost in
 * that period, so it must not use up the next one.
 */
function belongsToPastPeriod({ hold, policy }: AppliedRate, now: number): boolean {
  return hold !== undefined && policy.algorithm === 'calendar-window' && policy.end <= now;
}
