/** Finds the content and the end of an HTTP/1.x request body (RFC 9112, 6). */
import type { Buffer } from 'node:buffer';
import { ChunkDecoder } from '../chunked.ts';
import type { BodyFraming } from '../http-message.ts';

const NO_TRAILERS: readonly string[] = [];

/** Decodes the body of one request from the bytes that follow its header. */
export class BodyDecoder {
  readonly #chunks: ChunkDecoder | undefined;
  #left: number;

  /**
   * @param length the Content-Length, if the framing is `length`. With invalid framing, the body
   *   never ends
   */
  constructor(framing: BodyFraming, length: number | undefined) {
    this.#chunks = framing === 'chunked' ? new ChunkDecoder(false) : undefined;
    this.#left = framing === 'length' ? (length ?? 0) : Number.POSITIVE_INFINITY;
  }

  /** Whether the whole body was decoded. */
  get done(): boolean {
    return this.#chunks === undefined ? this.#left === 0 : this.#chunks.done;
  }

  /** The bytes of framing that stay in memory between reads. */
  get buffered(): number {
    return this.#chunks?.buffered ?? 0;
  }

  /** Names and values, alternating. The list is complete once the body is. */
  get trailers(): readonly string[] {
    return this.#chunks?.trailers ?? NO_TRAILERS;
  }

  /**
   * Passes the data of the body to `take`.
   *
   * @returns the number of bytes that belong to the body; -1 if the framing is invalid
   */
  decode(bytes: Buffer, take: (chunk: Buffer) => void): number {
    if (this.#chunks !== undefined) return this.#chunks.decode(bytes, 0, bytes.length, take);
    const size = Math.min(this.#left, bytes.length);
    this.#left -= size;
    take(size === bytes.length ? bytes : bytes.subarray(0, size));
    return size;
  }
}
