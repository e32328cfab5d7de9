/**
 * The list prices of LLM providers, from the data that ships with `@pydantic/genai-prices`. The
 * package is only loaded if a limit counts money. It never downloads prices, because nothing calls
 * its `updatePrices`.
 *
 * Results are not cached: clients choose the names, and some prices depend on the time of day.
 */
import assert from 'node:assert/strict';
import type { calcPrice, ModelPrice } from '@pydantic/genai-prices';
import type { Config } from '../../config/config.ts';

/** The units that one token of each kind costs. */
export interface TokenPrices {
  readonly input: number;
  readonly cacheRead: number;
  readonly cacheWrite: number;
  readonly cacheWriteLong: number;
  readonly output: number;
}

/** A model of the catalog. */
export interface ListedModel {
  /** The name that all versions and aliases with these prices share, such as `gpt-4o`. */
  readonly id: string;
  /** Returns the millionths of a dollar per token, for a request with this many input tokens. */
  readonly pricesAt: (inputTokens: number) => TokenPrices;
}

/**
 * The providers to search if none is configured. With `undefined`, the catalog infers the maker of
 * the model from its name. That fails for embeddings, and for the names of Bedrock. These come
 * before Google, whose catalog would match them with the prices of Vertex AI.
 */
const DEFAULT_PROVIDERS = [undefined, 'openai', 'aws', 'google'];
/** The provider whose names have the form `maker/model`. */
const ROUTER = 'openrouter';

let calculate: typeof calcPrice | undefined;

/** Loads the catalog if a limit needs it. Call it before the configuration handles requests. */
export async function loadPriceCatalog({ limits }: Pick<Config, 'limits'>): Promise<void> {
  const isNeeded = limits.values().some(({ cost }) => cost.llmPrice !== undefined);
  if (calculate !== undefined || !isNeeded) return;

  calculate = (await import('@pydantic/genai-prices')).calcPrice;
}

/** Finds a model with its current prices. Returns `undefined` unless it has a price for tokens. */
export function findListedModel(name: string, provider?: string): ListedModel | undefined {
  assert(calculate !== undefined, 'the price catalog is loaded before the first request');

  for (const providerId of providersToSearch(name, provider)) {
    const found = calculate({}, name, providerId === undefined ? {} : { providerId });
    if (found === null) continue;

    const { model, model_price: listed } = found;
    const input = listed['input_mtok'];
    if (input === undefined) return undefined;
    return { id: model.id, pricesAt: (inputTokens) => pricesAt(listed, input, inputTokens) };
  }
  return undefined;
}

function providersToSearch(name: string, provider?: string): readonly (string | undefined)[] {
  if (provider !== undefined) return [provider];
  return name.includes('/') ? [...DEFAULT_PROVIDERS, ROUTER] : DEFAULT_PROVIDERS;
}

type ListedPrice = NonNullable<ModelPrice[string]>;

/**
 * Converts the prices of a model. Dollars per million tokens equal millionths of a dollar per
 * token. A kind of token without a price costs as much as input.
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
