/** Saves the records in the `data` directory, so that they survive a restart of all instances. */
import { yieldingPages } from '../../base/pages.ts';
import { DAY_MS } from '../../base/units.ts';
import type { DataFileOptions } from '../../sharing/data-file.ts';
import { DataFile } from '../../sharing/data-file.ts';
import type { RecordVersion } from './record-format.ts';
import { isRecordVersion } from './record-format.ts';
import type { RecordReplica } from './record-replica.ts';
import { KEEP_MS, RECORDS_PER_ITERATION } from './record-replica.ts';

/** Where the file is, and who else has the records. */
export interface RecordsFileOptions extends Omit<DataFileOptions, 'isRequired'> {
  readonly sharedThrough: 'redis' | 'peers' | undefined;
}

const OUTDATED = 'data: the saved records are more than 30 days old, so only the fleet’s are used';
const ONLY_COPY = 'data: the saved records are more than 30 days old, but the fleet has no others';
const OUTDATED_HINT =
  'they could bring back revoked keys; if customers or blocks are missing, stop all ' +
  'instances, give the file its former name, and start this instance alone, without redis';

/**
 * The file of a replica. It is written again after the records have changed, and once a day, so
 * that its date says until when it has followed the fleet.
 *
 * A fleet forgets a record 30 days after it has expired. A file that has missed more than 30 days
 * can have an earlier version of such a record, which would apply again. Its records are therefore
 * withheld until the first sync. They are only used if the fleet turns out to have no records,
 * because the file is then the only copy.
 */
export class RecordsFile {
  readonly #replica: RecordReplica;
  readonly #options: RecordsFileOptions;
  readonly #file: DataFile<RecordVersion>;
  #withheld: RecordVersion[] = [];
  /** Whether the replica has all changes of the fleet. An instance on its own always has them. */
  #isCurrent: boolean;
  /** The date of the loaded file, in Unix milliseconds. */
  #loadedDate: number | undefined;

  constructor(replica: RecordReplica, options: RecordsFileOptions) {
    const { sharedThrough } = options;
    this.#replica = replica;
    this.#options = options;
    this.#isCurrent = sharedThrough === undefined;

    // With Redis, the file is only a copy. One that exists is kept up to date.
    const isCopy = sharedThrough === 'redis';
    this.#file = new DataFile(
      { ...options, isRequired: !isCopy },
      {
        name: 'records',
        isWellFormed: isRecordVersion,
        read: () => this.#read(),
        restore: async (versions, savedAt) => this.#restore(versions, savedAt),
        needsFile: async () => !isCopy && replica.size > 0,
        date: () => this.#date(),
        digest: () => `${replica.digest} ${Math.floor(this.#date() / DAY_MS)}`,
      },
    );
  }

  /** See {@link DataFile.start}. */
  start(): Promise<void> {
    return this.#file.start();
  }

  /** See {@link DataFile.save}. */
  save(): Promise<string | undefined> {
    return this.#file.save();
  }

  /** See {@link DataFile.close}. */
  close(): Promise<void> {
    return this.#file.close();
  }

  /** Uses or drops the withheld records. Call it after the first sync has succeeded. */
  async synced(): Promise<void> {
    if (this.#withheld.length > 0) await this.#settleWithheld();
    this.#isCurrent = true;
  }

  async #settleWithheld(): Promise<void> {
    const { clock, logger } = this.#options;
    const replica = this.#replica;
    const isOnlyCopy = replica.size === 0;

    // A record that the fleet knows is always safe to merge, because the newer version wins.
    let dropped = 0;
    for await (const page of yieldingPages(clock, this.#withheld, RECORDS_PER_ITERATION)) {
      const safe = page.filter(([storedId]) => isOnlyCopy || replica.has(storedId));
      replica.merge(safe);
      dropped += page.length - safe.length;
    }

    if (dropped > 0) {
      const keptAs = await this.#file.keepCopy('outdated');
      logger.warn({ dropped, keptAs, hint: OUTDATED_HINT }, OUTDATED);
    } else if (isOnlyCopy) {
      logger.warn(
        { hint: 'if another instance has a newer copy, repeat old revocations' },
        ONLY_COPY,
      );
    }
    this.#withheld = [];
  }

  #restore(versions: readonly RecordVersion[], savedAt: number): void {
    const { clock, sharedThrough } = this.#options;
    this.#loadedDate = savedAt;

    const isOutdated = sharedThrough !== undefined && clock.now() - savedAt >= KEEP_MS;
    if (isOutdated) this.#withheld.push(...versions);
    else this.#replica.merge(versions);
  }

  *#read(): Generator<RecordVersion> {
    yield* this.#withheld;
    yield* this.#replica.versions();
  }

  /** Without a sync, the file keeps its date, or two starts would make an old file trustworthy. */
  #date(): number {
    const now = this.#options.clock.now();
    return this.#isCurrent && this.#withheld.length === 0 ? now : (this.#loadedDate ?? now);
  }
}
