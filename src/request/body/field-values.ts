/** Collects all values that a request has for one field of a condition, in bounded memory. */

/** Conditions read this many bytes of a field. Keys read only 1 kB, because counters store them. */
export const MAX_CONDITION_TEXT = 65_536;
/** Bounds the work for one request, because each value is compared in several spellings. */
export const MAX_CONDITION_VALUES = 100;
/** Bounds the work of parsing, because a body of 8 MiB can repeat one value millions of times. */
export const MAX_CONDITION_REPEATS = 10_000;

/** The different values of one field of a body. */
export class FieldValues {
  #texts: Set<string> | undefined = new Set();
  #length = 0;
  #repeats = 0;

  /** Whether every value so far has been read. */
  get isComplete(): boolean {
    return this.#texts !== undefined;
  }

  /** Returns all values, or `undefined` if one of them has not been read. */
  all(): readonly string[] | undefined {
    return this.#texts && [...this.#texts];
  }

  /** Adds a value. `undefined` stands for a value that cannot be read, such as an object. */
  add(text: string | undefined): void {
    if (text === undefined) this.#texts = undefined;
    if (text === undefined || this.#texts === undefined) return;

    if (this.#texts.has(text)) {
      this.#repeats++;
    } else {
      this.#texts.add(text);
      this.#length += text.length;
    }

    const isTooMuch =
      this.#length > MAX_CONDITION_TEXT ||
      this.#texts.size > MAX_CONDITION_VALUES ||
      this.#repeats > MAX_CONDITION_REPEATS;
    if (isTooMuch) this.#texts = undefined;
  }
}
