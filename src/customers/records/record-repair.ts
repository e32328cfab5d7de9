/**
 * Finds out why the records in Redis differ from the replica, and repairs both.
 *
 * The digests only show that something differs. Writing all records back would repair that, but
 * with 100,000 customers it keeps Redis busy for seconds, times the number of instances, although
 * usually a few records are missing. A repair therefore reads and compares, which costs Redis much
 * less, and writes only what is missing. It reads the newest records first, because a failover or a
 * restart loses the latest changes.
 */
import assert from 'node:assert/strict';
import type { Clock } from '../../base/clock.ts';
import { sleep } from '../../base/clock.ts';
import { pagesOf, yieldingPages } from '../../base/pages.ts';
import type { RecordVersion } from './record-format.ts';
import { parseRecordId } from './record-format.ts';
import { winsOver } from './record-order.ts';
import { RECORDS_PER_ITERATION } from './record-replica.ts';
import type { Cursor, RedisRecords } from './redis-records.ts';
import { READ_PAGE, WRITE_PAGE } from './redis-records.ts';
import { shutsOut } from './revocation-rules.ts';

/**
 * After a step that has repaired nothing, each instance pauses for this multiple of the step's
 * duration, times the number of instances. Such steps of the whole fleet then take less than a
 * quarter of Redis's time.
 */
const PAUSE_FACTOR = 4;
/** A step counts with at most this duration, or one hang of Redis would stop a repair for long. */
const MAX_STEP_MS = 100;
/**
 * A pass does not see what other instances write back behind it. It would keep writing records that
 * Redis has again, which can take over a minute. Meanwhile, a change that only one instance knows
 * would not spread. After this many milliseconds of pauses in a row, a pass therefore begins again,
 * if any record has been written back since its beginning.
 */
const BEGIN_AGAIN_AFTER_MS = 5_000;
/** Below all versions. */
const OLDEST = Number.NEGATIVE_INFINITY;

/**
 * One pass over the records, in steps of one page. A step that fails changes no state, so the next
 * run continues at the same page.
 */
export class RecordRepair {
  readonly #clock: Clock;
  readonly #redis: RedisRecords;
  readonly #instances: () => number;
  #isRunning = false;
  #isCanceled = false;
  /** Where the next page to read ends, or undefined after the last page. */
  #cursor: Cursor | undefined;
  #pagesRead = 0;
  /** The IDs of the records that Redis has returned, unless the replica has a newer version. */
  readonly #found = new Set<string>();
  /** The highest version that no search for missing records has covered yet. */
  #unsearchedUpTo = OLDEST;
  /** The IDs of the missing records that are not written yet, in pages. */
  #unwritten: (readonly string[])[] = [];
  /** How many records the fleet had repaired in Redis when the pass began. */
  #repairedCount = 0;
  /** The sum of the pauses since the last step that needed none, without those of failed steps. */
  #pausedMs = 0;

  /**
   * A repair only covers the versions up to now, so read all new records before you create it.
   *
   * @param instances returns how many instances may be repairing at the same time
   */
  constructor(clock: Clock, redis: RedisRecords, instances: () => number) {
    this.#instances = instances;
    this.#clock = clock;
    this.#redis = redis;
    this.#begin();
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  /**
   * Starts or continues the pass. Resolves when the digests agree, when the pass has nothing more
   * to try, or when it was canceled.
   *
   * @throws StoreError if Redis is unavailable
   */
  async run(): Promise<void> {
    assert(!this.#isRunning, 'a repair does not overlap itself');
    this.#isRunning = true;
    try {
      // If another instance has only removed obsolete records, the digests agree afterwards.
      await this.#redis.replica.removeObsolete();
      while (this.#needsStep()) {
        if (this.#isOutdated()) this.#begin();
        await this.#stepAndPause();
      }
    } finally {
      this.#isRunning = false;
    }
  }

  /** Ends the pass after the step in progress. */
  cancel(): void {
    this.#isCanceled = true;
  }

  #begin(): void {
    this.#cursor = this.#redis.lastRead;
    this.#pagesRead = 0;
    this.#found.clear();
    this.#unsearchedUpTo = this.#redis.replica.highestVersion;
    this.#unwritten = [];
    this.#repairedCount = this.#redis.repairedCount;
    this.#pausedMs = 0;
  }

  #isOutdated(): boolean {
    const hasRedisChanged = this.#redis.repairedCount !== this.#repairedCount;
    return hasRedisChanged && this.#pausedMs >= BEGIN_AGAIN_AFTER_MS;
  }

  #needsStep(): boolean {
    if (this.#isCanceled || this.#redis.digestsAgree) return false;
    return this.#unwritten.length > 0 || this.#redis.hasObsolete || this.#cursor !== undefined;
  }

  /** Pauses for the part of a step that was useless. A failed step was useless as a whole. */
  async #stepAndPause(): Promise<void> {
    const clock = this.#clock;
    const startedAt = clock.monotonic();
    let usefulPart: number | undefined;
    try {
      usefulPart = await this.#step();
    } finally {
      const stepMs = Math.min(clock.monotonic() - startedAt, MAX_STEP_MS);
      const pauseMs = PAUSE_FACTOR * (1 - (usefulPart ?? 0)) * stepMs * this.#instances();
      if (usefulPart !== undefined) this.#pausedMs = usefulPart < 1 ? this.#pausedMs + pauseMs : 0;
      if (pauseMs > 0) await sleep(clock, pauseMs);
    }
  }

  /** Writes, removes or reads one page. Resolves with the useful part of the page, from 0 to 1. */
  async #step(): Promise<number> {
    const [unwritten] = this.#unwritten;
    if (unwritten !== undefined) return this.#write(unwritten);
    if (this.#redis.hasObsolete) return (await this.#redis.removeObsoletePage()) / WRITE_PAGE;

    assert(this.#cursor !== undefined, 'a finished repair takes no steps');
    return this.#read(this.#cursor);
  }

  async #write(storedIds: readonly string[]): Promise<number> {
    const { replica } = this.#redis;
    // A record may have been changed or deleted since the search.
    const records = storedIds.map((id) => replica.get(id)).filter((each) => each !== undefined);

    const writtenCount = await this.#redis.writeBack(records);
    this.#unwritten.shift();
    return writtenCount / storedIds.length;
  }

  async #read(cursor: Cursor): Promise<number> {
    const { records, mergedCount, next } = await this.#redis.readOlder(cursor);
    this.#cursor = next;
    this.#pagesRead += 1;

    for (const record of records) {
      const [storedId] = record;
      const known = this.#redis.replica.get(storedId);
      if (known !== undefined && !winsOver(known, record)) this.#found.add(storedId);
    }

    // The replica is not sorted, so each search visits all of its records. To keep the searches
    // few, they follow the pages 1, 2, 4, 8 and so on, and the last page.
    if (next === undefined || Number.isInteger(Math.log2(this.#pagesRead))) {
      const [oldestRead = OLDEST] = next ?? [];
      await this.#searchAbove(oldestRead);
    }

    // No pause comes between finding a missing record and writing it.
    return this.#unwritten.length > 0 ? 1 : mergedCount / READ_PAGE;
  }

  /** Lists the records above `version` that Redis lacks. All pages above it have been read. */
  async #searchAbove(version: number): Promise<void> {
    const isMissing = ([storedId, itsVersion]: RecordVersion): boolean =>
      itsVersion > version && itsVersion <= this.#unsearchedUpTo && !this.#found.has(storedId);

    const urgent: string[] = [];
    const others: string[] = [];
    const records = this.#redis.replica.versions();
    for await (const page of yieldingPages(this.#clock, records, RECORDS_PER_ITERATION)) {
      for (const record of page.filter(isMissing)) {
        const list = isUrgent(record) ? urgent : others;
        list.push(record[0]);
      }
    }

    this.#unsearchedUpTo = version;
    // The replica lists new records last. Other instances may lack them, so they must not wait.
    const newest = others.splice(-WRITE_PAGE);
    this.#unwritten = [...pagesOf(urgent.concat(newest, others), WRITE_PAGE)];
  }
}

/** Without a revocation, an instance that starts would serve a client that is shut out. */
function isUrgent([storedId, , value]: RecordVersion): boolean {
  return value === null || shutsOut(parseRecordId(storedId)?.kind);
}
