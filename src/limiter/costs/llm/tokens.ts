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
