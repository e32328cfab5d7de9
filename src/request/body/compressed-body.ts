/**
 * Decompresses the body of an LLM call, such as the zstd that the Codex CLI sends. The work is done
 * in the thread pool, and the size of the result is bounded before it begins.
 */
import type { Buffer } from 'node:buffer';
import zlib from 'node:zlib';
import type { ContentCoding } from '../../http/content-codings.ts';
import { contentCodingOf, createDecoder, isRawDeflate } from '../../http/content-codings.ts';
import type { HttpError } from '../../http/problems/http-errors.ts';
import { HTTP_ERRORS } from '../../http/problems/http-errors.ts';

/**
 * Prompts shrink to between a third and a twentieth. Without a bound on the ratio, a request of
 * 1 kB could cost as much memory and time as a request of 32 MiB.
 */
export const MAX_EXPANSION = 100;
/**
 * A body may always expand to this size, because logs and tables in a prompt can be very
 * repetitive. It is the text of about a million tokens, which fill a large context window.
 */
const SMALL_RESULT_BYTES = 4_194_304;
/** HTTP allows zstd a window of at most 2^23 bytes (RFC 9659). */
const ZSTD_WINDOW_LOG = 23;
const CHUNK_BYTES = 65_536;

/**
 * A compression that a request may have. Brotli and raw deflate are refused, because they have no
 * signature. One body could be valid JSON for a server that ignores Content-Encoding, and
 * decompress to a cheaper call.
 */
export type Compression = Exclude<ContentCoding, 'br'>;

/** Returns the compression that a Content-Encoding names, if a request may have it. */
export function compressionOf(contentEncoding: string): Compression | undefined {
  const coding = contentCodingOf(contentEncoding);
  return coding === 'br' ? undefined : coding;
}

/** Returns the size to which a compressed body may expand, which is at most `maxBytes`. */
export function maxExpandedBytes(compressedBytes: number, maxBytes: number): number {
  return Math.min(Math.max(compressedBytes * MAX_EXPANSION, SMALL_RESULT_BYTES), maxBytes);
}

/**
 * Resolves with the chunks of the plain body, or with the error for a body that is corrupt or
 * expands to more than `maxBytes`. Never rejects.
 *
 * @param isWanted is asked after each chunk. If it returns false, the work ends with an error.
 */
export async function decompress(
  content: Buffer,
  compression: Compression,
  maxBytes: number,
  isWanted: () => boolean,
): Promise<Buffer[] | HttpError> {
  const [firstByte] = content;
  if (firstByte === undefined || isRawDeflate(compression, firstByte)) return HTTP_ERRORS.body;

  // Node.js has no zstd before 22.15.
  const { ZSTD_d_windowLogMax: windowLogMax } = zlib.constants;
  const params = windowLogMax === undefined ? {} : { [windowLogMax]: ZSTD_WINDOW_LOG };
  const chunks: Buffer[] = [];
  let bytes = 0;
  try {
    const decoder = createDecoder(compression, firstByte, { chunkSize: CHUNK_BYTES, params });
    for await (const chunk of decoder.end(content)) {
      bytes += chunk.length;
      if (bytes > maxBytes || !isWanted()) return HTTP_ERRORS.bodyTooLarge;
      chunks.push(chunk);
    }
    return bytes === 0 ? HTTP_ERRORS.body : chunks;
  } catch {
    return HTTP_ERRORS.body;
  }
}
