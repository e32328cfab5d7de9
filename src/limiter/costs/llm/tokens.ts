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

/** What a call has used that has a price of its own in money, but no weight in tokens. */
export interface Extras {
  /** The part of all input tokens, cached or not, that is sound. */
  readonly audioInput: number;
  /** The part of the output tokens that is sound. */
  readonly audioOutput: number;
  readonly webSearches: number;
}

/** The extras of a call that has only text. */
export const NO_EXTRAS: Extras = { audioInput: 0, audioOutput: 0, webSearches: 0 };
