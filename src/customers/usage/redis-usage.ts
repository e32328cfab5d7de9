/** Keeps the usage of customers in Redis, from which invoices are written. */
import type { Timer } from '../../core/clock.ts';
import type { Logger } from '../../core/logger.ts';
import { ErrorLog } from '../../core/logger.ts';
import { pagesInTurns, pagesOf } from '../../core/pages.ts';
import { loadScript } from '../../sharing/redis/lua-script.ts';
import type { RedisTopKeysOptions } from '../../sharing/redis/redis-top-keys.ts';

type Options = Pick<RedisTopKeysOptions, 'clock' | 'runner' | 'keys' | 'instance'> & {
  readonly logger: Logger;
};

/** The units of some keys, as they are sent to Redis in one call. */
type Batch = readonly (readonly [key: string, units: number])[];

/** The usage of all keys of a limit in one period. Times are monotonic. */
interface PeriodUsage {
  /** Units that are not in a batch yet, by key ID. */
  readonly added: Map<string, number>;
  /**
   * The batch that is repeated until Redis confirms it. It must not change even if it is empty,
   * because Redis ignores a second batch with the same number.
   */
  batch?: Batch | undefined;
  /** The number of the next batch, or {@link RESTORING_BATCH}. */
  batchNumber: number;
  restoredAt: number;
  /** What Redis has, or had before it lost data. */
  readonly copy: Map<string, number>;
  copiedAt: number;
}

const SEND_MS = 1_000;
const COPY_MS = 60_000;
/** Keys per call, which blocks Redis for about a millisecond. */
const WRITE_PAGE = 200;
const READ_PAGE = 1_000;
/** Keys that are copied in one turn of the event loop. */
const COPY_PAGE = 5_000;
/** Entries with this prefix number the batches of a process, see `usage_add.lua`. */
const PROCESS_PREFIX = 'process ';
/** Maximum number of keys in memory for one period. Clients can invent more. */
const MAX_KEYS = 200_000;
/** The name of a special period whose keys are the names of all real periods. */
const NAMES = 'names';
/** The number of a batch that restores what Redis may have lost, as in `usage_add.lua`. */
const RESTORING_BATCH = 0;
/** Within this time after a loss of data, all processes restore what they know. */
const RESTORE_MS = 2_500;
/** A stopping process sends this many times, because a call may time out and none follows later. */
const FINAL_ATTEMPTS = 3;

/**
 * Counts units for invoices in Redis. Each process adds its own once a second, in numbered batches,
 * so that none counts twice. If Redis loses data, all processes first write their copies back, and
 * then add new units.
 *
 * Usage is counted apart from limits, because their counters include leases and reservations.
 */
export class RedisUsage {
  readonly #options: Options;
  readonly #errors: ErrorLog;
  readonly #scripts = { add: loadScript('usage_add'), read: loadScript('usage_read') };
  readonly #periods = new Map<string, PeriodUsage>();
  /** New units wait this long after a restore, except when the process stops. */
  #restoreMs = RESTORE_MS;
  #timer: Timer | undefined;
  #sending: Promise<void> | undefined;

  constructor(options: Options) {
    this.#options = options;
    this.#errors = new ErrorLog(options.clock, options.logger);
  }

  /**
   * Adds units to the usage of a key. They are sent to Redis later.
   *
   * @param name ends with the start and the end of the period in Unix seconds, such as
   *   `monthly:1794006000-1796598000`
   */
  add(name: string, key: string, units: number): void {
    this.#timer ??= this.#options.clock.every(SEND_MS, () => void this.#send());
    const { added } = this.#usageOf(name);
    setIfRoom(added, key, (added.get(key) ?? 0) + units);
  }

  /**
   * Reads the units of each key in a period. Of more than {@link MAX_KEYS} keys, it returns the
   * keys with the most units.
   *
   * @throws StoreError if Redis is unavailable
   */
  async read(name: string): Promise<ReadonlyMap<string, number>> {
    const { runner, keys } = this.#options;
    const found = new Map<string, number>();
    const processes = new Set<string>();
    let count = MAX_KEYS;
    for (let rank = 0; found.size + processes.size < count; rank += READ_PAGE) {
      const run = (): Promise<unknown> =>
        runner.run(this.#scripts.read, [keys.usage(name)], [rank, READ_PAGE]);
      // Each page is tried twice, because one timeout among many pages is likely.
      const [all, page] = (await run().catch(run)) as [number, string[]];
      for (let i = 0; i < page.length; i += 2) {
        const key = String(page[i]);
        if (key.startsWith(PROCESS_PREFIX)) processes.add(key);
        else found.set(key, Number(page[i + 1]));
      }

      count = Math.min(MAX_KEYS, all);
      // Keys that are used meanwhile may have moved to a page that was already read.
      if (rank + READ_PAGE >= all) rank = -READ_PAGE;
    }
    return found;
  }

  /** Sends what is left. */
  async stop(): Promise<void> {
    this.#timer?.cancel();
    await this.#sending;
    this.#restoreMs = 0;
    for (let attempt = 0; attempt < FINAL_ATTEMPTS; attempt++) await this.#send();
  }

  #usageOf(name: string): PeriodUsage {
    let usage = this.#periods.get(name);
    if (usage === undefined) {
      usage = {
        added: new Map(),
        batchNumber: RESTORING_BATCH,
        restoredAt: 0,
        copy: new Map(),
        copiedAt: -COPY_MS,
      };
      this.#periods.set(name, usage);
      if (name !== NAMES) this.add(NAMES, name, 1);
    }
    return usage;
  }

  /** Sends the usage of all periods, unless that is in progress already. Never rejects. */
  #send(): Promise<void> {
    const send = async (): Promise<void> => {
      for (const [name, usage] of this.#periods) {
        if (this.#isOld(name)) this.#periods.delete(name);
        else await this.#sendUsage(name, usage);
      }
    };
    // After an error, the next call retries.
    this.#sending ??= send()
      .catch((error: unknown) => this.#errors.reportIfBug('usage', error))
      .finally(() => {
        this.#sending = undefined;
      });
    return this.#sending;
  }

  /** Restores, copies and adds the usage of one period, as far as each step is due. */
  async #sendUsage(name: string, usage: PeriodUsage): Promise<void> {
    const { added, copy } = usage;
    const now = this.#options.clock.monotonic();

    if (usage.batchNumber === RESTORING_BATCH) {
      // Redis learns of this process with its first batch, even if that batch is empty.
      if (copy.size === 0) await this.#run(name, usage, []);
      for (const page of pagesOf(copy, WRITE_PAGE)) await this.#run(name, usage, page);
      usage.batchNumber = RESTORING_BATCH + 1;
      usage.restoredAt = now;
    }

    if (now >= usage.copiedAt + COPY_MS) {
      await this.#updateCopy(name, usage);
      usage.copiedAt = now;
    }

    if (now < usage.restoredAt + this.#restoreMs) return;

    // Even a batch without units is sent, because its reply shows whether Redis has lost data.
    do {
      usage.batch ??= takeBatch(added);
      const isAccepted = await this.#run(name, usage, usage.batch);
      if (!isAccepted) {
        usage.batchNumber = RESTORING_BATCH;
        return;
      }
      usage.batchNumber++;
      usage.batch = undefined;
    } while (added.size > 0);
  }

  /**
   * Copies the units of all processes, because others may end before Redis loses what they have
   * added.
   */
  async #updateCopy(name: string, { copy }: PeriodUsage): Promise<void> {
    const stored = await this.read(name);
    for await (const page of pagesInTurns(this.#options.clock, stored, COPY_PAGE)) {
      for (const [key, units] of page) {
        setIfRoom(copy, key, Math.max(units, copy.get(key) ?? 0));
        if (name === NAMES && !this.#isOld(key)) this.#usageOf(key);
      }
    }
  }

  /**
   * Sends one batch, and copies the totals in the reply. Returns false if Redis has lost earlier
   * batches.
   *
   * @throws StoreError if Redis is unavailable
   */
  async #run(name: string, { batchNumber, copy }: PeriodUsage, entries: Batch): Promise<boolean> {
    const { runner, keys, instance } = this.#options;
    const reply = await runner.run(
      this.#scripts.add,
      [keys.usage(name)],
      [instance, batchNumber, ...entries.flat()],
    );
    if (!Array.isArray(reply)) return false;

    for (const [i, [key]] of entries.entries()) setIfRoom(copy, key, Number(reply[i]));
    return true;
  }

  /** Whether the named period and the period after it have both ended. */
  #isOld(name: string): boolean {
    const [, start, end] = /(\d+)-(\d+)$/.exec(name) ?? [];
    const lengthSeconds = Number(end) - Number(start);
    const nowSeconds = this.#options.clock.now() / 1_000;
    return nowSeconds > Number(end) + lengthSeconds;
  }
}

/** Removes the keys for one call to Redis from the added units, and returns them. */
function takeBatch(added: Map<string, number>): Batch {
  const batch = added.entries().take(WRITE_PAGE).toArray();
  for (const [key] of batch) added.delete(key);
  return batch;
}

/** Sets the units of a key, unless the key is new and the map has {@link MAX_KEYS} keys. */
function setIfRoom(map: Map<string, number>, key: string, units: number): void {
  if (map.size < MAX_KEYS || map.has(key)) map.set(key, units);
}
