import type { Clock, Timer } from '../../core/clock.ts';
import { withDeadline } from '../../core/clock.ts';
import { reasonOf } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import { ErrorLog } from '../../core/logger.ts';
import { pagesInTurns } from '../../core/pages.ts';

/** What operators can set about a client or key, as JSON. */
export interface Value {
  readonly expires?: string;
  readonly [name: string]: unknown;
}
/** A record, or null for a deleted one. */
export type Change = readonly [id: string, value: Value | null];
/**
 * Of two entries with the same ID, the one with the higher version is valid. Versions are Unix
 * milliseconds, but always higher than all before.
 */
export type Entry = readonly [id: string, version: number, value: Value | null];

/** Whether what a file or a peer has provided has the shape of an entry. */
export function isEntry(entry: unknown): entry is Entry {
  if (!Array.isArray(entry)) return false;
  const [id, version, value]: readonly unknown[] = entry;
  return typeof id === 'string' && typeof version === 'number' && typeof value === 'object';
}

/**
 * Records are removed this long after `expires`. Until then, an instance could have an older copy
 * without it.
 */
const KEEP_MS = 30 * 86_400_000;
const SYNC_MS = 500;
/** All instances sync completely after one has removed records. */
const CLEAN_MS = 86_400_000;
/** Maximum wait for the first sync. */
const START_MS = 2_000;
/** Records that a search examines in one turn of the event loop. */
const SEARCH_PAGE = 5_000;

/**
 * What operators change at run time: customers (`c:`), blocked and exempt clients (`b:`, `e:`) and
 * overrides (`o:`). Each instance has all of them in memory. IDs contain no spaces.
 */
export class Records {
  readonly #clock: Clock;
  /** In the order in which the IDs became known. */
  readonly #entries = new Map<string, Entry>();
  /** The limits with overrides, so that the keys of others need no search. */
  readonly limits = new Set<string | undefined>();
  readonly #listeners: ((changed: readonly Entry[]) => void)[] = [];
  #highest = 0;
  #digest = 0;
  #timers: readonly Timer[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Resolves when the changes are stored, and apply on this instance. Replaced if Redis or peers
   * have the records, too.
   * @throws StoreError
   */
  put = async (changes: readonly Change[]): Promise<void> => {
    this.merge(this.versioned(changes));
  };

  /** Gets what Redis or a peer has. Replaced like {@link put}. */
  sync = async (): Promise<void> => {};

  /** Syncs now, and then twice a second. Resolves after the first sync that succeeds, or 2 s. */
  async start(logger: Logger): Promise<void> {
    const synced = Promise.withResolvers<void>();
    const errors = new ErrorLog(this.#clock, logger);
    let reason = 'no reply';
    // Later, checks report that Redis is unreachable.
    const sync = (): Promise<void> =>
      this.sync().then(synced.resolve, (error: unknown) => {
        errors.reportIfBug('records', error);
        reason = reasonOf(error);
      });
    this.#timers = [
      this.#clock.every(SYNC_MS, () => void sync()),
      this.#clock.every(CLEAN_MS, () => void this.#removeObsolete()),
    ];
    void sync();
    await withDeadline(this.#clock, START_MS, synced.promise, () => new Error(reason)).catch(() =>
      logger.warn({ reason }, 'records: not received yet, so blocked clients may be allowed'),
    );
  }

  stop(): void {
    for (const timer of this.#timers) timer.cancel();
  }

  /** Includes deleted records. 0 until the first one exists. */
  get size(): number {
    return this.#entries.size;
  }

  /** Two instances with the same records have the same digest. */
  get digest(): number {
    return this.#digest;
  }

  /** Whether the ID is known, also of a deleted record. */
  has(id: string): boolean {
    return this.#entries.has(id);
  }

  /**
   * A record: the same object each time until it changes. undefined: there is none, or it has
   * expired.
   */
  read<T extends object>(id: string): T | undefined {
    const value = this.#entries.get(id)?.[2];
    return value && !this.#hasExpired(value) ? (value as T) : undefined;
  }

  /** All entries after the one with this ID, including deleted ones. */
  *entries(after = ''): Generator<Entry, undefined> {
    let isFound = after === '';
    for (const entry of this.#entries.values()) {
      if (!isFound) isFound = entry[0] === after;
      else if (!this.#removeIfObsolete(entry)) yield entry;
    }
  }

  /**
   * A page of the records whose IDs start with `prefix`. `after`: the last ID of the previous page,
   * or ''
   */
  async list(prefix: string, after: string, count: number): Promise<readonly Entry[]> {
    const isListed = ([id, , value]: Entry): boolean =>
      id.startsWith(prefix) && value !== null && !this.#hasExpired(value);
    const listed: Entry[] = [];
    for await (const page of pagesInTurns(this.#clock, this.entries(after), SEARCH_PAGE)) {
      listed.push(...page.filter(isListed));
      if (listed.length >= count) break;
    }
    return listed.slice(0, count);
  }

  /** Calls `listener` after each change, wherever it was made. */
  onChange(listener: (changed: readonly Entry[]) => void): void {
    this.#listeners.push(listener);
  }

  /** The entries that result from changes on this instance. */
  versioned(changes: readonly Change[]): readonly Entry[] {
    const version = Math.max(this.#clock.now(), this.#highest + 1);
    return changes.map(([id, value], i) => [id, version + i, value]);
  }

  /** Keeps the newer entry of each ID. */
  merge(entries: readonly Entry[]): void {
    const changed = entries.filter((entry) => {
      const [id, version, value] = entry;
      const known = this.#entries.get(id);
      if (known === undefined ? this.#hasExpired(value, KEEP_MS) : known[1] >= version)
        return false;
      this.#entries.set(id, entry);
      if (id.startsWith('o:')) this.limits.add(id.split(':', 2)[1]);
      this.#digest += digestOf(entry) - (known ? digestOf(known) : 0);
      this.#highest = Math.max(this.#highest, version);
      return true;
    });
    if (changed.length > 0) for (const listener of this.#listeners) listener(changed);
  }

  async #removeObsolete(): Promise<void> {
    for await (const ids of pagesInTurns(this.#clock, this.#entries.keys(), SEARCH_PAGE)) {
      for (const id of ids) {
        const entry = this.#entries.get(id);
        if (entry !== undefined) this.#removeIfObsolete(entry);
      }
    }
  }

  /** Removes the entry if it has expired long ago. Returns whether it was removed. */
  #removeIfObsolete(entry: Entry): boolean {
    const [id, , value] = entry;
    if (!this.#hasExpired(value, KEEP_MS)) return false;
    this.#entries.delete(id);
    this.#digest -= digestOf(entry);
    return true;
  }

  /** Whether a record has expired at least `ms` milliseconds ago. */
  #hasExpired(value: Value | null, ms = 0): boolean {
    return value?.expires !== undefined && Date.parse(value.expires) + ms <= this.#clock.now();
  }
}

/** The same as in `records.lua`. */
function digestOf([, version]: Entry): number {
  return version % 1_000_000_000;
}
