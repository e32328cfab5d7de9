/** Gives `match` and `except` of a limit the form that checks and the limiter use. */
import assert from 'node:assert/strict';
import type { KeySource } from './key-sources.ts';
import { readKeyPart } from './key-sources.ts';

/** One entry of `match` or `except`. It holds if the value of the part matches one pattern. */
export interface ConditionEntry {
  /** The part as it is written, which is also the last segment of the entry's place in the file. */
  readonly written: string;
  readonly part: readonly KeySource[];
  readonly patterns: readonly string[];
}

/** Lists the entries of a valid `match` or `except`. The list is empty if the limit has none. */
export function conditionEntriesOf(
  setting: Readonly<Record<string, readonly string[]>>,
): readonly ConditionEntry[] {
  return Object.entries(setting).map(([written, patterns]) => {
    const part = readKeyPart(written);
    assert('value' in part, 'the keys of a condition have been validated');
    return { written, part: part.value, patterns };
  });
}
