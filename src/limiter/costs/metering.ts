/** Charges costs that only the response reveals, such as the tokens of an LLM call. */

import assert from 'node:assert/strict';
import type { Buffer } from 'node:buffer';
import { resetsAtOnce } from '../../algorithms/registry.ts';
import { fieldValue } from '../../core/http.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import type { AppliedLimit } from '../applied-limit.ts';
import type { Demand, InvalidRequest } from '../demands.ts';
import { smallestCapacity } from '../demands.ts';
import type { Evaluation } from '../evaluation.ts';
import type { Limit } from '../limit.ts';
import type { Plan, PlannedRate } from '../plan.ts';
import type { Charges, Meter } from '../request-decision.ts';
import { Estimates } from './estimates.ts';
import { LlmRequest, usesTokens } from './llm/llm-request.ts';
import { LlmResponse } from './llm/llm-response.ts';
import { ResponseFields } from './response-fields.ts';

/**
 * Tokens per byte of a request and of a stream, roughly. Only used until responses report the
 * number of tokens.
 */
const TOKENS_PER_BYTE = 1 / 4;
const TOKENS_PER_STREAMED_BYTE = 1 / 200;

/**
 * The share of responses that an estimate should cover. Sliding windows always contain
 * reservations, so their estimates must be closer to the real costs than those of limits that
 * reset at once.
 */
const COVERED_SHARE_RESETTING = 0.96;
const COVERED_SHARE_SLIDING = 0.88;
/** Responses with this status or a higher one are errors. */
const FIRST_ERROR_STATUS = 400;
/** A fraction of a unit up to this size is an error of binary arithmetic, and is not charged. */
const ROUNDING_ERROR = 1e-6;

/**
 * Charges a request whose cost is only known after its response: reserves an estimate, raises it
 * while a longer response streams, and corrects it at the end.
 */
export class Metering implements Meter, Charges {
  pendingBilling: Promise<void> | undefined = undefined;
  /** The evaluation that has allowed the request. It is undefined until {@link follow}. */
  #evaluation: Evaluation | undefined = undefined;
  /** The estimates behind the demands of this request. */
  readonly #estimated = new Map<Demand, Omit<OpenCost, 'applied'>>();
  readonly #request: LimitedRequest;
  readonly #context: MeteringContext;
  readonly #maxOutput: number | undefined;
  /** The limits whose cost is still an estimate. */
  readonly #open = new Set<OpenCost>();
  /**
   * Edits the request and its response. It is undefined unless an enforced limit counts tokens,
   * because shadow limits never change a request.
   */
  #editor: LlmRequest | undefined = undefined;
  #usage: LlmResponse | undefined = undefined;
  #amounts: ResponseFields | undefined = undefined;
  // The response: its status (0 before it), header, and bytes of its body so far.
  #status = 0;
  #fields: readonly string[] = [];
  #bytes = 0;

  /** `maxOutput`, if given, is added to LLM calls that have no maximum for their output. */
  constructor(request: LimitedRequest, context: MeteringContext, maxOutput?: number) {
    this.#request = request;
    this.#context = context;
    this.#maxOutput = maxOutput;
  }

  /**
   * Returns the demand of a limit with an estimated cost, or `undefined` if the request cannot cost
   * anything. Refuses a request that could exceed the limit on its own.
   *
   * @param known units that are known from the request
   */
  estimate(
    limit: Limit,
    plan: Plan,
    rates: readonly PlannedRate[],
    key: string,
    known: number,
  ): Demand | InvalidRequest | undefined {
    const { name, cost, reserve, shadow } = limit;
    const { llmTokens: price, response } = cost;
    const isMax = reserve === 'max';
    let request = known;
    let perByte = cost.request === 'bytes' ? 1 : 0;
    let most: number | undefined;
    if (price !== undefined) {
      if (!usesTokens(this.#request)) return undefined;
      const llm = new LlmRequest(this.#request, this.#maxOutput);
      if (!shadow) this.#editor = llm;
      request = llm.input * price.input * (isMax ? 1 : TOKENS_PER_BYTE);
      // A body that limits cannot read, such as a compressed one, can have a token in each byte.
      if (!llm.isInputText) perByte = price.input;
      most = llm.output && llm.output * price.output;
    }
    const capacity = smallestCapacity(rates);
    const estimates = this.#estimatesOf(limit);
    let units = request;
    if (isMax) units += most ?? 0;
    else if ((price ?? response) !== undefined)
      units += estimates.predict(limit.key.idOf(key), 0, most);
    if (isMax && units > capacity && !shadow) return costAboveLimit(name, capacity, request, units);
    const reserved = reserve === 0 ? 0 : Math.min(capacity, wholeUnits(units));
    const demand = this.#demand(limit, plan, rates, key, reserved);
    this.#estimated.set(demand, { estimates, request, perByte, most, reserved });
    return demand;
  }

  /** Returns the demand of a limit whose cost is in an unread body. It asks for any unit left. */
  estimateUnread(
    limit: Limit,
    plan: Plan,
    rates: readonly PlannedRate[],
    key: string,
  ): Demand | undefined {
    if (limit.cost.llmTokens !== undefined && !usesTokens(this.#request)) return undefined;
    return this.#demand(limit, plan, rates, key, 0);
  }

  #demand(
    limit: Limit,
    plan: Plan,
    rates: readonly PlannedRate[],
    key: string,
    cost: number,
  ): Demand {
    const keyId = limit.key.idOf(key);
    const estimates = this.#estimatesOf(limit);
    const reservedByOthers = (): number => estimates.hold(keyId, 0);
    return { limit, plan, key, keyId, rates, cost, billedBy: 'meter', reservedByOthers };
  }

  /** Takes over the evaluation that has allowed the request, and returns the request's charges. */
  follow(evaluation: Evaluation): Charges {
    this.#evaluation = evaluation;
    for (const applied of evaluation.limits) {
      const estimated = this.#estimated.get(applied.demand);
      if (estimated === undefined) continue;

      estimated.estimates.hold(applied.demand.keyId, estimated.reserved);
      this.#open.add({ applied, ...estimated });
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

  get body(): Buffer | undefined {
    return this.#editor?.body;
  }

  get awaitsUsage(): boolean {
    return this.#editor !== undefined && this.#open.size > 0;
  }

  rejected(): boolean {
    return this.#editor?.rejected() ?? false;
  }

  begin(status: number, fields: readonly string[]): void {
    this.#status = status;
    this.#fields = fields;
    this.#editor?.begin(fields);
    const paths: string[] = [];
    for (const open of this.#open) {
      const { charge, cost } = open.applied.demand.limit;
      const { request, response, llmTokens } = cost;
      if (charge?.status.some(({ from, to }) => status >= from && status <= to) === false)
        this.#charge(open, 0);
      else if (llmTokens !== undefined) this.#usage ??= new LlmResponse(fields);
      else if (typeof response === 'object' && 'body' in response) paths.push(response.body);
      else if (response !== 'bytes' && request !== 'bytes') this.#close(open, true);
    }
    if (paths.length > 0) this.#amounts = new ResponseFields(paths, fields);
  }

  data(chunk: Buffer): Buffer {
    this.#bytes += chunk.length;
    this.#amounts?.write(chunk);
    this.#usage?.write(chunk);
    for (const { applied, estimates, request, most } of this.#open) {
      const { keyId } = applied.demand;
      const charged = applied.units;
      if (request + estimates.soFar(keyId, this.#bytes) <= charged) continue;
      const units = wholeUnits(request + estimates.predict(keyId, this.#bytes, most));
      if (units > charged) this.#followed.correct(applied, units);
    }
    return this.#editor?.data(chunk) ?? chunk;
  }

  end(): Buffer | undefined {
    const all = [...this.#open];
    this.#open.clear();
    const billing = Promise.withResolvers<void>();
    this.pendingBilling = billing.promise;
    const close = (): void => {
      this.pendingBilling = undefined;
      billing.resolve();
      for (const open of all) this.#close(open, true);
    };
    const endUsage = (): void => (this.#usage === undefined ? close() : this.#usage.end(close));
    if (this.#amounts === undefined) endUsage();
    else this.#amounts.end(endUsage);
    return this.#editor?.end();
  }

  /**
   * The exchange has ended.
   * @param wasSent without a response: whether an upstream may have received the request
   */
  settle(wasSent = false): void {
    for (const open of this.#open) {
      if (wasSent || this.#status > 0) this.#close(open, false);
      else this.#charge(open, 0);
    }
    this.#followed.settle();
  }

  /**
   * Charges what a response has cost, or is likely to have cost. An error without a cost is free.
   */
  #close(open: OpenCost, isComplete: boolean): void {
    const { applied, estimates, perByte, most = Number.POSITIVE_INFINITY, reserved } = open;
    const { name, cost, reserve } = applied.demand.limit;
    const isSuccess = this.#status < FIRST_ERROR_STATUS;
    // Streams arrive while they are generated, and need 50 times as many bytes for a token.
    const isStream =
      fieldValue(this.#fields, 'content-type')?.startsWith('text/event-stream') === true;
    if (perByte > 0) open.request = (this.#request.bodyBytes ?? 0) * perByte;
    let units = this.#status > 0 ? this.#read(open) : undefined;
    if (isComplete && isSuccess && units === undefined) this.#context.telemetry.costUnknown(name);
    // Some servers never report the tokens of streams.
    const isUnknown = isSuccess && units === undefined && reserve !== 'max';
    if (cost.llmTokens && isStream && (isUnknown || !isComplete))
      units = Math.max(units ?? 0, estimates.soFar(applied.demand.keyId, this.#bytes));
    if (units === undefined) {
      this.#charge(open, isSuccess ? Math.max(reserved, perByte && open.request) : 0);
      return;
    }
    // A response that was cut off by its own maximum does not show how long others are.
    if (isComplete && isSuccess && units < most && (cost.response ?? cost.llmTokens) !== undefined)
      estimates.learn(
        applied.demand.keyId,
        units,
        isStream || cost.llmTokens === undefined ? this.#bytes : undefined,
      );
    this.#charge(open, open.request + units);
  }

  /** The units of the response, as far as it reports them. Corrects those of the request. */
  #read(open: OpenCost): number | undefined {
    const { response = 0, llmTokens: price } = open.applied.demand.limit.cost;
    if (price !== undefined) {
      const tokens = this.#usage?.report?.tokens;
      if (tokens === undefined) return undefined;
      const { input, cacheRead, cacheWrite, cacheWriteLong = 0, output } = tokens;
      open.request =
        (input + cacheWrite + cacheWriteLong) * price.input + cacheRead * price.cachedInput;
      return output * price.output;
    }
    if (typeof response === 'number') return response;
    if (response === 'bytes') return this.#bytes;
    if ('body' in response) return this.#amounts?.get(response.body);
    const text = fieldValue(this.#fields, response.header) ?? '';
    return /^\d{1,10}(?:\.\d+)?$/.test(text) ? Number(text) : undefined;
  }

  #charge(open: OpenCost, units: number): void {
    const { applied, estimates, reserved } = open;
    this.#open.delete(open);
    estimates.hold(applied.demand.keyId, -reserved);
    this.#followed.correct(applied, wholeUnits(units));
    this.#followed.countUsage(applied);
  }

  #estimatesOf({ name, cost, plans }: Limit): Estimates {
    const { estimates } = this.#context;
    const known = estimates.get(name);
    if (known !== undefined) return known;
    const perByte =
      cost.response === 'bytes' ? 1 : (cost.llmTokens?.output ?? 0) * TOKENS_PER_STREAMED_BYTE;
    const { rates = [] } = plans.own();
    const [firstRate] = rates;
    const isResetting = firstRate !== undefined && resetsAtOnce(firstRate.policy);
    const share = isResetting ? COVERED_SHARE_RESETTING : COVERED_SHARE_SLIDING;
    const capacity = smallestCapacity(rates);
    const created = new Estimates(perByte, capacity, share);
    estimates.set(name, created);
    return created;
  }
}

/** Refuses a request that could use `units`, of which `input` are for its input. */
function costAboveLimit(
  limit: string,
  capacity: number,
  input: number,
  units: number,
): InvalidRequest {
  const detail =
    `This request could use ${Math.ceil(units)} units, ${Math.ceil(input)} of them for its ` +
    `input. The limit ${limit} allows ${capacity}. Set a lower maximum for the output.`;
  return { kind: 'invalid', code: 'cost_above_limit', detail };
}

function wholeUnits(units: number): number {
  // Without the errors of binary fractions, 30 × 0.1 is 3, and not 4.
  return Math.ceil(units - ROUNDING_ERROR);
}

/** A limit whose cost is still an estimate. All numbers are units. */
interface OpenCost {
  readonly applied: AppliedLimit;
  readonly estimates: Estimates;
  /** The part of the request. */
  request: number;
  /** The cost of each byte of the request body. It is 0 if the size does not matter. */
  readonly perByte: number;
  /** The most that the response can cost. It is undefined if no bound is known. */
  readonly most: number | undefined;
  readonly reserved: number;
}

/** What the requests of a route share. */
export interface MeteringContext {
  readonly telemetry: Telemetry;
  /** By the name of the limit. Kept across reloads. */
  readonly estimates: Map<string, Estimates>;
}
