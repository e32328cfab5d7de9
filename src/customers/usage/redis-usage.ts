import type { Timer } from '../../core/clock.ts';
import type { Logger } from '../../core/logger.ts';
import { ErrorLog } from '../../core/logger.ts';
import { pagesInTurns, pagesOf } from '../../core/pages.ts';
import { loadScript } from '../../sharing/redis/lua-script.ts';
import type { RedisTopKeysOptions } from '../../sharing/redis/redis-top-keys.ts';

type Options = Pick<RedisTopKeysOptions, 'clock' | 'runner' | 'keys' | 'instance'> & {
  readonly logger: Logger;
};

/** The usage of all keys of a limit in one period. Times are monotonic. */
interface Total {
  /** Units that are not in a batch yet, by key ID. */
  readonly added: Map<string, number>;
  /**
   * Is sent until Redis confirms it, even if it is empty: Redis ignores another one with the same
   * number.
   */
  batch?: readonly (readonly [key: string, units: number])[] | undefined;
  /** Number of the batch. 0: first restore what Redis may have lost. */
  number: number;
  restoredAt: number;
  /** What Redis has, or had before it lost data. */
  readonly copy: Map<string, number>;
  copiedAt: number;
}

const SEND_MS = 1_000;
const COPY_MS = 60_000;
/** Keys per call, which blocks Redis for about a millisecond. */
const PAGE = 200;
const READ_PAGE = 1_000;
/** Keys that are copied in one turn of the event loop. */
const COPY_PAGE = 5_000;
/** Entries with this prefix number the batches of a process, see `usage_add.lua`. */
const PROCESS = 'process ';
/** Maximum number of keys in memory for one period. Clients can invent more. */
const MAX_KEYS = 200_000;
/** Its keys are the names of all others. */
const NAMES = 'names';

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
  readonly #totals = new Map<string, Total>();
  /** Within this time, all processes restore what they know. */
  #restoreMs = 2_500;
  #timer: Timer | undefined;
  #sending: Promise<void> | undefined;

  constructor(options: Options) {
    this.#options = options;
    this.#errors = new ErrorLog(options.clock, options.logger);
  }

  /**
   * @param name ends with the start and the end of the period in Unix seconds, such as
   *   `monthly:1794006000-1796598000`
   */
  add(name: string, key: string, units: number): void {
    this.#timer ??= this.#options.clock.every(SEND_MS, () => void this.#send());
    const { added } = this.#totalOf(name);
    set(added, key, (added.get(key) ?? 0) + units);
  }

  /**
   * The units of the keys with the most units.
   * @throws StoreError
   */
  async read(name: string): Promise<ReadonlyMap<string, number>> {
    const { runner, keys } = this.#options;
    const found = new Map<string, number>();
    const processes = new Set<string>();
    let count = MAX_KEYS;
    for (let rank = 0; found.size + processes.size < count; rank += READ_PAGE) {
      const run = (): Promise<unknown> =>
        runner.run(this.#scripts.read, [keys.usage(name)], [rank, READ_PAGE]);
      // One of many pages may take too long.
      const [all, page] = (await run().catch(run)) as [number, string[]];
      for (let i = 0; i < page.length; i += 2) {
        const key = String(page[i]);
        if (key.startsWith(PROCESS)) processes.add(key);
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
    // A call may time out, and there is no later one.
    for (const _ of [1, 2, 3]) await this.#send();
  }

  #totalOf(name: string): Total {
    let total = this.#totals.get(name);
    if (total === undefined) {
      total = { added: new Map(), number: 0, restoredAt: 0, copy: new Map(), copiedAt: -COPY_MS };
      this.#totals.set(name, total);
      if (name !== NAMES) this.add(NAMES, name, 1);
    }
    return total;
  }

  #send(): Promise<void> {
    const send = async (): Promise<void> => {
      for (const [name, total] of this.#totals) {
        if (this.#isOld(name)) this.#totals.delete(name);
        else await this.#sendTotal(name, total);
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

  async #sendTotal(name: string, total: Total): Promise<void> {
    const { added, copy } = total;
    const now = this.#options.clock.monotonic();
    if (total.number === 0) {
      // Redis learns of this process with its first batch, even if that is empty.
      if (copy.size === 0) await this.#run(name, total, []);
      for (const page of pagesOf(copy, PAGE)) await this.#run(name, total, page);
      total.number = 1;
      total.restoredAt = now;
    }
    if (now >= total.copiedAt + COPY_MS) {
      await this.#updateCopy(name, total);
      total.copiedAt = now;
    }
    // A batch without units shows whether Redis has lost data.
    while (total.number > 0 && now >= total.restoredAt + this.#restoreMs) {
      if (total.batch === undefined) {
        total.batch = added.entries().take(PAGE).toArray();
        for (const [key] of total.batch) added.delete(key);
      }
      total.number = (await this.#run(name, total, total.batch)) ? total.number + 1 : 0;
      if (total.number > 0) total.batch = undefined;
      if (added.size === 0) return;
    }
  }

  /**
   * Copies the units of all processes, because others may end before Redis loses what they have
   * added.
   */
  async #updateCopy(name: string, { copy }: Total): Promise<void> {
    const stored = await this.read(name);
    for await (const page of pagesInTurns(this.#options.clock, stored, COPY_PAGE)) {
      for (const [key, units] of page) {
        set(copy, key, Math.max(units, copy.get(key) ?? 0));
        if (name === NAMES && !this.#isOld(key)) this.#totalOf(key);
      }
    }
  }

  /**
   * @returns false if Redis has lost earlier batches.
   * @throws StoreError
   */
  async #run(
    name: string,
    { number, copy }: Total,
    entries: NonNullable<Total['batch']>,
  ): Promise<boolean> {
    const { runner, keys, instance } = this.#options;
    const reply = await runner.run(
      this.#scripts.add,
      [keys.usage(name)],
      [instance, number, ...entries.flat()],
    );
    if (!Array.isArray(reply)) return false;
    for (const [i, [key]] of entries.entries()) set(copy, key, Number(reply[i]));
    return true;
  }

  /** Whether the period after that of this total has ended, too. */
  #isOld(name: string): boolean {
    const [, start, end] = /(\d+)-(\d+)$/.exec(name) ?? [];
    return this.#options.clock.now() / 1_000 > 2 * Number(end) - Number(start);
  }
}

function set(map: Map<string, number>, key: string, units: number): void {
  if (map.size < MAX_KEYS || map.has(key)) map.set(key, units);
}
