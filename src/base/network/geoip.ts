/** Holds the files of the setting `geoip` in memory, and reloads each of them when it changes. */
import type { Clock } from '../clock.ts';
import { reasonOf, SluiceError } from '../errors.ts';
import { describeFile, FileWatcher } from '../file-watcher.ts';
import type { ErrorLog, Logger } from '../logger.ts';
import { readBytes, readBytesSync } from '../text/text-file.ts';
import type { GeoIpField } from './geoip-database.ts';
import { GeoIpDatabase } from './geoip-database.ts';

/** A file in memory. */
interface LoadedFile {
  readonly path: string;
  /** Describes the file before it was read, so that a change during the reading is noticed. */
  readonly version: string;
  database: GeoIpDatabase;
}

/** Databases of cities have over 100 MB. A file is kept outside the heap. */
export const MAX_GEOIP_BYTES = 1024 * 1024 * 1024;

/** A large file that is overwritten in place is incomplete for a moment. */
const DEBOUNCE_MS = 500;

/** Finds the country and the autonomous system of client addresses. */
export class GeoIp {
  readonly #files: readonly LoadedFile[];
  #watchers: readonly FileWatcher[] = [];

  /**
   * Reads files synchronously, for programs that serve no requests yet.
   *
   * @throws SluiceError SLUICE_CONFIG_INVALID if a file is unreadable or invalid
   */
  static read(paths: readonly string[]): GeoIp {
    const files = paths.map((path) => {
      try {
        const version = describeFile(path);
        const bytes = readBytesSync(path, MAX_GEOIP_BYTES);
        return { path, version, database: new GeoIpDatabase(bytes) };
      } catch (error) {
        throw unusable(path, error);
      }
    });
    return new GeoIp(files);
  }

  private constructor(files: readonly LoadedFile[]) {
    this.#files = files;
  }

  /**
   * Returns an instance for the files of a new configuration, without blocking requests. Files
   * that are in memory already are not read again.
   *
   * @throws SluiceError SLUICE_CONFIG_INVALID if a file is unreadable or invalid
   */
  async withFiles(paths: readonly string[]): Promise<GeoIp> {
    const isSame = paths.join('\0') === this.#files.map(({ path }) => path).join('\0');
    if (isSame) return this;

    const files = paths.map((path) => this.#files.find((file) => file.path === path) ?? load(path));
    return new GeoIp(await Promise.all(files));
  }

  /** Returns the value in the first file that has one, or else `unknown`. */
  find(field: GeoIpField, address: string): string {
    for (const { database } of this.#files) {
      const value = database.find(field, address);
      if (value !== undefined) return value;
    }
    return 'unknown';
  }

  /** Reloads files when they change. If one is invalid, its previous content stays in use. */
  watch(clock: Clock, logger: Logger, errors: ErrorLog): void {
    this.#watchers = this.#files.map((file) => {
      const onChange = async (): Promise<void> => {
        file.database = (await load(file.path)).database;
        logger.info({ file: file.path }, 'geoip file reloaded');
      };
      return new FileWatcher({
        file: file.path,
        subject: 'geoip file',
        text: file.version,
        isLarge: true,
        clock,
        logger,
        errors,
        onChange,
        debounceMs: DEBOUNCE_MS,
      });
    });
    for (const watcher of this.#watchers) void watcher.start();
  }

  /** Stops watching. Lookups still work. */
  async close(): Promise<void> {
    await Promise.all(this.#watchers.map((watcher) => watcher.close()));
  }
}

async function load(path: string): Promise<LoadedFile> {
  try {
    const version = describeFile(path);
    const bytes = await readBytes(path, MAX_GEOIP_BYTES);
    return { path, version, database: new GeoIpDatabase(bytes) };
  } catch (error) {
    throw unusable(path, error);
  }
}

function unusable(path: string, error: unknown): SluiceError {
  return new SluiceError('SLUICE_CONFIG_INVALID', `cannot use ${path}: ${reasonOf(error)}`);
}
