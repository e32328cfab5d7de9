/**
 * Charges costs that only the response reveals, such as the tokens of an LLM call.
 *
 * Such a cost is three numbers, which must never stand in for each other:
 *
 * - The reservation (reservation.ts) is held while the request runs. It may be a learned guess.
 *   Budgets keep it in a counter of its own, as a hold (hold.ts).
 * - The charge (charge.ts) replaces it in the end. It depends only on the request and its response.
 * - The usage is the part of the charge that is known instead of estimated. It goes on invoices.
 *
 * A gauge (gauge.ts) supplies the measurements for all three, for one kind of cost.
 */
import assert from 'node:assert/strict';
import type { Buffer } from 'node:buffer';
import type { ErrorLog } from '../../base/logger.ts';
import type { Telemetry } from '../../base/vocabulary/telemetry.ts';
import type { BodyPieces } from '../../http/body-pieces.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import { AmbiguousField } from '../../request/limited-request.ts';
import { needsOf } from '../../sharing/strategy.ts';
import type { Limit } from '../compiling/limit.ts';
import type { Plan, PlannedRate } from '../compiling/plan.ts';
import type { Charges, Meter } from '../deciding/request-decision.ts';
import type { Demand, InvalidRequest } from '../demands/demands.ts';
import { smallestCapacity } from '../demands/demands.ts';
import type { Evaluation } from '../evaluation.ts';
import { AmountGauge, responseFieldOf } from './amount-gauge.ts';
import { chargesStatus } from './charge.ts';
import type { Gauge } from './gauge.ts';
import { hasHolds } from './hold-counter.ts';
import { LimitMemory } from './limit-memory.ts';
import { endpointOf } from './llm/endpoint.ts';
import { LlmRequest, usesTokens } from './llm/llm-request.ts';
import { ObservedResponse } from './observed-response.ts';
import { OpenCost } from './open-cost.ts';
import { leastOutputOf } from './overdraft.ts';
import { ReportedOnlyGauge } from './reported-only-gauge.ts';
import { holdSizeOf, reservationOf } from './reservation.ts';
import { TokenGauge } from './token-gauge.ts';

/** What the requests of a route share. */
export interface MeteringContext {
  readonly telemetry: Telemetry;
  readonly errors: ErrorLog;
  /** By the name of the limit. It is kept across reloads. */
  readonly memories: Map<string, LimitMemory>;
}

/** Follows one request for all of its metered limits, from their demands to their charges. */
export class Metering implements Meter, Charges {
  pendingBilling: Promise<void> | undefined = undefined;
  readonly #request: LimitedRequest;
  readonly #context: MeteringContext;
  readonly #maxOutput: number | undefined;
  readonly #gauges = new Map<Limit, Gauge>();
  /** The request as a call to an LLM API. It is undefined unless a limit counts such calls. */
  #call: LlmRequest | undefined = undefined;
  /** The same call if an enforced limit counts it. Shadow limits never change a request. */
  #editor: LlmRequest | undefined = undefined;
  /** The evaluation that has allowed the request. It is undefined until {@link follow}. */
  #evaluation: Evaluation | undefined = undefined;
  /** The costs that have not been charged yet. */
  readonly #open = new Set<OpenCost>();
  #response: ObservedResponse | undefined = undefined;

  /** `maxOutput`, if given, is added to LLM calls that have no maximum for their output. */
  constructor(request: LimitedRequest, context: MeteringContext, maxOutput?: number) {
    this.#request = request;
    this.#context = context;
    this.#maxOutput = maxOutput;
  }

  /**
   * Returns the demand for the reservation of a limit, or `undefined` if the request cannot cost
   * anything. Refuses a request that has no price, or that could exceed `reserve: max` on its own.
   *
   * @param requestUnits the units of `cost.request`
   * @throws AmbiguousField if servers could read different costs in the request
   */
  estimate(
    limit: Limit,
    plan: Plan,
    rates: readonly PlannedRate[],
    key: string,
    requestUnits: number,
  ): Demand | InvalidRequest | undefined {
    const unread = this.estimateUnread(limit, plan, rates, key);
    if (unread === undefined) return this.#estimateFreeCall(limit, plan, rates, key);

    const gauge = this.#gaugeOf(unread, requestUnits);
    if ('kind' in gauge) return this.#call?.needsPrice === false ? unread : gauge;

    const reservation = reservationOf(limit, gauge, smallestCapacity(rates));
    if ('kind' in reservation) return reservation;

    this.#gauges.set(limit, gauge);
    const demand = { ...unread, ...reservation, isReservation: limit.reserve !== 0 };
    if (demand.cost === 0 || !rates.some(({ policy }) => hasHolds(limit, policy))) return demand;

    const holdOf: Demand['holdOf'] = (capped, rate, expected) =>
      holdSizeOf(capped, gauge, rate, expected);
    // A rate with a hold is charged nothing at first, so its needs do not follow from its cost.
    return { ...demand, needs: needsOf(demand), holdOf };
  }

  /** Returns the demand of a limit whose cost is in an unread body. It asks for any unit left. */
  estimateUnread(
    limit: Limit,
    plan: Plan,
    rates: readonly PlannedRate[],
    key: string,
  ): Demand | undefined {
    if (countsLlmCalls(limit) && !usesTokens(this.#request)) return undefined;
    return this.#demandWithoutCost(limit, plan, rates, key);
  }

  /** Returns a demand that needs no unit left, if the tokens that a free call reports count. */
  #estimateFreeCall(
    limit: Limit,
    plan: Plan,
    rates: readonly PlannedRate[],
    key: string,
  ): Demand | undefined {
    const request = this.#request;
    if (request.method !== 'POST' || !endpointOf(request).chargesReportedTokens) return undefined;

    const demand = this.#demandWithoutCost(limit, plan, rates, key);
    const gauge = this.#gaugeOf(demand, 0);
    // Most free calls name no model, or a model without a price.
    if ('kind' in gauge) return undefined;

    this.#gauges.set(limit, new ReportedOnlyGauge(gauge));
    return { ...demand, needs: 0, isReservation: limit.reserve !== 0 };
  }

  #demandWithoutCost(limit: Limit, plan: Plan, rates: readonly PlannedRate[], key: string): Demand {
    const keyId = limit.key.idOf(key);
    const memory = this.#memoryOf(limit);
    const reservedByOthers = (): number => memory.heldBy(keyId);
    return { limit, plan, key, keyId, rates, cost: 0, billedBy: 'meter', reservedByOthers };
  }

  #gaugeOf({ limit, keyId }: Demand, requestUnits: number): Gauge | InvalidRequest {
    const { cost, pricing } = limit;
    const request = this.#request;
    const estimates = this.#memoryOf(limit).estimatesOf(limit);
    if (pricing === undefined || cost.llmTokens === undefined) {
      return new AmountGauge({ request, cost, requestUnits, keyId, estimates });
    }

    this.#call ??= new LlmRequest(request, this.#maxOutput);
    const call = this.#call;
    if (!limit.shadow) this.#editor = call;

    const model = modelOf(call, limit);
    const price = pricing.ofRequest(model);
    if ('kind' in price) return price;

    const { maxOutput, setsMaxOutput = false } = cost.llmTokens;
    const isShared = limit.clientRank === 0;
    const leastOutput = isShared ? 0 : leastOutputOf(call, maxOutput);
    return new TokenGauge({
      isShared,
      call,
      model,
      price,
      serviceTier: limit.isMoney ? call.serviceTier : undefined,
      pricing,
      maxOutput,
      setsMaxOutput,
      leastOutput,
      keyId,
      estimates,
    });
  }

  #memoryOf({ name }: Limit): LimitMemory {
    const { memories } = this.#context;
    let memory = memories.get(name);
    if (memory === undefined) {
      memory = new LimitMemory();
      memories.set(name, memory);
    }
    return memory;
  }

  get isLlmCall(): boolean {
    return this.#call !== undefined;
  }

  /** Takes over the evaluation that has allowed the request, and returns the request's charges. */
  follow(evaluation: Evaluation): Charges {
    this.#evaluation = evaluation;
    const { telemetry } = this.#context;
    for (const applied of evaluation.limits) {
      const gauge = this.#gauges.get(applied.demand.limit);
      if (gauge === undefined) continue;

      const memory = this.#memoryOf(applied.demand.limit);
      this.#open.add(
        new OpenCost(applied, { request: this.#request, gauge, memory, evaluation, telemetry }),
      );
    }
    return this;
  }

  get #followed(): Evaluation {
    assert(this.#evaluation !== undefined, 'a response is metered before its request is allowed');
    return this.#evaluation;
  }

  get billed(): Charges['billed'] {
    return this.#followed.billed;
  }

  get meter(): Meter {
    return this;
  }

  get body(): BodyPieces | undefined {
    return this.#editor?.body;
  }

  get awaitsUsage(): boolean {
    const hasFinalTokens = this.#response?.llm?.report?.isFinal === true;
    const lacksUsage = (limit: Limit): boolean =>
      countsLlmCalls(limit) ? !hasFinalTokens : responseFieldOf(limit.cost) !== undefined;
    return [...this.#open].some(({ limit }) => !limit.shadow && lacksUsage(limit));
  }

  get awaitsMoney(): boolean {
    return [...this.#open].some(({ limit }) => limit.isMoney && !limit.shadow);
  }

  rejected(): boolean {
    return this.#editor?.rejected() ?? false;
  }

  begin(status: number, header: readonly string[]): void {
    this.#editor?.begin(header);
    for (const open of this.#takeOpen(({ limit }) => !chargesStatus(limit, status))) open.cancel();

    const limits = [...this.#open].map(({ limit }) => limit);
    const fields = limits.flatMap(({ cost }) => responseFieldOf(cost) ?? []);
    const llmUsage = limits.some(countsLlmCalls);
    const response = new ObservedResponse(
      status,
      header,
      { fields, llmUsage },
      this.#context.errors,
    );
    this.#response = response;

    for (const open of this.#takeOpen(({ needsBody }) => !needsBody)) open.close(response);
  }

  data(chunk: Buffer): Buffer {
    const response = this.#response;
    assert(response !== undefined, 'a response has a body before its header');

    response.write(chunk);
    for (const open of this.#open) open.keepUpWith(response);
    return this.#editor?.data(chunk) ?? chunk;
  }

  end(): Buffer | undefined {
    assert(this.#response !== undefined, 'a response ends before its header');

    this.#closeWhenRead(this.#response, true);
    return this.#editor?.end();
  }

  settle(wasSent = false): void {
    // Even if a bug keeps a cost from being charged, its hold must end.
    for (const { hold } of this.#followed.rates) hold?.letExpire();

    if (this.#response !== undefined) {
      this.#closeWhenRead(this.#response, false);
    } else if (wasSent) {
      for (const open of this.#takeOpen()) open.close(undefined);
    } else {
      for (const open of this.#takeOpen()) open.cancel();
    }
    this.#followed.settle();
  }

  /** Charges the costs that are still open, as soon as all that has arrived is decompressed. */
  #closeWhenRead(response: ObservedResponse, isComplete: boolean): void {
    const costs = this.#takeOpen();
    if (costs.length === 0) return;

    const billing = Promise.withResolvers<void>();
    this.pendingBilling = billing.promise;
    response.end(isComplete, () => {
      this.pendingBilling = undefined;
      billing.resolve();
      for (const open of costs) open.close(response);
    });
  }

  /** Removes open costs and returns them, so that each of them is charged exactly once. */
  #takeOpen(isWanted: (open: OpenCost) => boolean = () => true): OpenCost[] {
    const taken = [...this.#open].filter(isWanted);
    for (const open of taken) this.#open.delete(open);
    return taken;
  }
}

function countsLlmCalls({ cost }: Limit): boolean {
  return cost.llmTokens !== undefined;
}

/** Returns the model of a call. An ambiguous model is only an error if the price depends on it. */
function modelOf(call: LlmRequest, { isMoney }: Limit): string | undefined {
  try {
    return call.model;
  } catch (error) {
    if ((isMoney && call.needsPrice) || !(error instanceof AmbiguousField)) throw error;
    return undefined;
  }
}
