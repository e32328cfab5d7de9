/** Decompresses a copy of a response body, so that its costs can be read while it passes. */
import { Buffer } from 'node:buffer';
import type { Transform } from 'node:stream';
import type { ErrorLog } from '../../base/logger.ts';
import { fieldValue } from '../../base/network/flat-fields.ts';
import type { ContentCoding } from '../../http/content-codings.ts';
import { contentCodingOf, createDecoder } from '../../http/content-codings.ts';

/** Most compressed bytes that wait. Upstreams are rarely faster than decompression. */
const MAX_WAITING = 8_388_608;

/** Returns whether Sluice can read a body with this content coding, which is in lower case. */
export function isReadableCoding(coding: string): boolean {
  return coding === 'identity' || contentCodingOf(coding) !== undefined;
}

/** Passes the plain bytes of a body to a reader. What cannot be decompressed is not passed. */
export class Decompressor {
  readonly #read: (chunk: Buffer) => void;
  readonly #errors: ErrorLog;
  /** It is undefined if the body is not compressed. */
  readonly #coding: ContentCoding | undefined;
  /** The decoder, from the first byte of a compressed body on. */
  #stream: Transform | undefined = undefined;

  /**
   * Chooses the decoder by the `header` of the response, which has alternating names and values.
   */
  constructor(header: readonly string[], read: (chunk: Buffer) => void, errors: ErrorLog) {
    this.#read = read;
    this.#errors = errors;
    this.#coding = contentCodingOf(fieldValue(header, 'content-encoding') ?? '');
  }

  #startDecoder(stream: Transform): Transform {
    stream.on('data', (plain: Buffer) => this.#runCallback(() => this.#read(plain)));
    // `end` reports an error.
    stream.on('error', () => {});
    return stream;
  }

  /**
   * Runs a callback of zlib, in which an exception would end the process. After a bug, the rest of
   * the body counts as not decompressed, as if it were corrupt.
   */
  #runCallback(callback: () => void): void {
    try {
      callback();
    } catch (error) {
      this.#errors.report('compressed response', error);
      this.#stream?.destroy();
    }
  }

  /** Takes the next part of the body, which is only used during the call. */
  write(chunk: Buffer): void {
    if (this.#coding !== undefined && chunk.length > 0)
      this.#stream ??= this.#startDecoder(createDecoder(this.#coding, chunk.readUInt8(0)));

    const stream = this.#stream;
    if (stream === undefined) this.#read(chunk);
    else if (stream.writableLength > MAX_WAITING) stream.destroy();
    else if (!stream.destroyed) stream.write(Buffer.from(chunk));
  }

  /**
   * Calls `done` when the reader has got everything: at once, unless the body is compressed. Its
   * argument says whether the whole body could be decompressed.
   */
  end(done: (isDecoded: boolean) => void): void {
    const stream = this.#stream;
    if (stream === undefined) done(true);
    else if (stream.destroyed) done(stream.readableEnded);
    else stream.once('close', () => this.#runCallback(() => done(stream.readableEnded))).end();
  }
}
