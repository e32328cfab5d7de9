/**
 * Converts the tokens of LLM calls into the units of a limit: weighted tokens for `llm-tokens`, and
 * millionths of a dollar for `llm-price`.
 */
import type { CostConfig, LlmPriceConfig } from '../../config/config.ts';
import type { Tokens, Work } from './llm/tokens.ts';
import type { Bill, ListedModel, ListPrices, PricesAt } from './price-catalog.ts';
import { findListedModel, textUnitsOf } from './price-catalog.ts';

/** The refusal of a request whose model has no price. */
interface MissingPrice {
  readonly kind: 'invalid';
  readonly code: 'model_without_price';
  /** Names the setting to add. */
  readonly detail: string;
}

/** Finds the prices of the requests to one limit. */
export interface Pricing {
  /** Whether a request can name a model that needs no units left. */
  readonly hasFreeModels: boolean;
  /** The provider that the configuration names, if any. */
  readonly provider?: LlmPriceConfig['provider'];
  /** Returns the price for the model of a request, or the refusal of a model without a price. */
  ofRequest(model: string | undefined): Price | MissingPrice;
  /**
   * Returns the price to charge, at the standard service tier.
   *
   * @param model the model that the response names
   * @param tokens decide which price is the highest, if that one applies
   */
  ofResponse(model: string | undefined, requested: Price, tokens: Tokens): Price;
  /**
   * Returns the price of another model that has worked for a call, such as an advisor. It is too
   * late to refuse a model without a price, so `undefined` asks the caller for an estimate.
   */
  ofOtherModel(model: string): Price | undefined;
}

/** What providers call the service tier whose prices are the usual ones. */
const STANDARD_TIERS = new Set([
  'auto',
  'default',
  'on_demand',
  'standard',
  'standard_only',
  'unspecified',
  'traffic_type_unspecified',
]);

/** Where a price comes from. */
interface PriceSource {
  readonly pricesAt: PricesAt;
  /** Prices extras. Only list prices have it. */
  readonly billOf?: ListPrices['billOf'];
  /** Without it, the price is the same in all service tiers. */
  readonly pricesOfTier?: ListedModel['pricesOfTier'];
  /** Whether the operator has written the price for this model. */
  readonly isOwn?: boolean;
  /** Whether the units are tokens. A search is not a token, so it is known to cost nothing. */
  readonly isInTokens?: boolean;
}

/**
 * What the tokens of one model cost. Results are fractional, so that a request is rounded once.
 * Long inputs can raise the price of all tokens, so the parts of a call must not be priced apart.
 */
export class Price {
  readonly #source: PriceSource;

  constructor(source: PriceSource) {
    this.#source = source;
  }

  /** Whether the operator has written the price for this model. */
  get isOwn(): boolean {
    return this.#source.isOwn === true;
  }

  /** Whether this is the provider's price, and not a price or weight from the configuration. */
  get isListed(): boolean {
    return this.#source.billOf !== undefined;
  }

  /** Whether the operator has declared all tokens of this model to cost nothing. */
  get isFree(): boolean {
    return this.isOwn && this.mostOf(1, 1) === 0;
  }

  /** Returns the price in a service tier, or `undefined` if it is unknown. */
  inTier(serviceTier: string | undefined): Price | undefined {
    const { pricesOfTier } = this.#source;
    const tier = serviceTier?.toLowerCase();
    if (pricesOfTier === undefined || tier === undefined || STANDARD_TIERS.has(tier)) return this;

    const prices = pricesOfTier(tier);
    return prices && new Price(prices);
  }

  /**
   * Returns the price to expect for a request that asks for a service tier. A cheaper tier does not
   * count, because the server may ignore the wish.
   */
  expectedInTier(serviceTier: string | undefined): Price {
    return this.orHigher(this.inTier(serviceTier) ?? this);
  }

  /** Returns the other price if it is higher, and otherwise this price. */
  orHigher(other: Price): Price {
    return other.mostOf(1, 1) > this.mostOf(1, 1) ? other : this;
  }

  /** Returns the price of text with a surcharge, which applies only to list prices. */
  withSurcharge(factor: number): Price {
    if (factor === 1 || !this.isListed) return this;

    const pricesAt: PricesAt = (inputTokens) => {
      const prices = this.#source.pricesAt(inputTokens);
      return {
        input: factor * prices.input,
        cacheRead: factor * prices.cacheRead,
        cacheWrite: factor * prices.cacheWrite,
        cacheWriteLong: factor * prices.cacheWriteLong,
        output: factor * prices.output,
      };
    };
    return new Price({ pricesAt });
  }

  /** Returns the units that these tokens cost as text. */
  unitsOf(tokens: Tokens): number {
    return textUnitsOf(tokens, this.#source.pricesAt);
  }

  /** Returns what some work costs. Written prices apply to all tokens, and to nothing else. */
  billOf(work: Work): Bill {
    const { billOf, isInTokens = false } = this.#source;
    const listed = billOf?.(work);
    if (listed !== undefined) return listed;

    const usesTools = Object.keys(work.extras ?? {}).some((unit) => !unit.endsWith('_tokens'));
    const lacksPrice = this.isListed || (usesTools && !isInTokens);
    return { units: this.unitsOf(work.tokens), lacksPrice };
  }

  /** Returns the most units that text within these bounds costs, however its input is cached. */
  mostOf(inputTokens: number, outputTokens: number): number {
    const { input, cacheRead, cacheWrite, cacheWriteLong, output } =
      this.#source.pricesAt(inputTokens);
    const dearestInput = Math.max(input, cacheRead, cacheWrite, cacheWriteLong);
    return inputTokens * dearestInput + outputTokens * output;
  }
}

/** Returns the pricing of a cost, or `undefined` if the cost is not that of LLM calls. */
export function pricingOf(limit: string, { llmTokens, llmPrice }: CostConfig): Pricing | undefined {
  if (llmPrice !== undefined) return new ModelPricing(limit, llmPrice);
  if (llmTokens === undefined) return undefined;

  const price = new Price({ pricesAt: flatPrices(llmTokens), isInTokens: true });
  return {
    hasFreeModels: false,
    ofRequest: () => price,
    ofResponse: () => price,
    ofOtherModel: () => price,
  };
}

/** Prices as the configuration has them. A missing price is that of the input. */
interface WrittenPrices {
  readonly input: number;
  readonly cachedInput?: number | undefined;
  readonly cacheWrite?: number | undefined;
  readonly cacheWrite1h?: number | undefined;
  readonly output: number;
}

function flatPrices(written: WrittenPrices): PricesAt {
  const { input, cachedInput = input, cacheWrite = input, output } = written;
  const cacheWriteLong = written.cacheWrite1h ?? cacheWrite;
  const prices = { input, cacheRead: cachedInput, cacheWrite, cacheWriteLong, output };
  return () => prices;
}

/** Longer names have no price. This bounds the time of a search. An ARN of Bedrock still fits. */
const MAX_MODEL_LENGTH = 256;
/** Gemini accepts this prefix before the name of a model. */
const RESOURCE_PREFIX = /^models\//;

/** Prices in money: from the configuration, or else from the catalog, or else the default price. */
class ModelPricing implements Pricing {
  readonly hasFreeModels: boolean;
  readonly provider: LlmPriceConfig['provider'];
  readonly #limit: string;
  /** The prices of the configuration, by the name of the model in lower case. */
  readonly #configured: ReadonlyMap<string, Price>;
  readonly #default: Price | undefined;

  constructor(limit: string, { provider, prices, defaultPrice }: LlmPriceConfig) {
    this.#limit = limit;
    this.provider = provider;
    this.#configured = new Map(
      prices.map((each) => [
        normalized(each.model),
        new Price({ pricesAt: flatPrices(each), isOwn: true }),
      ]),
    );
    this.#default = defaultPrice && new Price({ pricesAt: flatPrices(defaultPrice) });
    this.hasFreeModels = this.#configured.values().some(({ isFree }) => isFree);
  }

  ofRequest(model: string | undefined): Price | MissingPrice {
    return this.#find(model) ?? this.#default ?? this.#refusal(model);
  }

  ofResponse(model: string | undefined, requested: Price, tokens: Tokens): Price {
    if (model === undefined) return requested;

    const answered = this.#find(model);
    if (answered?.isOwn) return answered;
    // A server of one's own may ignore the requested model, so the client must not choose by it.
    if (this.provider === 'none') return this.#default ?? this.#highest(tokens, requested);
    return requested.isOwn ? requested : (answered ?? requested);
  }

  ofOtherModel(model: string): Price | undefined {
    return this.#find(model) ?? this.#default;
  }

  #highest(tokens: Tokens, requested: Price): Price {
    const higher = (a: Price, b: Price): Price => (b.unitsOf(tokens) > a.unitsOf(tokens) ? b : a);
    return this.#configured.values().reduce(higher, requested);
  }

  #find(model: string | undefined): Price | undefined {
    if (model === undefined || model.length > MAX_MODEL_LENGTH) return undefined;

    const name = normalized(model);
    const configured = this.#configured.get(name);
    if (configured !== undefined || this.provider === 'none') return configured;

    // A configured price for `gpt-4o` also applies when the response names `gpt-4o-2024-08-06`.
    const listed = findListedModel(name, this.provider);
    return listed && (this.#configured.get(normalized(listed.id)) ?? new Price(listed));
  }

  #refusal(model: string | undefined): MissingPrice {
    const setting = `limits.${this.#limit}.cost.llm-price`;
    const detail =
      model === undefined
        ? 'The request does not name a model, so its price is unknown. Send JSON with a ' +
          `model, or ask the operator to set ${setting}.defaultPrice.`
        : `The model ${JSON.stringify(model.slice(0, MAX_MODEL_LENGTH))} has no price. Use ` +
          `another model, or ask the operator to add it to ${setting}.prices, or to set ` +
          `${setting}.defaultPrice.`;
    return { kind: 'invalid', code: 'model_without_price', detail };
  }
}

function normalized(model: string): string {
  return model.toLowerCase().replace(RESOURCE_PREFIX, '');
}
