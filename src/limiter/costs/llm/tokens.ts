/** The tokens of a call to an LLM API, by the kinds that have different prices. */

/** Numbers of tokens. No token is counted in two of the fields. */
export interface Tokens {
  /** Input that was neither read from the cache nor written to it. */
  readonly input: number;
  readonly cacheRead: number;
  readonly cacheWrite: number;
  /** Input that was written to a cache which lasts for an hour instead of minutes. */
  readonly cacheWriteLong?: number;
  /** Everything that the model has generated, including hidden reasoning. */
  readonly output: number;
}

/** The tokens of a call that has used none. */
export const NO_TOKENS: Tokens = { input: 0, cacheRead: 0, cacheWrite: 0, output: 0 };

/**
 * What has a price of its own in money, but no weight in tokens. The names are the units of the
 * price catalog, such as `web_searches`, or `input_audio_tokens` for the input that is sound.
 */
export type Extras = Readonly<Record<string, number>>;

/** An extractor of the price catalog: the provider, and the flavor of its API. */
export type Extractor = readonly [provider: string, flavor: string];

/** The work of one model for a call. Advisors, fallbacks and tools add work of other models. */
export interface Work {
  /** It is undefined for the model that the response names, or else the request. */
  readonly model?: string | undefined;
  /**
   * The models that the client has offered instead of `model`, of which the most expensive one is
   * charged. An entry that is undefined or has no price stands for `model`.
   */
  readonly candidates?: readonly (string | undefined)[];
  readonly tokens: Tokens;
  readonly extras?: Extras;
  /** The usage as the response has it, and the extractors that can find more extras in it. */
  readonly source?: { readonly usage: object; readonly extractors: readonly Extractor[] };
  /** Whether the response leaves open that the provider bills this work as it is described. */
  readonly isAssumed?: boolean;
}

/** Returns all input tokens, cached or not. */
export function inputOf({ input, cacheRead, cacheWrite, cacheWriteLong = 0 }: Tokens): number {
  return input + cacheRead + cacheWrite + cacheWriteLong;
}
