/**
 * Decompresses the body of an LLM call, such as the zstd that the Codex CLI sends. The work is done
 * in the thread pool, and the size of the result is bounded before it begins.
 */
import type { Buffer } from 'node:buffer';
import type { Transform } from 'node:stream';
import zlib from 'node:zlib';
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
const chunkSize = 65_536;

/**
 * Brotli is left out, because it has no signature. One body could be valid JSON for a server that
 * ignores Content-Encoding, and decompress to a cheaper call.
 */
const DECODERS = {
  gzip: () => zlib.createGunzip({ chunkSize }),
  deflate: () => zlib.createInflate({ chunkSize }),
  zstd: () => {
    const params = { [zlib.constants.ZSTD_d_windowLogMax]: ZSTD_WINDOW_LOG };
    return zlib.createZstdDecompress({ chunkSize, params });
  },
} as const satisfies Record<string, () => Transform>;

/** A value of Content-Encoding that Sluice can decompress. */
export type Compression = keyof typeof DECODERS;

/** Returns the compression that a Content-Encoding names, if Sluice can decompress it. */
export function compressionOf(contentEncoding: string): Compression | undefined {
  const name = contentEncoding.toLowerCase();
  if (name === 'gzip' || name === 'deflate') return name;
  // Node.js has zstd from version 22.15 on.
  return name === 'zstd' && 'createZstdDecompress' in zlib ? name : undefined;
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
  const chunks: Buffer[] = [];
  let bytes = 0;
  try {
    for await (const chunk of DECODERS[compression]().end(content)) {
      bytes += chunk.length;
      if (bytes > maxBytes || !isWanted()) return HTTP_ERRORS.bodyTooLarge;
      chunks.push(chunk);
    }
    return bytes === 0 ? HTTP_ERRORS.body : chunks;
  } catch {
    return HTTP_ERRORS.body;
  }
}
