/** Measures calls to LLM APIs. It counts tokens, and leaves their worth in units to a price. */
import type { CallBill } from './call-bill.ts';
import { billOf } from './call-bill.ts';
import type { Estimates } from './estimates.ts';
import type { Bound, CostReport, Gauge, QuotaSizes } from './gauge.ts';
import type { LlmRequest } from './llm/llm-request.ts';
import type { LlmResponse } from './llm/llm-response.ts';
import type { Tokens } from './llm/tokens.ts';
import { inputOf, NO_TOKENS } from './llm/tokens.ts';
import { estimatedOutputOf, guessedTokensOf } from './llm/unreported-tokens.ts';
import type { ObservedResponse } from './observed-response.ts';
import { longestCallUnits } from './overdraft.ts';
import type { Price, Pricing } from './pricing.ts';

/** The average for English text. */
const BYTES_PER_TOKEN = 4;

/** What a {@link TokenGauge} measures. */
export interface TokenSubject {
  /** Whether clients share the key of the limit. */
  readonly isShared: boolean;
  readonly call: LlmRequest;
  /** The model that the request names, and its price. */
  readonly model: string | undefined;
  readonly price: Price;
  /** The service tier that the request asks for. */
  readonly serviceTier: string | undefined;
  readonly pricing: Pricing;
  /** The output tokens that `reserve: max` holds for a call without a known bound. */
  readonly maxOutput: number;
  /** Whether the limit sets `maxOutput`, so that long windows assume it, too. */
  readonly setsMaxOutput: boolean;
  /** The output tokens that `reserve: auto` holds at least, whatever it has learned. */
  readonly leastOutput: number;
  readonly keyId: string;
  readonly estimates: Estimates;
}

/** Measures `cost: llm-tokens` and `cost: llm-price`. */
export class TokenGauge implements Gauge {
  /** Even the input is a guess: its tokens are not counted here, and may be cached. */
  readonly certain = 0;
  readonly needsBody = true;
  readonly isFree: boolean;
  readonly #subject: TokenSubject;
  /** The price of reservations. */
  readonly #expectedPrice: Price;
  /** The input in the reservation. It stays the same while other responses teach the estimates. */
  readonly #guessedInput: Tokens;

  constructor(subject: TokenSubject) {
    this.#subject = subject;
    this.#expectedPrice = expectedPriceOf(subject);
    this.isFree = subject.price.isFree;

    // What a client only announces must not hold the tokens of others.
    const { call, isShared } = subject;
    const tokens = this.#tokensIn(isShared ? call.arrivedInput : call.input);
    const cacheRead = tokens * subject.estimates.cachedShare(subject.keyId);
    this.#guessedInput = { ...NO_TOKENS, input: tokens - cacheRead, cacheRead };
  }

  bound(): Bound {
    const { call, maxOutput } = this.#subject;
    const price = this.#expectedPrice;
    return {
      units: price.mostOf(call.input, call.output ?? maxOutput),
      inputUnits: price.mostOf(call.input, 0),
    };
  }

  guess(): number {
    const { estimates, keyId, leastOutput } = this.#subject;
    const output = Math.max(leastOutput, this.#withinBound(estimates.guess(keyId)));
    // Even the cheapest call holds a unit, so that it takes the last unit of a quota.
    return Math.max(1, this.#unitsWithOutput(output));
  }

  /** Earlier calls must not lower this number, so none of the input counts as cached. */
  longest(sizes: QuotaSizes): number {
    const { call, maxOutput, setsMaxOutput } = this.#subject;
    const input = inputOf(this.#guessedInput);
    return longestCallUnits(
      call,
      setsMaxOutput ? maxOutput : undefined,
      sizes,
      (output, unseen = 0) =>
        this.#expectedPrice.unitsOf({ ...NO_TOKENS, input: input + unseen, output }),
    );
  }

  forecast({ llm }: ObservedResponse, held: number): number | undefined {
    const soFar = llm?.estimatedOutput ?? 0;
    if (soFar === 0) return undefined;
    if (this.#unitsWithOutput(this.#withinBound(soFar, llm)) <= held) return undefined;

    const { estimates, keyId } = this.#subject;
    return this.#unitsWithOutput(this.#withinBound(estimates.forecast(keyId, soFar), llm));
  }

  read(response: ObservedResponse | undefined, elapsedMs: number): CostReport {
    const { pricing, price: requested, serviceTier } = this.#subject;
    const llm = response?.llm;
    const report = llm?.report;
    const model = report?.model ?? this.#subject.model;
    const reported = report?.tokens ?? NO_TOKENS;
    const tokens = report?.isFinal ? reported : this.#withEstimates(reported, response, elapsedMs);

    const standard = pricing.ofResponse(llm?.model, requested, tokens);
    const inReportedTier = standard.inTier(llm?.serviceTier);
    const isModelUnlisted = llm?.model !== undefined && standard === requested && standard.isListed;
    const isSubstitute = inReportedTier === undefined || isModelUnlisted;
    const models = [this.#subject.model, llm?.model].filter((name) => name !== undefined);
    const billAt = (price: Price, counted: Tokens): CallBill => {
      if (llm !== undefined)
        return billOf(llm.statement(counted), { pricing, price, isSubstitute, models });
      return { known: 0, likely: price.unitsOf(counted), lacksPrice: false };
    };

    const price = inReportedTier ?? standard;
    const bill = billAt(price, reported);
    if (report?.isFinal) return { report: 'final', ...bill, model };

    // The tier is only certain at the end: a stream can begin by naming `auto`.
    const expected = billAt(standard.expectedInTier(serviceTier), tokens);
    return {
      report: report === undefined ? 'none' : 'partial',
      known: report === undefined ? 0 : bill.known,
      likely: Math.max(expected.likely, billAt(price, tokens).likely),
      model,
      lacksPrice: report !== undefined && bill.lacksPrice,
    };
  }

  learn({ llm }: ObservedResponse): void {
    const tokens = llm?.report?.tokens;
    if (tokens === undefined) return;

    const { call, estimates, keyId } = this.#subject;
    const input = inputOf(tokens);
    if (input > 0) estimates.learnCachedShare(keyId, tokens.cacheRead / input);

    // A response that was cut off by a low maximum does not show how long others are.
    const isCutOff = call.output !== undefined && tokens.output >= call.output;
    if (isCutOff && tokens.output < estimates.guess(keyId)) return;
    estimates.learnSize(keyId, tokens.output);
  }

  /** Completes the tokens of a response that has not reported all of them. */
  #withEstimates(
    reported: Tokens,
    response: ObservedResponse | undefined,
    elapsedMs: number,
  ): Tokens {
    const { call, model } = this.#subject;
    const llm = response?.llm;
    const unknownCounts = llm?.report === undefined ? llm?.usageCounts : undefined;
    const guessed = guessedTokensOf(unknownCounts ?? [], this.#tokensIn(call.arrivedInput));
    const reasoner = { model: llm?.model ?? model, asksForReasoning: call.asksForReasoning };
    const estimated = estimatedOutputOf(response, reasoner, elapsedMs);
    const output = this.#withinBound(Math.max(estimated, guessed.output), llm);

    // Counted tokens that exceed the maximum output must have been input.
    const input = guessed.input + Math.max(0, guessed.output - output);
    return {
      ...reported,
      input: inputOf(reported) > 0 ? reported.input : input,
      output: Math.max(reported.output, output),
    };
  }

  /** A body that cannot be read, such as a compressed one, can have a token in each byte. */
  #tokensIn(inputBytes: number): number {
    return this.#subject.call.isInputText ? inputBytes / BYTES_PER_TOKEN : inputBytes;
  }

  /**
   * Caps an estimate at the maximum of the request, unless the server has evidently ignored that
   * maximum: each event with text has at least one token.
   */
  #withinBound(outputTokens: number, response?: LlmResponse): number {
    const bound = this.#subject.call.output;
    if (bound === undefined) return outputTokens;

    const isIgnored = response !== undefined && response.textEvents > bound;
    return isIgnored ? outputTokens : Math.min(outputTokens, bound);
  }

  #unitsWithOutput(output: number): number {
    return this.#expectedPrice.unitsOf({ ...this.#guessedInput, output });
  }
}

/** Returns the highest price of the models that a call names, with its tier and its surcharges. */
function expectedPriceOf({ call, price, serviceTier, pricing }: TokenSubject): Price {
  let highest = price.expectedInTier(serviceTier).withSurcharge(call.surcharge);
  for (const { model, surcharge } of call.fallbackModels) {
    highest = highest.orHigher((pricing.ofOtherModel(model) ?? price).withSurcharge(surcharge));
  }
  return highest;
}
