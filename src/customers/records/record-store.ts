/** The contract of the stores through which instances share records, and its simplest store. */
import type { Clock } from '../../base/clock.ts';
import { StoreError } from '../../base/errors.ts';
import type { RecordVersion, StoredChange } from './record-format.ts';
import { RecordReplica } from './record-replica.ts';

/** Keeps the records of this process equal to the records of all other instances. */
export interface RecordStore {
  /** The records that this process knows. The store merges what it receives into the replica. */
  readonly replica: RecordReplica;
  /**
   * Resolves when the changes are stored and are in the replica. If the store has a newer version
   * than the one that a change is based on, it skips that change, and the replica gets that
   * version. A change that has failed may still take effect, but it does not replace a change that
   * was made after the failure.
   *
   * @param isAbandoned returns whether the caller has given up. Nothing more is sent then
   * @returns the stored IDs of the skipped changes
   * @throws StoreError if the store is unavailable
   */
  put(changes: readonly StoredChange[], isAbandoned?: () => boolean): Promise<readonly string[]>;
  /**
   * Merges records with their versions, as from a backup, so that later changes win. Without this
   * method, merging them into the replica is enough.
   *
   * @throws StoreError if the store is unavailable
   */
  restore?(records: readonly RecordVersion[]): Promise<void>;
  /**
   * Waits until a record that was just stored has reached the replicas of Redis, or the peers.
   * Resolves with whether a replica of Redis has confirmed it.
   *
   * @throws StoreError if Redis has replicas, and none of them confirms the record in time
   */
  waitForCopy?(record: RecordVersion): Promise<boolean>;
  /**
   * Reads the clock from which changes get their versions, in Unix milliseconds. Without this
   * method, all changes are made on this instance.
   *
   * @throws StoreError if the store is unavailable
   */
  readClock?(): Promise<number>;
  /**
   * Fetches the changes of other instances. Rejects if the store is unavailable. Callers do not
   * have to wait for the previous sync, because the store keeps its transfers from overlapping.
   */
  sync(): Promise<void>;
  /**
   * Fetches every change that any instance has stored so far, which one sync does not promise.
   * Without this method, the replica is always up to date.
   *
   * @throws StoreError if Redis is unavailable; PeerError if a peer is unreachable
   */
  catchUp?(): Promise<void>;
  /**
   * Why records may be missing since the start, although a sync has succeeded. It is undefined once
   * the replica is complete. A store that has found no records at all may still learn otherwise.
   */
  readonly whyIncomplete?: string | undefined;
  /** Returns whether a regular sync is needed. Without this method, it always is. */
  needsSync?(): boolean;
  /** Calls `listener` when the store has heard that the replica may be outdated. */
  onOutdated?(listener: () => void): void;
  /** Whether the store keeps evicting or refusing records, so that instances may lack some. */
  readonly isTooSmall?: boolean;
}

/**
 * Stops a change whose caller has given up. That caller may have made another change since, which
 * this change would replace.
 *
 * @throws StoreError if the change is abandoned
 */
export function stopIfAbandoned(isAbandoned: (() => boolean) | undefined): void {
  if (isAbandoned?.()) throw new StoreError('SLUICE_STORE_TIMEOUT', 'the caller has disconnected');
}

/** The store of a single instance, and of a worker, whose supervisor sends it all changes. */
export class MemoryRecordStore implements RecordStore {
  readonly replica: RecordReplica;

  constructor(clock: Clock) {
    this.replica = new RecordReplica(clock);
  }

  async put(changes: readonly StoredChange[]): Promise<readonly string[]> {
    const skipped = this.replica.outdatedOf(changes);
    this.replica.write(changes);
    return skipped;
  }

  async sync(): Promise<void> {}
}
