/** Caches a function of texts that clients choose, in bounded memory. */

/** A result is evicted if it is not used while this many others are added. */
const GENERATION_SIZE = 4_096;
/** Results for longer texts would occupy too much memory. */
const MAX_TEXT_LENGTH = 256;

/**
 * Returns `compute` with a cache of recent results. Finding a result takes a tenth of the time of
 * hashing a credential.
 *
 * The cache has two generations like `BoundedCache`, but stores a copy of each text, also when an
 * old entry becomes young again. A slice of a request header would keep all of it in memory.
 */
export function remembered<T extends object | string>(
  compute: (text: string) => T,
): (text: string) => T {
  let young = new Map<string, T>();
  let old = new Map<string, T>();

  return (text) => {
    const known = young.get(text);
    if (known !== undefined) return known;

    const result = old.get(text) ?? compute(text);
    // The copy below would replace unpaired surrogates.
    if (text.length > MAX_TEXT_LENGTH || !text.isWellFormed()) return result;

    if (young.size >= GENERATION_SIZE) {
      old = young;
      young = new Map();
    }
    young.set(Buffer.from(text).toString(), result);
    return result;
  };
}
