/** The contract between a backup and the kinds of data that it contains. */
import type { BackupEntry } from './backup-entries.ts';
import type { Dropped, RestoreReport, Skipped } from './restore-report.ts';

/** What an operator's restore is about. */
export interface Restore {
  /** The version of the backup's format. */
  readonly version: number;
  /** When the backup was started, in Unix milliseconds. */
  readonly createdAt: number;
  /** Whether the operator states that no request was served since then. */
  readonly trafficStopped: boolean;
}

/**
 * Saves and restores one kind of data, while requests are served. A restore only merges, so each
 * step can be repeated, on any instance. All methods throw a `StoreError` if a store is
 * unavailable.
 */
export interface BackupPart {
  /** The kinds of the entries that this part saves and restores. */
  readonly kinds: readonly BackupEntry['kind'][];
  /**
   * Yields pages of entries, in the order in which they must be restored.
   * @param createdAt the Unix time up to which the entries must be complete
   */
  save(createdAt: number): AsyncIterable<readonly BackupEntry[]>;
  /** Merges the entries of its kinds in one batch. It is also called if the batch has none. */
  restore(entries: readonly BackupEntry[], restore: Restore): Promise<Partial<RestoreReport>>;
  /** Runs after the last entry was restored. */
  finish?(restore: Restore): Promise<Partial<RestoreReport>>;
  /** Resolves with whether the store has restarted, failed over or lost data since a Unix time. */
  hasLostDataSince?(time: number): Promise<boolean>;
}

/** Adds up the counts of the same kind and reason. */
export function sumSkipped(skipped: readonly Skipped[]): Skipped[] {
  const sums = new Map<string, Skipped>();
  for (const { kind, reason, count } of skipped) {
    const id = `${kind} ${reason}`;
    sums.set(id, { kind, reason, count: count + (sums.get(id)?.count ?? 0) });
  }
  return [...sums.values()];
}

/** Adds up the units of the same period. */
export function sumDropped(dropped: readonly Dropped[]): Dropped[] {
  const sums = new Map<string, Dropped>();
  for (const each of dropped) {
    const id = `${each.limit} ${each.currency} ${each.from} ${each.to}`;
    sums.set(id, { ...each, units: each.units + (sums.get(id)?.units ?? 0) });
  }
  return [...sums.values()];
}
