/**
 * Shares records through Redis, by the script `lua/records.lua`. A record is an entry that an
 * operator changes at run time, such as a customer. Each instance has a copy of all records, the
 * replica. A digest is the sum of the hashes of all records, and shows whether two copies agree.
 */
import type { Clock } from '../../base/clock.ts';
import { pagesOf } from '../../base/pages.ts';
import type { Random } from '../../base/random.ts';
import { heartbeatIntervalMs } from '../../redis/fleet-timing.ts';
import type { QuestionCarrier } from '../../redis/heartbeat.ts';
import type { ScriptRunner } from '../../redis/lua-script.ts';
import { loadScript } from '../../redis/lua-script.ts';
import type { RedisKeys } from '../../redis/redis-keys.ts';
import type { RecordVersion, StoredChange } from './record-format.ts';
import { addToDigest } from './record-order.ts';
import { RecordReplica } from './record-replica.ts';
import type { RecordStore } from './record-store.ts';

/** What a {@link RedisRecordStore} depends on. */
export interface RedisRecordStoreOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly runner: ScriptRunner;
  readonly keys: RedisKeys;
  /** While heartbeats report the digest, the store does not ask for it. */
  readonly heartbeat?: QuestionCarrier;
}

/** The arguments with which the script writes one record. */
type Write = readonly [storedId: string, version: number, json: string, basedOn: number];

/** A place in the sorted set of records. Several records can have the same version. */
type Cursor = readonly [version: number, member: string];

const BEFORE_FIRST: Cursor = [0, ''];
/** The maximum number of records in a reply. `records.lua` uses the same number. */
const READ_PAGE = 500;
/** Fewer records are written per call, because writes take longer and checks wait for them. */
const WRITE_PAGE = 100;
/** A record that is written with this version gets the next version from Redis. */
const NEXT_VERSION = 0;
/** A write that is based on this version is unconditional, because no version is newer. */
const ANY_VERSION = Number.MAX_SAFE_INTEGER;
/** A record that is written with this text instead of JSON is removed from Redis. */
const REMOVE = '';
/**
 * If Redis has lost records, an instance writes its own records back at a random moment within
 * this many heartbeat intervals, so that not all instances do so at once.
 */
const RESTORE_WITHIN_INTERVALS = 5;
/** The member of the sorted set of IDs whose score is the digest, as in `records.lua`. */
const DIGEST_MEMBER = 'fingerprints';
const NEVER = Number.POSITIVE_INFINITY;

/**
 * Redis assigns the versions, so a change applies only after Redis has stored it. A sync reads the
 * versions above the last one that was read. If the digests still differ afterwards, Redis has lost
 * records, and the instances write them back.
 *
 * Redis gives a change a version above all versions that the writing instance has seen. The change
 * therefore wins even if Redis has lost its latest versions.
 */
export class RedisRecordStore implements RecordStore {
  readonly replica: RecordReplica;
  readonly #options: RedisRecordStoreOptions;
  readonly #script = loadScript('records');
  #lastRead = BEFORE_FIRST;
  /** By how much the digests of Redis and of the replica differed at the last sync. */
  #difference = 0;
  /** When this instance writes its records back, in monotonic milliseconds. */
  #restoreAt = NEVER;

  constructor(options: RedisRecordStoreOptions) {
    this.#options = options;
    this.replica = new RecordReplica(options.clock);
  }

  put(changes: readonly StoredChange[]): Promise<void> {
    return this.#write(changes.values().map(writeOfChange));
  }

  async catchUp(): Promise<void> {
    await this.#exchange([]);
  }

  needsSync(): boolean {
    const { clock, heartbeat } = this.#options;
    return heartbeat?.isRunning !== true || clock.monotonic() >= this.#restoreAt;
  }

  onOutdated(listener: () => void): void {
    const { heartbeat, keys } = this.#options;
    const reads = [{ key: keys.records }, { key: keys.recordIds, member: DIGEST_MEMBER }];
    const onValues = (values: readonly number[] | undefined): void => {
      // A Redis that refuses heartbeats, such as a replica, may still return records.
      if (values === undefined || !this.#isCurrent(values)) listener();
    };
    heartbeat?.carry(() => ({ reads, onValues }));
  }

  /** Compares the replica with the number of records in Redis, and with their digest. */
  #isCurrent([count, digest]: readonly number[]): boolean {
    const areEvicted = count === 0 && this.replica.size > 0;
    return digest === this.replica.digest && !areEvicted;
  }

  async sync(): Promise<void> {
    const { clock, random, heartbeat } = this.#options;
    const restoreWithinMs = RESTORE_WITHIN_INTERVALS * heartbeatIntervalMs(heartbeat?.live ?? 1);
    const redisDigest = await this.#exchange([]);
    const previousDifference = this.#difference;
    this.#difference = addToDigest(redisDigest, -this.replica.digest);

    const now = clock.monotonic();
    if (this.#difference === 0) {
      this.#restoreAt = NEVER;
    } else if (this.#difference !== previousDifference) {
      // While another instance writes records back, the difference keeps changing, and this
      // instance postpones its own restore. An ordinary change of a record postpones nothing,
      // because it alters both digests equally.
      this.#restoreAt = now + random.next() * restoreWithinMs;
    }
    if (now < this.#restoreAt) return;

    this.#restoreAt = now + restoreWithinMs;
    this.#lastRead = BEFORE_FIRST;
    await this.#write(this.replica.versions().map(writeOfVersion));
  }

  async #write(writes: Iterable<Write>): Promise<void> {
    for (const page of pagesOf(writes, WRITE_PAGE)) await this.#exchange(page);
  }

  /** Writes records, and merges all new records. Resolves with the digest of Redis's records. */
  async #exchange(page: readonly Write[]): Promise<number> {
    let writes = page;
    for (;;) {
      const [digest, ...membersAndScores] = await this.#run(writes);
      const found = parseRecords(membersAndScores);
      this.replica.merge(found);
      const [lastMember, lastScore] = membersAndScores.slice(-2);
      if (lastMember !== undefined) this.#lastRead = [Number(lastScore), lastMember];

      // The replica refuses only obsolete records. The next call removes them from Redis.
      const obsolete = found.filter(([storedId]) => !this.replica.has(storedId));
      writes = obsolete.map(
        ([storedId, version]): Write => [storedId, version, REMOVE, ANY_VERSION],
      );
      if (found.length < READ_PAGE && writes.length === 0) return Number(digest);
    }
  }

  /**
   * Runs the script, and retries once, because one of many pages may time out. A repeated call only
   * writes the same values again, whereas a repeated check of a limit would count twice.
   */
  async #run(writes: readonly Write[]): Promise<RecordsReply> {
    const { runner, keys } = this.#options;
    const args = [...this.#lastRead, this.replica.highestVersion, ...writes.flat()];
    const run = () => runner.run(this.#script, [keys.recordIds, keys.records], args);
    return (await run().catch(run)) as RecordsReply;
  }
}

function writeOfChange({ storedId, value, basedOn = ANY_VERSION }: StoredChange): Write {
  return [storedId, NEXT_VERSION, JSON.stringify(value), basedOn];
}

function writeOfVersion([storedId, version, value]: RecordVersion): Write {
  return [storedId, version, JSON.stringify(value), ANY_VERSION];
}

/** The reply of `records.lua`. The digest is a string if the store returns it as a double. */
type RecordsReply = [digest: number | string, ...membersAndScores: string[]];

/** Parses pairs of a member and a score. A member is an ID and JSON, and a score is a version. */
function parseRecords(membersAndScores: readonly string[]): RecordVersion[] {
  const records: RecordVersion[] = [];
  for (const [member, score] of pagesOf(membersAndScores, 2)) {
    // IDs contain no spaces, but JSON can.
    const [storedId = '', json = 'null'] = String(member).split(/ (.*)/s, 2);
    records.push([storedId, Number(score), JSON.parse(json)]);
  }
  return records;
}
