/** The copy of all records that each process has in memory, in the form that stores exchange. */
import type { Clock } from '../../core/clock.ts';
import { pagesInTurns } from '../../core/pages.ts';
import type { RecordValue } from './record.ts';
import type { RecordVersion, StoredChange } from './record-format.ts';

/**
 * Records are obsolete 30 days after they have expired, and are then removed. Until then, another
 * instance could have an older version that does not expire.
 */
const KEEP_MS = 30 * 86_400_000;
/** The number of records that a search examines in one turn of the event loop. */
export const RECORDS_PER_TURN = 5_000;
/** Keeps the sum of all versions a safe integer. `records.lua` uses the same number. */
const DIGEST_MODULUS = 1_000_000_000;

/**
 * Keeps the highest version of each record, so replicas agree in whatever order they receive
 * versions (a map of last-writer-wins registers: Shapiro et al., A comprehensive study of
 * Convergent and Commutative Replicated Data Types, 2011). It also keeps records of unknown kinds,
 * and passes them on.
 */
export class RecordReplica {
  readonly #clock: Clock;
  /** By stored ID, in the order in which the IDs became known. Paging relies on that order. */
  readonly #versions = new Map<string, RecordVersion>();
  readonly #changeListeners: ((changed: readonly RecordVersion[]) => void)[] = [];
  readonly #removalListeners: ((storedId: string) => void)[] = [];
  #highestVersion = 0;
  #digest = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The number of records, including deleted ones. */
  get size(): number {
    return this.#versions.size;
  }

  /** A sum of all versions. Two replicas with the same records have the same digest. */
  get digest(): number {
    return this.#digest;
  }

  /** Returns whether the replica has a version of the record, even if that is its deletion. */
  has(storedId: string): boolean {
    return this.#versions.has(storedId);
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
  onRemoval(listener: (storedId: string) => void): void {
    this.#removalListeners.push(listener);
  }

  /** Gives changes versions above all known ones, merges them, and returns them. */
  write(changes: readonly StoredChange[]): readonly RecordVersion[] {
    const first = Math.max(this.#clock.now(), this.#highestVersion + 1);
    const written = changes.map(
      ({ storedId, value }, i): RecordVersion => [storedId, first + i, value],
    );
    this.merge(written);
    return written;
  }

  /** Keeps those of the received versions that are higher than the known version. */
  merge(received: readonly RecordVersion[]): void {
    const changed: RecordVersion[] = [];
    for (const record of received) {
      if (!this.#isNews(record)) continue;
      this.#keep(record);
      changed.push(record);
    }

    if (changed.length === 0) return;
    for (const listener of this.#changeListeners) listener(changed);
  }

  /** Removes all obsolete records. Requests are served in between. */
  async removeObsolete(): Promise<void> {
    for await (const page of pagesInTurns(this.#clock, this.#versions.keys(), RECORDS_PER_TURN)) {
      for (const storedId of page) {
        const record = this.#versions.get(storedId);
        if (record !== undefined && this.#isObsolete(record)) this.#remove(record);
      }
    }
  }

  #isNews(record: RecordVersion): boolean {
    const [storedId, version] = record;
    const known = this.#versions.get(storedId);
    if (known === undefined) return !this.#isObsolete(record);

    const [, knownVersion] = known;
    return version > knownVersion;
  }

  #keep(record: RecordVersion): void {
    const [storedId, version] = record;
    const replaced = this.#versions.get(storedId);
    if (replaced !== undefined) this.#digest -= digestOf(replaced);

    this.#versions.set(storedId, record);
    this.#digest += digestOf(record);
    this.#highestVersion = Math.max(this.#highestVersion, version);
  }

  #remove(record: RecordVersion): void {
    const [storedId] = record;
    this.#versions.delete(storedId);
    this.#digest -= digestOf(record);
    for (const listener of this.#removalListeners) listener(storedId);
  }

  #isObsolete([, , value]: RecordVersion): boolean {
    return value !== null && hasExpired(value, this.#clock, KEEP_MS);
  }
}

/** Returns whether a record has expired at least `sinceMs` milliseconds ago. */
export function hasExpired({ expires }: RecordValue, clock: Clock, sinceMs = 0): boolean {
  return expires !== undefined && Date.parse(expires) + sinceMs <= clock.now();
}

function digestOf([, version]: RecordVersion): number {
  return version % DIGEST_MODULUS;
}
