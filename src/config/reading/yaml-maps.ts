/** Resolves the aliases and merge keys (`<<`) of YAML with bounded effort, and finds bad keys. */
import type { Node, YAMLMap } from 'yaml';
import { isAlias, isMap, isNode, isScalar, isSeq } from 'yaml';
import type { ErrorDescription } from '../config-errors.ts';
import { shorten } from './reader-messages.ts';
import type { SettingsSource } from './settings-source.ts';
import { offsetOf } from './settings-source.ts';
import { MAX_TOKENS } from './yaml-size.ts';

/**
 * The most keys and values that are read from a source with aliases, counted each time that an
 * alias or a merge key repeats them. It protects against alias bombs. A file cannot reach this
 * number without repetitions, because of its limit on tokens.
 */
const MAX_EXPANDED = MAX_TOKENS;
/** A long string counts as several values, because each use of it is checked and may be copied. */
const CHARACTERS_PER_VALUE = 100;
/** A map that is read again counts as several values, because it is filled up with defaults. */
const VALUES_PER_REPEATED_MAP = 10;
/** The longest chain of maps of which each merges the next. A chain is followed by recursion. */
const MAX_MERGE_DEPTH = 500;

/** An alias without an anchor is usually an unquoted pattern, such as `*.example.com`. */
export const BAD_ALIAS: ErrorDescription = {
  code: 'bad-alias',
  message: 'an unquoted value that starts with * is a YAML alias, but its anchor is not defined',
  hint: 'quote patterns: "*…"',
};

interface MapEntry {
  /** The offset of the key in the source. */
  readonly keyAt: number;
  /** A node, or null if the key has no value. */
  readonly value: unknown;
}

/** The entries of a map, by key. */
export type MapEntries = ReadonlyMap<string, MapEntry>;

type Report = (offset: number, path: string, error: ErrorDescription) => unknown;

/** Reads the maps and aliases of one source. Each `path` names the setting for error reports. */
export class YamlMaps {
  readonly #source: SettingsSource;
  readonly #report: Report;
  /** The targets of the aliases that are currently being read. */
  readonly #activeTargets = new Set<Node>();
  readonly #countedMaps = new Set<Node>();
  #mergeDepth = 0;
  #expandedCount = 0;
  #hasReportedBomb = false;

  constructor(source: SettingsSource, report: Report) {
    this.#source = source;
    this.#report = report;
  }

  /**
   * Calls `read` with `node`, or with its target if it is an alias. Returns undefined after
   * reporting an error.
   */
  resolve<T>(node: Node, path: string, read: (node: Node) => T): T | undefined {
    if (!isAlias(node)) return this.#count(node, path) ? read(node) : undefined;

    const target = this.#source.aliases.get(node);
    if (target === undefined) {
      this.#report(offsetOf(node), path, BAD_ALIAS);
      return undefined;
    }
    if (this.#activeTargets.has(target)) {
      const message = 'this alias refers to itself';
      this.#report(offsetOf(node), path, { code: 'alias-loop', message });
      return undefined;
    }

    this.#activeTargets.add(target);
    try {
      return this.resolve(target, path, read);
    } finally {
      this.#activeTargets.delete(target);
    }
  }

  /** Returns the entries of a map, its own before merged ones. Reports duplicate keys. */
  entries(map: YAMLMap, path: string): MapEntries {
    const entries = new Map<string, MapEntry>();
    const mergedNodes: Node[] = [];
    for (const { key, value } of map.items) {
      if (!this.#count(isNode(key) ? key : map, path)) break;
      if (isMergeKey(key) && isNode(value)) {
        mergedNodes.push(value);
        continue;
      }

      const keyAt = offsetOf(isNode(key) ? key : map);
      if (!isScalar(key) || key.value === null) {
        this.#report(keyAt, path, { code: 'bad-key', message: 'a key must be a plain string' });
        continue;
      }

      const name = this.#source.readKey(String(key.source ?? key.value));
      if (entries.has(name)) this.#report(keyAt, path, duplicateKey(name));
      else entries.set(name, { keyAt, value });
    }

    for (const node of mergedNodes) this.#merge(node, entries, path);
    return entries;
  }

  /** Counts a key or a value, and returns whether it may still be read. */
  #count(node: Node, path: string): boolean {
    if (this.#source.aliases.size === 0) return true;

    // A merged map only lends its keys to another map, so it gets no defaults of its own.
    const isRepeated = this.#mergeDepth === 0 && this.#countedMaps.has(node);
    this.#expandedCount += isRepeated ? VALUES_PER_REPEATED_MAP : weightOf(node);
    if (isMap(node)) this.#countedMaps.add(node);
    if (this.#expandedCount <= MAX_EXPANDED) return true;

    if (!this.#hasReportedBomb) {
      this.#hasReportedBomb = true;
      this.#report(offsetOf(node), path, {
        code: 'alias-bomb',
        message: 'aliases expand to too many values',
        hint: 'repeat less, or set overrides and customers with the admin API',
      });
    }
    return false;
  }

  /** Adds the entries of a map, or of a list of maps, whose keys are not in `into` yet. */
  #merge(written: Node, into: Map<string, MapEntry>, path: string): void {
    if (this.#mergeDepth === MAX_MERGE_DEPTH) {
      this.#report(offsetOf(written), path, {
        code: 'too-deep',
        message: `merge keys are nested more than ${MAX_MERGE_DEPTH} levels deep`,
        hint: 'merge the first map of the chain directly',
      });
      return;
    }

    this.#mergeDepth += 1;
    this.resolve(written, path, (node) => {
      if (isSeq(node)) {
        for (const item of node.items.filter(isNode)) this.#merge(item, into, path);
        return;
      }
      if (!isMap(node)) {
        this.#report(offsetOf(node), path, {
          code: 'bad-merge',
          message: '<< can only merge maps',
          hint: 'use <<: *name, where &name marks a map',
        });
        return;
      }

      for (const [key, entry] of this.entries(node, path)) {
        if (!into.has(key)) into.set(key, entry);
      }
    });
    this.#mergeDepth -= 1;
  }
}

function weightOf(node: Node): number {
  const length = isScalar(node) ? (node.source?.length ?? 0) : 0;
  return 1 + Math.floor(length / CHARACTERS_PER_VALUE);
}

/** In quotes, `<<` is an ordinary key. */
function isMergeKey(key: unknown): boolean {
  return isScalar(key) && key.source === '<<' && key.type === 'PLAIN';
}

function duplicateKey(name: string): ErrorDescription {
  return {
    code: 'duplicate-key',
    message: `"${shorten(name)}" is already set above`,
    hint: 'keep one of them',
  };
}
