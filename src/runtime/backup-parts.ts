/** Lists the kinds of data that a backup of an instance contains. */
import type { BackupPart } from '../accounts/backup/backup-part.ts';
import { QuotasBackup } from '../accounts/backup/quotas-backup.ts';
import { RecordsBackup } from '../accounts/backup/records-backup.ts';
import type { Clock } from '../base/clock.ts';
import { yieldingPages } from '../base/pages.ts';
import { keyOfCounter, limitOfCounter } from '../base/vocabulary/counter-name.ts';
import { teamKey } from '../customers/records/team-id.ts';
import { lastUsesBackup } from '../extensions/usage/last-uses-backup.ts';
import { UsageBackup } from '../extensions/usage/usage-backup.ts';
import type { Limit } from '../limiter/compiling/limit.ts';
import type { InstanceLimiter } from './limiter/instance-limiter.ts';

const KEYS_PER_ITERATION = 500;

/**
 * Returns the parts of a backup, in the order in which they are saved and restored. Quotas come
 * last, because records select their rates and periods.
 */
export function backupPartsOf(limiter: InstanceLimiter, clock: Clock): readonly BackupPart[] {
  const { redis } = limiter.sharing;
  const usage =
    redis &&
    limiter.usage &&
    new UsageBackup(limiter.usage, { clock, runner: redis.runner, keys: redis.keys });

  const records = new RecordsBackup(limiter.records, clock, () => limiter.saveRecords());
  const quotas = new QuotasBackup({
    clock,
    limitNames: () => limiter.calendarLimits,
    limitNamed: (name) => limiter.limits.limitNamed(name),
    usage,
    keysOf: (limit) => distinct(keysOf(limit, limiter, usage, clock)),
  });
  const lastUses = limiter.lastUses && lastUsesBackup(limiter.lastUses);
  return [records, usage, lastUses, quotas].filter((part) => part !== undefined);
}

/**
 * Yields the IDs of the keys that may have a counter: those in the memory of this instance, and
 * those that have usage. Without stored usage, the records name the keys of other leaders.
 */
async function* keysOf(
  limit: Limit,
  limiter: InstanceLimiter,
  usage: UsageBackup | undefined,
  clock: Clock,
): AsyncGenerator<readonly string[]> {
  const led = limiter.sharing.peers?.hosted.get(limit.sharing)?.ledCounters?.();
  const inMemory = led && Iterator.from(led).map(([counter]) => counter);
  const counters = inMemory ?? limit.strategy.counterNames?.() ?? [];
  for await (const page of yieldingPages(clock, counters, KEYS_PER_ITERATION)) {
    yield page.filter((counter) => limitOfCounter(counter) === limit.name).map(keyOfCounter);
  }

  if (usage !== undefined) return yield* usage.keysOf(limit.name);
  if (led === undefined) return;

  const { records } = limiter;
  const clients = records.clientsWith('customer');
  for await (const page of yieldingPages(clock, clients, KEYS_PER_ITERATION)) {
    const teams = page.flatMap((client) => records.customerEvenIfExpired(client)?.team ?? []);
    const texts = [...page, ...teams.map(teamKey)];
    yield texts.map((text) => limit.key.idOf(limit.key.normalizeKeyOrId(text)));
  }
}

async function* distinct(pages: AsyncIterable<readonly string[]>): AsyncGenerator<string[]> {
  const seen = new Set<string>();
  for await (const page of pages) {
    const unseen = [...new Set(page)].filter((key) => !seen.has(key));
    for (const key of unseen) seen.add(key);
    yield unseen;
  }
}
