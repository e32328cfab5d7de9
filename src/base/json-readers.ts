/**
 * Validates the JSON that arrives from other instances. A reader returns a value with its type, or
 * throws a `WireError`, and the readers of small values combine into the reader of a message:
 *
 * ```ts
 * const term = object({ number: count, leader: text, backup: optional(text) });
 * const { leader } = term(parseJson(payload));
 * ```
 *
 * Unknown fields are dropped, so that a newer version can add some during a rolling upgrade.
 * TypeBox, which validates the admin API, is not used here: the library and every worker would have
 * to load its 360 KB.
 */
import { asBuffer } from './as-buffer.ts';
import { WireError } from './errors.ts';

/** A value that `JSON.parse` can return. */
export type Json =
  null | boolean | number | string | readonly Json[] | { readonly [name: string]: Json };

/** Returns a received value with its type, or throws a `WireError` if it has another type. */
export type Read<T> = (value: unknown) => T;

/**
 * Parses a text, or its bytes in UTF-8.
 *
 * @throws WireError if it is not JSON
 */
export function parseJson(sent: string | Uint8Array): Json {
  const source = typeof sent === 'string' ? sent : asBuffer(sent);
  try {
    return JSON.parse(source.toString());
  } catch {
    throw new WireError('is not valid JSON');
  }
}

/** Reads a string. */
export function text(value: unknown): string {
  if (typeof value === 'string') return value;
  throw new WireError('has a value that is not a string');
}

/** Reads `true` or `false`. */
export function boolean(value: unknown): boolean {
  if (typeof value === 'boolean') return value;
  throw new WireError('has a value that is not a boolean');
}

/** Reads a whole number that is exact in JavaScript. */
export function safeInteger(value: unknown): number {
  if (typeof value === 'number' && Number.isSafeInteger(value)) return value;
  throw new WireError('has a value that is not an integer');
}

/** Reads a whole number that is not negative. */
export function count(value: unknown): number {
  const number = safeInteger(value);
  if (number >= 0) return number;
  throw new WireError('has a negative count');
}

/** Reads a number from 0 to `Number.MAX_SAFE_INTEGER`, which may have a fraction. */
export function amount(value: unknown): number {
  if (typeof value === 'number' && value >= 0 && value <= Number.MAX_SAFE_INTEGER) return value;
  throw new WireError('has a value that is not an amount');
}

/** Reads any value, which the caller has to validate. */
export function anything(value: unknown): unknown {
  return value;
}

/** Reads a list, whose elements the caller has to validate. */
export function listOf(value: unknown): readonly Json[] {
  if (Array.isArray(value)) return value;
  throw new WireError('has a value that is not a list');
}

/** Returns a reader for one of the given names. */
export function oneOf<const Name extends string>(...names: readonly Name[]): Read<Name> {
  return (value) => {
    const name = names.find((each) => each === value);
    if (name === undefined) throw new WireError(`has a value that is not ${names.join(' or ')}`);
    return name;
  };
}

/** Returns a reader for a value that may be absent. */
export function optional<T>(read: Read<T>): Read<T | undefined> {
  return (value) => (value === undefined ? undefined : read(value));
}

/** Returns a reader that turns an invalid value into `undefined`, instead of throwing. */
export function lenient<T>(read: Read<T>): Read<T | undefined> {
  return (value) => {
    try {
      return read(value);
    } catch (error) {
      if (error instanceof WireError) return undefined;
      throw error;
    }
  };
}

/** Returns a reader that also requires a condition. `problem` is the message of its error. */
export function where<T>(read: Read<T>, isValid: (value: T) => boolean, problem: string): Read<T> {
  return (value) => {
    const result = read(value);
    if (!isValid(result)) throw new WireError(problem);
    return result;
  };
}

/** Returns a reader for a list whose elements have one type. */
export function array<T>(read: Read<T>, maxLength = Infinity): Read<readonly T[]> {
  return (value) => {
    const elements = listOf(value);
    if (elements.length > maxLength) throw new WireError('has a list that is too long');
    return elements.map((element) => read(element));
  };
}

/**
 * Returns a reader for a list, from the reader of each position. Further elements are dropped, and
 * the reader of a missing element gets `undefined`.
 */
export function tuple<T extends readonly unknown[]>(
  ...readers: { readonly [Position in keyof T]: Read<T[Position]> }
): Read<T>;
export function tuple(...readers: readonly Read<unknown>[]): Read<readonly unknown[]> {
  return (value) => {
    const elements = listOf(value);
    return readers.map((read, position) => read(elements[position]));
  };
}

/** Returns a reader for an object. Its result has the fields in the order of `readers`. */
export function object<T>(readers: { readonly [Name in keyof T]: Read<T[Name]> }): Read<T> {
  return (value) => {
    const result: Partial<T> = {};
    for (const name in readers) result[name] = readers[name](fieldOf(value, name));
    return result as T;
  };
}

/** Returns a reader for objects whose field `result` says which other fields they have. */
export function variants<T extends { readonly result: string }>(
  readers: Readonly<Record<T['result'], Read<T>>>,
): Read<T> {
  const readResult = oneOf<T['result']>(...Object.keys(readers));
  return (value) => readers[readResult(fieldOf(value, 'result'))](value);
}

function fieldOf(value: unknown, name: string): unknown {
  if (typeof value === 'object' && value !== null) return Reflect.get(value, name);
  throw new WireError('has a value that is not an object');
}
