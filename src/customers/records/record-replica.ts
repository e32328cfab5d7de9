/** The copy of all records that each process has in memory, in the form that stores exchange. */
import type { Clock } from '../../base/clock.ts';
import { yieldingPages } from '../../base/pages.ts';
import { DAY_MS } from '../../base/units.ts';
import type { RecordValue } from './record.ts';
import { reconcile } from './record-basis.ts';
import type { RecordVersion, StoredChange, StoredValue } from './record-format.ts';
import { addToDigest, fingerprintOf, winsOver } from './record-order.ts';
import { bytesOfRecord, grantedBytesOf } from './record-size.ts';

/**
 * Records are obsolete 30 days after they have expired, and are then removed. Until then, another
 * instance could have an older version that does not expire.
 */
export const KEEP_MS = 30 * DAY_MS;
/** The number of records that a search examines in one iteration of the event loop. */
export const RECORDS_PER_ITERATION = 5_000;

/**
 * Keeps the winning version of each record, so replicas agree in whatever order they receive
 * versions (a map of last-writer-wins registers: Shapiro et al., A comprehensive study of
 * Convergent and Commutative Replicated Data Types, 2011). It also keeps records of unknown kinds,
 * and passes them on.
 */
export class RecordReplica {
  readonly #clock: Clock;
  readonly #now: () => number;
  /** By stored ID, in the order in which the IDs became known. Peers fetch pages in this order. */
  readonly #versions = new Map<string, RecordVersion>();
  readonly #changeListeners: ((changed: readonly RecordVersion[]) => void)[] = [];
  readonly #removalListeners: ((removed: RecordVersion) => void)[] = [];
  #highestVersion = 0;
  #digest = 0;
  #bytes = 0;
  #grantedBytes = 0;

  /** @param now returns the Unix time by which the replica judges whether a record is obsolete */
  constructor(clock: Clock, now = () => clock.now()) {
    this.#clock = clock;
    this.#now = now;
  }

  /** The number of records, including deleted ones. */
  get size(): number {
    return this.#versions.size;
  }

  /** The estimated memory of all records, including deleted ones. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The part of {@link bytes} that is left without tombstones, blocks, denials and rotations. */
  get grantedBytes(): number {
    return this.#grantedBytes;
  }

  /** A hash of all IDs, versions and values. Replicas with the same records have the same one. */
  get digest(): number {
    return this.#digest;
  }

  /** The highest version that the replica has ever had, of any record. */
  get highestVersion(): number {
    return this.#highestVersion;
  }

  /** Returns whether the replica has a version of the record, even if that is its deletion. */
  has(storedId: string): boolean {
    return this.#versions.has(storedId);
  }

  /** Returns the known version of a record, which may be its deletion. */
  get(storedId: string): RecordVersion | undefined {
    return this.#versions.get(storedId);
  }

  /** Returns the version of a record or of its deletion, or 0 if the record is unknown. */
  versionOf(storedId: string): number {
    const [, version = 0] = this.#versions.get(storedId) ?? [];
    return version;
  }

  /**
   * Yields all records, including deleted ones, and removes obsolete records on the way.
   *
   * @param after the stored ID after which to begin. An empty text begins with the first record.
   */
  *versions(after = ''): Generator<RecordVersion, undefined> {
    let hasBegun = after === '';
    for (const [storedId, record] of this.#versions) {
      if (!hasBegun) hasBegun = storedId === after;
      else if (this.#isObsolete(record)) this.#remove(record);
      else yield record;
    }
  }

  /** Calls `listener` once for each {@link merge} that changes something. */
  onChange(listener: (changed: readonly RecordVersion[]) => void): void {
    this.#changeListeners.push(listener);
  }

  /** Calls `listener` for each obsolete record that is removed. */
  onRemoval(listener: (removed: RecordVersion) => void): void {
    this.#removalListeners.push(listener);
  }

  /**
   * Returns the change that gives a record a value. Instances drop a value that expired long ago,
   * and one that has missed the change would then bring back the previous value. Such a value
   * therefore becomes a deletion, which leaves a tombstone.
   */
  changeOf(storedId: string, value: StoredValue | null): StoredChange {
    const isDeletion = isObsolete(value, this.#clock.now()) && this.has(storedId);
    return { storedId, value: isDeletion ? null : value };
  }

  /** Returns the IDs of the changes that are based on an older version than the known version. */
  outdatedOf(changes: readonly StoredChange[]): string[] {
    return changes.filter((change) => this.#isOutdated(change)).map(({ storedId }) => storedId);
  }

  #isOutdated({ storedId, basedOn }: StoredChange): boolean {
    return basedOn !== undefined && basedOn < this.versionOf(storedId);
  }

  /**
   * Merges new changes, and returns their versions. A change wins over the known version of its
   * record, even if that is from a clock that is ahead. Other records have no influence, so that
   * concurrent changes are ordered by their time. Outdated changes are skipped.
   *
   * @param instance distinguishes this instance from its peers, if it has any
   */
  write(changes: readonly StoredChange[], instance?: number): readonly RecordVersion[] {
    const now = this.#clock.now();
    // Of several changes of one record, the last one applies.
    const latest = new Map(changes.map((change) => [change.storedId, change]));

    const current = latest.values().filter((change) => !this.#isOutdated(change));
    const written = Array.from(current, (change): RecordVersion => {
      const { storedId, value } = change;
      const version = this.#nextVersion(change, now);
      if (instance === undefined) return [storedId, version, value];
      return [storedId, version, value, now, instance];
    });
    this.merge(written);
    return written;
  }

  #nextVersion({ storedId, requestedAt }: StoredChange, now: number): number {
    const ageMs = requestedAt === undefined ? 0 : this.#clock.monotonic() - requestedAt;
    return Math.max(now - Math.floor(ageMs), Math.floor(this.versionOf(storedId)) + 1);
  }

  /** Keeps the received versions that win over the known version, and returns them. */
  merge(received: readonly RecordVersion[]): readonly RecordVersion[] {
    const changed: RecordVersion[] = [];
    for (const record of received) {
      const news = this.#newsOf(record);
      if (news === undefined) continue;
      this.#keep(news);
      changed.push(news);
    }

    if (changed.length > 0) {
      for (const listener of this.#changeListeners) listener(changed);
    }
    return changed;
  }

  /** Removes all obsolete records. Requests are served in between. */
  async removeObsolete(): Promise<void> {
    for await (const page of yieldingPages(
      this.#clock,
      this.#versions.keys(),
      RECORDS_PER_ITERATION,
    )) {
      for (const storedId of page) {
        const record = this.#versions.get(storedId);
        if (record !== undefined && this.#isObsolete(record)) this.#remove(record);
      }
    }
  }

  /** Returns the version that replaces the known version after `record` has arrived, if any. */
  #newsOf(record: RecordVersion): RecordVersion | undefined {
    const [storedId] = record;
    const known = this.#versions.get(storedId);
    if (known === undefined) return this.#isObsolete(record) ? undefined : record;

    const next = winsOver(record, known) ? reconcile(record, known) : reconcile(known, record);
    return next === known ? undefined : next;
  }

  #keep(record: RecordVersion): void {
    const [storedId, version] = record;
    const replaced = this.#versions.get(storedId);
    if (replaced !== undefined) this.#summarize(-1, replaced);

    this.#versions.set(storedId, record);
    this.#summarize(1, record);
    this.#highestVersion = Math.max(this.#highestVersion, version);
  }

  #remove(record: RecordVersion): void {
    const [storedId] = record;
    this.#versions.delete(storedId);
    this.#summarize(-1, record);
    for (const listener of this.#removalListeners) listener(record);
  }

  /** Adds a record to the digest and the sizes, or subtracts it. */
  #summarize(sign: 1 | -1, record: RecordVersion): void {
    this.#digest = addToDigest(this.#digest, sign * fingerprintOf(record));

    const [storedId, , value] = record;
    this.#bytes += sign * bytesOfRecord(storedId, value);
    this.#grantedBytes += sign * grantedBytesOf(storedId, value);
  }

  #isObsolete([, , value]: RecordVersion): boolean {
    return isObsolete(value, this.#now());
  }
}

/**
 * Returns whether a record has been expired for longer than replicas keep it, at the Unix time
 * `now`. The answer only changes at midnight UTC. Otherwise, the replicas of a fleet that blocks a
 * client every second would never agree, because each has removed other blocks.
 */
function isObsolete(value: RecordValue | null, now: number): boolean {
  if (value?.expires === undefined) return false;

  const midnight = now - (now % DAY_MS);
  return Date.parse(value.expires) + KEEP_MS <= midnight;
}

/** Returns whether a record has stopped applying. */
export function hasExpired({ expires }: RecordValue, clock: Clock): boolean {
  return expires !== undefined && Date.parse(expires) <= clock.now();
}
