/**
 * Reads the fields that limits need from HTML forms, under every name that servers would accept.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import type { Steps } from '../../base/steps.ts';
import { findByte, STEP_BYTES } from '../../base/steps.ts';
import { foldedName } from '../folded.ts';
import { remembered } from '../remembered.ts';
import { FieldValues, MAX_CONDITION_TEXT } from './field-values.ts';
import { hasTwoReadings, namesOf, urlEncodedText } from './form-text.ts';
import type { JsonField } from './json-fields.ts';
import { MAX_NAMES } from './json-fields.ts';
import { MAX_TEXT } from './json-tokens.ts';

/** Longer names are not decoded. A byte takes up to six characters: `%u0061`. */
export const MAX_ENCODED_BYTES = 6 * MAX_TEXT;

/** The levels of a name such as `a[b][c]` that are compared. No limit reads a deeper field. */
const MAX_NAME_DEPTH = 32;

/** What a form has under one name. Each occurrence has one value, so the two counts are equal. */
type FormField = Pick<JsonField, 'names' | 'values' | 'value'>;

/** The result of {@link readingsOf}. */
type Readings = readonly [whole: string, ...parents: string[]];

/** Collects the fields of a form that limits read, under every name that servers accept. */
export class FormFields {
  /** By folded name. Folding makes `user[name]` and `user.name` equal. */
  readonly #fields = new Map<string, FormField>();
  /** All values of the fields that conditions read, by folded name. */
  readonly #collected = new Map<string, FieldValues>();
  /** The names of the collected fields, as the form spells them. */
  readonly #spellings = new Set<string>();
  /** The length of the longest name in `#fields`. */
  readonly #maxNameLength: number;

  /** @param paths the fields to collect, such as `user.name` */
  constructor(paths: readonly string[]) {
    for (const path of paths) {
      this.#fields.set(foldedName(path), { names: 0, values: 0, value: undefined });
    }
    this.#maxNameLength = Math.max(0, ...Array.from(this.#fields.keys(), ({ length }) => length));
  }

  /** Returns the collection to which {@link add} adds all values at one of the paths. */
  collect(path: string): FieldValues {
    const values = this.#collected.get(foldedName(path)) ?? new FieldValues();
    this.#collected.set(foldedName(path), values);
    return values;
  }

  /** Returns what the form has at one of the paths that the constructor has received. */
  field(path: string): Readonly<FormField> {
    const field = this.#fields.get(foldedName(path));
    if (field === undefined) throw new Error(`the field ${path} was not collected`);
    return field;
  }

  /**
   * Returns whether every server reads a value at this path: the name occurs once, in exactly this
   * spelling. A nested field has no such spelling: Rails reads `a[b]`, and Spring `a.b`.
   */
  isExact(path: string): boolean {
    return this.field(path).names === 1 && this.#spellings.has(path) && !path.includes('.');
  }

  /**
   * Adds a field of the form.
   *
   * @param decode is only called for a wanted field. It returns undefined if the value is too long,
   * or if servers read it differently
   * @param otherName what some servers read in place of `name`. It gets no usable value
   */
  add(name: string, decode: () => string | undefined, otherName = name): void {
    if (otherName === name) {
      this.#addReadings(name, readingsOf(name, this.#maxNameLength), decode);
      return;
    }

    // These readings must be complete, because they are compared with each other.
    const readings = readingsOf(name);
    this.#addReadings(name, readings, decode);
    const others = readingsOf(otherName);
    if (others[0] !== readings[0]) this.#addReadings(otherName, others, () => undefined);
  }

  #addReadings(
    name: string,
    [whole, ...parents]: Readings,
    decode: () => string | undefined,
  ): void {
    // `user[name]=ada` makes `user` an object, which occurs in the form but has no usable value.
    for (const parent of parents) this.#countOccurrence(parent, () => undefined);
    this.#countOccurrence(whole, decode);
    if (this.#fields.has(whole)) this.#spellings.add(name);
  }

  #countOccurrence(name: string, decode: () => string | undefined): void {
    const field = this.#fields.get(name);
    if (field === undefined) return;
    field.names++;
    field.values++;
    const collected = this.#collected.get(name);
    if (field.values > 1 && !collected?.isComplete) return;

    const value = decode();
    collected?.add(value);
    if (field.values === 1 && Buffer.byteLength(value ?? '') <= MAX_TEXT) field.value = value;
  }
}

/**
 * The folded name of a parameter, followed by the objects that servers find in it: `user[name][x]`
 * is also `user` and `user.name`. Express ignores text after a bracket, as in `user[name]x`.
 *
 * @param maxLength the caller wants no longer name. Folding is expensive, so it stops above this
 * length, and the first reading is then only a prefix that is itself too long
 */
export function readingsOf(name: string, maxLength = Number.POSITIVE_INFINITY): Readings {
  if (!/[[\]]/.test(name)) return [foldedName(name)];

  const [beforeZero = ''] = name.split('\0', 1);
  const parents: string[] = [];
  let whole = '';
  for (const written of beforeZero.split(/[[\]]+/, MAX_NAME_DEPTH)) {
    const piece = foldedName(written);
    if (piece !== '' && whole !== '') parents.push(whole);
    whole += piece;
    if (whole.length > maxLength) break;
  }
  return [whole, ...parents];
}

/**
 * Matches the beginning of a body that is not a form. Some applications parse JSON or XML whatever
 * Content-Type says, also after a comment, after a byte order mark, or in UTF-16. The alternatives:
 *
 * 1. The first visible character starts JSON, XML or a comment, or is not UTF-8 (U+FFFD).
 * 2. The first or second character is a zero byte, as in UTF-16.
 * 3. The first character after white space is a control character.
 */
const OTHER_FORMAT = /^\s*["'{[</#\ufffd]|^.?\0|^\s*[^\s -\uffff]/s;
const SEPARATOR = /[&;]/;
const SEMICOLON = ';'.charCodeAt(0);

/**
 * Reads a body of the type `application/x-www-form-urlencoded`.
 *
 * @returns false if the body has another format, too many fields, or a name that is too long
 */
export function* readUrlEncoded(content: Buffer, fields: FormFields): Steps<boolean> {
  if (OTHER_FORMAT.test(content.toString('utf8', 0, MAX_ENCODED_BYTES))) return false;

  const isUtf8Form = isUtf8(content);
  let start = 0;
  for (let count = 0; count < MAX_NAMES; count++) {
    const end = yield* findByte(content, SEPARATOR, start);
    const parameter = content.subarray(start, end);
    const equals = parameter.subarray(0, MAX_ENCODED_BYTES).indexOf('=');
    const nameBytes = equals === -1 ? parameter.length : equals;
    if (nameBytes >= MAX_ENCODED_BYTES) return false;

    const names = namesOf(parameter.subarray(0, nameBytes), urlEncodedText);
    if (names.some((name) => name.length > MAX_TEXT)) return false;

    // Some servers separate parameters at `;`, and others read it as a part of the value.
    const hasClearBounds = content[start - 1] !== SEMICOLON && content[end] !== SEMICOLON;
    const value = parameter.subarray(nameBytes + 1);
    const isReadable = hasClearBounds && value.length <= MAX_CONDITION_TEXT;
    const decode = () =>
      isReadable && (isUtf8Form || !hasTwoReadings(value)) ? urlEncodedText(value) : undefined;
    for (const name of names) fields.add(name, decode);

    if (end === content.length) return true;
    start = end + 1;
    yield;
  }
  return false;
}

/** A value up to the next `&` in the same string of JSON, or the beginning of a long value. */
const HIDDEN_VALUE = `[^&"]{0,${MAX_TEXT}}(?=&)|[^&"]{${MAX_TEXT}}`;

/** Matches the parameters with a name, in which each byte may be percent-encoded. */
const parameterPattern = remembered((name) => {
  const hexBytes = Array.from(Buffer.from(name), (byte) => byte.toString(16).padStart(2, '0'));
  const spellings = hexBytes.map((hex) => `(?:\\x${hex}|%${hex})`).join('');
  return new RegExp(`&${spellings}=(${HIDDEN_VALUE})`, 'gi');
});

/**
 * Finds the values that a field of a JSON body has if the body is read as a form, as Bottle does
 * whatever Content-Type says: `{"user":"decoy","x":"&user=ada&"}`.
 *
 * @returns undefined if there are too many values, or if a value is too long
 */
export function* findValuesAsForm(content: Buffer, path: string): Steps<string[] | undefined> {
  // A step also reads the beginning of the next step, because a parameter may lie in both.
  const windowBytes = STEP_BYTES + MAX_ENCODED_BYTES;
  const values: string[] = [];
  for (let at = 0; at < content.length; at += STEP_BYTES) {
    const window = content.subarray(at, at + windowBytes);
    // Most JSON has few ampersands, and searching bytes is much faster than matching a string.
    const first = window.indexOf('&');
    const text = first === -1 ? '' : window.toString('latin1', first);
    for (const [, found = ''] of text.matchAll(parameterPattern(path))) {
      if (found.length === MAX_TEXT || values.length === MAX_NAMES) return undefined;
      values.push(urlEncodedText(Buffer.from(found, 'latin1')));
      yield;
    }
    yield;
  }
  return values;
}
