/**
 * Decides when a new instance has all records, although Redis may have lost them.
 *
 * Reading to the end is not enough. After a loss, the other instances take up to five seconds to
 * begin their repair, and write the records back with their old versions, so most of them arrive
 * behind the page that the new instance has read last. An instance that has seen the loss therefore
 * keeps a notice in Redis while records are missing (`lua/include/restore_notice.lua`). The notice
 * expires by itself, so the wait ends if the repairing instance dies.
 *
 * An empty Redis without a notice looks like a first install, which must not wait. The instance
 * then counts as loaded, but takes that back if a notice appears before its first record.
 */
import type { Clock } from '../../base/clock.ts';

/** How long a notice lasts, as in `restore_notice.lua`. Running instances reconnect sooner. */
const NOTICE_MS = 5_000;
/**
 * If the digests still differ, but no record has arrived for this long, Redis has no more to give.
 * For example, a full Redis refuses the records that only this instance has.
 */
const STALLED_MS = 30_000;

/**
 * - `unread`: No read has reached the newest record yet.
 * - `waiting`: Records may still return, or have returned behind the pages that were read.
 * - `empty`: Redis has no records, and no instance has announced any.
 * - `loaded`: The instance has had all records. This state is final.
 */
type State = 'unread' | 'waiting' | 'empty' | 'loaded';

/** What an instance knows after it has read up to the newest record. */
export interface ReadResult {
  readonly isRedisEmpty: boolean;
  readonly digestsAgree: boolean;
  /** The number of records in the replica. */
  readonly size: number;
}

/** The progress of one instance from its start until it has all records. */
export class FirstLoad {
  readonly #clock: Clock;
  #state: State = 'unread';
  /** Until this monotonic time, more records are expected to return to Redis. */
  #restoredAt = Number.NEGATIVE_INFINITY;
  /** The monotonic time at which the replica has last grown, and its size since then. */
  #grownAt = 0;
  #size = 0;
  #repairedCount: number | undefined;
  #hasReadFailed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether records are missing although Redis has been read. */
  get isWaiting(): boolean {
    return this.#state === 'waiting';
  }

  /** Whether the instance has found no records so far. */
  get isEmpty(): boolean {
    return this.#state === 'empty';
  }

  /** Call this for each reply of `records.lua`. */
  replied(noticeMs: number, repairedCount: number): void {
    // The restore of a backup and the carry-over from peers leave no notice, but only writes.
    const hasRepaired = repairedCount > (this.#repairedCount ?? repairedCount);
    this.#repairedCount = repairedCount;
    if (noticeMs > 0) this.#expectRecordsFor(noticeMs);
    else if (hasRepaired) this.#expectRecordsFor(NOTICE_MS);
  }

  /** Call this if Redis could not be read. */
  readFailed(): void {
    this.#hasReadFailed = true;
  }

  /** Call this after each read that has reached the newest record. */
  read({ isRedisEmpty, digestsAgree, size }: ReadResult): void {
    if (this.#state === 'loaded') return;

    // After an outage, this instance may have reconnected before those that have the records.
    const isDoubtful = this.#state === 'waiting' || (this.#state === 'unread' && isRedisEmpty);
    if (this.#hasReadFailed && isDoubtful) this.#expectRecordsFor(NOTICE_MS);
    this.#hasReadFailed = false;

    const now = this.#clock.monotonic();
    if (size > this.#size) this.#grownAt = now;
    this.#size = size;

    if (this.#state === 'waiting') {
      const isStalled = now >= Math.max(this.#grownAt, this.#restoredAt) + STALLED_MS;
      if (now < this.#restoredAt || !(digestsAgree || isStalled)) return;
    }
    this.#state = size === 0 ? 'empty' : 'loaded';
  }

  /** Call this when the replica has changed, after {@link replied} if a reply has changed it. */
  recordsArrived(): void {
    if (this.#state === 'empty') this.#state = 'loaded';
  }

  #expectRecordsFor(ms: number): void {
    if (this.#state === 'loaded') return;
    this.#state = 'waiting';
    this.#restoredAt = Math.max(this.#restoredAt, this.#clock.monotonic() + ms);
  }
}
