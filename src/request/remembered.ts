/** Caches a function of texts that clients choose, in bounded memory. */
import { BoundedCache } from '../core/bounded-cache.ts';
import { detached } from '../core/text/detached.ts';

/** A result is evicted if it is not used while half as many others are added. */
const MAX_RESULTS = 8_192;
/** Results for longer texts would occupy too much memory. */
const MAX_TEXT_LENGTH = 256;

/**
 * Returns `compute` with a cache of recent results. Finding a result takes a tenth of the time of
 * hashing a credential.
 */
export function remembered<T extends object | string>(
  compute: (text: string) => T,
): (text: string) => T {
  const cache = new BoundedCache<string, T>(MAX_RESULTS);

  return (text) => {
    const known = cache.get(text);
    if (known !== undefined) return known;

    const result = compute(text);
    // The text may be a slice of a request header, which would keep all of it in memory.
    if (text.length <= MAX_TEXT_LENGTH) cache.set(detached(text), result);
    return result;
  };
}

/**
 * Returns `compute` with a cache of its latest result, so that the limits of one request share it.
 * The result for a hostile request takes megabytes, so it must not stay with requests in flight.
 */
export function rememberedLast<Input, Result>(
  compute: (input: Input) => Result,
): (input: Input) => Result {
  let last: { readonly input: Input; readonly result: Result } | undefined;

  return (input) => {
    if (last === undefined || last.input !== input) last = { input, result: compute(input) };
    return last.result;
  };
}
