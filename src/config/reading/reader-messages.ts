/**
 * The error messages for a configuration file with a wrong structure: unknown, missing or
 * conflicting keys, and values of the wrong kind. `config-reader.ts` finds these errors and their
 * positions; each function here returns the code, the message and the hint for one of them.
 */
import type { Node, YAMLMap } from 'yaml';
import { isMap, isScalar, isSeq } from 'yaml';
import { suggest } from '../../base/text/suggest.ts';
import { withoutCredentials } from '../../base/text/without-credentials.ts';
import type { ErrorDescription } from '../config-errors.ts';
import { SOURCE_NOTATIONS } from '../keys/key-sources.ts';
import type { SectionSetting, Setting } from '../schema/setting.ts';
import { isRequired, shortSettingOf } from '../schema/setting.ts';
import { secretPartsOf, withoutParts } from '../secrets/secret-parts.ts';
import type { Given } from '../values/type-definition.ts';
import { nounOf, readValue } from '../values/value-types.ts';
import type { Substitution } from './env-references.ts';

/** Messages quote at most this many characters of the source. */
const MAX_QUOTED = 60;
const KEPT_OF_LONG_TEXT = 57;

/** Matches a scheme or a query. An `@` alone is not enough, because of `jwt@partner:sub`. */
const LIKE_A_URL = /:\/\/|\?[^?=]*=/;

/** Sections whose names end with an s, although they are not collections. */
const NOT_PLURAL: ReadonlySet<string> = new Set(['redis', 'peers']);

/**
 * Shortens a string of the source for a message. Secrets are hidden first, because they cannot be
 * recognized once their end, or the `@` after a password, has been cut off.
 */
export function shorten(source: string): string {
  const plain = LIKE_A_URL.test(source) ? withoutCredentials(source) : source;
  const text = withoutParts(plain, secretPartsOf(plain));
  return text.length > MAX_QUOTED ? `${text.slice(0, KEPT_OF_LONG_TEXT)}…` : text;
}

/** Describes a key that its section does not have. `intended` is the most similar known key. */
export function unknownKey(
  key: string,
  section: SectionSetting,
  intended: string | undefined,
): ErrorDescription {
  return {
    code: 'unknown-key',
    message: `unknown key "${shorten(key)}"`,
    hint: intended ? `did you mean "${intended}"?` : hintForUnknown(key, section),
  };
}

/** Describes an unknown key without quoting it, because it may contain a secret. */
export function unknownSecretKey(key: string, section: SectionSetting): ErrorDescription {
  const [firstWord = ''] = key.split(/\W/, 1);
  return {
    code: 'unknown-key',
    message: 'unknown key',
    hint: Object.hasOwn(section.settings, firstWord)
      ? `write a colon and a space after "${firstWord}"`
      : hintForUnknown(key, section),
  };
}

/** Returns the section's own hint for an unknown key, or else a list of its keys. */
function hintForUnknown(key: string, { settings, unknownKeyHints = {} }: SectionSetting): string {
  const similar = suggest(key, Object.keys(unknownKeyHints));
  const hint = similar === undefined ? undefined : unknownKeyHints[similar];
  return hint ?? `valid keys here: ${Object.keys(settings).join(', ')}`;
}

/** Describes a section that has none of `keys`. The hint shows how to write the first of them. */
export function missingKey(
  path: string,
  keys: readonly string[],
  section: SectionSetting,
): ErrorDescription {
  const [key] = keys;
  const setting = key === undefined ? undefined : section.settings[key];
  return {
    code: 'missing-key',
    message: `${nameOf(path)} has no ${listOf(keys, 'disjunction')}`,
    hint: key && setting && hintForMissing(key, setting),
  };
}

/** Describes a section that has two keys of `oneOf`, which exclude each other. */
export function conflictingKeys(
  path: string,
  found: readonly [string, string],
  oneOf: readonly string[],
): ErrorDescription {
  return {
    code: 'one-of',
    message: `${nameOf(path)} has ${found.join(' and ')}`,
    hint: `set only one of ${listOf(oneOf, 'conjunction')}`,
  };
}

/** Describes a key without a value. */
export function missingValue(path: string, setting: Setting): ErrorDescription {
  return {
    code: 'wrong-type',
    message: `${nameOf(path)} has no value; expected ${expectationOf(setting)}`,
    hint: 'set a value, or remove the key',
  };
}

/** Omits the name, which contains the value if a space is missing: `query:key:secret`. */
export const FIELD_WITHOUT_VALUE: ErrorDescription = {
  code: 'wrong-type',
  message: 'this field has no value',
  hint: 'write a colon, a space and a pattern after it',
};

/** Omits the name, which may contain a secret: `{ x-api-key=secret }`. */
export const NOT_NAME_AND_VALUE: ErrorDescription = {
  code: 'bad-name',
  message: 'this is not a name with a value',
  hint: 'write a colon and a space after the name, and quote a value that contains a comma',
};

/** Describes a node of the wrong kind, such as a list in the place of a map. */
export function wrongKind(node: Node, setting: Setting): ErrorDescription {
  return {
    code: 'wrong-type',
    message: `expected ${expectationOf(setting)}, found ${kindOf(node)}`,
    hint: isMap(node) ? hintForMap(node, setting) : hintForScalar(node, setting),
  };
}

/**
 * Describes a reference to an environment variable that cannot be replaced by a value. In a secret,
 * an invalid reference is not quoted. It may have a default with a typo, as in `${TOKEN:secret}`,
 * or be the rest of a password that contains `${`.
 */
export function badReference(
  failure: Extract<Substitution, { kind: 'unset' | 'syntax' }>,
  isSecret: boolean,
): ErrorDescription {
  if (failure.kind === 'unset') {
    const { name } = failure;
    return {
      code: 'env-unset',
      message: `the environment variable ${name} is not set`,
      hint: `set it, add a default with \${${name}:-value}, or write $\${ for a literal \${`,
    };
  }

  const message = isSecret
    ? 'this value has an invalid reference to an environment variable'
    : `${shorten(failure.reference)} is not a valid reference to an environment variable`;
  return {
    code: 'env-syntax',
    message,
    hint:
      `use \${NAME}, \${NAME:-default} without braces or quotes in the default, ` +
      `or $\${ for a literal \${`,
  };
}

/** Joins words as in `a, b or c`. */
function listOf(words: readonly string[], type: 'conjunction' | 'disjunction'): string {
  return new Intl.ListFormat('en-GB', { type }).format(words);
}

/** Names the setting at `path`: `limits/api` is `limit api`, and `routes/0` is `route 1`. */
function nameOf(path: string): string {
  if (path === '') return 'the configuration';

  const last = path.slice(path.lastIndexOf('/') + 1);
  const isIndex = /^\d+$/.test(last);
  const name = isIndex ? String(Number(last) + 1) : last;

  const parent = path.split('/').at(-2);
  const isPlural = parent?.endsWith('s') && !NOT_PLURAL.has(parent);
  if (parent !== undefined && isPlural) return `${parent.slice(0, -1)} ${name}`.trim();
  return isIndex ? `entry ${name}` : name;
}

/** Returns a missing setting's own hint, or an example, or else the start of its description. */
function hintForMissing(key: string, { missingHint, description, examples }: Setting): string {
  if (missingHint !== undefined) return missingHint;

  const example = examples?.[0];
  if (example !== undefined) {
    const written = typeof example === 'string' ? example : JSON.stringify(example);
    return `for example ${key}: ${written}`;
  }

  const firstClause = description.replace(/[.:](?: .*)?$/, '');
  return `add ${key}: ${firstClause.charAt(0).toLowerCase()}${firstClause.slice(1)}`;
}

/** Returns the fix for a map in the place of a list or a value. YAML reads `body: name` as one. */
function hintForMap(node: YAMLMap, setting: Setting): string | undefined {
  const single = setting.kind === 'list' ? setting.entry : setting;
  if (single.kind !== 'value') return undefined;
  if (single.fileEntry !== undefined && node.has('file')) return 'use a list: [{ file: … }]';

  const key = node.items[0]?.key;
  const prefix = `${isScalar(key) ? key.value : ''}:`;
  const isSource = SOURCE_NOTATIONS.some((notation) => notation.startsWith(prefix));
  return isSource ? `remove the space after "${prefix}"` : undefined;
}

/**
 * Returns the fix for a single value in the place of a list, or in the place of a section that has
 * a setting which accepts the value.
 */
function hintForScalar(node: Node, setting: Setting): string | undefined {
  if (!isScalar<Given['value']>(node)) return undefined;
  if (setting.kind === 'list') return setting.orOne ? undefined : 'use a list: [ … ]';
  if (setting.kind !== 'section') return undefined;

  const given = { value: node.value, shown: '', fromEnv: false };
  const all = Object.entries(setting.settings);
  const required = all.filter(([, inner]) => isRequired(inner));
  for (const [key, inner] of required.length > 0 ? required : all) {
    if (accepts(inner, given)) return `use { ${key}: … }`;
  }
  return undefined;
}

function accepts(setting: Setting, given: Given): boolean {
  const single = setting.kind === 'list' ? setting.entry : setting;
  return single.kind === 'value' && !('error' in readValue(single.type, given, single.rule));
}

/** Describes a node for `found …`. */
function kindOf(node: Node): string {
  if (isMap(node)) return 'a map';
  if (isSeq(node)) return 'a list';

  const value = isScalar(node) ? node.value : undefined;
  if (typeof value === 'boolean') return String(value);
  if (typeof value === 'string') return 'a string';
  if (typeof value === 'number') return 'a number';
  return 'something else';
}

/** Describes the type of a setting for `expected …`. */
function expectationOf(setting: Setting): string {
  switch (setting.kind) {
    case 'value':
      return nounOf(setting.type);
    case 'section': {
      const short = shortSettingOf(setting);
      return short === undefined ? 'a map' : `${expectationOf(short.setting)}, or a map`;
    }
    case 'map':
      return 'a map';
    case 'list':
      return setting.orOne ? `${expectationOf(setting.entry)}, or a list of them` : 'a list';
  }
}
