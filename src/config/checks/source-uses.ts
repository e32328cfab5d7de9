/** Lists the places in which a limit reads requests, for checks that apply to all of them. */

import type { FileEntry } from '../addresses/file-entries.ts';
import type { KeySource } from '../config.ts';
import type { ConditionEntry } from '../limits/conditions.ts';
import { conditionEntriesOf } from '../limits/conditions.ts';
import type { Places } from '../reading/places.ts';
import type { LimitShape } from '../schema/shapes.ts';

/** One part of a key or of a condition, and where it is written. */
export interface SourceUse {
  readonly setting: 'key' | 'fair' | 'match' | 'except';
  readonly path: string;
  readonly part: readonly KeySource[];
}

/** Returns the parts in `key`, `fair`, `match` and `except` of a limit. */
export function sourceUsesOf(limit: LimitShape, places: Places): readonly SourceUse[] {
  const inKeys = (['key', 'fair'] as const).flatMap((setting) =>
    (limit[setting] ?? []).map((part) => ({
      setting,
      path: `limits/${limit.name}/${setting}`,
      part,
    })),
  );
  const inConditions = (['match', 'except'] as const).flatMap((setting) =>
    placedEntriesOf(limit, setting, places).map(({ path, part }) => ({ setting, path, part })),
  );
  return [...inKeys, ...inConditions];
}

/** An entry of a condition, and where it is written. */
interface PlacedEntry extends ConditionEntry {
  readonly path: string;
  /** The patterns and the files, in the order in which they are written. */
  readonly values: readonly (string | FileEntry)[];
}

/** Returns the entries of all maps in `match` or `except`, each with its path in the file. */
export function placedEntriesOf(
  limit: LimitShape,
  setting: 'match' | 'except',
  places: Places,
): readonly PlacedEntry[] {
  const settingPath = `limits/${limit.name}/${setting}`;
  return limit[setting].flatMap((map, i) => {
    const mapPath = places.ofEntry(settingPath, i);
    return conditionEntriesOf(map).map((entry) => ({
      ...entry,
      path: `${mapPath}/${entry.written}`,
      values: map[entry.written] ?? [],
    }));
  });
}
