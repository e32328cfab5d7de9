/**
 * Makes settings that a program has as an object available to the reader of configurations: the
 * options of the library, command-line flags, and overrides that the admin API receives.
 */
import type { Node } from 'yaml';
import { Pair, Scalar, YAMLMap, YAMLSeq } from 'yaml';
import type { ConfigErrorList } from '../config-errors.ts';
import type { Env, WrittenText } from './env-references.ts';
import { EnvMask } from './env-references.ts';
import type { SettingsSource } from './settings-source.ts';
import { MAX_DEPTH, TOO_DEEP } from './settings-source.ts';

/**
 * Returns the settings of an object. Undefined properties count as missing, and objects with
 * `toJSON`, such as a `URL`, count as its result. Reports an object that contains itself as nested
 * too deeply.
 *
 * @param env the variables that `${NAME}` refers to. Without them, all texts are literal.
 */
export function objectSource(
  settings: object,
  env: Env | undefined,
  errors: ConfigErrorList,
): SettingsSource {
  const builder = new TreeBuilder();
  const root = builder.nodeOf(settings, 0);
  if (builder.isTooDeep) errors.add(0, '', TOO_DEEP);

  return {
    root: builder.isTooDeep ? undefined : root,
    aliases: new Map(),
    readKey: (text) => text,
    readText: (text) => readText(text, env),
  };
}

function readText(text: string, env: Env | undefined): WrittenText {
  if (env === undefined || !text.includes('${')) {
    return { shown: text, substitution: { kind: 'none' } };
  }
  const mask = new EnvMask(text);
  return mask.read(mask.masked, env);
}

/**
 * Converts values to nodes. Objects have no positions, so the nodes are numbered instead. Errors
 * are sorted by these numbers, and therefore appear in the order of the properties.
 */
class TreeBuilder {
  isTooDeep = false;
  #nextPosition = 0;

  nodeOf(given: unknown, depth: number): Node {
    const position = this.#nextPosition;
    this.#nextPosition += 1;

    const node = this.#convert(hasToJson(given) ? given.toJSON() : given, depth);
    node.range = [position, position, position];
    return node;
  }

  #convert(value: unknown, depth: number): Node {
    if (typeof value !== 'object' || value === null) return new Scalar(scalarValueOf(value));

    if (depth > MAX_DEPTH) this.isTooDeep = true;
    if (this.isTooDeep) return new Scalar(null);

    return Array.isArray(value) ? this.#listOf(value, depth + 1) : this.#mapOf(value, depth + 1);
  }

  #listOf(items: readonly unknown[], depth: number): YAMLSeq {
    const list = new YAMLSeq();
    for (const item of items) list.items.push(this.nodeOf(item, depth));
    return list;
  }

  #mapOf(properties: object, depth: number): YAMLMap {
    const map = new YAMLMap();
    for (const [key, value] of Object.entries(properties)) {
      if (value === undefined) continue;
      map.items.push(new Pair(this.nodeOf(key, depth), this.nodeOf(value, depth)));
    }
    return map;
  }
}

function hasToJson(value: unknown): value is { toJSON(): unknown } {
  if (typeof value !== 'object' || value === null) return false;
  return 'toJSON' in value && typeof value.toJSON === 'function';
}

/** Returns the value of a scalar node. The reader reports null as a setting without a value. */
function scalarValueOf(value: unknown): unknown {
  // Functions are errors, and not ignored: applications that migrate from another library may rely
  // on an option such as `skip`.
  if (typeof value === 'function') return 'function';
  // NaN usually comes from `Number(process.env.NAME)` with a variable that is not set.
  if (typeof value === 'number' && !Number.isFinite(value)) return null;
  return value ?? null;
}
