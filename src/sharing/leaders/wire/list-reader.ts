/** Validates the JSON lists that arrive from peers and data files, while they are read. */
import { WireError } from '../../../core/errors.ts';
import type { Json } from '../types.ts';

/**
 * Reads the values of a list in order. The constructor and all methods throw a `WireError` if the
 * next value is missing or has another type.
 */
export class ListReader {
  readonly #values: readonly Json[];
  #position = 0;

  constructor(list: Json | undefined) {
    if (!Array.isArray(list)) throw new WireError('has a value that is not a list');
    this.#values = list;
  }

  /** Whether any values are left. */
  get hasMore(): boolean {
    return this.#position < this.#values.length;
  }

  /** Whether the next value is a nested list. */
  get isAtList(): boolean {
    return Array.isArray(this.#values[this.#position]);
  }

  /** Whether the next value is a string. */
  get isAtText(): boolean {
    return typeof this.#values[this.#position] === 'string';
  }

  /** Reads a value of any type, which the caller has to validate. */
  value(): Json {
    const value = this.#values[this.#position];
    if (value === undefined) throw new WireError('has a list that is too short');
    this.#position += 1;
    return value;
  }

  /** Reads a string. */
  text(): string {
    const value = this.value();
    if (typeof value !== 'string') throw new WireError(`has ${typeOf(value)} instead of a text`);
    return value;
  }

  /** Reads a boolean. */
  flag(): boolean {
    const value = this.value();
    if (typeof value !== 'boolean') throw new WireError(`has ${typeOf(value)} instead of a flag`);
    return value;
  }

  /** Reads a whole number that is exact in JavaScript. */
  integer(): number {
    const value = this.value();
    if (typeof value === 'number' && Number.isSafeInteger(value)) return value;
    throw new WireError(`has ${typeOf(value)} instead of an integer`);
  }

  /** Reads a whole number that is not negative. */
  count(): number {
    const value = this.integer();
    if (value < 0) throw new WireError(`has ${value} instead of a count`);
    return value;
  }

  /** Reads all values that are left. Each must be a list, which `read` turns into one item. */
  lists<T>(read: (fields: ListReader) => T): T[] {
    const items: T[] = [];
    while (this.hasMore) items.push(read(this.list()));
    return items;
  }

  /** Reads a nested list. */
  list(): ListReader {
    return new ListReader(this.value());
  }
}

/** Describes a value without converting an object to a string, which a sender can make throw. */
function typeOf(value: Json): string {
  return typeof value === 'object' && value !== null ? 'a list or an object' : String(value);
}
