/** Turns the keys that an application gives into the texts by which its limits count. */
import { types } from 'node:util';
import { isJsonObject } from '../base/json-object.ts';
import type { Config } from '../config/config.ts';
import { KeyReader } from '../request/keys/key.ts';

/** The text of the key of each limit, by its name. Limits without an entry have no key. */
export type KeyTexts = ReadonlyMap<string, string>;

export class KeyTextReader {
  readonly #readers = new Map<string, KeyReader>();

  constructor(limits: Config['limits']) {
    for (const [name, limit] of limits) {
      this.#readers.set(name, KeyReader.ofLimit(limit));
    }
  }

  /**
   * Returns the texts of a key. The key can come from a client, so it can have any type.
   * @param limits the names of the limits that apply
   * @param optional the names of the limits for which an invalid key counts as no key
   * @throws TypeError if the key is invalid
   */
  read(key: unknown, limits: readonly string[], optional: readonly string[] = []): KeyTexts {
    const texts = new Map<string, string>();
    for (const [name, value] of keysByLimit(key, limits)) {
      const reader = this.#readers.get(name);
      if (reader === undefined) throw new TypeError(`key: no limit is called ${name}`);

      const parts: readonly unknown[] = Array.isArray(value) ? value : [value];
      try {
        texts.set(name, reader.textOf(parts.map((part) => textOfId(part) ?? part)));
      } catch (error) {
        if (!(error instanceof TypeError && optional.includes(name))) throw error;
      }
    }
    return texts;
  }
}

/** Returns the name of each limit with its key. A key for the only limit needs no name. */
function keysByLimit(key: unknown, limits: readonly string[]): readonly [string, unknown][] {
  if (isJsonObject(key) && textOfId(key) === undefined) {
    const entries = Object.entries(key);
    // Other objects, such as a promise or a date, have no entries.
    if (entries.length > 0) return entries;
  } else if (limits.length === 1) {
    return limits.map((name) => [name, key]);
  }
  throw new TypeError(
    'key: must be a string, or an object that maps limit names ' +
      `to keys, such as { '${limits[0]}': key }`,
  );
}

/**
 * Returns the text of an object that stands for an ID, such as an ObjectId of MongoDB, and
 * undefined for other values. Clients cannot send such an object, because JSON has no functions.
 */
function textOfId(value: unknown): string | undefined {
  if (!isJsonObject(value) || typeof value.toString !== 'function') return undefined;
  if (types.isDate(value) || types.isNativeError(value)) return undefined;
  // Different bytes can have the same text in UTF-8.
  if (types.isUint8Array(value)) return Buffer.from(value).toString('hex');

  // All objects without a `toString` of their own would share one counter.
  const text: unknown = value.toString();
  return typeof text === 'string' && !text.startsWith('[object ') ? text : undefined;
}
