/** Gives `match` and `except` of a limit the form that checks and the limiter use. */

import assert from 'node:assert/strict';
import type { FileEntry } from '../addresses/file-entries.ts';
import { filesIn, withoutFiles } from '../addresses/file-entries.ts';
import { readWrittenKeyPart } from '../keys/key-parts.ts';
import type { KeySource } from '../keys/key-sources.ts';
import { readSource, SOURCE_NOTATIONS } from '../keys/key-sources.ts';
import type { ParseResult } from '../parse-result.ts';

/** A condition cannot read `route`, and `global` is the same for all requests. */
const FIELD_NOTATIONS = SOURCE_NOTATIONS.filter((text) => text !== 'route' && text !== 'global');
const FIELD_HINT = `use one of ${FIELD_NOTATIONS.join(', ')}, followed by a colon and a space`;

/** One field in a map of `match` or `except`. It holds if its value matches one pattern. */
export interface ConditionEntry {
  /** The part as it is written, which is also the last segment of the entry's place in the file. */
  readonly written: string;
  /** The source. In `match`, a claim has a source for each issuer. */
  readonly part: readonly KeySource[];
  readonly patterns: readonly string[];
  /** The paths of files whose IP addresses also match. They are absolute in a `Config`. */
  readonly files: readonly string[];
}

/** One map of `match` or `except`. A request fits it if all entries hold. */
export type ConditionMap = readonly ConditionEntry[];

/** A map as it is written: the patterns for each field. */
type WrittenMap = Readonly<Record<string, readonly (string | FileEntry)[]>>;

/**
 * Lists the maps of a valid `match` or `except`, of which a request must fit one. The list is empty
 * if the limit has no such condition, which can also be written as `{}`.
 */
export function conditionMapsOf(setting: readonly WrittenMap[]): readonly ConditionMap[] {
  return setting.map(conditionEntriesOf).filter((entries) => entries.length > 0);
}

/**
 * Reads the name of a field in a condition. Messages do not quote it, because a typing error can
 * make a credential a part of it, as in `header:x-api-key:secret`.
 */
export function readConditionField(text: string): ParseResult<KeySource> {
  const invalid = (message: string, hint: string) => ({
    error: { code: 'bad-key-part', message, hint },
  });
  if (text.includes('|')) {
    return invalid(
      'a condition does not support alternatives with |',
      'use a list: [{ a: … }, { b: … }]',
    );
  }

  if (typeof readSource(text.trim()) === 'string')
    return invalid('this is not a request field that a condition can match', FIELD_HINT);

  const part = readWrittenKeyPart(text);
  if ('error' in part) {
    return invalid(
      'this name has several fields',
      'give each field an entry of its own; write %2C for a comma and %20 for a space in a name',
    );
  }

  const [source] = part.value;
  assert(source !== undefined, 'a valid part has a source');
  if (source.kind !== 'route') return { value: source };
  return invalid(
    'a condition cannot match on the route',
    'add the limit only to the routes where it should apply',
  );
}

/** Lists the entries of one valid map. */
export function conditionEntriesOf(map: WrittenMap): ConditionMap {
  return Object.entries(map).map(([written, values]) => {
    const source = readConditionField(written);
    assert('value' in source, 'the keys of a condition have been validated');
    return {
      written,
      part: [source.value],
      patterns: withoutFiles(values),
      files: filesIn(values),
    };
  });
}
