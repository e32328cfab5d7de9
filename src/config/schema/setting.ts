/**
 * Functions that declare settings. `schema/` declares each setting once. Its static type,
 * validation, reload behavior and JSON Schema, and its entry in docs/reference/configuration.md,
 * follow from the declaration. For example, this setting is written as `timeout: 2s`, and is read
 * as the field `timeoutMs: 2000`:
 *
 *     timeout: duration({ default: '30s' }, 'The maximum wait for a response.')
 */
import assert from 'node:assert/strict';
import type { FileEntry } from '../addresses/file-entries.ts';
import type { ValueRule } from '../values/type-definition.ts';
import type { ValueOfType, ValueType } from '../values/value-types.ts';
import { writtenSchema } from '../values/value-types.ts';

/**
 * The options that any setting can have. `U` is the type of `unset`. The functions below infer
 * `never` for it if `unset` is left out, which tells the compiler that the field has a value.
 */
export interface Options<U extends string = string> {
  /** The default as it would be written in a file, such as `30s`. */
  readonly default?: unknown;
  /** For an optional setting without a default: what undefined means, such as `any` or `none`. */
  readonly unset?: U;
  readonly examples?: readonly unknown[];
  /** For a required setting: the hint of the error if it is missing, instead of an example. */
  readonly missingHint?: string;
  /** For a section: the hints for unknown keys that users know from other products. */
  readonly unknownKeyHints?: Readonly<Record<string, string>>;
  /**
   * `restart`: changes to the setting, and to everything in it, apply only after a restart.
   * `immediate`: a reload applies the setting, although its top-level section has `restart`.
   */
  readonly reload?: 'restart' | 'immediate';
  /** Reports and errors omit the values. */
  readonly secret?: true;
  /**
   * For a section or a map: a key without a value means `{}`. Such a key remains if an operator
   * deletes the line of a leaked token, and the token would stay valid if that reload failed.
   */
  readonly mayBeEmpty?: true;
}

/**
 * A declared setting. `T` is its type after reading, and `F` determines the name of its field:
 * `''` keeps the key, `'Ms'` is appended to the key, and any other text replaces the key.
 * {@link fieldOf} does the same at run time.
 */
export type Setting<T = unknown, F extends string = string> = Options &
  Shape & {
    readonly description: string;
    /** JSON Schema of the valid values. */
    readonly schema: object;
    /** Name of the field after reading, if it differs from that of the setting. */
    readonly field?: string;
    /** Exists only for the compiler. */
    readonly inferred?: { readonly value: T; readonly field: F };
  };

type Shape =
  | {
      readonly kind: 'value';
      readonly type: ValueType;
      readonly rule: ValueRule;
      /** The map that may be written instead of the value, see {@link orFile}. */
      readonly fileEntry?: Setting;
    }
  | {
      readonly kind: 'section';
      readonly settings: Settings;
      /** The settings that a map must have. */
      readonly required: readonly string[];
      /** Exactly one of these settings is required. */
      readonly oneOf?: readonly string[] | undefined;
      /**
       * The key of the setting whose value may be written instead of the whole map: with
       * `short: 'request'`, `cost: 5` means `cost: { request: 5 }`. A value that names an inner
       * section selects that section with its defaults instead.
       */
      readonly short?: string | undefined;
    }
  /** `keys`: the type of the keys. Without it, they are names. */
  | { readonly kind: 'map'; readonly entry: Setting; readonly keys?: ValueType }
  /** `orOne`: a single entry may be written without a list. */
  | { readonly kind: 'list'; readonly entry: Setting; readonly orOne: boolean };

/** A setting that is a single value, such as a duration. */
export type ValueSetting = Setting & { readonly kind: 'value' };
/** A setting that is a group of other settings. */
export type SectionSetting = Setting & { readonly kind: 'section' };
/** A setting that is a map whose keys the operator chooses. */
export type MapSetting = Setting & { readonly kind: 'map' };
/** A setting that is a list. */
export type ListSetting = Setting & { readonly kind: 'list' };

/** The settings of a section, by key. */
export type Settings = Readonly<Record<string, Setting>>;

/**
 * The type of a setting after reading: with defaults, durations in milliseconds, sizes in bytes,
 * and parsed rates.
 */
export type ValueOf<S> = S extends { readonly inferred?: { readonly value: infer T } } ? T : never;

/** Adds `undefined` to the type of a setting that has `unset`, and nothing to other types. */
type Absent<U extends string> = [U] extends [never] ? never : undefined;

/** The fields of a section after reading, for its settings `P`. */
export type ValuesOf<P extends Settings> = {
  readonly [K in keyof P & string as FieldOf<K, P[K]>]: ValueOf<P[K]>;
};

/** The name of the field for the setting `S` with the key `K`, as {@link fieldOf} returns it. */
type FieldOf<K extends string, S> =
  S extends Setting<unknown, infer F> ? (F extends '' ? K : F extends 'Ms' ? `${K}Ms` : F) : never;

/** `V` with exactly one of the fields `K`. */
type Choice<V, K extends string> = [K] extends [never]
  ? V
  : Omit<V, K> & OneOf<Pick<V, K & keyof V>>;
/** A union with a member for each field `C` of `V`, in which only that field has a value. */
type OneOf<V> = {
  [C in keyof V]: { readonly [P in keyof V]: P extends C ? Exclude<V[P], undefined> : undefined };
}[keyof V];

/** The name of the field after reading. Durations get their unit: `timeout` becomes `timeoutMs`. */
export function fieldOf(key: string, setting: Setting): string {
  return (
    setting.field ?? (setting.kind === 'value' && setting.type === 'duration' ? `${key}Ms` : key)
  );
}

/** Sets the name of the field: `rate` may be a list, and becomes `rates`. */
export function readAs<T, const F extends string>(field: F, setting: Setting<T>): Setting<T, F> {
  return { ...(setting as Setting<T, F>), field };
}

/** Builds a setting, and adds its description, examples and default to its JSON Schema. */
function declare<T, F extends string = ''>(
  shape: Shape,
  options: Options,
  description: string,
  schema: object,
): Setting<T, F> {
  const { default: written, examples } = options;
  const about = {
    description,
    ...(examples && { examples }),
    ...(written !== undefined && { default: written }),
  };
  return { ...shape, ...options, description, schema: { ...about, ...schema } };
}

/** A single value. */
export function value<N extends ValueType, U extends string = never>(
  type: N,
  { min, max, ...options }: Options<U> & Pick<ValueRule, 'min' | 'max'>,
  description: string,
): Setting<ValueOfType<N> | Absent<U>, N extends 'duration' ? 'Ms' : ''> {
  const rule = { ...(min !== undefined && { min }), ...(max !== undefined && { max }) };
  return declare({ kind: 'value', type, rule }, options, description, writtenSchema(type, rule));
}

/** Returns {@link value} for one type, so that declarations need not name the type. */
const valueOfType =
  <N extends ValueType>(type: N) =>
  <U extends string = never>(options: Parameters<typeof value<N, U>>[1], description: string) =>
    value<N, U>(type, options, description);

export const integer = valueOfType('integer');
export const decimal = valueOfType('number');
export const flag = valueOfType('boolean');
/** Bounds are in milliseconds. With `min: 0`, a 0 without unit is valid. */
export const duration = valueOfType('duration');
/** Bounds are in bytes. */
export const size = valueOfType('size');

/** An entry of a list that is a value, or `{ file: PATH }` for the IP addresses in a file. */
export function orFile<T>(entry: Setting<T>): Setting<T | FileEntry> {
  assert(entry.kind === 'value', 'a file stands for single values');
  const fileEntry = section({}, 'The IP addresses in a file.', {
    file: value('file', {}, 'A file with one IP address or network in each line.'),
  });
  return { ...entry, fileEntry, schema: { anyOf: [entry.schema, fileEntry.schema] } };
}

/** One of `words`. */
export function word<const W extends string | number, U extends string = never>(
  words: readonly W[],
  options: Options<U>,
  description: string,
): Setting<W | Absent<U>, ''> {
  return declare(
    { kind: 'value', type: 'word', rule: { words } },
    options,
    description,
    writtenSchema('word', { words }),
  );
}

/**
 * A list. It may be empty only with `default: []`. Duplicate values are invalid, except numbers.
 */
export function list<T, U extends string = never>(
  entry: Setting<T>,
  options: Options<U>,
  description: string,
): Setting<readonly T[] | Absent<U>, ''> {
  return declare(
    { kind: 'list', entry, orOne: false },
    options,
    description,
    listSchema(entry, options),
  );
}

/** One value, or a list of them. */
export function listOrOne<T, U extends string = never>(
  entry: Setting<T>,
  options: Options<U>,
  description: string,
): Setting<readonly T[] | Absent<U>, ''> {
  const schema = { anyOf: [listSchema(entry, options), entry.schema] };
  return declare({ kind: 'list', entry, orOne: true }, options, description, schema);
}

function listSchema(entry: Setting, options: Options): object {
  const unique = hasUniqueEntries(entry) ? { uniqueItems: true } : {};
  return {
    type: 'array',
    items: entry.schema,
    minItems: options.default === undefined ? 1 : 0,
    ...unique,
  };
}

/** A map of values whose names the operator chooses. It is read as a plain object. */
export function record<T>(
  entry: Setting<T>,
  options: Options,
  description: string,
): Setting<Readonly<Record<string, T>>, ''> {
  return declare({ kind: 'map', entry }, options, description, mapSchema(entry));
}

/** Like {@link record}, with keys that are valid values of a type. They are kept as written. */
export function recordBy<T>(
  keys: ValueType,
  entry: Setting<T>,
  options: Options,
  description: string,
): Setting<Readonly<Record<string, T>>, ''> {
  const schema = { ...mapSchema(entry), propertyNames: writtenSchema(keys, {}) };
  return declare({ kind: 'map', entry, keys }, options, description, schema);
}

/** A map of sections whose names the operator chooses. It is read as a `Map`; each gets `name`. */
export function named<T extends object>(
  entry: Setting<T>,
  options: Options,
  description: string,
): Setting<ReadonlyMap<string, T & { readonly name: string }>, ''> {
  return declare({ kind: 'map', entry }, options, description, mapSchema(entry));
}

/** Returns whether a list of such entries rejects duplicates. Numbers may be repeated. */
export function hasUniqueEntries(entry: Setting): boolean {
  return entry.kind === 'value'
    ? entry.type !== 'integer'
    : entry.kind === 'section' && entry.short !== undefined;
}

function mapSchema(entry: Setting): object {
  const propertyNames = { pattern: '^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$' };
  return { type: 'object', propertyNames, additionalProperties: entry.schema };
}

/**
 * A group of settings. A setting is required unless it has `default` or `unset`. A setting in
 * `requiredInMap` can be unset only in the short form.
 */
export function section<
  P extends Settings,
  U extends string = never,
  K extends keyof P & string = never,
>(
  {
    oneOf,
    short,
    requiredInMap = [],
    ...options
  }: Options<U> & {
    readonly oneOf?: readonly K[];
    readonly short?: keyof P & string;
    readonly requiredInMap?: readonly (keyof P & string)[];
  },
  description: string,
  settings: P,
): Setting<Choice<ValuesOf<P>, K> | Absent<U>, ''> & { readonly settings: P } {
  const schemas = Object.entries(settings).map(([key, setting]) => [key, setting.schema]);
  const required = Object.keys(settings).filter(
    (key) => isRequired(settings[key]) || requiredInMap.includes(key),
  );
  const map = {
    ...(oneOf && { oneOf: oneOf.map((key) => ({ properties: { [key]: {} }, required: [key] })) }),
    type: 'object',
    properties: Object.fromEntries(schemas),
    required,
    additionalProperties: false,
  };
  const schema = short === undefined ? map : { anyOf: [settings[short]?.schema, map] };
  return {
    ...declare({ kind: 'section', settings, required, oneOf, short }, options, description, schema),
    settings,
  };
}

/** Returns the setting whose value may be written in the place of the whole section, if any. */
export function shortSettingOf({ settings, short }: SectionSetting) {
  if (short === undefined) return undefined;
  const setting = settings[short];
  return setting && { key: short, setting };
}

/** Returns whether a setting must be written, because it has neither `default` nor `unset`. */
export function isRequired(setting: Setting | undefined): boolean {
  return setting !== undefined && setting.default === undefined && setting.unset === undefined;
}
