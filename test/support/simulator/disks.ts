/**
 * The `data` directories of simulated instances. Real files cannot be used, because their
 * operations take real time, and would continue after a simulated crash.
 */
import assert from 'node:assert/strict';
import fs from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { basename, dirname } from 'node:path';
import type { Clock } from '../../../src/base/clock.ts';
import { sleep } from '../../../src/base/clock.ts';

/** A directory, and the clock of the process that uses it. */
interface Directory {
  readonly files: Map<string, { text: string }>;
  readonly clock: Clock;
}

/** Each operation takes this long, so that a process can crash in the middle of a save. */
const OPERATION_MS = 5;

/**
 * Keeps files in memory, with the operations that the shipped code uses. What a process has written
 * survives its crash. Power failures and errors of a disk are not simulated.
 */
export class Disks {
  readonly #directories = new Map<string, Directory>();

  /** Hands the directory of the instance number `on` to a new process, and returns its path. */
  mount(on: number, clock: Clock): string {
    const path = `/simulated-data-${on}`;
    const files = this.#directories.get(path)?.files ?? new Map();
    this.#directories.set(path, { files, clock });
    return path;
  }

  /**
   * Lets `node:fs/promises` use these disks while `play` runs. No other code can notice that,
   * because `play` is synchronous.
   */
  replaceFileSystem<T>(play: () => T): T {
    const { mkdir, open, readdir, rename, rm } = fs;
    Object.assign(fs, {
      mkdir: (path: string) => this.#reach(path),
      open: (path: string, flags?: string | number) => this.#open(path, flags),
      readdir: async (path: string) => [...(await this.#reach(path)).files.keys()],
      rename: (from: string, to: string) => this.#rename(from, to),
      rm: async (path: string) => (await this.#reach(dirname(path))).files.delete(basename(path)),
    });
    syncBuiltinESMExports();
    try {
      return play();
    } finally {
      Object.assign(fs, { mkdir, open, readdir, rename, rm });
      syncBuiltinESMExports();
    }
  }

  /** Resolves with a directory after the time of an operation, unless its process ends before. */
  async #reach(path: string): Promise<Directory> {
    const directory = this.#directories.get(path);
    assert(directory, `${path} is not a simulated directory`);
    await sleep(directory.clock, OPERATION_MS);
    return directory;
  }

  async #open(path: string, flags: string | number | undefined): Promise<object> {
    const flushable = { sync: async () => {}, [Symbol.asyncDispose]: async () => {} };
    if (this.#directories.has(path)) return flushable;

    const { files, clock } = await this.#reach(dirname(path));
    const name = basename(path);
    if (flags === 'wx') {
      if (files.has(name)) throw fileError('EEXIST', path);
      files.set(name, { text: '' });
    }
    const file = files.get(name);
    if (file === undefined) throw fileError('ENOENT', path);

    return {
      ...flushable,
      stat: async () => ({ isDirectory: () => false, isFile: () => true }),
      readLines: () => file.text.split('\n').filter((line) => line !== ''),
      async appendFile(text: string) {
        await sleep(clock, OPERATION_MS);
        file.text += text;
      },
    };
  }

  async #rename(from: string, to: string): Promise<void> {
    const { files } = await this.#reach(dirname(from));
    const file = files.get(basename(from));
    if (file === undefined) throw fileError('ENOENT', from);

    files.delete(basename(from));
    files.set(basename(to), file);
  }
}

function fileError(code: string, path: string): Error {
  return Object.assign(new Error(`${code}: ${path}`), { code });
}
