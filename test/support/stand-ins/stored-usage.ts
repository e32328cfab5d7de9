/** Reads and prepares the usage in a Redis. */
import { silentLogger } from '../../../src/base/logger.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { KeyUsage } from '../../../src/base/vocabulary/usage.ts';
import { RedisUsage } from '../../../src/extensions/usage/redis-usage.ts';
import type { KeyTotal } from '../../../src/extensions/usage/usage-counts.ts';
import type { UsageOptions } from '../../../src/extensions/usage/usage-losses.ts';
import type { UsageGrouping } from '../../../src/extensions/usage/usage-tables.ts';
import { errorLogOf } from './error-log.ts';
import { KEYS, watermarksOn } from './watermarked-redis.ts';

/** Returns the options of a process that counts usage, and reports nothing. */
export function usageOptions(
  { clock, runner }: Pick<UsageOptions, 'clock' | 'runner'>,
  instance = 'a',
): UsageOptions {
  return {
    clock,
    runner,
    instance,
    keys: KEYS,
    watermarks: watermarksOn({ clock, runner, process: instance }),
    logger: silentLogger,
    errors: errorLogOf(silentLogger),
    telemetry: silentTelemetry,
  };
}

let writers = 0;

/** Stores usage in the named period, by a process that ends normally. */
export async function storeUsage(
  redis: Pick<UsageOptions, 'clock' | 'runner'>,
  name: string,
  rows: readonly Partial<KeyUsage>[],
): Promise<void> {
  writers += 1;
  const usage = new RedisUsage(usageOptions(redis, `writer-${writers}`));
  const defaults = { key: 'acme', model: '', units: 7, estimatedUnits: 0, estimatedRequests: 0 };
  for (const row of rows) usage.add(name, { ...defaults, ...row });
  await usage.stop();
}

/** Returns the parts of a total, each with its name in the place of a model. */
export function rowsOf({ key, parts }: KeyTotal): KeyUsage[] {
  return parts.map(({ name, ...counts }) => ({ key, model: name, ...counts }));
}

/** Returns all usage in the named period. */
export async function readUsage(
  { tables }: RedisUsage,
  name: string,
  grouping: UsageGrouping = 'key',
): Promise<KeyUsage[]> {
  const rows: KeyUsage[] = [];
  for await (const page of tables.read([[name]], grouping)) {
    rows.push(...page.flatMap(rowsOf));
  }
  return rows;
}

/** Returns the items of all pages. */
export async function itemsOf<Item>(pages: AsyncIterable<readonly Item[]>): Promise<Item[]> {
  const items: Item[] = [];
  for await (const page of pages) items.push(...page);
  return items;
}
