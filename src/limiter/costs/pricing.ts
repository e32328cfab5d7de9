/**
 * Converts the tokens of LLM calls into the units of a limit: weighted tokens for `llm-tokens`, and
 * millionths of a dollar for `llm-price`.
 */
import type { CostConfig, LlmPriceConfig } from '../../config/config.ts';
import type { Tokens } from './llm/tokens.ts';
import type { TokenPrices } from './price-catalog.ts';
import { findListedModel } from './price-catalog.ts';

/** The refusal of a request whose model has no price. */
interface MissingPrice {
  readonly kind: 'invalid';
  readonly code: 'model_without_price';
  /** Names the setting to add. */
  readonly detail: string;
}

/** Finds the prices of the requests to one limit. */
export interface Pricing {
  /** Returns the price for the model of a request, or the refusal of a model without a price. */
  ofRequest(model: string | undefined): Price | MissingPrice;
  /** Returns the price of the response's model if it has one of its own, and else `requested`. */
  ofResponse(model: string | undefined, requested: Price): Price;
}

/**
 * What the tokens of one model cost. Results are fractional, so that a request is rounded once.
 * Long inputs can raise the price of all tokens, so the parts of a call must not be priced apart.
 */
export class Price {
  readonly #pricesAt: (inputTokens: number) => TokenPrices;

  constructor(pricesAt: (inputTokens: number) => TokenPrices) {
    this.#pricesAt = pricesAt;
  }

  /** Returns the units that a call with these tokens costs. */
  unitsOf({ input, cacheRead, cacheWrite, cacheWriteLong = 0, output }: Tokens): number {
    const prices = this.#pricesAt(input + cacheRead + cacheWrite + cacheWriteLong);
    return (
      input * prices.input +
      cacheRead * prices.cacheRead +
      cacheWrite * prices.cacheWrite +
      cacheWriteLong * prices.cacheWriteLong +
      output * prices.output
    );
  }

  /** Returns the most units that a call within these bounds costs, however its input is cached. */
  mostOf(inputTokens: number, outputTokens: number): number {
    const { input, cacheRead, cacheWrite, cacheWriteLong, output } = this.#pricesAt(inputTokens);
    const dearestInput = Math.max(input, cacheRead, cacheWrite, cacheWriteLong);
    return inputTokens * dearestInput + outputTokens * output;
  }
}

/** Returns the pricing of a cost, or `undefined` if the cost is not that of LLM calls. */
export function pricingOf(limit: string, { llmTokens, llmPrice }: CostConfig): Pricing | undefined {
  if (llmPrice !== undefined) return new ModelPricing(limit, llmPrice);
  if (llmTokens === undefined) return undefined;

  const price = flatPrice(llmTokens);
  return { ofRequest: () => price, ofResponse: () => price };
}

/** Prices as the configuration has them. A missing price is that of the input. */
interface WrittenPrices {
  readonly input: number;
  readonly cachedInput?: number | undefined;
  readonly cacheWrite?: number | undefined;
  readonly cacheWrite1h?: number | undefined;
  readonly output: number;
}

function flatPrice(written: WrittenPrices): Price {
  const { input, cachedInput = input, cacheWrite = input, output } = written;
  const cacheWriteLong = written.cacheWrite1h ?? cacheWrite;
  const prices = { input, cacheRead: cachedInput, cacheWrite, cacheWriteLong, output };
  return new Price(() => prices);
}

/** Longer names have no price. This bounds the time of a search. An ARN of Bedrock still fits. */
const MAX_MODEL_LENGTH = 256;
/** Gemini accepts this prefix before the name of a model. */
const RESOURCE_PREFIX = /^models\//;

/** Prices in money: from the configuration, or else from the catalog, or else the default price. */
class ModelPricing implements Pricing {
  readonly #limit: string;
  readonly #provider: string | undefined;
  /** The prices of the configuration, by the name of the model in lower case. */
  readonly #configured: ReadonlyMap<string, Price>;
  readonly #default: Price | undefined;

  constructor(limit: string, { provider, prices, defaultPrice }: LlmPriceConfig) {
    this.#limit = limit;
    this.#provider = provider;
    this.#configured = new Map(prices.map((each) => [normalized(each.model), flatPrice(each)]));
    this.#default = defaultPrice && flatPrice(defaultPrice);
  }

  ofRequest(model: string | undefined): Price | MissingPrice {
    return this.#find(model) ?? this.#default ?? this.#refusal(model);
  }

  ofResponse(model: string | undefined, requested: Price): Price {
    return this.#find(model) ?? requested;
  }

  #find(model: string | undefined): Price | undefined {
    if (model === undefined || model.length > MAX_MODEL_LENGTH) return undefined;

    const name = normalized(model);
    const configured = this.#configured.get(name);
    if (configured !== undefined) return configured;

    // A configured price for `gpt-4o` also applies when the response names `gpt-4o-2024-08-06`.
    const listed = findListedModel(name, this.#provider);
    return listed && (this.#configured.get(normalized(listed.id)) ?? new Price(listed.pricesAt));
  }

  #refusal(model: string | undefined): MissingPrice {
    const setting = `limits.${this.#limit}.cost.llm-price`;
    const detail =
      model === undefined
        ? `The request names no model, so its price is unknown. Send JSON with a model, or ask ` +
          `the operator to set ${setting}.defaultPrice.`
        : `The model ${JSON.stringify(model.slice(0, MAX_MODEL_LENGTH))} has no price. Use ` +
          `another model, or ask the operator to add it to ${setting}.prices, or to set ` +
          `${setting}.defaultPrice.`;
    return { kind: 'invalid', code: 'model_without_price', detail };
  }
}

function normalized(model: string): string {
  return model.toLowerCase().replace(RESOURCE_PREFIX, '');
}
