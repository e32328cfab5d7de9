/** A file in the `data` directory, in which counters or records survive a restart. */
import { constants, copyFile, mkdir, open, rename } from 'node:fs/promises';
import { basename, join } from 'node:path';
import type { Clock, Timer } from '../base/clock.ts';
import { withDeadline } from '../base/clock.ts';
import { codeOf, isBug, reasonOf, SluiceError, WireError } from '../base/errors.ts';
import type { ErrorLog, Logger } from '../base/logger.ts';
import { OutageLog } from '../base/logger.ts';
import type { DataUse } from './data-claim.ts';
import { claimFile } from './data-claim.ts';
import type { DataFileContent } from './data-format.ts';
import { loadItems, writeItems } from './data-format.ts';
import type { DataStatus } from './data-status.ts';

/** Where a file is, and where it reports problems. */
export interface DataFileOptions {
  readonly directory: string;
  /** The name of the file. It differs between strategies, and between instances on a machine. */
  readonly name: string;
  /** Whether the instance must not start if the file exists and cannot be read. */
  readonly isRequired: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  readonly status: DataStatus;
  /** Without it, the file is always written, and no other instance may use the directory. */
  readonly dataUse?: DataUse | undefined;
}

const SAVE_EVERY_MS = 5_000;
/**
 * The pause between two saves is at least this many times as long as a save, because requests wait
 * for its steps.
 */
const PAUSE_FACTOR = 20;
/** An instance starts after this time, even if it has not yet loaded everything. */
const LOAD_WAIT_MS = 10_000;
/** The maximum wait for a requested save. The dashboard and commands wait 10 s for a response. */
const SAVE_WAIT_MS = 8_000;
const UNREADABLE_HINT =
  'give this user read access to the file, run the Sluice version that wrote ' +
  'it, or move the file away to start without its content';
/** The errors of a place where this user cannot create files at all. */
const NO_PLACE: readonly unknown[] = ['EROFS', 'EACCES', 'EPERM', 'ENOENT', 'ENOTDIR'];
const LOCKED =
  'another running instance uses this file (give each instance a data directory of its own)';

/**
 * Saves its content every 5 seconds and on request, by replacing the file as a whole. It never
 * replaces a file that it has not read to the end: a damaged file gets another name first, and an
 * unreadable file is left alone until the next start. While another running instance has the lock
 * of the file, saves fail.
 */
export class DataFile<Item> {
  readonly #options: DataFileOptions;
  readonly #content: DataFileContent<Item>;
  /** A claim can select another name than the one in the options. */
  #path: string;
  #lock: AsyncDisposable | undefined;
  /** Whether the file exists. It is then kept up to date, even if nothing in it needs a file. */
  #exists = false;
  readonly #log: OutageLog;
  #timer: Timer | undefined;
  /** The latest save, which may be waiting or in progress. It resolves like {@link save}. */
  #latestSave: Promise<string | undefined> = Promise.resolve(undefined);
  /** Whether the latest save has yet to begin, so that it includes a change that is made now. */
  #isSaveWaiting = false;
  /** Why the file must not be replaced. It is undefined once all of its items are safe. */
  #protection: string | undefined = 'the file is still being loaded';
  #isClosed = false;
  #savedDigest: string | undefined;

  constructor(options: DataFileOptions, content: DataFileContent<Item>) {
    this.#options = options;
    this.#content = content;
    this.#path = join(options.directory, options.name);
    this.#log = new OutageLog({
      ...options,
      fields: { file: this.#path },
      failing: `data: ${content.name} cannot be saved`,
      working: `data: ${content.name} are saved again`,
    });
  }

  /**
   * Restores the saved items, and then starts to save. Resolves after 10 seconds at the latest. An
   * error after that time is only reported.
   *
   * @throws SluiceError SLUICE_DATA_UNREADABLE if a required file is unreadable or newer
   */
  async start(): Promise<void> {
    const { clock, isRequired } = this.#options;
    const loaded = this.#load().finally(() => this.#saveAfter(SAVE_EVERY_MS));
    const waited = new Promise<undefined>((resolve) => {
      clock.after(LOAD_WAIT_MS, () => resolve(undefined));
    });
    const failure = await Promise.race([loaded, waited]);
    if (failure === undefined || !isRequired) return;

    await this.close();
    const message = `data: cannot read ${this.#path}: ${failure} (${UNREADABLE_HINT})`;
    throw new SluiceError('SLUICE_DATA_UNREADABLE', message);
  }

  /**
   * Saves all changes that were made before the call. Resolves with undefined when they are on the
   * disk, and otherwise with the reason why they are not, after 8 seconds at the latest.
   */
  save(): Promise<string | undefined> {
    const late = (): Error => new Error(`saving did not finish within ${SAVE_WAIT_MS} ms`);
    return withDeadline(this.#options.clock, SAVE_WAIT_MS, this.#queueSave(), late).catch(reasonOf);
  }

  /** Closes the file without saving it, and without creating it. */
  async abandon(): Promise<void> {
    this.#protection ??= 'the file is closed';
    await this.close();
  }

  /** Saves a last time, unless the file still has items that were not loaded. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    if (this.#protection === undefined) await this.#queueSave();
    await this.#unlock();
  }

  /** Copies the file to a name with this label. Resolves with that path, unless it fails. */
  async keepCopy(label: string): Promise<string | undefined> {
    const keptAs = `${this.#path}.${label}-${this.#options.clock.now()}`;
    return copyFile(this.#path, keptAs, constants.COPYFILE_EXCL).then(
      () => keptAs,
      () => undefined,
    );
  }

  /** Resolves with the reason if the file is unreadable. A missing or damaged file is not. */
  async #load(): Promise<string | undefined> {
    try {
      if (await this.#claimAtStart()) await this.#loadIfPresent();
    } catch (error) {
      if (isDamage(error)) {
        this.#exists = true;
        await this.#setAside(reasonOf(error));
        return undefined;
      }
      this.#leaveAlone(error);
      return reasonOf(error);
    }
    // An instance with nothing to keep leaves no trace, not even a lock.
    if (!this.#exists || this.#isClosed) await this.#unlock();
    this.#protection = undefined;
    return undefined;
  }

  /**
   * Resolves with false if the directory is the default, and cannot be listed. The user has not
   * asked for that directory, so it must not prevent the start. Saves report the reason.
   */
  async #claimAtStart(): Promise<boolean> {
    try {
      await this.#claim();
      return true;
    } catch (error) {
      this.#options.errors.reportIfBug('data file', error);
      return this.#options.dataUse?.isDefault !== true;
    }
  }

  async #claim(): Promise<void> {
    const { dataUse, status } = this.#options;
    if (dataUse !== undefined) {
      const { path, lock } = await claimFile(this.#options, dataUse);
      // A failure of the former path would otherwise be reported forever.
      if (path !== this.#path) status.saved(this.#path);
      this.#path = path;
      this.#lock = lock;
    }
    status.used(this.#path);
  }

  async #unlock(): Promise<void> {
    const lock = this.#lock;
    this.#lock = undefined;
    await lock?.[Symbol.asyncDispose]();
  }

  async #loadIfPresent(): Promise<void> {
    try {
      await loadItems(this.#path, this.#content);
      this.#exists = true;
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
  }

  /** Keeps a damaged file under another name. If that fails, the file is left alone. */
  async #setAside(reason: string): Promise<void> {
    const { clock, logger } = this.#options;
    const message = `data: some ${this.#content.name} cannot be loaded`;
    const keptAs = `${this.#path}.damaged-${clock.now()}`;
    try {
      await rename(this.#path, keptAs);
    } catch (error) {
      logger.warn({ file: this.#path, reason }, message);
      this.#leaveAlone(error);
      return;
    }
    logger.warn({ file: this.#path, reason, keptAs }, message);
    this.#protection = undefined;

    // Without a new file, a crash would lose the items before the damage, too.
    if (!this.#isClosed) await this.#queueSave();
  }

  #leaveAlone(error: unknown): void {
    const { logger, errors, status } = this.#options;
    errors.reportIfBug('data file', error);

    const reason = reasonOf(error);
    this.#protection = `the file was unreadable at startup and will not be overwritten: ${reason}`;
    status.failed(this.#path, this.#protection);
    logger.warn(
      { file: this.#path, reason, hint: isBug(error) ? undefined : UNREADABLE_HINT },
      `data: ${this.#content.name} cannot be loaded, and the file will not be overwritten`,
    );
  }

  #saveAfter(delayMs: number): void {
    if (this.#isClosed) return;

    const { clock } = this.#options;
    this.#timer = clock.after(delayMs, () => {
      const startedAt = clock.monotonic();
      void this.#queueSave().then(() => {
        const pauseMs = PAUSE_FACTOR * (clock.monotonic() - startedAt);
        this.#saveAfter(Math.max(SAVE_EVERY_MS, pauseMs));
      });
    });
  }

  /** Saves after the save in progress. All callers who wait for that moment share one save. */
  #queueSave(): Promise<string | undefined> {
    if (this.#isSaveWaiting) return this.#latestSave;

    this.#isSaveWaiting = true;
    this.#latestSave = this.#latestSave.then(() => {
      this.#isSaveWaiting = false;
      return this.#saveIfChanged();
    });
    return this.#latestSave;
  }

  /** Resolves with the reason if the file is not up to date afterwards. */
  async #saveIfChanged(): Promise<string | undefined> {
    const { status } = this.#options;
    if (this.#protection !== undefined) {
      status.failed(this.#path, this.#protection);
      return this.#protection;
    }

    const digest = this.#content.digest?.();
    if (digest !== undefined && digest === this.#savedDigest) return undefined;

    try {
      this.#savedDigest = undefined;
      if (await this.#needsFile()) await this.#replaceFile();
    } catch (error) {
      this.#options.errors.reportIfBug('data file', error);
      this.#log.failed(reasonOf(error));
      if (this.#lacksDirectory(error)) status.notKept(this.#path, reasonOf(error));
      else status.failed(this.#path, reasonOf(error));
      return reasonOf(error);
    }
    this.#savedDigest = digest;
    this.#log.works();
    status.saved(this.#path);
    return undefined;
  }

  /** A default directory in a read-only place is not a disk failure, and raises no alert. */
  #lacksDirectory(error: unknown): boolean {
    const isDefault = this.#options.dataUse?.isDefault === true;
    return isDefault && !this.#exists && NO_PLACE.includes(codeOf(error));
  }

  async #needsFile(): Promise<boolean> {
    if (this.#exists || this.#options.dataUse?.isDefault !== true) return true;
    return (await this.#content.needsFile?.()) ?? true;
  }

  async #replaceFile(): Promise<void> {
    const { directory, clock, dataUse } = this.#options;
    await createDirectory(directory);
    if (dataUse !== undefined && this.#lock === undefined) await this.#claimForSave();

    const savedAt = this.#content.date?.() ?? clock.now();
    const owner = dataUse && { ...dataUse.owner, fileName: basename(this.#path) };
    await writeItems(`${this.#path}.new`, this.#content, savedAt, owner);
    await rename(`${this.#path}.new`, this.#path);
    this.#exists = true;
    await flushDirectory(directory);
  }

  /** Without the lock, another instance may have written the file, so it is loaded once more. */
  async #claimForSave(): Promise<void> {
    await this.#claim();
    if (this.#lock === undefined) throw new SluiceError('SLUICE_DATA_UNREADABLE', LOCKED);

    try {
      await this.#loadIfPresent();
    } catch (error) {
      await this.#unlock();
      throw error;
    }
  }
}

/** Leaders check saved counters like the counters of a peer, and so throw a WireError. */
function isDamage(error: unknown): boolean {
  return codeOf(error) === 'SLUICE_DATA_INVALID' || error instanceof WireError;
}

function isMissing(error: unknown): boolean {
  return codeOf(error) === 'ENOENT' || codeOf(error) === 'ENOTDIR';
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

/** The errors of systems that cannot flush a directory, such as Windows and some network disks. */
const CANNOT_FLUSH: readonly unknown[] = ['EINVAL', 'ENOTSUP', 'EPERM', 'EACCES', 'EISDIR'];

/** Makes a rename survive a power failure. */
async function flushDirectory(directory: string): Promise<void> {
  try {
    await using handle = await open(directory);
    await handle.sync();
  } catch (error) {
    if (!CANNOT_FLUSH.includes(codeOf(error))) throw error;
  }
}
