/**
 * Reads the files that users name, up to a limit, and decodes UTF-8 strictly.
 *
 * A path can name a pipe or a device, such as `/dev/stdin`, and a file can grow while it is read.
 * The reported size is therefore only a hint, and reading stops one byte after the limit.
 */

import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { formatSize } from '../units.ts';

/** The size of each read from a file that reports no size. */
const PIECE_BYTES = 64 * 1024;

/**
 * A file is too large, or is not UTF-8. The message is a reason that follows the name of the file,
 * as in `sluice.yaml cannot be read: it is larger than 8MiB`. It quotes no content.
 */
export class FileContentError extends Error {
  readonly code: 'too-large' | 'not-utf8';

  constructor(code: FileContentError['code'], message: string) {
    super(message);
    this.name = 'FileContentError';
    this.code = code;
  }
}

/**
 * Decodes UTF-8, without the byte order mark at its start, if there is one.
 *
 * @throws FileContentError if the bytes are in another encoding, such as Latin-1 or UTF-16
 */
export function decodeUtf8(bytes: Uint8Array): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch {
    throw new FileContentError('not-utf8', 'it is not UTF-8 (save it as UTF-8)');
  }
}

/**
 * Reads a file of at most `maxBytes`, and decodes it with {@link decodeUtf8}.
 *
 * @throws FileContentError, or an error of the file system
 */
export function readTextFile(path: string, maxBytes: number): string {
  return decodeUtf8(readBytesSync(path, maxBytes));
}

/**
 * Reads a file of at most `maxBytes`.
 *
 * @throws FileContentError if the file is larger, or an error of the file system
 */
export function readBytesSync(path: string, maxBytes: number): Buffer {
  const descriptor = openSync(path, 'r');
  try {
    const content = new BoundedContent(fstatSync(descriptor).size, maxBytes);
    while (!content.isComplete) content.advance(readSync(descriptor, content.freeSpace()));
    return content.bytes;
  } finally {
    closeSync(descriptor);
  }
}

/** Like {@link readBytesSync}, but does not block the event loop. */
export async function readBytes(path: string, maxBytes: number): Promise<Buffer> {
  const file = await open(path, 'r');
  try {
    const content = new BoundedContent((await file.stat()).size, maxBytes);
    while (!content.isComplete) content.advance((await file.read(content.freeSpace())).bytesRead);
    return content.bytes;
  } finally {
    await file.close();
  }
}

/** The bytes that have been read from a file. A file of the reported size is never copied. */
class BoundedContent {
  readonly #maxBytes: number;
  #buffer: Buffer;
  #length = 0;
  #isComplete = false;

  constructor(reportedSize: number, maxBytes: number) {
    this.#maxBytes = maxBytes;
    this.#requireWithinLimit(reportedSize);
    // The additional byte is room for the read that finds the end of the file.
    this.#buffer = Buffer.allocUnsafeSlow(reportedSize + 1);
  }

  get isComplete(): boolean {
    return this.#isComplete;
  }

  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }

  /** Returns the room for the next read, which is never empty. */
  freeSpace(): Buffer {
    if (this.#length === this.#buffer.length) {
      const size = Math.min(2 * this.#length + PIECE_BYTES, this.#maxBytes + 1);
      this.#buffer = Buffer.concat([this.#buffer], size);
    }
    return this.#buffer.subarray(this.#length);
  }

  /** Accounts for a read into {@link freeSpace}. A read of 0 bytes is the end of the file. */
  advance(bytesRead: number): void {
    this.#length += bytesRead;
    this.#isComplete = bytesRead === 0;
    this.#requireWithinLimit(this.#length);
  }

  #requireWithinLimit(size: number): void {
    if (size <= this.#maxBytes) return;
    throw new FileContentError('too-large', `it is larger than ${formatSize(this.#maxBytes)}`);
  }
}
