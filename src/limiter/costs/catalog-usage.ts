/** Converts the work of a call into the usage that the price catalog takes. */
import assert from 'node:assert/strict';
import type * as Catalog from '@pydantic/genai-prices';
import type { Extractor, Extras, Tokens, Work } from './llm/tokens.ts';
import { inputOf } from './llm/tokens.ts';
import { countsIn } from './llm/usage-object.ts';

/** The path of a count that only an extractor reads. {@link Tokens} has the cached tokens. */
const DETAIL = /details\.(?!cached_tokens$)/i;

/** Returns the extras of some work, with those that the catalog extracts from its usage. */
export function extrasOf(
  { extras, source }: Work,
  catalog: typeof Catalog,
): Record<string, number> {
  const all = { ...extras };
  // Extractors are slow if they fail, and the usage of most calls has no details for them.
  if (source === undefined || !countsIn(source.usage).some(([path]) => DETAIL.test(path))) {
    return all;
  }
  for (const extractor of source.extractors) {
    for (const [unit, count = 0] of Object.entries(extract(source.usage, extractor, catalog))) {
      if (count > 0) all[unit] = count;
    }
  }
  return all;
}

/** Runs an extractor of the catalog. It finds nothing if the usage lacks a field that it needs. */
function extract(
  usage: object,
  [providerId, flavor]: Extractor,
  catalog: typeof Catalog,
): Catalog.Usage {
  const provider = catalog.findProvider({ providerId });
  assert(provider !== undefined, `the price catalog has the provider ${providerId}`);
  try {
    const response = { usage, usageMetadata: usage, response: { usage } };
    return catalog.extractUsage(provider, response, flavor).usage;
  } catch {
    return {};
  }
}

/** Returns the counts as the catalog takes them: each count includes its more specific counts. */
export function usageOf(tokens: Tokens, extras: Extras): Extras {
  const { cacheRead, cacheWrite, cacheWriteLong = 0, output } = tokens;
  const usage: Record<string, number> = {
    cache_write_1h_tokens: cacheWriteLong,
    ...extras,
    input_tokens: inputOf(tokens),
    cache_read_tokens: cacheRead,
    cache_write_tokens: cacheWrite + cacheWriteLong,
    output_tokens: output,
  };
  // If a response does not say how much of a medium was cached, it is as little as fits.
  for (const medium of ['audio', 'image', 'video']) {
    const count = extras[`input_${medium}_tokens`] ?? 0;
    if (count > 0) usage[`cache_${medium}_read_tokens`] ??= Math.max(0, count - tokens.input);
  }
  return usage;
}
