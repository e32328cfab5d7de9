import { constants, mkdir, open, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { Clock, Timer } from '../core/clock.ts';
import { codeOf, reasonOf, SluiceError } from '../core/errors.ts';
import type { Logger } from '../core/logger.ts';
import { ErrorLog, OutageLog } from '../core/logger.ts';
import { isEntry } from '../customers/records/records.ts';

export interface DataFileOptions<T> {
  readonly content: 'counters' | 'records';
  readonly directory: string;
  /** Of the file. Different for each sharing strategy, and for each instance on this machine. */
  readonly name: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly read: () => Iterable<T>;
  /** Changes with the data. Without it, the data is always saved. */
  readonly digest?: () => number;
}

const INTERVAL_MS = 5_000;
/**
 * The pause between two saves is at least this many times as long as a save, because requests wait
 * for its steps.
 */
const PAUSE_FACTOR = 20;
/** Entries per line. Requests are served between two lines. */
const PAGE = 1_000;
/** Counters with shorter windows would expire before an instance has restarted. */
const MIN_WINDOW_MS = 10_000;
/** An instance starts after this time, even if it has not yet loaded everything. */
const LOAD_MS = 10_000;
const END = 'end';
/**
 * Others may be able to write to the directory. A link there is not followed, and a pipe does not
 * block.
 */
const READ_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;

/**
 * Saves the counters of a sharing strategy, or the records, every 5 seconds, so that they survive a
 * restart. The file is replaced as a whole. Each line is JSON: the format with the time of the
 * save, pages of entries, and the end.
 */
export class DataFile<T extends readonly unknown[]> {
  readonly #options: DataFileOptions<T>;
  readonly #format: string;
  readonly #path: string;
  readonly #log: OutageLog;
  #timer: Timer | undefined;
  #saving: Promise<void> | undefined;
  #state: 'loading' | 'saving' | 'closed' = 'loading';
  #savedDigest: number | undefined;

  constructor(options: DataFileOptions<T>) {
    const { directory, name, content } = options;
    this.#options = options;
    this.#path = join(directory, name);
    this.#format = `sluice ${content} 1`;
    const [failing, working] = [
      `data: ${content} cannot be saved`,
      `data: ${content} are saved again`,
    ];
    this.#log = new OutageLog({ ...options, fields: { file: this.#path }, failing, working });
  }

  /**
   * Passes the saved entries to `restore`, page by page, and then starts to save. Errors only cause
   * a warning.
   *
   * @param restore gets the time of the save, in Unix milliseconds
   */
  async start(restore: (savedAt: number, entries: readonly T[]) => Promise<void>): Promise<void> {
    const loaded = this.#load(restore).then(() => {
      if (this.#state !== 'loading') return;
      this.#state = 'saving';
      this.#saveAfter(INTERVAL_MS);
    });
    await Promise.race([
      loaded,
      new Promise<void>((resolve) => void this.#options.clock.after(LOAD_MS, resolve)),
    ]);
  }

  /** Saves once more. */
  async close(): Promise<void> {
    const wasSaving = this.#state === 'saving';
    this.#state = 'closed';
    this.#timer?.cancel();
    await this.#saving;
    // Otherwise, the file still has entries that were not loaded.
    if (wasSaving) await this.#save();
  }

  async #load(restore: (savedAt: number, entries: readonly T[]) => Promise<void>): Promise<void> {
    const { content, clock, logger } = this.#options;
    const isWellFormed = content === 'records' ? isEntry : isCounter;
    try {
      await using file = await open(this.#path, READ_FLAGS);
      if (!(await file.stat()).isFile()) throw damaged('not a regular file');
      let savedAt: number | undefined;
      let last: unknown;
      for await (const line of file.readLines()) {
        last = parseLine(line);
        if (savedAt !== undefined) {
          if (!Array.isArray(last)) continue;
          if (!last.every(isWellFormed)) throw damaged('an entry is malformed');
          await restore(savedAt, last);
        } else if (Array.isArray(last) && last[0] === this.#format && typeof last[1] === 'number') {
          savedAt = last[1];
        } else {
          throw damaged('unknown format');
        }
      }
      if (last !== END) throw damaged('the end is missing');
    } catch (error) {
      if (codeOf(error) === 'ENOENT') return;
      new ErrorLog(clock, logger).reportIfBug('data file', error);

      const reason =
        codeOf(error) === 'ELOOP' ? 'symbolic links are not followed' : reasonOf(error);
      const fields = { file: this.#path, reason };
      logger.warn(fields, `data: some ${content} cannot be loaded`);
    }
  }

  #saveAfter(ms: number): void {
    const { clock } = this.#options;
    this.#timer = clock.after(ms, () => {
      const startedAt = clock.monotonic();
      this.#saving = this.#save().then(() => {
        const pauseMs = PAUSE_FACTOR * (clock.monotonic() - startedAt);
        if (this.#state === 'saving') this.#saveAfter(Math.max(INTERVAL_MS, pauseMs));
      });
    });
  }

  async #save(): Promise<void> {
    const digest = this.#options.digest?.();
    if (digest !== undefined && digest === this.#savedDigest) return;
    try {
      // Not its parents: with `recursive`, Node.js never returns if the parent rejects new entries
      // with ENOENT, as /proc does.
      await mkdir(this.#options.directory).catch((error: unknown) => {
        if (codeOf(error) !== 'EEXIST') throw error;
      });
      await this.#write(`${this.#path}.new`);
      await rename(`${this.#path}.new`, this.#path);
      this.#savedDigest = digest;
      this.#log.works();
    } catch (error) {
      this.#log.failed(error);
    }
  }

  async #write(path: string): Promise<void> {
    const { clock, read } = this.#options;
    // The file is always new, because what a crash or another user has left there may be a link.
    await rm(path, { force: true });
    // Only the owner may read it, because names of counters contain addresses of clients.
    await using file = await open(path, 'wx', 0o600);
    const write = (line: unknown): Promise<void> => file.appendFile(`${JSON.stringify(line)}\n`);
    await write([this.#format, clock.now()]);
    let page: T[] = [];
    for (const entry of read()) {
      page.push(entry);
      if (page.length < PAGE) continue;
      await write(page.filter(isLasting));
      page = [];
    }
    await write(page.filter(isLasting));
    await write(END);
    await file.sync();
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

/** Whether an entry has the shape of a counter. Its sharing strategy checks the values. */
function isCounter(entry: unknown): boolean {
  if (!Array.isArray(entry) || typeof entry[0] !== 'string') return false;
  return entry.every((part) => typeof part !== 'object' || part === null);
}

/** Permits (`c`) end with the process. Records have no window. */
function isLasting([, code, , windowMs]: readonly unknown[]): boolean {
  return typeof windowMs !== 'number' || (code !== 'c' && windowMs > MIN_WINDOW_MS);
}
