/**
 * Reads YAML as envoyproxy/ratelimit does. Its library, go-yaml 2, assigns the keys of a map to a
 * struct one after the other, which differs from the YAML specification:
 *
 * - A merge key (`<<`) replaces the keys before it.
 * - If a key with a map occurs again, also through a merge key, the second map adds to the first.
 * - The field decides on the type, so the string `010` stays as written, and the number is octal.
 */
import type { Alias, Document, Node } from 'yaml';
import { isAlias, isMap, isNode, isScalar, isSeq, visit } from 'yaml';
import { hintForAmbiguous } from '../../../base/ambiguous-numbers.ts';
import { SluiceError } from '../../../base/errors.ts';
import { parseDocuments } from '../../../config/reading/yaml-documents.ts';
import { findTokenPastLimit } from '../../../config/reading/yaml-size.ts';

/** The known keys. Like envoyproxy/ratelimit, Sluice accepts each key at any level. */
const KEYS = [
  'domain',
  'descriptors',
  'key',
  'value',
  'rate_limit',
  'unit',
  'unit_multiplier',
  'requests_per_unit',
  'unlimited',
  'name',
  'replaces',
  'shadow_mode',
  'quota_mode',
  'detailed_metric',
  'value_to_metric',
  'share_threshold',
  'metadata',
];

/** An alias can nest descriptors or merge keys without end. Real files have only a few levels. */
const MAX_DEPTH = 200;
const TOO_DEEP = `keys are nested more than ${MAX_DEPTH} levels deep`;
/** Enough for 13,000 descriptors with a limit each, which is more than a ConfigMap holds. */
const MAX_FILE_TOKENS = 250_000;
/** Enough for 20,000 descriptors with a limit each, and little enough for a heap of 256 MB. */
const MAX_KEYS = 100_000;
/** A long value counts as an additional key for each of this many characters. */
const CHARACTERS_PER_KEY = 200;

/** Bounds the keys of all files together. A few lines with aliases can stand for billions. */
export class KeyBudget {
  #used = 0;

  /** @throws SluiceError if the budget is used up */
  spend(keys: number): void {
    this.#used += keys;
    if (this.#used <= MAX_KEYS) return;
    throw new SluiceError(
      'SLUICE_CONFIG_INVALID',
      `the files have more than ${MAX_KEYS} keys, including those that aliases repeat ` +
        '(a descriptor without a value, or with *, can replace many others)',
    );
  }
}

/**
 * Returns the top level of a file, which is empty for an empty file.
 *
 * @throws SluiceError with the position, as do all methods of the result
 */
export function parseDomainYaml(text: string, budget: KeyBudget): Fields {
  const source = new Source(text, budget);
  return new Fields(source.root === undefined ? [] : [source.root], source, 0);
}

/** The keys of a map, with their values. A key without a value counts as absent. */
export class Fields {
  readonly #source: Source;
  readonly #depth: number;
  /** All values of each key, in the order of their assignment. */
  readonly #values = new Map<string, Node[]>();

  constructor(maps: readonly Node[], source: Source, depth: number) {
    this.#source = source;
    this.#depth = depth;
    for (const map of maps) this.#assign(map, depth);
  }

  /** Returns a value as it is written, or undefined if the key is absent. */
  text(key: string): string | undefined {
    const node = this.#last(key);
    if (node === undefined) return undefined;
    if (!isScalar(node) || typeof node.value !== 'string') {
      throw this.#source.errorAt(node, `${key} must be a single value`);
    }
    this.#source.budget.spend(Math.floor(node.value.length / CHARACTERS_PER_KEY));
    return node.value;
  }

  /** Reads a boolean of YAML 1.1. An absent key is false. */
  isOn(key: string): boolean {
    const text = this.text(key) ?? '';
    if (/^(?:true|yes|on|y)$/i.test(text)) return true;
    if (/^(?:false|no|off|n)?$/i.test(text)) return false;
    throw this.#source.errorAt(this.#last(key), `${key} must be true or false`);
  }

  /** Returns NaN for a value that is not a number, and undefined if the key is absent. */
  number(key: string): number | undefined {
    const text = this.text(key)?.replaceAll('_', '').trim();
    if (text === undefined) return undefined;

    const hint = hintForAmbiguous(text);
    if (hint !== undefined)
      throw this.#source.errorAt(this.#last(key), `${key} is ambiguous`, hint);
    if (/^\+?0[0-7]+$/.test(text)) return Number.parseInt(text, 8);
    return text === '' ? Number.NaN : Number(text);
  }

  /** Returns the map of a key, or undefined if the key is absent. */
  map(key: string): Fields | undefined {
    const maps = this.#values.get(key);
    return maps && new Fields(maps, this.#source, this.#depth + 1);
  }

  /** Converts each map in the last list of a key. An absent key has an empty list. */
  list<Item>(key: string, convert: (fields: Fields) => Item): Item[] {
    let items: readonly Node[] = [];
    for (const list of this.#values.get(key) ?? []) {
      if (!isSeq<Node>(list)) throw this.#source.errorAt(list, `${key} must be a list`);
      items = list.items;
    }
    return items.map((item) => convert(new Fields([item], this.#source, this.#depth + 1)));
  }

  #last(key: string): Node | undefined {
    return this.#values.get(key)?.at(-1);
  }

  #assign(node: Node, depth: number): void {
    const source = this.#source;
    const map = source.resolve(node);
    if (!isMap<Node, Node | null>(map)) throw source.errorAt(node, 'expected keys with values');
    if (depth > MAX_DEPTH) {
      const hint = 'check for an alias inside its own anchor';
      throw source.errorAt(node, TOO_DEEP, hint);
    }
    source.budget.spend(Math.max(1, map.items.length));

    for (const pair of map.items) {
      const key = String(source.resolve(pair.key) ?? '');
      const value = source.resolve(pair.value);
      if (key === '<<') this.#merge(value ?? pair.key, depth + 1);
      else if (!KEYS.includes(key)) throw source.errorAt(pair.key, `unknown key ${key}`);
      else if (value === undefined) this.#values.delete(key);
      else if (this.#values.has(key)) this.#values.get(key)?.push(value);
      else this.#values.set(key, [value]);
    }
  }

  /** Assigns the value of a merge key. In a list, the first map wins, so it is assigned last. */
  #merge(value: Node, depth: number): void {
    const maps = isSeq<Node>(value) ? value.items.toReversed() : [value];
    for (const map of maps) this.#assign(map, depth);
  }
}

/** The parsed text of one file. */
class Source {
  readonly budget: KeyBudget;
  /** The content of the first document, or undefined if it is empty. */
  readonly root: Node | undefined;
  readonly #text: string;
  readonly #targets = new Map<Alias, Node>();

  constructor(text: string, budget: KeyBudget) {
    this.budget = budget;
    this.#text = text;
    if (findTokenPastLimit(text, MAX_FILE_TOKENS) !== undefined) {
      throw invalid(
        `it has more than ${MAX_FILE_TOKENS} YAML tokens (split it into several files)`,
      );
    }

    // The failsafe schema leaves values as they are written, such as 010 and yes.
    const documents = parseDocuments(text, {
      schema: 'failsafe',
      customTags: ['null'],
      merge: false,
    });
    if (documents === undefined) throw invalid('it is not YAML');

    const [document, second] = documents;
    const [error] = document?.errors ?? [];
    if (error !== undefined) throw this.#errorAtOffset(error.pos[0], error.message);
    // envoyproxy/ratelimit ignores all documents but the first, so their limits never applied.
    if (second !== undefined) {
      const hint = 'give each domain a file of its own';
      throw this.#errorAtOffset(second.range[0], 'a second document has no effect', hint);
    }

    if (document !== undefined) this.#findTargets(document);
    this.root = this.resolve(document?.contents ?? null);
  }

  /** Returns the node, or the node that an alias stands for. Returns undefined for null. */
  resolve(node: Node | null): Node | undefined {
    const target = isAlias(node) ? this.#targets.get(node) : node;
    const isNull = !isNode(target) || (isScalar(target) && target.value === null);
    return isNull ? undefined : target;
  }

  /** Returns an error that names the position of a node. */
  errorAt(node: Node | undefined, message: string, hint?: string): SluiceError {
    return this.#errorAtOffset(node?.range?.[0] ?? 0, message, hint);
  }

  #errorAtOffset(offset: number, message: string, hint?: string): SluiceError {
    const lines = this.#text.slice(0, offset).split('\n');
    const column = (lines.at(-1)?.length ?? 0) + 1;
    const located = `${message} at line ${lines.length}, column ${column}`;
    return invalid(hint === undefined ? located : `${located} (${hint})`);
  }

  /** The library would search the whole document for the anchor of each alias. */
  #findTargets(document: Document): void {
    const anchors = new Map<string, Node>();
    visit(document, {
      Value: (_key, node, ancestors) => {
        // A map and its pair are two ancestors.
        if (ancestors.length > 2 * MAX_DEPTH) throw this.errorAt(node, TOO_DEEP);
        if (node.anchor !== undefined) anchors.set(node.anchor, node);
      },
      Alias: (_key, alias) => {
        const target = anchors.get(alias.source);
        if (target === undefined) throw this.errorAt(alias, 'this alias has no anchor before it');
        this.#targets.set(alias, target);
      },
    });
  }
}

function invalid(message: string): SluiceError {
  return new SluiceError('SLUICE_CONFIG_INVALID', message);
}
