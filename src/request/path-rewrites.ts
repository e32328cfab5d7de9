/**
 * The single steps of `normalize-path.ts`. Each function rewrites a path in one pass.
 *
 * The functions copy bytes, so that their time depends on the length of a path, and hardly on its
 * content. With `replace`, `split` or `+=`, a path that is full of slashes or escapes takes five to
 * ten times as long. Each character of a path stands for one byte, as in the received header.
 */
import { ESCAPE_LENGTH, writeEscape } from '../base/text/percent-encoding.ts';
import { hexValue } from '../http/characters.ts';
import { PATH_PLAIN, UNRESERVED } from '../http/http-syntax.ts';

/**
 * These two characters are always refused: a NUL ends a string in C, and `$` of many regular
 * expressions matches before a line feed.
 */
const NUL = 0;
const LINE_FEED = '\n'.charCodeAt(0);
const PERCENT = '%'.charCodeAt(0);
const DOT = '.'.charCodeAt(0);
const SLASH = '/'.charCodeAt(0);
const BACKSLASH = '\\'.charCodeAt(0);
const MAX_ASCII = 0x7f;

/** Matches a control character, a space, a `#`, or a character that is not a byte. */
const INVALID_CHARACTER = /[^!"$-~\x80-\xff]/;
const DOT_SEGMENT = /\/\.\.?(?:\/|$)/;

/**
 * Decodes unreserved characters, and escapes bytes outside ASCII.
 *
 * @param unreserved has a 1 at the code of each character to decode
 * @returns undefined if the path is invalid
 */
export function decodeUnreserved(path: string, unreserved = UNRESERVED): string | undefined {
  if (INVALID_CHARACTER.test(path)) return undefined;

  const bytes = Buffer.from(path, 'latin1');
  const out = Buffer.allocUnsafe(bytes.length * ESCAPE_LENGTH);
  let length = 0;
  for (let i = 0; i < bytes.length; i++) {
    let byte = byteAt(bytes, i);
    if (byte === PERCENT) {
      const escaped = escapedByte(bytes, i);
      if (escaped < 0 || escaped === NUL || escaped === LINE_FEED) return undefined;
      // The digits of any other escape are copied like ordinary characters.
      if (unreserved[escaped] === 1) {
        byte = escaped;
        i += ESCAPE_LENGTH - 1;
      }
    }
    if (byte > MAX_ASCII) length = writeEscape(out, length, byte);
    else out[length++] = byte;
  }
  return out.toString('latin1', 0, length);
}

/** Decodes characters that are valid in a segment, and escapes all other bytes in upper case. */
export function canonicalEscapes(path: string): string {
  const bytes = Buffer.from(path, 'latin1');
  const out = Buffer.allocUnsafe(bytes.length * ESCAPE_LENGTH);
  let length = 0;
  for (let i = 0; i < bytes.length; i++) {
    const received = byteAt(bytes, i);
    const escaped = received === PERCENT ? escapedByte(bytes, i) : -1;
    if (escaped >= 0) i += ESCAPE_LENGTH - 1;

    const byte = escaped >= 0 ? escaped : received;
    if (received === SLASH || PATH_PLAIN[byte] === 1) out[length++] = byte;
    else length = writeEscape(out, length, byte);
  }
  return out.toString('latin1', 0, length);
}

/**
 * Resolves `.` and `..` (RFC 3986, 5.2.4) in a path that begins with a slash. Empty segments count
 * as segments.
 */
export function removeDotSegments(path: string): string {
  if (!DOT_SEGMENT.test(path)) return path;

  const bytes = Buffer.from(path, 'latin1');
  let length = 0;
  for (let i = 0; i < bytes.length; i++) {
    const byte = byteAt(bytes, i);
    const dots = byte === SLASH ? dotSegmentLength(bytes, i + 1) : 0;
    if (dots === 0) {
      bytes[length++] = byte;
      continue;
    }

    if (dots === '..'.length) length = lastSlashBefore(bytes, length);
    i += dots;
    // A path that ends with a dot segment names a directory, and keeps its trailing slash.
    if (i === bytes.length - 1) bytes[length++] = SLASH;
  }
  return bytes.toString('latin1', 0, length);
}

/** Returns 1 if the segment that begins at `start` is `.`, 2 if it is `..`, and 0 otherwise. */
function dotSegmentLength(bytes: Buffer, start: number): number {
  if (byteAt(bytes, start) !== DOT) return 0;
  const end = byteAt(bytes, start + 1) === DOT ? start + 2 : start + 1;
  return end === bytes.length || bytes[end] === SLASH ? end - start : 0;
}

/** Returns the index of the last slash before `end`, or 0 if there is none. */
function lastSlashBefore(bytes: Buffer, end: number): number {
  for (let i = end - 1; i > 0; i--) {
    if (bytes[i] === SLASH) return i;
  }
  return 0;
}

/** Replaces repeated slashes by one slash. */
export function mergeSlashes(path: string): string {
  if (!path.includes('//')) return path;

  const bytes = Buffer.from(path, 'latin1');
  let length = 0;
  for (let i = 0; i < bytes.length; i++) {
    const byte = byteAt(bytes, i);
    if (byte !== SLASH || length === 0 || bytes[length - 1] !== SLASH) bytes[length++] = byte;
  }
  return bytes.toString('latin1', 0, length);
}

/** Replaces each run of `/`, `%2F` and `%5C` by one slash. */
export function decodeAndMergeSlashes(path: string): string {
  const bytes = Buffer.from(path, 'latin1');
  let length = 0;
  for (let i = 0; i < bytes.length; i++) {
    let byte = byteAt(bytes, i);
    const escaped = byte === PERCENT ? escapedByte(bytes, i) : -1;
    if (escaped === SLASH || escaped === BACKSLASH) {
      byte = SLASH;
      i += ESCAPE_LENGTH - 1;
    }
    if (byte !== SLASH || length === 0 || bytes[length - 1] !== SLASH) bytes[length++] = byte;
  }
  return bytes.toString('latin1', 0, length);
}

/** Returns the byte at an index, or NUL after the end. */
function byteAt(bytes: Buffer, index: number): number {
  return bytes[index] ?? NUL;
}

/** Returns the byte that the escape at `index` stands for, or -1 if the escape is invalid. */
function escapedByte(bytes: Buffer, index: number): number {
  const high = hexValue(byteAt(bytes, index + 1));
  const low = hexValue(byteAt(bytes, index + 2));
  return high < 0 || low < 0 ? -1 : high * 16 + low;
}
