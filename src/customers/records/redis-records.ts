/** The calls of `lua/records.lua`, by which a process reads and writes the records in Redis. */
import type { Clock } from '../../base/clock.ts';
import { pagesOf } from '../../base/pages.ts';
import { detached } from '../../base/text/detached.ts';
import type { ScriptRunner } from '../../redis/lua-script.ts';
import { loadScript } from '../../redis/lua-script.ts';
import type { RedisKeys } from '../../redis/redis-keys.ts';
import type { RecordVersion, StoredChange } from './record-format.ts';
import { RecordReplica } from './record-replica.ts';
import { stopIfAbandoned } from './record-store.ts';

/** What {@link RedisRecords} depends on. */
export interface RedisRecordsOptions {
  readonly clock: Clock;
  readonly runner: ScriptRunner;
  readonly keys: RedisKeys;
  /** Called if a reply shows that Redis has lost a record since the previous calls. */
  readonly onLoss: () => void;
  /** Returns whether the next call asks new instances to wait for records of this instance. */
  readonly isRestoring: () => boolean;
  /** Called for each reply, with the milliseconds for which such a notice still applies, or 0. */
  readonly onReply: (noticeMs: number, repairedCount: number) => void;
}

/** A place in the sorted set of records. Several records can have the same version. */
export type Cursor = readonly [version: number, member: string];

/** Records that follow each other in Redis. */
export interface OlderPage {
  /** The records as Redis has them, the oldest first. */
  readonly records: readonly RecordVersion[];
  /** The number of records that have changed the replica. */
  readonly mergedCount: number;
  /** The place of the oldest record, or undefined if Redis has no older records. */
  readonly next: Cursor | undefined;
}

/** The arguments with which the script writes one record. */
type Write = readonly [storedId: string, version: number, json: string, replacesUpTo: number];

/** What one call has done. */
interface Reply {
  /** The number of writes that have changed a record in Redis. */
  readonly writtenCount: number;
  /** The newer versions because of which Redis has skipped changes. */
  readonly conflicts: readonly RecordVersion[];
  readonly records: readonly RecordVersion[];
  readonly mergedCount: number;
  /** The places of the oldest and of the newest record in `records`. */
  readonly first: Cursor | undefined;
  readonly last: Cursor | undefined;
}

/** The maximum number of records in a reply. `records.lua` uses the same number. */
export const READ_PAGE = 500;
/** Fewer records are written per call, because writes take longer and checks wait for them. */
export const WRITE_PAGE = 100;

const BEFORE_FIRST: Cursor = [0, ''];
const NO_RECORD: RecordVersion = ['', 0, null];
/** A record that is written with this version gets the next version from Redis. */
const NEXT_VERSION = 0;
/** A write that replaces up to this version is unconditional, because no version is newer. */
const ANY_VERSION = Number.MAX_SAFE_INTEGER;
/** A record that is written with this string instead of JSON is removed from Redis. */
const REMOVE = '';

/**
 * Merges all records that it reads into its replica. It has at most one call in flight, so the
 * checks of limits wait for at most one page from each instance, and no page is read twice. Callers
 * take turns after each page, so a long transfer does not hold back a change.
 *
 * All methods that call Redis reject with a `StoreError` if Redis is unavailable.
 */
export class RedisRecords {
  readonly replica: RecordReplica;
  readonly #options: RedisRecordsOptions;
  readonly #script = loadScript('records');
  /** The obsolete records that the replica has dropped, and that Redis may still have, by ID. */
  readonly #obsolete = new Map<string, RecordVersion>();
  /** Resolves when the latest call has ended. */
  #latestCall: Promise<unknown> = Promise.resolve();
  #lastRead = BEFORE_FIRST;
  /**
   * The record that this process has last seen arrive in Redis. A failover or a restart loses the
   * latest writes, so Redis lacks this record if it has lost anything that the process knows of.
   */
  #canary = NO_RECORD;
  /** The digest and the time of Redis in its latest reply. */
  #redisDigest = 0;
  #redisTime = 0;
  #repairedCount = 0;

  constructor(options: RedisRecordsOptions) {
    this.#options = options;
    // By its own clock, an instance could remove a record that another instance then writes back.
    this.replica = new RecordReplica(options.clock, () => this.#redisTime);
    this.replica.onRemoval((removed) => this.#obsolete.set(removed[0], removed));
  }

  /** Whether the replica has exactly the records that Redis had at its latest reply. */
  get digestsAgree(): boolean {
    return this.#redisDigest === this.replica.digest;
  }

  /** The number of records that any instance has written back or removed, by the latest reply. */
  get repairedCount(): number {
    return this.#repairedCount;
  }

  /** The place of the newest record that this process has read. */
  get lastRead(): Cursor {
    return this.#lastRead;
  }

  /** Whether {@link removeObsoletePage} has work to do. */
  get hasObsolete(): boolean {
    return this.#obsolete.size > 0;
  }

  /** Reads all records after {@link lastRead}. */
  async readNewer(): Promise<void> {
    await this.#exchange(noWrites);
  }

  /** Resolves with the Unix time of Redis. */
  async readClock(): Promise<number> {
    await this.readNewer();
    return this.#redisTime;
  }

  /** Reads the page that ends at `cursor`, including the record at the cursor. */
  async readOlder(cursor: Cursor): Promise<OlderPage> {
    const { records, mergedCount, first } = await this.#inTurn(() =>
      this.#call(cursor, 'older', []),
    );
    return { records, mergedCount, next: records.length < READ_PAGE ? undefined : first };
  }

  /**
   * Stores changes with new versions. Resolves when the replica has them.
   *
   * TCP can deliver a call long after it has timed out, and it must not undo a later change then.
   * A deadline would need the clock of Redis, which jumps in a failover. Instead, a write only
   * replaces versions up to the newest version that this process has read, because Redis gives
   * later changes higher versions. If a write is skipped while its caller still waits, its record
   * was changed before this call has ended. Either order is valid then, so the write is sent again.
   *
   * @param isAbandoned returns whether the caller has given up. Nothing more is sent then
   * @returns the IDs of the changes with `basedOn` that Redis has skipped
   */
  async put(changes: readonly StoredChange[], isAbandoned?: () => boolean): Promise<string[]> {
    // Of several changes of one record, the last one applies.
    const latest = new Map(changes.map((change) => [change.storedId, change]));
    const skippedIds: string[] = [];
    for (const page of pagesOf([...latest.values()], WRITE_PAGE)) {
      skippedIds.push(...(await this.#putPage(page, isAbandoned)));
    }
    return skippedIds;
  }

  async #putPage(page: readonly StoredChange[], isAbandoned?: () => boolean): Promise<string[]> {
    const skippedIds: string[] = [];
    let unstored = page;
    let firstSkippedAt: number | undefined;
    let toleranceMs = 0;
    const writes = (): Write[] => {
      stopIfAbandoned(isAbandoned);
      const [newestVersion] = this.#lastRead;
      return unstored.map((change) => writeOfChange(change, newestVersion + toleranceMs));
    };

    while (unstored.length > 0) {
      const { conflicts } = await this.#exchange(writes);
      const newer = new Map(conflicts.map(([storedId, version]) => [storedId, version]));
      unstored = unstored.flatMap((change) => {
        const version = newer.get(change.storedId);
        if (version === undefined) return [];
        if (change.basedOn === undefined) return [change];
        // The replica refuses an obsolete record, which is as good as no record.
        if (!this.replica.has(change.storedId)) return [{ ...change, basedOn: version }];

        // The caller has to compute a new value.
        skippedIds.push(change.storedId);
        return [];
      });

      // Another instance may change the record during every round trip. To end that, the write also
      // replaces versions that are newer by up to the time between its first and its latest skip.
      firstSkippedAt ??= this.#redisTime;
      toleranceMs = Math.max(0, this.#redisTime - firstSkippedAt);
    }
    return skippedIds;
  }

  /** Writes one page of records with their versions. Resolves with how many Redis has lacked. */
  async writeBack(records: readonly RecordVersion[]): Promise<number> {
    const { writtenCount } = await this.#exchange(() => records.map(writeOfVersion));
    // Otherwise, the last record may have been in Redis for a long time.
    if (writtenCount === records.length) this.#canary = records.at(-1) ?? this.#canary;
    return writtenCount;
  }

  /** Removes one page of obsolete records from Redis. Resolves with how many Redis still had. */
  async removeObsoletePage(): Promise<number> {
    const page = this.#obsolete.values().take(WRITE_PAGE).toArray();
    const { writtenCount } = await this.#exchange(() => page.map(writeOfRemoval));
    for (const [storedId] of page) this.#obsolete.delete(storedId);

    // Another instance has removed these records, or Redis has lost them. Sending the other pages
    // would delay the repair, whose reads find any obsolete records that are left.
    if (writtenCount === 0) this.#obsolete.clear();
    return writtenCount;
  }

  /**
   * Writes one page, and reads all newer records. Resolves with the reply to the writes.
   *
   * @param writes is called when the previous calls have ended, so it knows what they have read
   */
  async #exchange(writes: () => readonly Write[]): Promise<Reply> {
    const call = (page: typeof writes) => this.#inTurn(() => this.#writeAndReadNewer(page()));

    const written = await call(writes);
    let reply = written;
    while (reply.records.length === READ_PAGE) reply = await call(noWrites);
    return written;
  }

  async #writeAndReadNewer(writes: readonly Write[]): Promise<Reply> {
    const reply = await this.#call(this.#lastRead, 'newer', writes);
    this.#lastRead = reply.last ?? this.#lastRead;
    this.#canary = reply.records.at(-1) ?? this.#canary;
    return reply;
  }

  #inTurn(call: () => Promise<Reply>): Promise<Reply> {
    const reply = this.#latestCall.then(call);
    this.#latestCall = reply.catch(() => {});
    return reply;
  }

  async #call(
    cursor: Cursor,
    direction: 'newer' | 'older',
    writes: readonly Write[],
  ): Promise<Reply> {
    const { replica } = this;
    const [canaryId, canaryVersion] = this.#canary;
    const head = [...cursor, direction, replica.highestVersion, canaryId, canaryVersion];
    const expectedCount = this.#options.isRestoring() ? replica.size : 0;
    const args = [...head, expectedCount, ...writes.flat()];
    const reply = await this.#run(args);
    const [digest, time, hasLost, writtenCount, repairedCount, noticeMs, newer, ...page] = reply;

    this.#redisDigest = Number(digest);
    this.#redisTime = Number(time);
    this.#repairedCount = Number(repairedCount);
    this.#options.onReply(Number(noticeMs), this.#repairedCount);
    const places = Array.from(pagesOf(page, 2), parseCursor);
    const parse = (place: Cursor): RecordVersion => parseRecord(place, replica);
    const records = places.map(parse);
    const mergedCount = replica.merge(records).length;
    // A version that was written back may lie before the cursor, where no page would find it.
    const conflicts = Array.from(pagesOf(newer, 2), parseCursor).map(parse);
    replica.merge(conflicts);

    for (const record of records) {
      // The replica refuses only obsolete records.
      if (!replica.has(record[0])) this.#obsolete.set(record[0], record);
    }
    if (this.digestsAgree) this.#obsolete.clear();

    if (Number(hasLost) === 1) {
      this.#canary = NO_RECORD;
      this.#options.onLoss();
    }
    return {
      writtenCount: Number(writtenCount),
      conflicts,
      records,
      mergedCount,
      first: places[0],
      last: places.at(-1),
    };
  }

  /**
   * Runs the script, and retries once, because one of many pages may time out. Redis skips what the
   * first call has written, whereas a repeated check of a limit would count twice.
   */
  async #run(args: readonly (string | number)[]): Promise<ScriptReply> {
    const { runner, keys } = this.#options;
    const run = () => runner.run(this.#script, [keys.recordIds, keys.records], args);
    return (await run().catch(run)) as ScriptReply;
  }
}

function noWrites(): Write[] {
  return [];
}

function writeOfChange({ storedId, value, basedOn }: StoredChange, replacesUpTo: number): Write {
  return [storedId, NEXT_VERSION, JSON.stringify(value), basedOn ?? replacesUpTo];
}

function writeOfVersion([storedId, version, value]: RecordVersion): Write {
  return [storedId, version, JSON.stringify(value), ANY_VERSION];
}

function writeOfRemoval([storedId, version]: RecordVersion): Write {
  return [storedId, version, REMOVE, ANY_VERSION];
}

/** The reply of `records.lua`. A number is a string if the store returns it as a double. */
type ScriptReply = [
  digest: number | string,
  time: number | string,
  hasLost: number | string,
  writtenCount: number | string,
  repairedCount: number | string,
  noticeMs: number | string,
  conflicts: string[],
  ...membersAndScores: string[],
];

/** Parses a member of the sorted set and its score, which is a version. */
function parseCursor([member = '', score]: readonly string[]): Cursor {
  return [Number(score), member];
}

/** Parses a member, which is an ID and JSON. IDs contain no spaces, but JSON can. */
function parseRecord([version, member]: Cursor, replica: RecordReplica): RecordVersion {
  const [id = '', json = 'null'] = member.split(/ (.*)/s, 2);
  // A substring would keep the whole member in memory. All versions of a record share one copy.
  const [storedId] = replica.get(id) ?? [detached(id)];
  return [storedId, version, JSON.parse(json)];
}
