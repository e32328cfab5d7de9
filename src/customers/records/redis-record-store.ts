/**
 * Shares records through Redis. A record is an entry that an operator changes at run time, such as
 * a customer. Each instance has a copy of all records, the replica. A digest is the sum of the
 * hashes of all records, and shows whether two copies agree.
 */
import type { Clock } from '../../base/clock.ts';
import { CoalescedRuns } from '../../base/coalesced-runs.ts';
import { StoreError } from '../../base/errors.ts';
import { pagesOf } from '../../base/pages.ts';
import type { Random } from '../../base/random.ts';
import { heartbeatIntervalMs } from '../../redis/fleet-timing.ts';
import type { Heartbeat, QuestionCarrier } from '../../redis/heartbeat.ts';
import type { ScriptRunner } from '../../redis/lua-script.ts';
import type { RedisKeys } from '../../redis/redis-keys.ts';
import { waitForReplica } from '../../redis/replica-wait.ts';
import { FirstLoad } from './first-load.ts';
import type { RecordVersion, StoredChange } from './record-format.ts';
import { RecordRepair } from './record-repair.ts';
import type { RecordReplica } from './record-replica.ts';
import type { RecordStore } from './record-store.ts';
import { RedisRecords, WRITE_PAGE } from './redis-records.ts';
import { RepairSetbacks } from './repair-setbacks.ts';

/** What a {@link RedisRecordStore} depends on. */
export interface RedisRecordStoreOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly runner: ScriptRunner;
  readonly keys: RedisKeys;
  /** While heartbeats report the digest, the store does not ask for it. */
  readonly heartbeat?: QuestionCarrier & Pick<Heartbeat, 'instances'>;
}

/**
 * If the digests differ, an instance starts its repair at a random moment within this many
 * heartbeat intervals. The first repair usually leaves nothing to do for the other instances.
 */
const REPAIR_WITHIN_INTERVALS = 5;
/** Within this many heartbeat intervals of a loss, each instance writes its newest records back. */
const NEWEST_RETURN_WITHIN_INTERVALS = 2 * REPAIR_WITHIN_INTERVALS;
/** The member of the sorted set of IDs whose score is the digest, as in `records.lua`. */
const DIGEST_MEMBER = 'fingerprints';
const BEING_RESTORED = 'Redis may have lost them, and other instances get time to write them back';
const MAY_RETURN =
  'it has lost records, and a newer version of this record may still be written back; ' +
  'repeat the change in some seconds';
const NEVER = Number.POSITIVE_INFINITY;

/**
 * Redis assigns the versions, so a change applies only after Redis has stored it. A sync reads the
 * versions above the last one that was read. If the digests still differ afterwards, Redis has lost
 * records, or an instance has removed obsolete records, and a {@link RecordRepair} follows.
 *
 * Redis gives a change a version above all versions that the writing instance has seen. The change
 * therefore wins even if Redis has lost its latest versions.
 */
export class RedisRecordStore implements RecordStore {
  readonly replica: RecordReplica;
  readonly #options: RedisRecordStoreOptions;
  readonly #redis: RedisRecords;
  readonly #setbacks: RepairSetbacks;
  readonly #reads = new CoalescedRuns();
  readonly #firstLoad: FirstLoad;
  /** The repair that is in progress, or that waits for the next sync after a failed call. */
  #repair: RecordRepair | undefined;
  /** From when on a sync starts or continues a repair, in monotonic milliseconds. */
  #repairNotBefore = NEVER;
  /** Whether the next repair follows a loss of records that this instance has. */
  #hasSeenLoss = false;
  /** Until this monotonic time, a lost record may return that this instance has never read. */
  #newestReturnUntil = Number.NEGATIVE_INFINITY;
  /** Whether this instance has started with records that are newer than all records in Redis. */
  #hasNewerCopy = false;
  #hasRead = false;
  /** How many records the fleet had repaired in Redis when a repair was last scheduled. */
  #repairedCount = 0;

  constructor(options: RedisRecordStoreOptions) {
    this.#options = options;
    this.#firstLoad = new FirstLoad(options.clock);
    this.#redis = new RedisRecords({
      ...options,
      onLoss: () => this.#restartAfterLoss(),
      isRestoring: () => (this.#hasSeenLoss || this.#hasNewerCopy) && !this.#redis.digestsAgree,
      onReply: (noticeMs, repairedCount) => this.#firstLoad.replied(noticeMs, repairedCount),
    });
    this.replica = this.#redis.replica;
    this.#setbacks = new RepairSetbacks(options.clock);
    // An instance that has records no longer takes Redis for a first install.
    this.replica.onChange(() => this.#firstLoad.recordsArrived());
  }

  get isTooSmall(): boolean {
    return this.#setbacks.areFrequent;
  }

  get whyIncomplete(): string | undefined {
    return this.#firstLoad.isWaiting ? BEING_RESTORED : undefined;
  }

  async put(
    changes: readonly StoredChange[],
    isAbandoned?: () => boolean,
  ): Promise<readonly string[]> {
    if (changes.some(({ isEdit }) => isEdit)) await this.#refuseAfterLoss();
    return this.#redis.put(changes, isAbandoned);
  }

  /**
   * An edit depends on the latest version, which Redis may have lost before this instance could
   * read it. If that version is a removal, the edit would be confirmed and then undone. If it has
   * created the record, the edit has no basis (`record-basis.ts`), and would replace its fields.
   *
   * @throws StoreError for some seconds after a loss, unless Redis loses records all the time
   */
  async #refuseAfterLoss(): Promise<void> {
    // Otherwise, the write itself could be the call that reveals the loss.
    await this.catchUp();
    if (this.#options.clock.monotonic() >= this.#newestReturnUntil || this.isTooSmall) return;
    throw new StoreError('SLUICE_STORE_REPLY', MAY_RETURN, { store: 'redis' });
  }

  async restore(records: readonly RecordVersion[]): Promise<void> {
    for (const page of pagesOf(records, WRITE_PAGE)) {
      // Redis comes first, because a replica that is ahead of it would start a repair.
      await this.#redis.writeBack(page);
      const derived = this.replica.merge(page).filter((record) => !page.includes(record));
      if (derived.length > 0) await this.#redis.writeBack(derived);
    }
  }

  waitForCopy([member, score]: RecordVersion): Promise<boolean> {
    const { runner, clock, keys } = this.#options;
    return waitForReplica(runner, clock, { key: keys.recordIds, member, score });
  }

  readClock(): Promise<number> {
    return this.#redis.readClock();
  }

  catchUp(): Promise<void> {
    return this.#reads.request('redis', () => this.#redis.readNewer());
  }

  needsSync(): boolean {
    const { heartbeat } = this.#options;
    return heartbeat?.isRunning !== true || this.#isRepairDue();
  }

  onOutdated(listener: () => void): void {
    const { heartbeat, keys } = this.#options;
    const digestRead = { key: keys.recordIds, member: DIGEST_MEMBER };
    const ofRecords = [{ key: keys.records }, digestRead];
    // While Redis has no records, the set of IDs has a member only during the notice of a restore.
    const ofIds = [{ key: keys.recordIds }, digestRead];
    const onValues = (values: readonly number[] | undefined): void => {
      // A Redis that refuses heartbeats, such as a replica, may still return records.
      if (values === undefined || !this.#isCurrent(values)) listener();
    };
    heartbeat?.carry(() => ({ reads: this.#firstLoad.isEmpty ? ofIds : ofRecords, onValues }));
  }

  /** Compares the replica with the number of records in Redis, and with their digest. */
  #isCurrent([count, digest]: readonly number[]): boolean {
    if (this.#firstLoad.isWaiting) return false;
    if (this.#firstLoad.isEmpty) return count === 0;

    const areEvicted = count === 0 && this.replica.size > 0;
    return digest === this.replica.digest && !areEvicted;
  }

  /** A sync that starts or continues a repair resolves after the repair. Others do not wait. */
  async sync(): Promise<void> {
    const wasWaiting = this.#firstLoad.isWaiting;
    await this.#readForSync();

    if (this.#redis.digestsAgree) this.#clearRepair();
    else this.#scheduleRepair();

    // The sync that ends the wait has to succeed, even if each repair fails.
    const hasEndedWait = wasWaiting && !this.#firstLoad.isWaiting;
    if (this.#isRepairDue() && !hasEndedWait) await this.#runRepair();
  }

  /** Reads the new records, and reports the result to the {@link FirstLoad}. */
  async #readForSync(): Promise<void> {
    try {
      await this.catchUp();
    } catch (error) {
      this.#firstLoad.readFailed();
      throw error;
    }

    const { digestsAgree, lastRead } = this.#redis;
    const [newestVersion] = lastRead;
    const { size, highestVersion } = this.replica;
    if (!this.#hasRead) this.#hasNewerCopy = highestVersion > newestVersion;
    this.#hasRead = true;
    this.#firstLoad.read({ isRedisEmpty: newestVersion === 0, digestsAgree, size });
  }

  /**
   * A repair that starts while another instance writes records back would miss the records that
   * arrive behind it, so it is postponed. The exception is a loss that this instance has seen,
   * because the other instance may not know a lost deletion. Ordinary changes postpone nothing,
   * because they may never end.
   */
  #scheduleRepair(): void {
    const { clock, random } = this.#options;
    const isBeingRepaired = this.#redis.repairedCount !== this.#repairedCount;
    this.#repairedCount = this.#redis.repairedCount;

    const isPostponed = isBeingRepaired && this.#repair === undefined && !this.#hasSeenLoss;
    if (this.#repairNotBefore === NEVER || isPostponed) {
      this.#repairNotBefore = clock.monotonic() + random.next() * this.#repairWithinMs();
    }
  }

  /** What a repair has already compared or written may be lost, too, so it has to start again. */
  #restartAfterLoss(): void {
    this.#clearRepair();
    this.#hasSeenLoss = true;
    this.#setbacks.add();

    const returnWithinMs = NEWEST_RETURN_WITHIN_INTERVALS * this.#intervalMs();
    this.#newestReturnUntil = this.#options.clock.monotonic() + returnWithinMs;
  }

  #isRepairDue(): boolean {
    if (this.#repair?.isRunning === true) return false;
    return this.#options.clock.monotonic() >= this.#repairNotBefore;
  }

  async #runRepair(): Promise<void> {
    const { clock, heartbeat } = this.#options;
    // Workers get their records from their supervisor, so only instances repair them.
    const repair =
      this.#repair ?? new RecordRepair(clock, this.#redis, () => heartbeat?.instances ?? 1);
    this.#repair = repair;

    await this.#setbacks.watch(repair.run());
    const wasCanceled = this.#repair !== repair;
    if (wasCanceled) return;

    this.#clearRepair();
    if (!this.#redis.digestsAgree) {
      this.#repairNotBefore = clock.monotonic() + this.#repairWithinMs();
    }
  }

  #clearRepair(): void {
    this.#repair?.cancel();
    this.#repair = undefined;
    this.#repairNotBefore = NEVER;
    this.#hasSeenLoss = false;
    this.#hasNewerCopy = false;
  }

  #repairWithinMs(): number {
    return REPAIR_WITHIN_INTERVALS * this.#intervalMs();
  }

  #intervalMs(): number {
    return heartbeatIntervalMs(this.#options.heartbeat?.live ?? 1);
  }
}
