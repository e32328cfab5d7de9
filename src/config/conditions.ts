/** Gives `match` and `except` of a limit the form that checks and the limiter use. */
import assert from 'node:assert/strict';
import type { KeySource } from './key-sources.ts';
import { readKeyPart } from './key-sources.ts';

/** One field in a map of `match` or `except`. It holds if the value of the part matches one pattern. */
export interface ConditionEntry {
  /** The part as it is written, which is also the last segment of the entry's place in the file. */
  readonly written: string;
  readonly part: readonly KeySource[];
  readonly patterns: readonly string[];
}

/** One map of `match` or `except`. A request fits it if all entries hold. */
export type ConditionMap = readonly ConditionEntry[];

/** A map as it is written: the patterns for each field. */
type WrittenMap = Readonly<Record<string, readonly string[]>>;

/**
 * Lists the maps of a valid `match` or `except`, of which a request must fit one. The list is empty
 * if the limit has no such condition, which can also be written as `{}`.
 */
export function conditionMapsOf(setting: readonly WrittenMap[]): readonly ConditionMap[] {
  return setting.map(conditionEntriesOf).filter((entries) => entries.length > 0);
}

/** Lists the entries of one valid map. */
export function conditionEntriesOf(map: WrittenMap): ConditionMap {
  return Object.entries(map).map(([written, patterns]) => {
    const part = readKeyPart(written);
    assert('value' in part, 'the keys of a condition have been validated');
    return { written, part: part.value, patterns };
  });
}
