/** Keeps the records of a process in sync with their store, and changes them. */

import type { Clock, Timer } from '../../base/clock.ts';
import { withDeadline } from '../../base/clock.ts';
import { PeerError, reasonOf, StoreError } from '../../base/errors.ts';
import type { ErrorLog, Logger } from '../../base/logger.ts';
import { DAY_MS } from '../../base/units.ts';
import type { RecordChange, RecordId, RecordValue } from './record.ts';
import type { RecordVersion } from './record-format.ts';
import { formatRecordId } from './record-format.ts';
import { RecordIndex } from './record-index.ts';
import type { RecordStore } from './record-store.ts';
import { MemoryRecordStore, stopIfAbandoned } from './record-store.ts';
import type { RecordUpdate, UpdateCaller, UpdatedRecord } from './record-updates.ts';
import { RecordUpdates } from './record-updates.ts';

const SYNC_EVERY_MS = 500;
/** Records become obsolete once a day. */
const CLEAN_EVERY_MS = DAY_MS;
/** The maximum wait for the first sync. */
const START_WAIT_MS = 2_000;
/** The maximum wait for the latest changes. It is shorter than the timeouts of the commands. */
const CATCH_UP_WAIT_MS = 2_000;

const NOT_RECEIVED = 'records: not received yet, so customers, blocks and overrides may be missing';
const NOT_RECEIVED_HINT =
  'until the records arrive, a missing block has no effect, and a missing customer ' +
  'gets the default rate (or a 503 on routes with requireCustomer)';

/**
 * What operators change at run time. Each instance has all records in memory, because a lookup in
 * Redis for each request would cost as much as a check. Instances compare a digest of their
 * records regularly, and only transfer records if it differs, so any loss is found and repaired in
 * the same way.
 */
export class Records extends RecordIndex {
  readonly #clock: Clock;
  readonly #store: RecordStore;
  readonly #updates: RecordUpdates;
  #timers: readonly Timer[] = [];
  /** The first syncs that have yet to succeed: of this process, and of a worker's supervisor. */
  readonly #firstSyncs = new Set<Promise<void>>();
  readonly #syncListeners: (() => void)[] = [];
  readonly #expectListeners: (() => void)[] = [];
  /** Ends this process's own wait for a sync. It is undefined while the process does not wait. */
  #endWait: (() => void) | undefined;
  /** Why the latest sync has failed, or undefined if it has succeeded. */
  #syncFailure: string | undefined;

  constructor(clock: Clock, store: RecordStore = new MemoryRecordStore(clock)) {
    super(clock, store.replica);
    this.#clock = clock;
    this.#store = store;
    this.#updates = new RecordUpdates(clock, store);
  }

  /** Whether no sync has brought all records since the start, so that any record may be missing. */
  get awaitsFirstSync(): boolean {
    return this.#firstSyncs.size > 0;
  }

  /** Why the latest sync has failed or was incomplete, or undefined if neither is the case. */
  get lastSyncFailure(): string | undefined {
    return this.#syncFailure ?? this.#store.whyIncomplete;
  }

  /** Makes {@link awaitsFirstSync} true until `synced` resolves. */
  expectSync(synced: Promise<void>): void {
    this.#firstSyncs.add(synced);
    for (const listener of this.#expectListeners) listener();
    void synced.then(() => {
      this.#firstSyncs.delete(synced);
      if (!this.awaitsFirstSync) for (const listener of this.#syncListeners) listener();
    });
  }

  /** Calls `listener` when a sync is expected, as when a store turns out to have lost records. */
  onSyncExpected(listener: () => void): void {
    this.#expectListeners.push(listener);
  }

  /** Calls `listener` when {@link awaitsFirstSync} becomes false. */
  onFirstSync(listener: () => void): void {
    this.#syncListeners.push(listener);
  }

  /** Two instances with the same records have the same digest. */
  get digest(): number {
    return this.replica.digest;
  }

  /**
   * Syncs now, and then whenever the store needs it. Resolves after the first complete sync,
   * or after two seconds with a warning.
   */
  async start(logger: Logger, errors: ErrorLog): Promise<void> {
    const clock = this.#clock;
    const synced = this.#beginWait();

    // Failed syncs are not logged, because the checks of limits report an unreachable store.
    const sync = (): Promise<void> =>
      this.#store.sync().then(
        () => this.#synced(),
        (error: unknown) => {
          errors.reportIfBug('records', error);
          this.#syncFailure = reasonOf(error);
        },
      );

    const syncIfNeeded = (): void => {
      // A store whose records equal the replica asks for no sync, so the first one is retried here.
      const isRetry = this.#syncFailure !== undefined && this.awaitsFirstSync;
      if (isRetry || this.#store.needsSync?.() !== false) void sync();
    };

    this.#store.onOutdated?.(() => void sync());
    this.#timers = [
      clock.every(SYNC_EVERY_MS, syncIfNeeded),
      clock.every(CLEAN_EVERY_MS, () => void this.replica.removeObsolete()),
    ];
    void sync();

    const late = (): Error => new Error(this.lastSyncFailure ?? 'no reply');
    await withDeadline(clock, START_WAIT_MS, synced, late).catch((error: unknown) =>
      logger.warn({ reason: reasonOf(error), hint: NOT_RECEIVED_HINT }, NOT_RECEIVED),
    );
  }

  #beginWait(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#endWait = resolve;
    this.expectSync(promise);
    return promise;
  }

  /** Makes {@link awaitsFirstSync} follow what the store knows after a successful sync. */
  #synced(): void {
    this.#syncFailure = undefined;
    if (this.#store.whyIncomplete === undefined) {
      this.#endWait?.();
      this.#endWait = undefined;
    } else if (this.#endWait === undefined) {
      void this.#beginWait();
    }
  }

  /** Stops syncing. The records can still be read. */
  stop(): void {
    for (const timer of this.#timers) timer.cancel();
  }

  /**
   * Fetches the latest changes of other instances, which otherwise take up to a second to arrive.
   * Resolves with false if Redis or a peer does not respond, so that changes may still be missing.
   */
  async catchUp(): Promise<boolean> {
    const fetched = this.#store.catchUp?.();
    if (fetched === undefined) return true;

    try {
      const late = () => new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
      await withDeadline(this.#clock, CATCH_UP_WAIT_MS, fetched, late);
      return true;
    } catch (error) {
      if (error instanceof StoreError || error instanceof PeerError) return false;
      throw error;
    }
  }

  /**
   * Sets or deletes records. Resolves when the changes are stored and apply on this instance.
   *
   * @param isAbandoned see {@link RecordStore.put}
   * @throws StoreError if the store is unavailable
   */
  async put(changes: readonly RecordChange[], isAbandoned?: () => boolean): Promise<void> {
    stopIfAbandoned(isAbandoned);
    const stored = changes.map((each) => this.replica.changeOf(formatRecordId(each), each.value));
    await this.#store.put(stored, isAbandoned);
  }

  /**
   * Computes records from their current values, and stores them, as {@link RecordUpdates} does.
   * @throws StoreError if the store is unavailable
   */
  update<Value extends RecordValue>(
    updates: readonly RecordUpdate<Value>[],
    caller: UpdateCaller = {},
  ): Promise<UpdatedRecord<Value>[]> {
    return this.#updates.run(updates, caller);
  }

  /** See {@link RecordStore.restore}. */
  async restore(records: readonly RecordVersion[]): Promise<void> {
    if (this.#store.restore === undefined) this.replica.merge(records);
    else await this.#store.restore(records);
  }

  /** See {@link RecordStore.waitForCopy}. */
  async waitForCopy(id: RecordId): Promise<boolean> {
    const record = this.replica.get(formatRecordId(id));
    return record !== undefined && (await this.#store.waitForCopy?.(record)) === true;
  }

  /**
   * Resolves with the milliseconds since a change was made, by the clock of the store. Resolves
   * with undefined if this instance has no store, and so knows each change immediately.
   *
   * @throws StoreError if the store is unavailable
   */
  async ageOf([, version]: RecordVersion): Promise<number | undefined> {
    const now = await this.#store.readClock?.();
    return now === undefined ? undefined : now - version;
  }

  /** See {@link RecordStore.isTooSmall}. */
  get isStoreTooSmall(): boolean {
    return this.#store.isTooSmall === true;
  }
}
