/** Validates the JSON objects that arrive from peers. Unknown fields are ignored. */
import { WireError } from './errors.ts';
import { listOf } from '../sharing/leaders/wire/peer-link.ts';

/** Returns a received value with its type, or throws a `WireError` if it has another type. */
export type Read<T> = (value: unknown) => T;

/** Reads a string. */
export function text(value: unknown): string {
  if (typeof value !== 'string') throw new WireError('has a field that is not a text');
  return value;
}

/** Reads a boolean. */
export function flag(value: unknown): boolean {
  if (typeof value !== 'boolean') throw new WireError('has a field that is not a flag');
  return value;
}

/** Reads a whole number that is not negative. */
export function count(value: unknown): number {
  if (typeof value === 'number' && Number.isSafeInteger(value) && value >= 0) return value;
  throw new WireError('has a field that is not a count');
}

/** Returns a reader for one of the given names. */
export function oneOf<const Name extends string>(...names: readonly Name[]): Read<Name> {
  return (value) => {
    const name = names.find((each) => each === value);
    if (name === undefined) throw new WireError(`has a field that is not ${names.join(' or ')}`);
    return name;
  };
}

/** Returns a reader for a field that may be absent. */
export function optional<T>(read: Read<T>): Read<T | undefined> {
  return (value) => (value === undefined ? undefined : read(value));
}

/** Returns a reader for a list whose items have one type. */
export function list<T>(read: Read<T>): Read<readonly T[]> {
  return (value) => listOf(value).map((item) => read(item));
}

/** Returns a reader for an object, from the reader of each field. */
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
  if (typeof value !== 'object' || value === null) throw new WireError('expected an object');
  return Reflect.get(value, name);
}
