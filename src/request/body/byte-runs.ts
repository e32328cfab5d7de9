/**
 * Finds the end of a long run of bytes, such as Base64 or a list of numbers. A regular expression
 * takes four times as long, because it branches at each byte, and needs the bytes as a string.
 * This search looks two bytes up at a time, and branches once for eight bytes.
 */
import assert from 'node:assert/strict';

/** Characters of Latin-1 that a run treats alike. Each pattern matches a single character. */
interface ByteClass {
  readonly bytes: RegExp;
  /** The `bytes` of the classes that this class may follow. */
  readonly after: readonly RegExp[];
}

/** A set of classes has one bit for each class, and two sets fit into a byte. */
const MAX_CLASSES = 4;
const ALL_CLASSES = 2 ** MAX_CLASSES - 1;
const BYTE_VALUES = Array.from({ length: 256 }, (_, byte) => byte);

/** A kind of run, which is defined by the bytes that may be neighbors in it. */
export class ByteRuns {
  /** For each byte, the bit of its class, or 0. */
  readonly #classOf = new Uint8Array(256);
  /** For each byte, the classes that it must not follow. */
  readonly #notAfter = new Uint8Array(256).fill(ALL_CLASSES);
  /**
   * For each pair of bytes, as a little-endian number: the classes that the pair must not follow in
   * the low four bits, and the class of its second byte in the high four bits.
   */
  readonly #pairs = new Uint8Array(256 * 256).fill(ALL_CLASSES);

  constructor(classes: readonly ByteClass[]) {
    assert(classes.length <= MAX_CLASSES, 'a run has too many classes of bytes');
    const bitOf = (pattern: RegExp): number => 2 ** classes.findIndex((c) => c.bytes === pattern);
    for (const { bytes, after } of classes) {
      const notAfter = after.reduce((bits, pattern) => bits & ~bitOf(pattern), ALL_CLASSES);
      for (const byte of BYTE_VALUES.filter((code) => bytes.test(String.fromCharCode(code)))) {
        this.#classOf[byte] = bitOf(bytes);
        this.#notAfter[byte] = notAfter;
      }
    }

    const members = BYTE_VALUES.filter((byte) => this.#classOf[byte] !== 0);
    for (const first of members) {
      for (const second of members.filter((byte) => this.#mayFollow(first, byte))) {
        const lastClass = (this.#classOf[second] as number) << MAX_CLASSES;
        this.#pairs[first | (second << 8)] = lastClass | (this.#notAfter[first] as number);
      }
    }
  }

  /** Returns the offset after the run that begins at `start`, which is at most `end`. */
  endOf(bytes: DataView, start: number, end: number): number {
    const firstClass = this.#classOf[bytes.getUint8(start)] as number;
    if (firstClass === 0) return start;

    let at = skipWords(this.#pairs, bytes, start + 1, end, firstClass);
    while (at < end && this.#mayFollow(bytes.getUint8(at - 1), bytes.getUint8(at))) at++;
    return at;
  }

  #mayFollow(first: number, second: number): boolean {
    return ((this.#classOf[first] as number) & (this.#notAfter[second] as number)) === 0;
  }
}

/** Skips eight bytes at a time while all of them continue a run, and returns the next offset. */
function skipWords(
  pairs: Uint8Array,
  bytes: DataView,
  start: number,
  end: number,
  classBefore: number,
): number {
  let before = classBefore;
  let at = start;
  for (; at + 8 <= end; at += 8) {
    const low = bytes.getInt32(at, true);
    const high = bytes.getInt32(at + 4, true);
    const a = pairs[low & 0xffff] as number;
    const b = pairs[low >>> 16] as number;
    const c = pairs[high & 0xffff] as number;
    const d = pairs[high >>> 16] as number;
    if (((before & a) | ((a >> 4) & b) | ((b >> 4) & c) | ((c >> 4) & d)) !== 0) break;
    before = d >> 4;
  }
  return at;
}

/** Returns the bytes of a buffer in the form that {@link ByteRuns.endOf} takes, without a copy. */
export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}
