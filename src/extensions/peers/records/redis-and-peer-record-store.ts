/** Keeps records in Redis, and carries over those of peers that do not have Redis yet. */

import { CoalescedRuns } from '../../../base/coalesced-runs.ts';
import type { RecordVersion, StoredChange } from '../../../customers/records/record-format.ts';
import type { RecordReplica } from '../../../customers/records/record-replica.ts';
import type { RecordStore } from '../../../customers/records/record-store.ts';
import type { RedisRecordStore } from '../../../customers/records/redis-record-store.ts';
import type { PeerRecordStore } from './peer-record-store.ts';

/**
 * The store of an instance with both Redis and peers. While a rolling restart adds Redis to a
 * fleet, the records exist only in the memory of the peers. Both stores share one replica, which
 * gets these records at the start, and later changes as the peers send them. Redis then lacks
 * records of the replica, and the Redis store writes them back with their versions, as after a loss
 * of data, so they replace nothing that is newer.
 */
export class RedisAndPeerRecordStore implements RecordStore {
  readonly replica: RecordReplica;
  readonly #redis: RedisRecordStore;
  readonly #peers: PeerRecordStore;
  readonly #carryOvers = new CoalescedRuns();
  #hasCarriedOver = false;

  /** @param peers a store with the replica of `redis` */
  constructor(redis: RedisRecordStore, peers: PeerRecordStore) {
    this.replica = redis.replica;
    this.#redis = redis;
    this.#peers = peers;
  }

  get whyIncomplete(): string | undefined {
    return this.#redis.whyIncomplete;
  }

  put(changes: readonly StoredChange[], isAbandoned?: () => boolean): Promise<readonly string[]> {
    return this.#redis.put(changes, isAbandoned);
  }

  restore(records: readonly RecordVersion[]): Promise<void> {
    return this.#redis.restore(records);
  }

  waitForCopy(record: RecordVersion): Promise<boolean> {
    return this.#redis.waitForCopy(record);
  }

  readClock(): Promise<number> {
    return this.#redis.readClock();
  }

  async sync(): Promise<void> {
    try {
      await this.#redis.sync();
    } finally {
      // After Redis, so that peers whose records equal those in Redis send none.
      await this.#carryOvers.request('peers', () => this.#carryOver());
    }
  }

  async #carryOver(): Promise<void> {
    if (!this.#hasCarriedOver) this.#hasCarriedOver = await this.#peers.fetchFromOldest();
  }

  catchUp(): Promise<void> {
    return this.#redis.catchUp();
  }

  needsSync(): boolean {
    return this.#redis.needsSync() || (!this.#hasCarriedOver && this.#peers.hasPeers);
  }

  get isTooSmall(): boolean {
    return this.#redis.isTooSmall;
  }

  onOutdated(listener: () => void): void {
    this.#redis.onOutdated(listener);
  }
}
