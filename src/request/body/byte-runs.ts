/**
 * Finds the end of a long run of bytes, such as Base64 or a list of numbers. A regular expression
 * takes three times as long, because it branches at each byte, and needs the bytes as a string.
 */

/** The characters of Latin-1 that may follow other characters. Each pattern matches a single one. */
interface Succession {
  readonly after: RegExp;
  readonly next: RegExp;
}

const BYTE_VALUES = Array.from({ length: 256 }, (_, byte) => byte);
/** Two words of four bytes that overlap by one byte contain this many pairs of neighbors. */
const PAIRS_PER_ROUND = 6;

/** A kind of run, which is defined by the bytes that may be neighbors in it. */
export class ByteRuns {
  /** Has a 1 for each allowed pair. The index is the pair as a little-endian number. */
  readonly #pairs = new Uint8Array(256 * 256);

  constructor(successions: readonly Succession[]) {
    for (const { after, next } of successions) {
      const followers = bytesMatching(next);
      for (const first of bytesMatching(after)) {
        for (const second of followers) this.#pairs[first | (second << 8)] = 1;
      }
    }
  }

  /**
   * Returns the offset of the first byte after `start` that must not follow the byte before it, or
   * `end` if there is no such byte before `end`.
   */
  endOf(bytes: DataView, start: number, end: number): number {
    const pairs = this.#pairs;
    let at = start;
    for (; at + PAIRS_PER_ROUND < end; at += PAIRS_PER_ROUND) {
      const first = allowsWord(pairs, bytes.getInt32(at, true));
      const second = allowsWord(pairs, bytes.getInt32(at + PAIRS_PER_ROUND / 2, true));
      if ((first & second) === 0) break;
    }
    while (at + 1 < end && pairs[bytes.getUint16(at, true)] === 1) at++;
    return at + 1;
  }
}

/** Returns 1 if the three pairs of neighbors in four bytes are allowed, and 0 otherwise. */
function allowsWord(pairs: Uint8Array, word: number): number {
  const low = pairs[word & 0xffff] as number;
  const middle = pairs[(word >>> 8) & 0xffff] as number;
  const high = pairs[word >>> 16] as number;
  return low & middle & high;
}

function bytesMatching(pattern: RegExp): number[] {
  return BYTE_VALUES.filter((byte) => pattern.test(String.fromCharCode(byte)));
}

/** Returns the bytes of a buffer in the form that {@link ByteRuns.endOf} takes, without a copy. */
export function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}
