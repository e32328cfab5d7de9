/** The values of Content-Encoding that Sluice can decompress, in requests and in responses. */
import assert from 'node:assert/strict';
import type { Transform } from 'node:stream';
import type { ZlibOptions, ZstdOptions } from 'node:zlib';
import zlib from 'node:zlib';

/** A decoder ignores the options of other formats. */
type DecoderOptions = ZlibOptions & ZstdOptions;

const DECODERS = {
  gzip: zlib.createGunzip,
  deflate: zlib.createInflate,
  br: zlib.createBrotliDecompress,
  // Missing in Node.js before 22.15.
  zstd: zlib.createZstdDecompress,
} as const;
/** The header of zlib begins with the number of its method, in the lower four bits (RFC 1950). */
const ZLIB_METHOD = 8;
const ZLIB_METHOD_MASK = 0x0f;

/** The name of a compression that Sluice can decompress. */
export type ContentCoding = keyof typeof DECODERS;

/** Returns the coding that a value of Content-Encoding names, if Sluice can decompress it. */
export function contentCodingOf(contentEncoding: string): ContentCoding | undefined {
  const name = contentEncoding.toLowerCase() as ContentCoding;
  return Object.hasOwn(DECODERS, name) && DECODERS[name] !== undefined ? name : undefined;
}

/** Whether a body lacks the header of zlib, which some senders of `deflate` omit (RFC 9110). */
export function isRawDeflate(coding: ContentCoding, firstByte: number): boolean {
  return coding === 'deflate' && (firstByte & ZLIB_METHOD_MASK) !== ZLIB_METHOD;
}

/** Creates a decoder for the body that begins with `firstByte`. */
export function createDecoder(
  coding: ContentCoding,
  firstByte: number,
  options?: DecoderOptions,
): Transform {
  const create = isRawDeflate(coding, firstByte) ? zlib.createInflateRaw : DECODERS[coding];
  assert(create !== undefined, 'contentCodingOf returns only codings that have a decoder');
  return create(options);
}
