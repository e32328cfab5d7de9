/** Reads the lines of a log from a file, a pipe or standard input (`-`), compressed or not. */
import type { Stats } from 'node:fs';
import { createReadStream, statSync } from 'node:fs';
import { pipeline } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { codeOf, SluiceError } from '../../../base/errors.ts';
import { unreadableReason } from '../../../config/pem-files.ts';
import { LineSplitter } from './line-splitter.ts';

interface ReadListener {
  /** Is called with the size of each piece, before it is decompressed. */
  onRead(bytes: number): void;
  /** Is called if gzip is damaged. The lines then end at the damage. */
  onDamage(reason: string): void;
}

/** The first bytes of every gzip file (RFC 1952, section 2.3.1). */
const GZIP_MAGIC = Buffer.of(0x1f, 0x8b);

/**
 * Yields the lines of each piece of a log. Closes the file, even if the caller stops early.
 * @throws SluiceError SLUICE_USAGE if the log cannot be read
 */
export async function* linesOf(file: string, listener: ReadListener): AsyncGenerator<string[]> {
  const splitter = new LineSplitter();
  const pieces = readPieces(file, listener);
  try {
    for await (const piece of unzip(pieces, listener)) yield splitter.push(piece);
  } finally {
    await pieces.return(undefined);
  }
  yield splitter.end();
}

async function* unzip(
  pieces: AsyncGenerator<Buffer, undefined>,
  listener: ReadListener,
): AsyncGenerator<Buffer> {
  let { value: head } = await pieces.next();
  // A pipe may deliver a single byte.
  while (head?.length === 1) {
    const { value: more } = await pieces.next();
    if (more === undefined) break;
    head = Buffer.concat([head, more]);
  }
  if (head === undefined) return;

  if (!GZIP_MAGIC.equals(head.subarray(0, GZIP_MAGIC.length))) {
    yield head;
    yield* pieces;
    return;
  }

  const compressed = async function* (first: Buffer): AsyncGenerator<Buffer> {
    yield first;
    yield* pieces;
  };
  try {
    // The error reaches the loop, too.
    for await (const piece of pipeline(compressed(head), createGunzip(), () => {}))
      yield piece as Buffer;
  } catch (error) {
    if (error instanceof SluiceError) throw error;
    listener.onDamage(`truncated or damaged gzip: ${unreadableReason(error)}`);
  }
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
    sum += stats.size;
  }
  return sum;
}

/** Whether a log can be read more than once, unlike a pipe. */
export function isRegularFile(file: string): boolean {
  return file !== '-' && statOf(file).isFile();
}

function statOf(file: string): Stats {
  try {
    return statSync(file);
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
