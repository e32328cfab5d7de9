/**
 * Decides whether a new backup may replace an earlier one. A nightly job would otherwise destroy
 * the last good backup just after a loss.
 *
 * There is one rule: whatever the earlier backup has, the new one must have too, unless it has
 * expired. The version of a record and a count only grow, and a removal leaves a tombstone.
 *
 * Breakdowns and last uses do not count, because a healthy Redis may drop them.
 */
import type { FileHandle } from 'node:fs/promises';
import type { BackupEntry } from '../../accounts/backup/backup-entries.ts';
import { DAY_MS } from '../../base/units.ts';
import { KEEP_MS } from '../../customers/records/record-replica.ts';
import { USAGE_LIFETIME_MS } from '../../extensions/usage/usage-tables.ts';
import { parseTotal } from '../../limiter/plans/usage-periods.ts';
import { describeEntries, linesOf, parseLine } from './backup-file.ts';

/** A record, an adjustment, the usage of a key, or all usage of a period that has ended. */
interface Holding {
  readonly kind: BackupEntry['kind'];
  /** Identifies it in all backups. */
  readonly id: string;
  /** The version or the count. */
  readonly level: number;
  /** When a fleet may delete it, in Unix milliseconds. */
  readonly keptUntil: number;
}

/** The holdings of a backup, by their IDs. */
export interface Holdings {
  /** When the backup was started, in Unix milliseconds. */
  readonly createdAt: number;
  readonly byId: ReadonlyMap<string, Holding>;
}

/**
 * Reads the holdings of a backup. It skips damaged lines.
 *
 * The keys of a period that has ended by `now` share one holding, because 100 days of a daily quota
 * would not fit into memory. Such a period gets no new units, so its sum shows a loss. In a running
 * period, the new units of one key could hide the lost units of another.
 */
export async function holdingsOf(file: FileHandle, now: number): Promise<Holdings> {
  let createdAt: number | undefined;
  const byId = new Map<string, Holding>();
  for await (const line of linesOf(file)) {
    const entry = parseLine(line);
    createdAt ??= Date.parse(String(entry['createdAt']));
    const holding = holdingOf(entry as BackupEntry, now);
    if (holding === undefined) continue;

    const unitsSoFar = holding.kind === 'usage' ? (byId.get(holding.id)?.level ?? 0) : 0;
    byId.set(holding.id, { ...holding, level: unitsSoFar + holding.level });
  }
  return { createdAt: createdAt ?? 0, byId };
}

function holdingOf(entry: BackupEntry, now: number): Holding | undefined {
  const { kind } = entry;
  if (kind === 'record') {
    const [id, level, value] = entry.record;
    const expires = value?.expires === undefined ? Infinity : Date.parse(value.expires);
    return { kind, id, level, keptUntil: expires + KEEP_MS };
  }
  if (kind === 'usage' && entry.table === 'units') {
    const { period, name, value, keptUntil } = entry;
    const hasEnded = (parseTotal(period)?.end ?? 0) <= now;
    return { kind, id: hasEnded ? period : `${period} ${name}`, level: value, keptUntil };
  }
  if (kind === 'adjustment') {
    const { period, key, id, units } = entry;
    const keptUntil = (parseTotal(period)?.end ?? 0) + USAGE_LIFETIME_MS;
    return { kind, id: `${period} ${key} ${units} ${id}`, level: 1, keptUntil };
  }
  return undefined;
}

/** Returns a phrase such as `5,000 records` for what is lost, or `undefined` if nothing is. */
export function describeLoss(earlier: Holdings, current: Holdings): string | undefined {
  // Something can expire while the backup is written.
  const tomorrow = current.createdAt + DAY_MS;
  // Since an old backup, a record can have got an expiry, and have been purged. An unchanged record
  // shows that the fleet has not started empty instead.
  const isUnchanged = ({ kind, id, level }: Holding): boolean =>
    kind === 'record' && current.byId.get(id)?.level === level;
  const mayHavePurged =
    earlier.createdAt + KEEP_MS <= tomorrow && earlier.byId.values().some(isUnchanged);

  const lost: Record<string, number> = {};
  for (const { kind, id, level, keptUntil } of earlier.byId.values()) {
    const levelNow = current.byId.get(id)?.level;
    const mayBeGone = keptUntil <= tomorrow || (kind === 'record' && mayHavePurged);
    if (!mayBeGone && (levelNow ?? 0) < level) lost[kind] = (lost[kind] ?? 0) + 1;
  }
  return describeEntries(lost);
}
