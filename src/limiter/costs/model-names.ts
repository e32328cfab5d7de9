/** Matches the name of a model with the providers and the models of the price catalog. */
import type { MatchLogic, ModelInfo } from '@pydantic/genai-prices';

/**
 * The providers to search if none is configured. With `undefined`, the catalog infers the maker of
 * the model from its name. That fails for embeddings, and for the names of Bedrock. These come
 * before Google, whose catalog would match them with the prices of Vertex AI.
 */
const DEFAULT_PROVIDERS = [undefined, 'openai', 'aws', 'google'];
/** The provider whose names have the form `maker/model`. */
const ROUTER = 'openrouter';
/** The parts of a name that give only the version of a model, such as a date or `-v1:0`. */
const VERSION = /[-@](?:latest|preview|exp|v\d+(?::\d+)?|\d{2,})(?=$|[-@:])|[-@]$/g;

/** Returns the providers whose catalogs may have a model, in the order of the search. */
export function providersToSearch(
  name: string,
  provider?: string,
): readonly (string | undefined)[] {
  if (provider !== undefined) return [provider];
  return name.includes('/') ? [...DEFAULT_PROVIDERS, ROUTER] : DEFAULT_PROVIDERS;
}

/**
 * Whether a name stands for a model, or for a version of it. The catalog also matches names that
 * merely contain a listed name, such as a future `-lite` variant with other prices.
 */
export function isNamed({ id, match }: ModelInfo, name: string): boolean {
  if (name === id) return true;
  // The name of a fine-tuned model ends with parts that its owner has chosen.
  if (/^ft:|\.ft-/.test(name)) return true;

  const plain = name.replace(VERSION, '');
  return [id, ...namesIn(match)].some((listed) =>
    plain.endsWith(listed.toLowerCase().replace(VERSION, '')),
  );
}

function namesIn(match: MatchLogic): string[] {
  if ('or' in match) return match.or.flatMap(namesIn);
  if ('and' in match) return match.and.flatMap(namesIn);
  return 'regex' in match ? [] : Object.values(match);
}
