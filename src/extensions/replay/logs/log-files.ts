/** Reads the lines of a log from a file, a pipe or standard input (`-`), compressed or not. */
import type { BigIntStats } from 'node:fs';
import { createReadStream, fstatSync, statSync } from 'node:fs';
import { pipeline } from 'node:stream';
import { DecodeStream } from 'encoding-sniffer';
import { codeOf, SluiceError } from '../../../base/errors.ts';
import { unreadableReason } from '../../../config/certificates/pem-files.ts';
import { decompress } from './decompress.ts';
import { LineSplitter } from './line-splitter.ts';

interface ReadListener {
  /** Is called with the size of each piece, before it is decompressed. */
  onRead(bytes: number): void;
  /** Is called if gzip is damaged. The lines then end at the damage. */
  onDamage(reason: string): void;
}

const STANDARD_INPUT_DESCRIPTOR = 0;

/**
 * Yields the lines of each piece of a log. Closes the file, even if the caller stops early.
 * @throws SluiceError SLUICE_USAGE if the log cannot be read
 */
export function linesOf(file: string, listener: ReadListener): AsyncGenerator<string[]> {
  return linesIn(readPieces(file, listener), file, listener);
}

/** Like {@link linesOf}, for the bytes of the log `file`. */
export async function* linesIn(
  pieces: AsyncGenerator<Buffer, undefined>,
  file: string,
  { onDamage }: ReadListener,
): AsyncGenerator<string[]> {
  // Only a byte order mark overrides this encoding. Windows PowerShell saves redirected output in
  // UTF-16 with a mark.
  const decoder = new DecodeStream({ userEncoding: 'utf-8' });
  const splitter = new LineSplitter();
  try {
    // An error reaches the loop, too.
    const texts = pipeline(decompress(pieces, nameOf(file), onDamage), decoder, () => {});
    for await (const text of texts) yield splitter.push(text as string);
  } finally {
    await pieces.return(undefined);
  }
  yield splitter.end();
}

async function* readPieces(
  file: string,
  listener: ReadListener,
): AsyncGenerator<Buffer, undefined> {
  // On macOS, `/dev/stdin` continues where the previous reader has stopped, unless `start` is set.
  const options = isRegularFile(file) ? { start: 0 } : {};
  try {
    for await (const piece of file === '-' ? process.stdin : createReadStream(file, options)) {
      listener.onRead((piece as Buffer).length);
      yield piece as Buffer;
    }
  } catch (error) {
    throw unreadable(file, error);
  }
}

/** Returns the name of a log for a message. */
export function nameOf(file: string): string {
  return file === '-' ? 'standard input' : file;
}

/** Bytes of all files together; undefined if one is a stream. */
export function sizeOf(files: readonly string[]): number | undefined {
  let sum = 0;
  for (const file of files) {
    if (file === '-') return undefined;
    const stats = statOf(file);
    if (stats.isDirectory()) throw new SluiceError('SLUICE_USAGE', `${file} is a directory`);
    if (!stats.isFile()) return undefined;
    sum += Number(stats.size);
  }
  return sum;
}

/** Whether a log can be read more than once, unlike a pipe. */
export function isRegularFile(file: string): boolean {
  return file !== '-' && statOf(file).isFile();
}

/**
 * Keeps only the first name of each file. Patterns such as `access.log access.log*` overlap, and
 * Kubernetes links to each log from a second directory. Equal copies are different logs.
 * @throws SluiceError SLUICE_USAGE if a file does not exist
 */
export function distinctFiles(files: readonly string[]): string[] {
  const seen = new Set<string>();
  return files.filter((file) => {
    const stats = statOf(file);
    // Some network file systems report the inode 0 for all files.
    if (!stats.isFile() || stats.ino === 0n) return true;

    const identity = `${stats.dev}:${stats.ino}`;
    if (seen.has(identity)) return false;
    seen.add(identity);
    return true;
  });
}

/** The numbers are BigInts, because an inode can have more digits than a number holds. */
function statOf(file: string): BigIntStats {
  const options = { bigint: true } as const;
  try {
    return file === '-' ? fstatSync(STANDARD_INPUT_DESCRIPTOR, options) : statSync(file, options);
  } catch (error) {
    throw unreadable(file, error);
  }
}

function unreadable(file: string, error: unknown): SluiceError {
  const reason =
    codeOf(error) === 'EMFILE'
      ? 'too many logs overlap in time to open them all (raise ulimit -n)'
      : unreadableReason(error);
  return new SluiceError('SLUICE_USAGE', `${nameOf(file)} cannot be read: ${reason}`, {
    cause: error,
  });
}
