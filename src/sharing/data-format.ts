/**
 * Reads and writes the format of the files in the `data` directory. Each line is JSON. The first
 * line has the format, the time of the save and optionally the owner. The following lines have
 * pages of items, and the last line marks the end.
 */
import { constants, open, rm } from 'node:fs/promises';
import { codeOf, SluiceError } from '../base/errors.ts';
import type { DataOwner } from './data-owner.ts';
import { isDataOwner } from './data-owner.ts';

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
  /** Returns a value that changes with the items. Without this method, they are always saved. */
  digest?(): string;
  /** Returns whether the items are a reason to create a file in the default directory. */
  needsFile?(): Promise<boolean>;
  /** Returns the time of the save, if the items may be older than the present. */
  date?(): number;
}

const VERSION = 1;
const FORMAT_NAME = /^sluice \w+ (?<version>\d+)$/;
/** Requests are served between two lines. */
const ITEMS_PER_LINE = 1_000;
const LAST_LINE = 'end';
/**
 * Other users may be able to write to the directory. With these flags, a link there is not
 * followed, and a pipe does not block.
 */
const READ_FLAGS = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK;
/** Only the owner may read the file, because names of counters contain addresses of clients. */
const OWNER_ONLY = 0o600;

/**
 * Passes the items of a file to `content.restore`, up to the end or the first damage.
 *
 * @throws SluiceError SLUICE_DATA_INVALID if the file is damaged, SLUICE_DATA_UNREADABLE if it is
 *   newer or a directory; or an error of the file system
 */
export async function loadItems<Item>(path: string, content: DataFileContent<Item>): Promise<void> {
  let savedAt: number | undefined;
  let json: unknown;
  for await (json of jsonLines(path)) {
    if (savedAt === undefined) {
      savedAt = readHeader(json, content.name);
    } else if (Array.isArray(json)) {
      if (!json.every(content.isWellFormed)) throw damaged('an entry is malformed');
      await content.restore(json, savedAt);
    }
  }
  if (json !== LAST_LINE) throw damaged('the end is missing');
}

/** Returns whether a file has at least one item. A file that cannot be read may have some. */
export async function hasItems(path: string): Promise<boolean> {
  let isHeader = true;
  try {
    for await (const json of jsonLines(path)) {
      if (!isHeader && Array.isArray(json) && json.length > 0) return true;
      isHeader = false;
    }
    return false;
  } catch {
    return true;
  }
}

/** Returns the owner of a file, or undefined if the file names none or cannot be read. */
export async function readOwner(path: string): Promise<DataOwner | undefined> {
  try {
    for await (const header of jsonLines(path)) {
      const [, , owner]: readonly unknown[] = Array.isArray(header) ? header : [];
      return isDataOwner(owner) ? owner : undefined;
    }
  } catch {
    // The instance that loads the file reports why it is unreadable.
  }
  return undefined;
}

/**
 * Writes all lasting items to a new file, and flushes it to the disk.
 *
 * @param savedAt the time of the save, in Unix milliseconds
 */
export async function writeItems<Item>(
  path: string,
  content: DataFileContent<Item>,
  savedAt: number,
  owner?: DataOwner,
): Promise<void> {
  // The file is always new, because what a crash or another user has left there may be a link.
  await rm(path, { force: true });
  await using file = await open(path, 'wx', OWNER_ONLY);
  const writeLine = (json: unknown) => file.appendFile(`${JSON.stringify(json)}\n`);
  const isLasting = (item: Item): boolean => content.isLasting?.(item) ?? true;

  const header = [formatOf(content.name), savedAt];
  await writeLine(owner === undefined ? header : [...header, owner]);

  // Pages are filtered when they are full, so that each step examines a bounded number of items.
  let page: Item[] = [];
  for (const item of content.read()) {
    page.push(item);
    if (page.length < ITEMS_PER_LINE) continue;
    await writeLine(page.filter(isLasting));
    page = [];
  }
  await writeLine(page.filter(isLasting));
  await writeLine(LAST_LINE);
  await file.sync();
}

async function* jsonLines(path: string): AsyncGenerator<unknown> {
  await using file = await open(path, READ_FLAGS).catch((error: unknown) => {
    throw codeOf(error) === 'ELOOP' ? damaged('symbolic links are not followed') : error;
  });
  const stats = await file.stat();
  if (stats.isDirectory()) throw unreadable('it is a directory');
  if (!stats.isFile()) throw damaged('not a regular file');

  for await (const line of file.readLines()) yield parseLine(line);
}

function parseLine(line: string): unknown {
  try {
    return JSON.parse(line);
  } catch {
    throw damaged('a line is not valid JSON');
  }
}

/** Returns the time of the save, in Unix milliseconds. */
function readHeader(json: unknown, contentName: string): number {
  const [format, savedAt]: readonly unknown[] = Array.isArray(json) ? json : [];
  if (typeof format !== 'string') throw damaged('unknown format');

  const version = Number(FORMAT_NAME.exec(format)?.groups?.['version']);
  if (version > VERSION) {
    throw unreadable(`a newer version of Sluice has written it, in format ${version}`);
  }
  if (format !== formatOf(contentName) || typeof savedAt !== 'number') {
    throw damaged('unknown format');
  }
  return savedAt;
}

function formatOf(contentName: string): string {
  return `sluice ${contentName} ${VERSION}`;
}

function damaged(reason: string): SluiceError {
  return new SluiceError('SLUICE_DATA_INVALID', reason);
}

function unreadable(reason: string): SluiceError {
  return new SluiceError('SLUICE_DATA_UNREADABLE', reason);
}
