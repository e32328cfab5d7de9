/**
 * Reads YAML according to the schema: validates each value, applies defaults, and records the
 * position of each setting for later checks. Reports every error once.
 */
import type { Node, Scalar, YAMLMap, YAMLSeq } from 'yaml';
import { isMap, isScalar, isSeq } from 'yaml';
import { suggest } from '../core/suggest.ts';
import type { ErrorDescription } from './config-errors.ts';
import { ConfigErrorList } from './config-errors.ts';
import type { PemFiles } from './pem-files.ts';
import type { FileShape } from './schema.ts';
import type { Setting, Settings, ValuesOf } from './setting.ts';
import { fieldOf, hasUniqueEntries, isRequired } from './setting.ts';
import type { Given } from './value-types.ts';
import { nounOf, readName, readValue } from './value-types.ts';
import type { Entry, Env, YamlSource } from './yaml-source.ts';
import { EnvMask, parseYaml, YamlMaps } from './yaml-source.ts';

/**
 * Reads `text` according to `setting`, and adds all errors to `errors`. If there are any, parts of
 * the value may be undefined, despite their type.
 * @param ignoredPaths single values that are not read, because the caller replaces them
 */
export function readYaml<T>(
  text: string,
  setting: Setting<T>,
  env: Env,
  errors: ConfigErrorList,
  ignoredPaths: readonly string[] = [],
): { readonly value: T | undefined; readonly places: Places } {
  const mask = new EnvMask(text);
  const source = parseYaml(mask.masked, errors);
  // A syntax error is reported alone, because it can make everything else look wrong.
  const valueErrors = errors.empty ? errors : new ConfigErrorList('', text);
  const reader = new Reader(source, mask, env, valueErrors, ignoredPaths);
  const value = source.root && reader.read(source.root, setting, '');
  return { value: value as T | undefined, places: reader.places };
}

class Reader {
  readonly places = new Places();
  readonly #mask: EnvMask;
  readonly #env: Env;
  readonly #errors: ConfigErrorList;
  readonly #maps: YamlMaps;
  readonly #ignoredPaths: readonly string[];
  #reported = 0;

  constructor(
    source: YamlSource,
    mask: EnvMask,
    env: Env,
    errors: ConfigErrorList,
    ignoredPaths: readonly string[],
  ) {
    this.#ignoredPaths = ignoredPaths;
    this.#mask = mask;
    this.#env = env;
    this.#errors = errors;
    this.#maps = new YamlMaps(source, mask, (offset, path, error) =>
      this.#report(offset, path, error),
    );
  }

  #report(offset: number, path: string, error: ErrorDescription): undefined {
    this.#errors.add(offset, path, error);
    this.#reported++;
  }

  /** Returns undefined after reporting an error. */
  read(written: Node | null | undefined, setting: Setting, path: string): unknown {
    if (written === null || written === undefined) return this.#wrongType(written, setting, path);
    return this.#maps.resolve(written, path, (node) => {
      this.places.setValue(path, offsetOf(node));
      return this.#readNode(node, setting, path);
    });
  }

  #readNode(node: Node, setting: Setting, path: string): unknown {
    switch (setting.kind) {
      case 'value':
        if (isScalar(node)) return this.#value(node, setting, path);
        break;
      case 'section':
        if (isMap(node)) return this.#section(node, setting, path);
        if (isScalar(node) && node.value !== null && setting.short !== undefined)
          return this.#short(node, setting, setting.short, path);
        break;
      case 'map':
        if (isMap(node)) return this.#map(node, setting.entry, path);
        break;
      case 'list': {
        if (isSeq(node)) return this.#list(node, setting, path);
        if (!setting.orOne || !isScalar(node)) break;
        const value = this.#readNode(node, setting.entry, path);
        return value === undefined ? undefined : [value];
      }
    }
    return this.#wrongType(node, setting, path);
  }

  /** Reads a single value that stands for a map. */
  #short(
    node: Scalar,
    { settings }: { readonly settings: Settings },
    short: string,
    path: string,
  ): unknown {
    const isNamed = ([key, one]: [string, Setting]): boolean =>
      key === node.value && one.kind === 'section' && one.short === undefined;
    const [key, setting] = Object.entries(settings).find(isNamed) ?? [
      short,
      settings[short] as Setting,
    ];
    const value =
      setting.kind === 'section'
        ? defaultsOf(setting.settings)
        : this.read(node, setting, join(path, key));
    return value === undefined
      ? undefined
      : { ...defaultsOf(settings), [fieldOf(key, setting)]: value };
  }

  #section(
    node: YAMLMap,
    { settings, oneOf }: Setting & { readonly kind: 'section' },
    path: string,
  ): unknown {
    const before = this.#reported;
    const entries = this.#maps.entries(node, path);
    const read = new Map<string, unknown>();
    /** Keys that are not reported as missing, because they are probably misspelled or lost. */
    const excused = new Set<string>(this.#reported > before ? Object.keys(settings) : []);
    for (const [key, entry] of entries) {
      const setting = Object.hasOwn(settings, key) ? settings[key] : undefined;
      if (setting === undefined) {
        const meant = this.#unknownKey(key, entry, settings, entries, path);
        if (meant !== undefined) excused.add(meant);
        continue;
      }
      const inner = join(path, key);
      this.places.setKey(inner, entry.keyAt);
      read.set(key, this.read(entry.value, setting, inner));
    }
    const missing = (keys: readonly string[]): void => {
      const [first = ''] = keys;
      const setting = settings[first];
      if (setting === undefined || keys.some((key) => entries.has(key) || excused.has(key))) return;
      this.#report(path === '' ? offsetOf(node) : this.places.keyAt(path), path, {
        code: 'missing-key',
        message: `${nameOf(path)} has no ${listOf(keys, 'disjunction')}`,
        hint: hintFor(first, setting),
      });
    };
    // All fields exist, in a fixed order, because objects with the same shape are faster.
    const value: Record<string, unknown> = {};
    for (const [key, setting] of Object.entries(settings)) {
      value[fieldOf(key, setting)] = read.has(key) ? read.get(key) : defaultOf(setting);
      if (isRequired(setting)) missing([key]);
    }
    if (oneOf === undefined) return value;
    missing(oneOf);
    const [first, ...others] = oneOf.filter((key) => entries.has(key));
    for (const other of others) {
      this.#report(this.places.keyAt(join(path, other)), path, {
        code: 'one-of',
        message: `${nameOf(path)} has ${first} and ${other}`,
        hint: `set only one of ${listOf(oneOf, 'conjunction')}`,
      });
    }
    return value;
  }

  /** Returns the key that was probably intended. */
  #unknownKey(
    key: string,
    { keyAt }: Entry,
    settings: Settings,
    entries: ReadonlyMap<string, Entry>,
    path: string,
  ): string | undefined {
    const known = Object.keys(settings);
    const unused = known.filter((k) => !entries.has(k));
    const near = suggest(key, unused) ?? suggest(key, known);
    const hint = near === undefined ? `known here: ${known.join(', ')}` : `did you mean "${near}"?`;
    this.#report(keyAt, path, {
      code: 'unknown-key',
      message: `unknown key "${shorten(key)}"`,
      hint,
    });
    return near;
  }

  #map(node: YAMLMap, setting: Setting, path: string): unknown {
    const values: [string, unknown][] = [];
    for (const [key, entry] of this.#maps.entries(node, path)) {
      const name = readName(key, `"${shorten(key)}"`);
      if ('error' in name) {
        this.#report(entry.keyAt, path, name.error);
        continue;
      }
      const inner = join(path, key);
      this.places.setKey(inner, entry.keyAt);
      values.push([key, this.read(entry.value, setting, inner)]);
    }
    return byName(values, setting);
  }

  #list(
    node: YAMLSeq,
    { entry, default: written }: Setting & { readonly kind: 'list' },
    path: string,
  ): unknown {
    if (node.items.length === 0 && written === undefined) {
      return this.#report(offsetOf(node), path, {
        code: 'empty-list',
        message: 'the list is empty',
        hint: 'add at least one entry',
      });
    }
    const seen = new Set<string>();
    return node.items.map((item, i) => {
      const inner = join(path, String(i));
      const value = this.read(item as Node | null, entry, inner);
      if (value === undefined || !hasUniqueEntries(entry)) return value;
      // A limit may not be listed twice, even with different costs.
      const id = JSON.stringify(
        entry.kind === 'section' ? (value as { readonly name: string }).name : value,
      );
      if (seen.has(id)) {
        this.#report(this.places.valueAt(inner), inner, {
          code: 'duplicate-entry',
          message: 'this entry is a duplicate',
          hint: 'remove it',
        });
      }
      seen.add(id);
      return value;
    });
  }

  #value(node: Scalar, setting: Setting & { readonly kind: 'value' }, path: string): unknown {
    if (this.#ignoredPaths.includes(path)) return undefined;
    const given = this.#given(node, setting, path);
    if (given === undefined) return undefined;
    if (given.fromEnv) this.places.setReference(path, given.shown);
    const reading = readValue(setting.type, given, setting.rule);
    return 'error' in reading ? this.#report(offsetOf(node), path, reading.error) : reading.value;
  }

  /** The scalar with environment variables inserted. Returns undefined after reporting an error. */
  #given(node: Scalar, setting: Setting, path: string): Given | undefined {
    const { value } = node;
    if (typeof value === 'number' || typeof value === 'boolean') {
      return { value, shown: node.source ?? String(value), fromEnv: false };
    }
    if (typeof value !== 'string') return this.#wrongType(node, setting, path);
    const shown = JSON.stringify(shorten(this.#mask.show(value)));
    const substitution = this.#mask.substitute(value, this.#env);
    switch (substitution.kind) {
      case 'none':
        return { value, shown, fromEnv: false };
      case 'text':
        return { value: substitution.text, shown, fromEnv: substitution.referred };
      case 'unset':
        return this.#report(offsetOf(node), path, {
          code: 'env-unset',
          message: `the environment variable ${substitution.name} is not set`,
          hint: `set it, add a default with \${${substitution.name}:-value}, or write $\${ for a literal \${`,
        });
      case 'syntax':
        return this.#report(offsetOf(node), path, {
          code: 'env-syntax',
          message: `${shorten(substitution.reference)} is not a valid reference to an environment variable`,
          // biome-ignore lint/suspicious/noTemplateCurlyInString: this is the file’s own notation
          hint: 'use ${NAME}, ${NAME:-default} without braces or quotes in the default, or $${ for a literal ${',
        });
    }
  }

  #wrongType(node: Node | null | undefined, setting: Setting, path: string): undefined {
    const found = describe(node);
    const expected = expectation(setting);
    if (found === 'nothing') {
      return this.#report(this.places.keyAt(path), path, {
        code: 'wrong-type',
        message: `${nameOf(path)} has no value; expected ${expected}`,
        hint: 'set a value, or remove the key',
      });
    }
    const hint = hintForScalar(node, setting);
    return this.#report(offsetOf(node), path, {
      code: 'wrong-type',
      message: `expected ${expected}, found ${found}`,
      hint,
    });
  }
}

const join = (path: string, key: string): string => (path === '' ? key : `${path}/${key}`);
/** `a, b or c` */
const listOf = (words: readonly string[], type: 'conjunction' | 'disjunction'): string =>
  new Intl.ListFormat('en-GB', { type }).format(words);
const offsetOf = (node: Node | null | undefined): number => node?.range?.[0] ?? 0;

/**
 * Adds names to sections, and returns them in a Map, because a name may equal that of an object
 * property, such as `constructor`.
 */
function byName(entries: readonly [string, unknown][], { kind }: Setting): unknown {
  if (kind !== 'section') return Object.fromEntries(entries);
  return new Map(entries.map(([name, value]) => [name, { name, ...(value as object) }]));
}

/** The defaults of a section. Required fields are undefined. */
export function defaultsOf<P extends Settings>(settings: P): ValuesOf<P> {
  const fields = Object.entries(settings).map(([key, setting]) => [
    fieldOf(key, setting),
    defaultOf(setting),
  ]);
  return Object.fromEntries(fields);
}

/** Defaults are written as in a file, and read in the same way. */
function defaultOf(setting: Setting): unknown {
  const written = setting.default;
  if (written === undefined) return undefined;
  switch (setting.kind) {
    case 'value': {
      const given = { value: written as Given['value'], shown: String(written), fromEnv: false };
      const reading = readValue(setting.type, given, setting.rule);
      return 'error' in reading ? undefined : reading.value;
    }
    case 'section':
      return defaultsOf(setting.settings);
    case 'map':
      return byName([], setting.entry);
    case 'list':
      return [];
  }
}

/** Describes the section or entry at `path` in messages. */
function nameOf(path: string): string {
  if (path === '') return 'the configuration';
  const [parent = '', last = ''] = ['', ...path.split('/')].slice(-2);
  const singular =
    parent.endsWith('s') && parent !== 'redis' && parent !== 'peers' ? parent.slice(0, -1) : '';
  return `${singular} ${/^\d+$/.test(last) ? Number(last) + 1 : last}`.trim();
}

/** An example of a missing setting, or else a short description. */
function hintFor(key: string, { description, examples }: Setting): string {
  const example = examples?.[0];
  if (example !== undefined) {
    return `for example ${key}: ${typeof example === 'string' ? example : JSON.stringify(example)}`;
  }
  const text = description.replace(/[.:](?: .*)?$/, '');
  return `add ${key}: ${text.charAt(0).toLowerCase()}${text.slice(1)}`;
}

/**
 * The fix for a single value in the place of a list, or of a section with a setting that accepts
 * it.
 */
function hintForScalar(node: Node | null | undefined, setting: Setting): string | undefined {
  if (!isScalar(node)) return undefined;
  if (setting.kind === 'list') return setting.orOne ? undefined : 'use a list: [ … ]';
  if (setting.kind !== 'section') return undefined;
  const given = { value: node.value as Given['value'], shown: '', fromEnv: false };
  const all = Object.entries(setting.settings);
  const required = all.filter(([, one]) => isRequired(one));
  const meant = (required.length > 0 ? required : all).find(([, one]) => {
    const entry = one.kind === 'list' ? one.entry : one;
    return entry.kind === 'value' && !('error' in readValue(entry.type, given, entry.rule));
  });
  return meant && `use { ${meant[0]}: … }`;
}

/** Describes a value for `found …`. */
function describe(node: Node | null | undefined): string {
  if (isMap(node)) return 'a map';
  if (isSeq(node)) return 'a list';
  if (!isScalar(node) || node.value === null || node.value === undefined) return 'nothing';
  const { value } = node;
  if (typeof value === 'boolean') return String(value);
  return typeof value === 'string'
    ? 'a string'
    : typeof value === 'number'
      ? 'a number'
      : 'something else';
}

/** Describes the type of a setting for `expected …`. */
function expectation(setting: Setting): string {
  if (setting.kind === 'value') return nounOf(setting.type);
  if (setting.kind === 'section' && setting.short)
    return `${expectation(setting.settings[setting.short] as Setting)}, or a map`;
  if (setting.kind !== 'list') return 'a map';
  return setting.orOne ? `${expectation(setting.entry)}, or a list of them` : 'a list';
}

/** Shortens text of the file for messages. */
function shorten(text: string): string {
  return text.length > 60 ? `${text.slice(0, 57)}…` : text;
}

/** The position of each setting in the file, by path: `limits/per-client/rate/0`. */
export class Places {
  readonly #values = new Map<string, number>();
  readonly #keys = new Map<string, number>();
  readonly #references = new Map<string, string>();

  setValue(path: string, offset: number): void {
    this.#values.set(path, offset);
  }
  setKey(path: string, offset: number): void {
    this.#keys.set(path, offset);
  }
  /** @param text the value as written, if it comes from the environment */
  setReference(path: string, text: string): void {
    this.#references.set(path, text);
  }

  /** Whether the setting is in the file, and not a default. */
  written(path: string): boolean {
    return this.#values.has(path);
  }
  /** The position of the value of a setting, or else of what contains it. */
  valueAt(path: string): number {
    return this.#values.get(path) ?? this.#up(path, (p) => this.valueAt(p));
  }
  /** The position of the key of a setting, or of the value for list entries. */
  keyAt(path: string): number {
    return this.#keys.get(path) ?? this.#values.get(path) ?? this.#up(path, (p) => this.keyAt(p));
  }
  /**
   * Formats `value` for a message. If it comes from the environment, shows the reference, because
   * the value may be secret.
   */
  show(path: string, value: string): string {
    return this.#references.get(path) ?? `"${value}"`;
  }

  #up(path: string, find: (path: string) => number): number {
    const slash = path.lastIndexOf('/');
    return slash < 0 ? 0 : find(path.slice(0, slash));
  }
}

/** A file to check, whose settings are valid one by one. */
export interface Subject {
  readonly file: FileShape;
  readonly places: Places;
  readonly errors: ConfigErrorList;
  /** Do not prevent a start. */
  readonly warnings: ConfigErrorList;
  readonly pem: PemFiles;
}

/** Reports errors with the same code, at the value or at the key of a setting. */
export function reporter({ places, errors }: Subject, code: string) {
  return {
    atValue: (path: string, message: string, hint?: string) =>
      errors.add(places.valueAt(path), path, { code, message, hint }),
    atKey: (path: string, message: string, hint?: string) =>
      errors.add(places.keyAt(path), path, { code, message, hint }),
  };
}
