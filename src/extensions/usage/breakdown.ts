/**
 * Splits the total of a key by day, by plan or by customer. A breakdown only explains a total, and
 * may lack any part of it. `usage_breakdown.lua` describes how it is stored.
 */
import assert from 'node:assert/strict';
import type { UsageCounts } from '../../base/vocabulary/usage.ts';
import { loadScript } from '../../redis/lua-script.ts';
import type { KeyTotal, UsagePart } from './usage-counts.ts';
import { NO_USAGE, plus, splitTotal } from './usage-counts.ts';
import type { UsageOptions } from './usage-losses.ts';

/** What a breakdown splits a total by. */
export const DIMENSIONS = ['day', 'plan', 'customer'] as const;
export type Dimension = (typeof DIMENSIONS)[number];

/** The breakdown of a key in one period, and its total at the same moment. */
export interface StoredBreakdown {
  readonly key: string;
  readonly total: UsageCounts;
  readonly entries: readonly (readonly [member: string, score: number])[];
}

type Options = Pick<UsageOptions, 'runner' | 'keys'>;

/** The reply of `usage_breakdowns.lua` for one key. */
type Reply = [units: string, estimatedUnits: string, estimatedRequests: string, entries: string[]];

const MEMBER = /^(?<sign>[~#]?)(?:day (?<day>\S+) (?<plan>.+)|customer (?<customer>.+))$/s;
const COLUMN_BY_SIGN: Readonly<Record<string, keyof UsageCounts>> = {
  '~': 'estimatedUnits',
  '#': 'estimatedRequests',
};
const KEYS_PER_CALL = 50;

/** Returns whether the rows of a list come from breakdowns. */
export function isDimension(grouping: string): grouping is Dimension {
  return DIMENSIONS.some((dimension) => dimension === grouping);
}

/**
 * Yields pages with the breakdowns of these keys in a period.
 *
 * @throws StoreError if Redis is unavailable
 */
export async function* readBreakdowns(
  period: string,
  keyIds: readonly string[],
  { runner, keys }: Options,
): AsyncGenerator<StoredBreakdown[]> {
  let done = 0;
  while (done < keyIds.length) {
    const page = keyIds.slice(done, done + KEYS_PER_CALL);
    const breakdowns = page.map((key) => keys.usageBreakdown(period, key));
    const sets = [keys.usage(period), keys.usageEstimates(period), ...breakdowns];
    const read = () => runner.run(loadScript('usage_breakdowns'), sets, page);
    const replies = (await read().catch(read)) as Reply[];
    done += replies.length;
    yield replies.map((reply, i) => breakdownOf(String(page[i]), reply));
  }
}

function breakdownOf(key: string, [units, estimated, requests, list]: Reply): StoredBreakdown {
  const total = {
    units: Number(units),
    estimatedUnits: Number(estimated),
    estimatedRequests: Number(requests),
  };
  const entries = Array.from(
    { length: list.length / 2 },
    (_, i) => [String(list[2 * i]), Number(list[2 * i + 1])] as const,
  );
  return { key, total, entries };
}

/**
 * Returns the totals of distinct keys, split into parts: days in their order, and other parts with
 * the largest first.
 *
 * @throws StoreError if Redis is unavailable
 */
export async function brokenDown(
  totals: readonly KeyTotal[],
  dimension: Dimension,
  options: Options,
): Promise<KeyTotal[]> {
  const sums = new Map(
    totals.map(({ key }) => [key, { total: NO_USAGE, parts: new Map<string, UsagePart>() }]),
  );
  for (const period of new Set(totals.flatMap(({ periods }) => periods))) {
    const keyIds = totals.filter(({ periods }) => periods.includes(period)).map(({ key }) => key);
    for await (const page of readBreakdowns(period, keyIds, options)) {
      for (const { key, total, entries } of page) {
        const sum = sums.get(key);
        assert(sum !== undefined, 'the script only replies to the keys that it was given');
        sum.total = plus(sum.total, total);
        addParts(sum.parts, entries, dimension);
      }
    }
  }

  const inOrder = (a: UsagePart, b: UsagePart): number =>
    dimension === 'day' ? a.name.localeCompare(b.name) : b.units - a.units;
  return totals.map((each) => {
    const sum = sums.get(each.key);
    assert(sum !== undefined, 'each key has a sum');
    return { ...each, parts: splitTotal(sum.total, [...sum.parts.values()].sort(inOrder)) };
  });
}

function addParts(
  parts: Map<string, UsagePart>,
  entries: StoredBreakdown['entries'],
  dimension: Dimension,
): void {
  for (const [member, score] of entries) {
    const { sign = '', [dimension]: name } = MEMBER.exec(member)?.groups ?? {};
    if (name === undefined) continue;

    const counts = { ...NO_USAGE, [COLUMN_BY_SIGN[sign] ?? 'units']: score };
    parts.set(name, plus(parts.get(name) ?? { name, ...NO_USAGE }, counts));
  }
}
