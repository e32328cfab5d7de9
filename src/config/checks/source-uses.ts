/** Lists the places in which a limit reads requests, for checks that apply to all of them. */
import { conditionEntriesOf } from '../conditions.ts';
import type { KeySource } from '../config.ts';
import type { LimitShape } from '../schema.ts';

/** One part of a key or of a condition, and where it is written. */
export interface SourceUse {
  readonly setting: 'key' | 'fair' | 'match' | 'except';
  readonly path: string;
  readonly part: readonly KeySource[];
}

/** Returns the parts in `key`, `fair`, `match` and `except` of a limit. */
export function sourceUsesOf(limit: LimitShape): readonly SourceUse[] {
  const inKeys = (['key', 'fair'] as const).flatMap((setting) =>
    (limit[setting] ?? []).map((part) => ({
      setting,
      path: `limits/${limit.name}/${setting}`,
      part,
    })),
  );
  const inConditions = (['match', 'except'] as const).flatMap((setting) =>
    conditionEntriesOf(limit[setting]).map(({ written, part }) => ({
      setting,
      path: `limits/${limit.name}/${setting}/${written}`,
      part,
    })),
  );
  return [...inKeys, ...inConditions];
}
