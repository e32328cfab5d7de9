/**
 * The list prices of LLM providers, from the data that ships with `@pydantic/genai-prices`. The
 * package is only loaded if a limit counts money. It never downloads prices, because nothing calls
 * its `updatePrices`.
 */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type * as Catalog from '@pydantic/genai-prices';
import type { ModelInfo, ModelPrice, PriceCalculation, PriceOptions } from '@pydantic/genai-prices';
import { BoundedCache } from '../../base/bounded-cache.ts';
import { systemClock } from '../../base/clock.ts';
import type { Config } from '../../config/config.ts';
import { extrasOf, usageOf } from './catalog-usage.ts';
import type { Extras, Tokens, Work } from './llm/tokens.ts';
import { inputOf } from './llm/tokens.ts';
import { isNamed, providersToSearch } from './model-names.ts';

/** The units that one token of text costs, by its kind. */
export interface TokenPrices {
  readonly input: number;
  readonly cacheRead: number;
  readonly cacheWrite: number;
  readonly cacheWriteLong: number;
  readonly output: number;
}

/** Returns the prices for a request with this many input tokens. */
export type PricesAt = (inputTokens: number) => TokenPrices;

/** What some work costs. */
export interface Bill {
  readonly units: number;
  /** Whether the price of a part is unknown, so that the units may be wrong. */
  readonly lacksPrice: boolean;
}

/** The prices of a model in one service tier, in millionths of a dollar. */
export interface ListPrices {
  /** The prices of text. They are fast enough to follow each event of a stream. */
  readonly pricesAt: PricesAt;
  /** Prices tokens with all their extras. Returns `undefined` if the catalog cannot. */
  readonly billOf: (work: Work) => Bill | undefined;
}

/** A model of the catalog, with the prices of the standard service tier. */
export interface ListedModel extends ListPrices {
  /** The name that all versions and aliases with these prices share, such as `gpt-4o`. */
  readonly id: string;
  /** Returns the prices of another service tier, or `undefined` if the catalog lacks them. */
  readonly pricesOfTier: (serviceTier: string) => ListPrices | undefined;
}

/** Limits in money count millionths of a dollar. */
export const UNITS_PER_DOLLAR = 1_000_000;

/** The prices that the extras need. Without them, sound would cost as much as text. */
const NEEDED_PRICES = Object.entries({
  input_audio_tokens: 'input_audio_mtok',
  output_audio_tokens: 'output_audio_mtok',
  web_searches: 'web_searches_kcount',
  storage_searches: 'storage_searches_kcount',
});
/** The prices whose units Sluice counts. A model can have others, such as hours of sound. */
const COUNTED_PRICE = /_mtok$|^(?:requests|web_searches|storage_searches)_kcount$/;
/** Google bills a call of these models as one search, however many queries it has made. */
const ONE_SEARCH_PER_CALL = /^gemini-[12]\./;

/** Clients choose the names of models, so only this many are remembered. */
const MAX_RECENT_MODELS = 100;

let catalog: typeof Catalog | undefined;
/**
 * The models that were found in one second. A search takes as long as forwarding a request. Some
 * prices depend on the time, which the catalog reads from the system. They change at whole seconds.
 */
let recent:
  | { readonly second: number; readonly models: BoundedCache<string, ListedModel> }
  | undefined;

/** Loads the catalog if a limit needs it. Call it before the configuration handles requests. */
export async function loadPriceCatalog({ limits }: Pick<Config, 'limits'>): Promise<void> {
  const isNeeded = limits
    .values()
    .some(({ cost: { llmPrice } }) => llmPrice !== undefined && llmPrice.provider !== 'none');
  if (catalog !== undefined || !isNeeded) return;

  catalog = await import('@pydantic/genai-prices');
}

/** Finds a model with its current prices. Returns `undefined` unless it has a price for tokens. */
export function findListedModel(name: string, provider?: string): ListedModel | undefined {
  const second = Math.floor(systemClock.now() / 1_000);
  if (recent?.second !== second) recent = { second, models: new BoundedCache(MAX_RECENT_MODELS) };

  const key = `${provider} ${name}`;
  const model = recent.models.get(key) ?? searchCatalog(name, provider);
  if (model !== undefined) recent.models.set(key, model);
  return model;
}

function searchCatalog(name: string, provider: string | undefined): ListedModel | undefined {
  for (const providerId of providersToSearch(name, provider)) {
    const options = providerId === undefined ? {} : { providerId };
    const found = lookUp(name, options);
    if (found === null) continue;

    const standard = listPricesOf(found, name, options);
    if (standard === undefined) return undefined;

    const pricesOfTier = (serviceTier: string): ListPrices | undefined => {
      const inTier = { ...options, priceContext: { service_tier: serviceTier } };
      const variant = lookUp(name, inTier);
      // The catalog silently returns the standard prices for a tier that it does not know, that
      // starts at a later date, or that it knows only at the model's maker and not at Azure.
      if (variant === null || isDeepStrictEqual(variant.model_price, found.model_price)) {
        return undefined;
      }
      return listPricesOf(variant, name, inTier);
    };
    return { id: found.model.id, ...standard, pricesOfTier };
  }
  return undefined;
}

/** Returns the units that tokens cost as text. */
export function textUnitsOf(tokens: Tokens, textPrices: PricesAt): number {
  const { input, cacheRead, cacheWrite, cacheWriteLong = 0, output } = tokens;
  const prices = textPrices(inputOf(tokens));
  return (
    input * prices.input +
    cacheRead * prices.cacheRead +
    cacheWrite * prices.cacheWrite +
    cacheWriteLong * prices.cacheWriteLong +
    output * prices.output
  );
}

function loaded(): typeof Catalog {
  assert(catalog !== undefined, 'the price catalog is loaded before the first request');
  return catalog;
}

function lookUp(name: string, options: PriceOptions): PriceCalculation | null {
  return loaded().calcPrice({}, name, options);
}

function listPricesOf(
  { model, model_price: listed }: PriceCalculation,
  name: string,
  options: PriceOptions,
): ListPrices | undefined {
  const input = listed['input_mtok'];
  if (input === undefined) return undefined;

  const textPrices: PricesAt = (inputTokens) => pricesAt(listed, input, inputTokens);
  const isNamedModel = isNamed(model, name);
  const countsAllUnits = Object.keys(listed).every((price) => COUNTED_PRICE.test(price));
  const billOf = (work: Work): Bill | undefined => {
    // The catalog would charge nothing for output that has no price.
    if (work.tokens.output > 0 && !('output_mtok' in listed)) return undefined;

    const { other_tools: otherTools = 0, ...extras } = extrasOf(work, loaded());
    if (ONE_SEARCH_PER_CALL.test(model.id) && 'web_searches' in extras) extras['web_searches'] = 1;

    // Most calls have only text, and the catalog needs much longer for the same sum.
    const isOnlyText = Object.keys(extras).length === 0 && !('requests_kcount' in listed);
    const units = isOnlyText
      ? textUnitsOf(work.tokens, textPrices)
      : catalogUnitsOf(usageOf(work.tokens, extras), name, options);
    if (units === undefined) return undefined;

    const isCovered = otherTools === 0 && countsAllUnits && covers(model, listed, extras);
    return { units, lacksPrice: !isCovered || !isNamedModel || differsOnVertex(model, extras) };
  };
  return { pricesAt: textPrices, billOf };
}

/** The catalog throws if a part is larger than its whole, and servers can report anything. */
function catalogUnitsOf(usage: Extras, name: string, options: PriceOptions): number | undefined {
  try {
    const dollars = loaded().calcPrice(usage, name, options)?.total_price;
    return dollars === undefined ? undefined : dollars * UNITS_PER_DOLLAR;
  } catch {
    return undefined;
  }
}

/** Whether each of the extras that needs a price of its own has one. */
function covers({ id }: ModelInfo, listed: ModelPrice, extras: Extras): boolean {
  // The only output of some image models is an image, so its price is the price of all output.
  const pricesImages = 'output_image_mtok' in listed || id.includes('image');
  if ('output_image_tokens' in extras && !pricesImages) return false;
  return NEEDED_PRICES.every(([unit, price]) => !(unit in extras) || price in listed);
}

/**
 * Since December 2026, the Gemini API bills two names at the prices of newer models, and Vertex AI
 * does not. The catalog has only the prices of the Gemini API.
 */
function differsOnVertex({ id }: ModelInfo, extras: Extras): boolean {
  return id === 'gemini-2.5-pro' || (id === 'gemini-2.5-flash' && 'input_audio_tokens' in extras);
}

type ListedPrice = NonNullable<ModelPrice[string]>;

/**
 * Converts the prices of a model. Dollars per million tokens equal millionths of a dollar per
 * token. A kind of text token without a price costs as much as input.
 */
function pricesAt(listed: ModelPrice, input: ListedPrice, inputTokens: number): TokenPrices {
  const cacheWrite = listed['cache_write_mtok'] ?? input;
  return {
    input: tierPrice(input, inputTokens),
    cacheRead: tierPrice(listed['cache_read_mtok'] ?? input, inputTokens),
    cacheWrite: tierPrice(cacheWrite, inputTokens),
    cacheWriteLong: tierPrice(listed['cache_write_1h_mtok'] ?? cacheWrite, inputTokens),
    output: tierPrice(listed['output_mtok'] ?? input, inputTokens),
  };
}

/** The size of the input selects a tier, whose price applies to all tokens of the request. */
function tierPrice(price: ListedPrice, inputTokens: number): number {
  if (typeof price === 'number') return price;

  const reached = price.tiers.filter(({ start }) => inputTokens > start);
  return reached.sort((a, b) => b.start - a.start)[0]?.price ?? price.base;
}
