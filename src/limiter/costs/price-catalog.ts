/**
 * The list prices of LLM providers, from the data that ships with `@pydantic/genai-prices`. The
 * package is only loaded if a limit counts money. It never downloads prices, because nothing calls
 * its `updatePrices`.
 *
 * Results are not cached: clients choose the names, and some prices depend on the time of day.
 */
import assert from 'node:assert/strict';
import type { calcPrice, ModelPrice, PriceCalculation, PriceOptions } from '@pydantic/genai-prices';
import type { Config } from '../../config/config.ts';

/** The units that one token of each kind costs, and one search. `undefined` is an unknown price. */
export interface TokenPrices {
  readonly input: number;
  readonly cacheRead: number;
  readonly cacheWrite: number;
  readonly cacheWriteLong: number;
  readonly output: number;
  readonly audioInput: number | undefined;
  readonly audioOutput: number | undefined;
  readonly webSearch: number | undefined;
}

/** Returns the prices for a request with this many input tokens. */
export type PricesAt = (inputTokens: number) => TokenPrices;

/** A model of the catalog. Its prices are millionths of a dollar. */
export interface ListedModel {
  /** The name that all versions and aliases with these prices share, such as `gpt-4o`. */
  readonly id: string;
  /** The prices of the standard service tier. */
  readonly pricesAt: PricesAt;
  /** Returns the prices of another service tier, or `undefined` if the catalog lacks them. */
  readonly pricesOfTier: (serviceTier: string) => PricesAt | undefined;
}

/**
 * The providers to search if none is configured. With `undefined`, the catalog infers the maker of
 * the model from its name. That fails for embeddings, and for the names of Bedrock. These come
 * before Google, whose catalog would match them with the prices of Vertex AI.
 */
const DEFAULT_PROVIDERS = [undefined, 'openai', 'aws', 'google'];
/** The provider whose names have the form `maker/model`. */
const ROUTER = 'openrouter';
/** Converts dollars per thousand to millionths of a dollar for each. */
const UNITS_PER_KCOUNT = 1_000;

let calculate: typeof calcPrice | undefined;

/** Loads the catalog if a limit needs it. Call it before the configuration handles requests. */
export async function loadPriceCatalog({ limits }: Pick<Config, 'limits'>): Promise<void> {
  const isNeeded = limits
    .values()
    .some(({ cost: { llmPrice } }) => llmPrice !== undefined && llmPrice.provider !== 'none');
  if (calculate !== undefined || !isNeeded) return;

  calculate = (await import('@pydantic/genai-prices')).calcPrice;
}

/** Finds a model with its current prices. Returns `undefined` unless it has a price for tokens. */
export function findListedModel(name: string, provider?: string): ListedModel | undefined {
  for (const providerId of providersToSearch(name, provider)) {
    const options = providerId === undefined ? {} : { providerId };
    const found = lookUp(name, options);
    if (found === null) continue;

    const standard = tokenPricesOf(found);
    if (standard === undefined) return undefined;

    const { id, price_variants: variants = [] } = found.model;
    const pricesOfTier = (serviceTier: string): PricesAt | undefined => {
      // For a tier that it does not know, the catalog would silently return the standard prices.
      if (!variants.some(({ when }) => when['service_tier'] === serviceTier)) return undefined;

      const variant = lookUp(name, { ...options, priceContext: { service_tier: serviceTier } });
      return variant === null ? undefined : tokenPricesOf(variant);
    };
    return { id, pricesAt: standard, pricesOfTier };
  }
  return undefined;
}

function lookUp(name: string, options: PriceOptions): PriceCalculation | null {
  assert(calculate !== undefined, 'the price catalog is loaded before the first request');
  return calculate({}, name, options);
}

function tokenPricesOf({ model_price: listed }: PriceCalculation): PricesAt | undefined {
  const input = listed['input_mtok'];
  return input === undefined ? undefined : (inputTokens) => pricesAt(listed, input, inputTokens);
}

function providersToSearch(name: string, provider?: string): readonly (string | undefined)[] {
  if (provider !== undefined) return [provider];
  return name.includes('/') ? [...DEFAULT_PROVIDERS, ROUTER] : DEFAULT_PROVIDERS;
}

type ListedPrice = NonNullable<ModelPrice[string]>;

/**
 * Converts the prices of a model. Dollars per million tokens equal millionths of a dollar per
 * token. A kind of text token without a price costs as much as input.
 */
function pricesAt(listed: ModelPrice, input: ListedPrice, inputTokens: number): TokenPrices {
  const cacheWrite = listed['cache_write_mtok'] ?? input;
  const ifListed = (name: string, factor = 1): number | undefined => {
    const price = listed[name];
    return price === undefined ? undefined : factor * tierPrice(price, inputTokens);
  };
  return {
    input: tierPrice(input, inputTokens),
    cacheRead: tierPrice(listed['cache_read_mtok'] ?? input, inputTokens),
    cacheWrite: tierPrice(cacheWrite, inputTokens),
    cacheWriteLong: tierPrice(listed['cache_write_1h_mtok'] ?? cacheWrite, inputTokens),
    output: tierPrice(listed['output_mtok'] ?? input, inputTokens),
    audioInput: ifListed('input_audio_mtok'),
    audioOutput: ifListed('output_audio_mtok'),
    webSearch: ifListed('web_searches_kcount', UNITS_PER_KCOUNT),
  };
}

/** The size of the input selects a tier, whose price applies to all tokens of the request. */
function tierPrice(price: ListedPrice, inputTokens: number): number {
  if (typeof price === 'number') return price;

  const reached = price.tiers.filter(({ start }) => inputTokens > start);
  return reached.sort((a, b) => b.start - a.start)[0]?.price ?? price.base;
}
