/**
 * Reads single fields from JSON without parsing all of it: keys and costs from request bodies, and
 * usage from responses. It also counts how often a name occurs, which `JSON.parse` would hide.
 */
import type { Buffer } from 'node:buffer';
import { FieldValues, MAX_CONDITION_TEXT } from './field-values.ts';
import { nameOf } from './json-names.ts';
import type { WantedField } from './json-paths.ts';
import { JsonPaths, namesInPath } from './json-paths.ts';
import type { JsonSigns } from './json-signs.ts';
import type { Scalar, TokenKind } from './json-tokens.ts';
import { JsonTokens, MAX_TEXT, parseToken } from './json-tokens.ts';
import { WatchedValue } from './watched-value.ts';

/**
 * A single object with more names where fields are wanted is invalid, because comparing them takes
 * time. Responses have no such bound, because a client could hide their usage behind many answers.
 */
export const MAX_NAMES = 1_000;
const QUOTES = '""'.length;
const MAX_CONDITION_TOKEN = MAX_CONDITION_TEXT + QUOTES;
const NUMBER_START = '0123456789-';
const MAX_DEPTH = 1_000;
/** Responses repeat parts of their request further down, which must not hide their usage. */
const MAX_RESPONSE_DEPTH = 2 * MAX_DEPTH;

/** What a JSON text has at one path. Elements of arrays are at the path of the array. */
export interface JsonField {
  /** How often the name occurs, in any spelling. Servers disagree about which one counts. */
  names: number;
  /** Number of strings, numbers, `true`, `false`, `null` and objects. */
  values: number;
  /** Number of arrays, including those in arrays. */
  arrays: number;
  /** How many of the values are numbers. */
  numbers: number;
  /** The bytes between the quotes of all strings, however long they are. */
  textBytes: number;
  /** The first value. It is undefined if that is an object, or a text that is too long. */
  value: Scalar | undefined;
  /** The first value as it is written, if it is an integer that `value` may have rounded. */
  digits: string | undefined;
}

/** The bytes of a string, or of a member from its name to its value, as offsets in the text. */
export interface Span {
  readonly start: number;
  /** The offset after the last byte. */
  readonly end: number;
}

/** What the text has at a wanted field. */
class Place implements JsonField {
  names = 0;
  values = 0;
  arrays = 0;
  numbers = 0;
  textBytes = 0;
  readonly wanted: WantedField;
  /** All values, if {@link JsonFields.collect} has asked for them. */
  readonly collected: FieldValues | undefined;
  /** The name as the text has last spelled it. */
  spelling: string | undefined = undefined;
  /** The offsets of the last member with this name. */
  start = 0;
  end = 0;
  /** The first value as it is written, unless that is an object, or a text that is too long. */
  token: string | undefined = undefined;
  #value: Scalar | undefined = undefined;

  constructor(wanted: WantedField, collected?: FieldValues) {
    this.wanted = wanted;
    this.collected = collected;
  }

  /** It is parsed on demand, because only the length of most texts in a response matters. */
  get value(): Scalar | undefined {
    if (this.#value === undefined && this.token !== undefined) this.#value = parseToken(this.token);
    return this.#value;
  }

  get digits(): string | undefined {
    return this.token && unsafeDigitsOf(this.token, this.value);
  }
}

const NONE: JsonField = new Place(new JsonPaths([]).root);

/** Receives a value as JSON without white space, or `undefined` if the value is too long. */
type Watcher = (path: string, json: string | undefined) => void;

/** An object or array that has begun. Without a place, it contains no wanted field. */
interface Container {
  readonly end: '}' | ']' | 'nothing';
  readonly place: Place | undefined;
  readonly signs: JsonSigns | undefined;
  /** The number of open containers, including this container. */
  readonly depth: number;
  readonly outer: Container | undefined;
}

/** Stands for the text around the outermost object. */
const OUTSIDE: Container = {
  end: 'nothing',
  place: undefined,
  signs: undefined,
  depth: 0,
  outer: undefined,
};

/**
 * Finds fields of a JSON object that arrives in chunks, in constant memory. Names match in any
 * spelling that servers could accept. Of the syntax, it checks only what could change the result.
 */
export class JsonFields {
  readonly #paths: JsonPaths;
  readonly #root: Place;
  /** The wanted fields that the current object has named so far, by their index. */
  readonly #places: (Place | undefined)[];
  /** The same fields as a list, because an event has few of the hundreds that are wanted. */
  #named: Place[] = [];
  #collected: Map<WantedField | undefined, FieldValues> | undefined = undefined;
  readonly #onObject: (() => void) | undefined;
  #watcher: Watcher | undefined = undefined;
  /** The watched value that has begun. */
  #watched: WatchedValue | undefined = undefined;
  /** What comes next, or the result. */
  state: 'start' | 'value' | 'name' | 'separator' | 'complete' | 'invalid' = 'start';
  /** The innermost open object or array. */
  #container = OUTSIDE;
  /** Where the next value belongs. It is undefined if no wanted field lies there. */
  #place: Place | undefined;
  /** The signs that the next value can be or contain. */
  #signs: JsonSigns | undefined = undefined;
  /** Whether the text has one of the signs that {@link lookFor} has received. */
  hasSign = false;
  /** The number of names that were compared with the wanted ones. */
  #compared = 0;
  readonly #tokens = new JsonTokens();
  /** What {@link listStrings} has asked for. */
  #longStrings: { readonly minBytes: number; readonly spans: Span[] } | undefined = undefined;

  /**
   * Creates a reader for one JSON object, or for several if `onObject` is given.
   *
   * @param onObject is called to read the fields after each object. Other text may lie between the
   *   objects, as in server-sent events.
   */
  constructor(paths: JsonPaths, onObject?: () => void) {
    this.#paths = paths;
    this.#onObject = onObject;
    this.#places = new Array(paths.size);
    this.#root = new Place(paths.root);
    this.#place = this.#root;
  }

  /** Makes the reader set {@link hasSign} if it finds a sign. Call it before the first write. */
  lookFor(signs: JsonSigns): void {
    this.#signs = signs;
  }

  /** Returns the collection to which later writes add all values at one of the wanted paths. */
  collect(path: string): FieldValues {
    const wanted = this.#paths.at(path);
    this.#collected ??= new Map();
    const values = this.#collected.get(wanted) ?? new FieldValues();
    this.#collected.set(wanted, values);
    return values;
  }

  /**
   * Returns the list to which later writes add the content of each string, at any place, that has
   * more than `minBytes` between its quotes.
   */
  listStrings(minBytes: number): readonly Span[] {
    this.#longStrings = { minBytes, spans: [] };
    return this.#longStrings.spans;
  }

  /**
   * Passes each later value at one of the watched paths to `watcher`, including whole objects. A
   * value inside another watched value is not passed separately. Strings that are longer than
   * {@link MAX_TEXT} are passed as empty strings.
   */
  watch(watcher: Watcher): void {
    this.#watcher = watcher;
  }

  /** Returns what was found at one of the wanted paths. */
  field(path: string): Readonly<JsonField> {
    return this.#placeOf(this.#paths.at(path)) ?? NONE;
  }

  /** Returns where the last member at one of the wanted paths lies, if the text has one. */
  spanOf(path: string): Span | undefined {
    const place = this.#placeOf(this.#paths.at(path));
    return place && { start: place.start, end: place.end };
  }

  /**
   * Returns the fields that the text has at some wanted paths, in the order of the paths. This is
   * much faster than asking for each field, if `paths` is always the same array.
   */
  fieldsAt(paths: readonly string[]): Readonly<JsonField>[] {
    const found: Place[] = [];
    for (const index of this.#paths.indexesOf(paths)) {
      const place = this.#places[index];
      if (place !== undefined) found.push(place);
    }
    return found;
  }

  /** Like {@link fieldsAt}, but returns the positions in `paths` at which the text has a field. */
  positionsOf(paths: readonly string[]): number[] {
    const indexes = this.#paths.indexesOf(paths);
    const found: number[] = [];
    for (let position = 0; position < indexes.length; position++) {
      if (this.#places[indexes[position] as number] !== undefined) found.push(position);
    }
    return found;
  }

  #placeOf(wanted: WantedField | undefined): Place | undefined {
    return wanted === undefined ? undefined : this.#places[wanted.index];
  }

  /** Returns the value at a path if {@link isExact} holds for it, and `undefined` otherwise. */
  exactValue(path: string): Scalar | undefined {
    return this.isExact(path) ? this.field(path).value : undefined;
  }

  /**
   * Returns whether every server reads a value at this path: each name on the way occurs once, in
   * exactly this spelling, and not with an array.
   */
  isExact(path: string): boolean {
    let place = this.#root;
    for (const { spelling, folded } of namesInPath(path)) {
      const member = this.#placeOf(place.wanted.members.get(folded));
      if (member?.names !== 1 || member.spelling !== spelling || member.arrays > 0) return false;
      place = member;
    }
    return true;
  }

  /**
   * Reads the next part of the text.
   *
   * @param chunk at most what one read of a socket returns, because it is read without a pause
   */
  write(chunk: Buffer): void {
    for (let at = 0; at < chunk.length; at = this.#tokens.pieceEnd) this.#readPiece(chunk, at);
  }

  #readPiece(chunk: Buffer, start: number): void {
    const tokens = this.#tokens;
    tokens.begin(chunk, start);
    for (let kind = tokens.next(); kind !== undefined; kind = tokens.next()) this.#read(kind);
    this.#watched?.flush(tokens);

    const maxLength = this.#place?.collected?.isComplete ? MAX_CONDITION_TOKEN : MAX_TEXT;
    const endsInToken = tokens.keepRest(maxLength);
    // No string or literal may stand before or after a single object.
    if (endsInToken && this.#container === OUTSIDE) this.#rejectToken();
  }

  #read(kind: TokenKind): void {
    const { state } = this;
    if (state === 'invalid') return;

    if (this.#watcher !== undefined) this.#copyIfWatched(kind, this.#watcher);
    if (kind === 'string') this.#listIfLong();

    const parent = this.#container;
    if (kind === parent.end) this.#close();
    else if (state === 'separator') this.#readSeparator(kind, parent);
    else if (state === 'value') this.#readValue(kind);
    else if (state === 'name') this.#readName(kind, parent.place, parent.signs);
    else if (state === 'start') this.#readStart(kind);
    else this.state = 'invalid';
  }

  #listIfLong(): void {
    if (this.#longStrings === undefined) return;

    const bytes = this.#tokens.bytes - QUOTES;
    if (bytes <= this.#longStrings.minBytes) return;
    const end = this.#tokens.endOffset - '"'.length;
    this.#longStrings.spans.push({ start: end - bytes, end });
  }

  /** Adds a token to the watched value to which it belongs, and passes a complete value on. */
  #copyIfWatched(kind: TokenKind, watcher: Watcher): void {
    const { depth } = this.#container;
    if (this.#watched === undefined) {
      const path = this.#place?.wanted.watchedPath;
      if (path === undefined || this.state !== 'value' || kind === '[' || kind === ']') return;
      this.#watched = new WatchedValue(path, depth);
    }

    const watched = this.#watched;
    watched.add(this.#tokens);
    const isLast =
      depth === watched.depth ? kind !== '{' : kind === '}' && depth === watched.depth + 1;
    if (!isLast) return;

    this.#watched = undefined;
    watcher(watched.path, watched.finish(this.#tokens));
  }

  /** Expects an object. If there may be several objects, the text between them is skipped. */
  #readStart(kind: TokenKind): void {
    if (kind === '{') this.#readValue(kind);
    else this.#rejectToken();
  }

  #readSeparator(kind: TokenKind, parent: Container): void {
    if (kind !== ',') {
      this.state = kind === ':' ? 'value' : 'invalid';
      return;
    }

    this.#place = parent.place;
    this.#signs = parent.signs;
    this.state = parent.end === '}' ? 'name' : 'value';
    // Embeddings are megabytes of numbers.
    if (this.state === 'value' && !this.#needsValue()) this.#tokens.skipLiterals();
  }

  /** Whether the next value matters if it is a string or a literal. */
  #needsValue(): boolean {
    return this.#place !== undefined || this.#watched !== undefined || !!this.#signs?.canMatch;
  }

  #readValue(kind: TokenKind): void {
    if (this.#signs?.canMatch && this.#signs.matches(this.#tokens.text)) this.hasSign = true;

    const place = this.#place;
    if (kind === '{') {
      if (place !== undefined) place.values++;
      place?.collected?.add(undefined);
      this.#enter('}', 'name');
    } else if (kind === '[') {
      if (place !== undefined) place.arrays++;
      this.#enter(']', 'value');
    } else {
      this.state = kind === 'string' || kind === 'literal' ? 'separator' : 'invalid';
      if (place !== undefined) this.#readScalar(kind, place);
    }
  }

  /** Counts a string or a literal at a wanted field, and keeps it if it is the first value. */
  #readScalar(kind: TokenKind, place: Place): void {
    const token = this.#tokens.text;
    if (place.values === 0 && token.length <= MAX_TEXT) {
      place.token = token;
      if (this.#onObject === undefined && place.value === undefined) this.state = 'invalid';
    }
    place.values++;
    if (place.collected?.isComplete) this.#addValue(token, place.collected);

    if (kind === 'string') place.textBytes += this.#tokens.bytes - QUOTES;
    else if (NUMBER_START.includes(token.charAt(0))) place.numbers++;
    this.#extendSpan(place);
  }

  /** Adds a string or a literal to the values of its field. `null` counts as missing. */
  #addValue(token: string, values: FieldValues): void {
    if (token === 'null') return;

    const isKept = token.length <= MAX_CONDITION_TOKEN;
    const value = isKept ? parseToken(token) : undefined;
    if (isKept && value === undefined) this.#rejectToken();
    values.add(unsafeDigitsOf(token, value) ?? value?.toString());
  }

  /** Notes that a value of a place ends with the current token. */
  #extendSpan(place: Place | undefined): void {
    if (place !== undefined) place.end = this.#tokens.endOffset;
  }

  /** Opens an object or an array, in which `expected` comes first. */
  #enter(end: '}' | ']', expected: 'name' | 'value'): void {
    const outer = this.#container;
    const depth = outer.depth + 1;
    this.#container = { end, place: this.#place, signs: this.#signs, depth, outer };
    const maxDepth = this.#onObject === undefined ? MAX_DEPTH : MAX_RESPONSE_DEPTH;
    this.state = depth > maxDepth ? 'invalid' : expected;
  }

  /** Closes the innermost object or array. */
  #close(): void {
    const { place, outer = OUTSIDE } = this.#container;
    this.#extendSpan(place);
    this.#container = outer;
    this.state = outer === OUTSIDE ? 'complete' : 'separator';
    if (this.state === 'complete' && this.#onObject !== undefined) this.#finish(this.#onObject);
  }

  /** An object is complete, and others can follow. */
  #finish(onObject: () => void): void {
    onObject();
    for (const { wanted } of this.#named) this.#places[wanted.index] = undefined;
    this.#named = [];
    this.state = 'start';
    this.#place = this.#root;
  }

  /** Reads the name of a member. Without a `parent`, no member of this object is wanted. */
  #readName(kind: TokenKind, parent: Place | undefined, signs: JsonSigns | undefined): void {
    this.state = kind === 'string' ? 'separator' : 'invalid';
    this.#signs = signs?.inMember(this.#tokens.text);
    this.#place = undefined;
    if (parent === undefined || parent.wanted.members.size === 0) return;

    const name = nameOf(this.#tokens);
    if (this.#onObject === undefined) this.#compared++;
    if (name === undefined || this.#compared > MAX_NAMES) {
      this.#rejectToken();
      return;
    }
    const wanted = parent.wanted.members.get(name.folded);
    if (wanted === undefined) return;

    const place = this.#placeOf(wanted) ?? new Place(wanted, this.#collected?.get(wanted));
    const { bytes, endOffset } = this.#tokens;
    if (place.names === 0) this.#named.push(place);
    place.names++;
    place.spelling = name.spelling;
    place.start = endOffset - bytes;
    place.end = endOffset;
    this.#places[wanted.index] = place;
    this.#place = place;
  }

  /**
   * A token that cannot be read makes a request invalid. In a response, it is skipped, because a
   * client could hide the usage behind a token that the response repeats from the request.
   */
  #rejectToken(): void {
    if (this.#onObject === undefined) this.state = 'invalid';
  }
}

/**
 * Returns a token if it is an integer beyond 2^53, such as a Snowflake ID. Its parsed value is
 * rounded, which would give neighboring IDs one counter.
 */
function unsafeDigitsOf(token: string, value: Scalar | undefined): string | undefined {
  const isUnsafe = typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER;
  return isUnsafe && /^-?\d+$/.test(token) ? token : undefined;
}
