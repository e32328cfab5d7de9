/** A file in the `data` directory, in which counters or records survive a restart. */
import { constants, mkdir, open, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock, Timer } from '../core/clock.ts';
import { codeOf, reasonOf, SluiceError } from '../core/errors.ts';
import type { Logger } from '../core/logger.ts';
import { ErrorLog, OutageLog } from '../core/logger.ts';

/** Where a file is, and where it reports problems. */
export interface DataFileLocation {
  readonly directory: string;
  /** The name of the file. It differs between strategies, and between instances on a machine. */
  readonly name: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** What a file contains: a list of items that can be written as JSON. */
export interface DataFileContent<Item> {
  /** What the items are called in the header of the file and in the log, such as `counters`. */
  readonly name: string;
  /** Returns whether JSON from the file has the shape of an item. */
  isWellFormed(json: unknown): json is Item;
  /** Returns all current items. */
  read(): Iterable<Item>;
  /** Returns whether an item is worth saving. Without this method, all items are saved. */
  isLasting?(item: Item): boolean;
  /** Receives a page of loaded items, and the time of their save in Unix milliseconds. */
  restore(items: readonly Item[], savedAt: number): Promise<void>;
  /** Returns a number that changes with the items. Without this method, they are always saved. */
  digest?(): number;
}

const SAVE_EVERY_MS = 5_000;
/**
 * The pause between two saves is at least this many times as long as a save, because requests wait
 * for its steps.
 */
const PAUSE_FACTOR = 20;
/** Requests are served between two lines. */
const ITEMS_PER_LINE = 1_000;
/** An instance starts after this time, even if it has not yet loaded everything. */
const LOAD_WAIT_MS = 10_000;
const LAST_LINE = 'end';
/**
 * Other users may be able to write to the directory. With these flags, a link there is not
 * followed, and a pipe does not block.
 */
const READ_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
/** Only the owner may read the file, because names of counters contain addresses of clients. */
const OWNER_ONLY = 0o600;

/**
 * Saves its content every 5 seconds, by replacing the file as a whole. Each line is JSON. The first
 * line has the format and the time of the save, the following lines have pages of items, and the
 * last line marks the end.
 */
export class DataFile<Item> {
  readonly #location: DataFileLocation;
  readonly #content: DataFileContent<Item>;
  readonly #format: string;
  readonly #path: string;
  readonly #log: OutageLog;
  #timer: Timer | undefined;
  /** The latest periodic save, which may still be in progress. */
  #latestSave: Promise<void> | undefined;
  /** Nothing is saved while `loading`, because a save would drop the items not yet loaded. */
  #state: 'loading' | 'saving' | 'closed' = 'loading';
  #savedDigest: number | undefined;

  constructor(location: DataFileLocation, content: DataFileContent<Item>) {
    this.#location = location;
    this.#content = content;
    this.#path = join(location.directory, location.name);
    this.#format = `sluice ${content.name} 1`;
    this.#log = new OutageLog({
      ...location,
      fields: { file: this.#path },
      failing: `data: ${content.name} cannot be saved`,
      working: `data: ${content.name} are saved again`,
    });
  }

  /**
   * Restores the saved items, and then starts to save. Resolves after 10 seconds at the latest.
   * Errors only cause a warning.
   */
  async start(): Promise<void> {
    const loaded = this.#load()
      .catch((error: unknown) => this.#warnOfFailedLoad(error))
      .then(() => this.#startSaving());
    const waited = new Promise<void>((resolve) => {
      this.#location.clock.after(LOAD_WAIT_MS, resolve);
    });
    await Promise.race([loaded, waited]);
  }

  /** Saves a last time, unless the file still has items that were not loaded. */
  async close(): Promise<void> {
    const wasLoaded = this.#state === 'saving';
    this.#state = 'closed';
    this.#timer?.cancel();

    await this.#latestSave;
    if (wasLoaded) await this.#save();
  }

  /** @throws SluiceError SLUICE_DATA_INVALID, or an error of the file system */
  async #load(): Promise<void> {
    await using file = await open(this.#path, READ_FLAGS);
    const stats = await file.stat();
    if (!stats.isFile()) throw damaged('not a regular file');

    let savedAt: number | undefined;
    let json: unknown;
    for await (const line of file.readLines()) {
      json = parseLine(line);
      if (savedAt === undefined) savedAt = this.#readHeader(json);
      else if (Array.isArray(json)) await this.#restorePage(json, savedAt);
    }
    if (json !== LAST_LINE) throw damaged('the end is missing');
  }

  /** Returns the time of the save, in Unix milliseconds. */
  #readHeader(json: unknown): number {
    const [format, savedAt]: readonly unknown[] = Array.isArray(json) ? json : [];
    if (format !== this.#format || typeof savedAt !== 'number') throw damaged('unknown format');
    return savedAt;
  }

  #restorePage(page: readonly unknown[], savedAt: number): Promise<void> {
    if (!page.every(this.#content.isWellFormed)) throw damaged('an entry is malformed');
    return this.#content.restore(page, savedAt);
  }

  #warnOfFailedLoad(error: unknown): void {
    if (codeOf(error) === 'ENOENT') return;

    const { clock, logger } = this.#location;
    new ErrorLog(clock, logger).reportIfBug('data file', error);
    const reason = codeOf(error) === 'ELOOP' ? 'symbolic links are not followed' : reasonOf(error);
    logger.warn({ file: this.#path, reason }, `data: some ${this.#content.name} cannot be loaded`);
  }

  #startSaving(): void {
    if (this.#state !== 'loading') return;
    this.#state = 'saving';
    this.#saveAfter(SAVE_EVERY_MS);
  }

  #saveAfter(delayMs: number): void {
    const { clock } = this.#location;
    this.#timer = clock.after(delayMs, () => {
      const startedAt = clock.monotonic();
      this.#latestSave = this.#save().then(() => {
        const pauseMs = PAUSE_FACTOR * (clock.monotonic() - startedAt);
        if (this.#state === 'saving') this.#saveAfter(Math.max(SAVE_EVERY_MS, pauseMs));
      });
    });
  }

  async #save(): Promise<void> {
    const digest = this.#content.digest?.();
    if (digest !== undefined && digest === this.#savedDigest) return;

    try {
      await createDirectory(this.#location.directory);
      await this.#write(`${this.#path}.new`);
      await rename(`${this.#path}.new`, this.#path);
      this.#savedDigest = digest;
      this.#log.works();
    } catch (error) {
      this.#log.failed(error);
    }
  }

  async #write(path: string): Promise<void> {
    // The file is always new, because what a crash or another user has left there may be a link.
    await rm(path, { force: true });
    await using file = await open(path, 'wx', OWNER_ONLY);
    const writeLine = (json: unknown) => file.appendFile(`${JSON.stringify(json)}\n`);
    const isLasting = (item: Item): boolean => this.#content.isLasting?.(item) ?? true;

    await writeLine([this.#format, this.#location.clock.now()]);

    // Pages are filtered when they are full, so that each step examines a bounded number of items.
    let page: Item[] = [];
    for (const item of this.#content.read()) {
      page.push(item);
      if (page.length < ITEMS_PER_LINE) continue;
      await writeLine(page.filter(isLasting));
      page = [];
    }
    await writeLine(page.filter(isLasting));
    await writeLine(LAST_LINE);
    await file.sync();
  }
}

/**
 * Creates a directory, but not its parents. With `recursive`, Node.js never returns if the parent
 * rejects new entries with ENOENT, as /proc does.
 */
async function createDirectory(directory: string): Promise<void> {
  try {
    await mkdir(directory);
  } catch (error) {
    if (codeOf(error) !== 'EEXIST') throw error;
  }
}

function damaged(reason: string): SluiceError {
  return new SluiceError('SLUICE_DATA_INVALID', reason);
}

function parseLine(line: string): unknown {
  try {
    return JSON.parse(line);
  } catch {
    throw damaged('a line is not valid JSON');
  }
}
