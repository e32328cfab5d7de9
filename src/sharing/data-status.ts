/** Knows which files in the `data` directory an instance uses, and which it cannot save. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Logger } from '../base/logger.ts';
import { hasItems } from './data-format.ts';
import { isLocked } from './data-lock.ts';

/** The name of a data file consists of its content, a port, and sometimes a hash of its owner. */
const FILE_NAME = /^(?<content>records|local|leader|random-leaders)-\d+(\.[\da-f]+)?$/;

/** Returns `records` or a sharing strategy for the name of a data file, and otherwise undefined. */
export function contentOfName(name: string): string | undefined {
  return FILE_NAME.exec(name)?.groups?.['content'];
}

/** The files of one instance report here, for its metrics, its dashboard and its log. */
export class DataStatus {
  readonly #usedPaths = new Set<string>();
  readonly #reasonsByPath = new Map<string, string>();
  /** Why files cannot be created in the default directory, by path. */
  readonly #notKept = new Map<string, string>();
  #failedSaves = 0;

  /** The number of saves that have failed, or were left out to protect an unreadable file. */
  get failedSaves(): number {
    return this.#failedSaves;
  }

  /** The files whose latest save has failed, each with the reason. */
  get unsavedFiles(): readonly { readonly file: string; readonly reason: string }[] {
    return Array.from(this.#reasonsByPath, ([file, reason]) => ({ file, reason }));
  }

  /** Why the default directory is unusable, if there is something to keep in it. */
  get whyNoDirectory(): string | undefined {
    return this.#notKept.values().next().value;
  }

  /** Notes that this instance loads and saves a file. */
  used(path: string): void {
    this.#usedPaths.add(path);
  }

  /** Notes that a file is up to date. */
  saved(path: string): void {
    this.#reasonsByPath.delete(path);
    this.#notKept.delete(path);
  }

  /** Notes that a file cannot be created, because the default directory is unusable. */
  notKept(path: string, reason: string): void {
    this.#notKept.set(path, reason);
  }

  /** Notes that a file was not saved. */
  failed(path: string, reason: string): void {
    this.#failedSaves++;
    this.#notKept.delete(path);
    this.#reasonsByPath.set(path, reason);
  }

  /**
   * Warns of each file with counters or records that no running instance uses. This instance has
   * not recognized the file as its own, so it may belong to a neighbor that is stopped.
   */
  async warnOfUnusedFiles(directory: string, logger: Logger): Promise<void> {
    // A directory that is missing or inaccessible is reported by the files in it.
    const names = await readdir(directory).catch(() => []);

    for (const name of names) {
      const file = join(directory, name);
      if (!FILE_NAME.test(name) || this.#usedPaths.has(file) || !(await hasItems(file))) continue;
      if (await isLocked(file)) continue;

      const lost = name.startsWith('records') ? 'customers, blocks and overrides' : 'counters';
      const hint =
        'if the file belongs to this instance, stop the instance and put its ' +
        'new port in the file name; delete the file if it is obsolete';
      logger.warn(
        { file, hint },
        `data: ignoring the ${lost} in a file that was saved with different settings`,
      );
    }
  }
}
