/**
 * Reads settings according to the schema: validates each value, applies defaults, and records the
 * position of each setting for later checks. Reports every error once.
 */
import type { Node, Scalar, YAMLSeq } from 'yaml';
import { isMap, isNode, isScalar, isSeq, YAMLMap } from 'yaml';
import { suggest } from '../../base/text/suggest.ts';
import { FILE_ENTRY_HINT, looksLikeFile } from '../addresses/file-entries.ts';
import type { ConfigErrorList, ErrorDescription } from '../config-errors.ts';
import type {
  ListSetting,
  MapSetting,
  SectionSetting,
  Setting,
  Settings,
  ValueSetting,
  ValuesOf,
} from '../schema/setting.ts';
import { fieldOf, hasUniqueEntries, shortSettingOf } from '../schema/setting.ts';
import { readName } from '../values/text-types.ts';
import type { Given } from '../values/type-definition.ts';
import { entriesIn, readValue } from '../values/value-types.ts';
import { childPath, Places } from './places.ts';
import * as messages from './reader-messages.ts';
import { isSecretValue, mayContainSecret, withoutLiteralText } from './secret-text.ts';
import type { SettingsSource } from './settings-source.ts';
import { offsetOf } from './settings-source.ts';
import type { MapEntries } from './yaml-maps.ts';
import { YamlMaps } from './yaml-maps.ts';

/**
 * Reads `source` according to `setting`, and adds all errors to `errors`. If there are any, parts
 * of the value may be undefined, despite their type.
 *
 * @param ignoredPaths single values that are not read, because the caller replaces them
 */
export function readSettings<T>(
  source: SettingsSource,
  setting: Setting<T>,
  errors: ConfigErrorList,
  ignoredPaths: readonly string[],
): { readonly value: T | undefined; readonly places: Places } {
  const reader = new Reader(source, errors, ignoredPaths);
  const value = source.root && reader.read(source.root, setting, '');
  // The reader follows the declaration from which the compiler derives `T`.
  return { value: value as T | undefined, places: reader.places };
}

/** Walks a source and the schema together. Methods return undefined after reporting an error. */
class Reader {
  readonly places = new Places();
  readonly #source: SettingsSource;
  readonly #errors: ConfigErrorList;
  readonly #maps: YamlMaps;
  readonly #ignoredPaths: readonly string[];
  #errorCount = 0;

  constructor(source: SettingsSource, errors: ConfigErrorList, ignoredPaths: readonly string[]) {
    this.#source = source;
    this.#errors = errors;
    this.#ignoredPaths = ignoredPaths;
    this.#maps = new YamlMaps(source, (offset, path, error) => this.#report(offset, path, error));
  }

  /** Reads the setting at `path`. `written` is its node or an alias, and null without a value. */
  read(written: unknown, setting: Setting, path: string): unknown {
    if (setting.mayBeEmpty && isEmpty(written)) return this.#readNode(new YAMLMap(), setting, path);
    if (!isNode(written)) return this.#reportMissingValue(setting, path);

    return this.#maps.resolve(written, path, (node) => {
      this.places.setValue(path, offsetOf(node));
      return this.#readNode(node, setting, path);
    });
  }

  #readNode(node: Node, setting: Setting, path: string): unknown {
    if (isScalar(node)) return this.#readScalar(node, setting, path);
    if (isMap(node) && setting.kind === 'section') return this.#readSection(node, setting, path);
    if (isMap(node) && setting.kind === 'map') return this.#readMap(node, setting, path);
    if (isSeq(node) && setting.kind === 'list') return this.#readList(node, setting, path);
    if (isMap(node) && setting.kind === 'list' && setting.orOne && setting.entry.kind === 'map') {
      return [this.#readMap(node, setting.entry, path)];
    }
    return this.#readFileEntry(node, setting, path);
  }

  /** Reads `{ file: PATH }` in the place of a value. Any other node has the wrong kind. */
  #readFileEntry(node: Node, setting: Setting, path: string): unknown {
    const isOnlyEntry = setting.kind === 'list' && setting.orOne;
    const single = isOnlyEntry ? setting.entry : setting;
    if (!isMap(node) || !node.has('file') || single.kind !== 'value' || !single.fileEntry) {
      return this.#reportWrongKind(node, setting, path);
    }

    const entry = this.#readNode(node, single.fileEntry, path);
    return isOnlyEntry ? [entry] : entry;
  }

  /** A scalar is a value, or the short form of a list or a section. */
  #readScalar(node: Scalar, setting: Setting, path: string): unknown {
    if (setting.kind === 'value') return this.#readValue(node, setting, path);

    if (setting.kind === 'list' && setting.orOne) {
      if (setting.entry.kind === 'value') return this.#readValues(node, setting.entry, path);
      const value = this.#readScalar(node, setting.entry, path);
      return value === undefined ? undefined : [value];
    }

    if (setting.kind === 'section' && node.value !== null) {
      return this.#readShortSection(node, setting, path);
    }
    return this.#reportWrongKind(node, setting, path);
  }

  /** Reads a scalar that names an inner section, or is the value of the `short` setting. */
  #readShortSection(node: Scalar, section: SectionSetting, path: string): unknown {
    const short = shortSettingOf(section);
    if (short === undefined) return this.#reportWrongKind(node, section, path);

    const { key, setting } = innerSectionNamed(node.value, section) ?? short;
    const value =
      setting.kind === 'section'
        ? defaultsOf(setting.settings)
        : this.read(node, setting, childPath(path, key));
    if (value === undefined) return undefined;
    return { ...defaultsOf(section.settings), [fieldOf(key, setting)]: value };
  }

  #readSection(node: YAMLMap, section: SectionSetting, path: string): unknown {
    const { settings } = section;
    const errorsBefore = this.#errorCount;
    const entries = this.#maps.entries(node, path);
    const mayHaveLostKeys = this.#errorCount > errorsBefore;

    // A key that is probably misspelled is not reported as missing, too.
    const presentKeys = new Set(entries.keys());
    const values = new Map<string, unknown>();
    for (const [key, entry] of entries) {
      const setting = Object.hasOwn(settings, key) ? settings[key] : undefined;
      if (setting === undefined) {
        const intended = intendedKey(key, Object.keys(settings), entries);
        const error = mayContainSecret(key, entry.value, section)
          ? messages.unknownSecretKey(key, section)
          : messages.unknownKey(key, section, intended);
        this.#report(entry.keyAt, path, error);
        if (intended !== undefined) presentKeys.add(intended);
        continue;
      }

      const innerPath = childPath(path, key);
      this.places.setKey(innerPath, entry.keyAt);
      values.set(key, this.read(entry.value, setting, innerPath));
    }

    if (!mayHaveLostKeys) this.#checkRequiredKeys(node, section, presentKeys, path);
    this.#checkExclusiveKeys(section, entries, path);
    return withDefaults(settings, values);
  }

  #checkRequiredKeys(
    node: YAMLMap,
    section: SectionSetting,
    presentKeys: ReadonlySet<string>,
    path: string,
  ): void {
    const { required, oneOf } = section;
    const choices: (readonly string[])[] = required.map((key) => [key]);
    if (oneOf !== undefined) choices.push(oneOf);

    for (const keys of choices) {
      if (keys.some((key) => presentKeys.has(key))) continue;
      const offset = path === '' ? offsetOf(node) : this.places.keyAt(path);
      this.#report(offset, path, messages.missingKey(path, keys, section));
    }
  }

  #checkExclusiveKeys({ oneOf }: SectionSetting, entries: MapEntries, path: string): void {
    if (oneOf === undefined) return;
    const [first, ...others] = oneOf.filter((key) => entries.has(key));
    if (first === undefined) return;

    for (const other of others) {
      const offset = this.places.keyAt(childPath(path, other));
      this.#report(offset, path, messages.conflictingKeys(path, [first, other], oneOf));
    }
  }

  #readMap(node: YAMLMap, map: MapSetting, path: string): unknown {
    const { entry: entrySetting, keys } = map;
    const values: [string, unknown][] = [];
    for (const [key, entry] of this.#maps.entries(node, path)) {
      if (keys === undefined && mayContainSecret(key, entry.value, map)) {
        this.#report(entry.keyAt, path, messages.NOT_NAME_AND_VALUE);
        continue;
      }

      const shown = `"${messages.shorten(key)}"`;
      const name =
        keys === undefined
          ? readName(key, shown)
          : readValue(keys, { value: key, shown, fromEnv: false }, {});
      if ('error' in name) {
        this.#report(entry.keyAt, path, name.error);
        continue;
      }
      if (keys !== undefined && isEmpty(entry.value)) {
        this.#report(entry.keyAt, path, messages.FIELD_WITHOUT_VALUE);
        continue;
      }

      const innerPath = childPath(path, key);
      this.places.setKey(innerPath, entry.keyAt);
      if (map.secret && keys === undefined) {
        // The name and the secret may have been swapped, and errors have the name in their path.
        const valueAt = isNode(entry.value) ? offsetOf(entry.value) : entry.keyAt;
        for (const at of [entry.keyAt, valueAt]) this.#errors.concealSecretsOf(key, at);
      }
      values.push([key, this.read(entry.value, entrySetting, innerPath)]);
    }
    return collectionOf(values, entrySetting);
  }

  #readList(node: YAMLSeq, list: ListSetting, path: string): unknown {
    if (node.items.length === 0 && list.default === undefined) {
      return this.#report(offsetOf(node), path, {
        code: 'empty-list',
        message: 'the list is empty',
        hint: 'add at least one entry',
      });
    }

    const identities = new Set<string>();
    return node.items.map((item, index) => {
      const innerPath = childPath(path, String(index));
      const value = this.read(item, list.entry, innerPath);
      if (value === undefined || !hasUniqueEntries(list.entry)) return value;

      const identity = identityOf(value, list.entry);
      if (identities.has(identity)) {
        this.#report(this.places.valueAt(innerPath), innerPath, {
          code: 'duplicate-entry',
          message: 'this entry is a duplicate',
          hint: 'remove it',
        });
      }
      identities.add(identity);
      return value;
    });
  }

  #readValue(node: Scalar, setting: ValueSetting, path: string): unknown {
    if (this.#ignoredPaths.includes(path)) return undefined;

    const given = this.#givenOf(node, setting, path);
    return given && this.#convert(given, node, setting, path);
  }

  /** Reads a scalar in the place of a list of values. */
  #readValues(node: Scalar, setting: ValueSetting, path: string): unknown {
    const given = this.#givenOf(node, setting, path);
    if (given === undefined) return undefined;

    const entries = entriesIn(setting.type, given);
    const values = entries.map((entry) => this.#convert(entry, node, setting, path));
    return values.includes(undefined) ? undefined : values;
  }

  #convert(given: Given, node: Scalar, setting: ValueSetting, path: string): unknown {
    if (given.fromEnv) this.places.setReference(path, given.shown);

    // The errors of a setting that is meant for secrets do not quote them anyway.
    if (typeof given.value === 'string' && (setting.type === 'file' || !isSecretValue(setting))) {
      this.#errors.concealSecretsOf(given.value, offsetOf(node));
    }

    const reading = readValue(setting.type, given, setting.rule);
    if ('value' in reading) return reading.value;

    const meansFile = setting.fileEntry !== undefined && looksLikeFile(String(given.value));
    const error = meansFile ? { ...reading.error, hint: FILE_ENTRY_HINT } : reading.error;
    return this.#report(offsetOf(node), path, error);
  }

  /** Returns the content of a scalar, with environment variables inserted. */
  #givenOf(node: Scalar, setting: Setting, path: string): Given | undefined {
    const { value } = node;
    if (typeof value === 'number' || typeof value === 'boolean') {
      return { value, shown: node.source ?? String(value), fromEnv: false };
    }
    if (typeof value !== 'string') return this.#reportWrongKind(node, setting, path);

    const text = this.#source.readText(value);
    const isSecret = isSecretValue(setting);
    const quotable = isSecret ? withoutLiteralText(text.shown) : text.shown;
    const shown = JSON.stringify(messages.shorten(quotable));
    const { substitution } = text;
    switch (substitution.kind) {
      case 'none':
        return { value, shown, fromEnv: false };
      case 'text':
        return { value: substitution.text, shown, fromEnv: substitution.referred };
      default:
        return this.#report(offsetOf(node), path, messages.badReference(substitution, isSecret));
    }
  }

  #reportWrongKind(node: Node, setting: Setting, path: string): undefined {
    if (isScalar(node) && node.value === null) return this.#reportMissingValue(setting, path);
    return this.#report(offsetOf(node), path, messages.wrongKind(node, setting));
  }

  #reportMissingValue(setting: Setting, path: string): undefined {
    return this.#report(this.places.keyAt(path), path, messages.missingValue(path, setting));
  }

  #report(offset: number, path: string, error: ErrorDescription): undefined {
    this.#errors.add(offset, path, error);
    this.#errorCount += 1;
  }
}

/** Returns whether a key has no value. */
function isEmpty(written: unknown): boolean {
  return !isNode(written) || (isScalar(written) && written.value === null);
}

/** Returns the known key that is most similar to `key`, and prefers keys that are not set. */
function intendedKey(key: string, known: string[], entries: MapEntries): string | undefined {
  const unused = known.filter((candidate) => !entries.has(candidate));
  return suggest(key, unused) ?? suggest(key, known);
}

/** Finds an inner section that can be chosen by its name alone, as in `cost: llm-tokens`. */
function innerSectionNamed(name: unknown, { settings }: SectionSetting) {
  for (const [key, setting] of Object.entries(settings)) {
    const isPlainSection = setting.kind === 'section' && setting.short === undefined;
    if (key === name && isPlainSection) return { key, setting };
  }
  return undefined;
}

/** Sections are compared by name: a route may not list a limit twice, even with other costs. */
function identityOf(value: unknown, entrySetting: Setting): string {
  const isSection = entrySetting.kind === 'section';
  return JSON.stringify(isSection ? (value as { readonly name?: string }).name : value);
}

/**
 * Collects the entries of a map. Sections get their key as `name`, and are returned in a Map,
 * because a name may equal that of an object property, such as `constructor`.
 */
function collectionOf(entries: readonly [string, unknown][], entrySetting: Setting): unknown {
  if (entrySetting.kind !== 'section') return Object.fromEntries(entries);
  return new Map(entries.map(([name, section]) => [name, Object.assign({ name }, section)]));
}

/** Returns the defaults of a section. Its required fields are undefined. */
export function defaultsOf<P extends Settings>(settings: P): ValuesOf<P> {
  return withDefaults(settings, new Map()) as ValuesOf<P>;
}

/** Creates all fields, in a fixed order, because objects with the same shape are faster. */
function withDefaults(settings: Settings, values: ReadonlyMap<string, unknown>): object {
  const fields: Record<string, unknown> = {};
  for (const [key, setting] of Object.entries(settings)) {
    fields[fieldOf(key, setting)] = values.has(key) ? values.get(key) : defaultOf(setting);
  }
  return fields;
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
      return collectionOf([], setting.entry);
    case 'list':
      return [];
  }
}
