/** The binary encoding of numbers and texts in messages between peers. */
import { asBuffer } from '../../../base/as-buffer.ts';
import { WireError } from '../../../base/errors.ts';

/** The bytes that a writer allocates at first. Its buffer doubles when it is full. */
const FIRST_SIZE = 512;

// Each byte of a number is a digit in base 128. Its top bit says that more digits follow.
const DIGIT_BITS = 7;
const BASE = 1 << DIGIT_BITS;
const DIGIT_MASK = BASE - 1;
const CONTINUES = 0x80;
/** Eight digits are enough for 53 bits. */
export const MAX_NUMBER_BYTES = 8;
/** Smaller numbers use bit operations, which are faster than division but limited to 32 bits. */
const MIN_LARGE_NUMBER = BASE ** 4;

const FIRST_PRINTABLE = '!'.charCodeAt(0);
const LAST_PRINTABLE = '~'.charCodeAt(0);

/**
 * Writes one message of at most `maxBytes`. What does not fit is not written and sets
 * {@link overflowed}; the caller can then go back to an earlier length.
 *
 * Numbers are integers from 0 to 2^53 − 1 in LEB128: seven bits per byte, the lowest first, the top
 * bit set on all but the last.
 */
export class Writer {
  #bytes: Buffer;
  #length = 0;
  #overflowed = false;
  readonly #max: number;

  constructor(maxBytes: number) {
    this.#max = maxBytes;
    this.#bytes = Buffer.allocUnsafe(Math.min(maxBytes, FIRST_SIZE));
  }

  /** The number of bytes written. */
  get length(): number {
    return this.#length;
  }

  /** Whether something did not fit since the last {@link backTo}. */
  get overflowed(): boolean {
    return this.#overflowed;
  }

  /** Writes one byte. */
  byte(value: number): void {
    if (this.#reserve(1)) this.#bytes[this.#length++] = value;
  }

  /** Writes an integer from 0 to 2^53 − 1. */
  number(value: number): void {
    if (value < BASE) {
      if (this.#reserve(1)) this.#bytes[this.#length++] = value;
      return;
    }
    if (!this.#reserve(sizeOfNumber(value))) return;

    let rest = value;
    while (rest >= MIN_LARGE_NUMBER) {
      this.#bytes[this.#length++] = (rest % BASE) + CONTINUES;
      rest = Math.floor(rest / BASE);
    }
    while (rest >= BASE) {
      this.#bytes[this.#length++] = (rest & DIGIT_MASK) | CONTINUES;
      rest >>>= DIGIT_BITS;
    }
    this.#bytes[this.#length++] = rest;
  }

  /** Writes an ASCII text of at most 255 characters, preceded by its length. */
  shortText(text: string): void {
    if (!this.#reserve(1 + text.length)) return;
    this.byte(text.length);
    this.characters(text);
  }

  /** Writes an ASCII text without its length. */
  characters(text: string): void {
    if (!this.#reserve(text.length)) return;
    // Faster than a native call for short strings.
    for (let i = 0; i < text.length; i++) this.#bytes[this.#length++] = text.charCodeAt(i);
  }

  /** Sets bits in a byte that has been written. */
  setBits(at: number, bits: number): void {
    this.#bytes[at] = this.#bytes.readUInt8(at) | bits;
  }

  /** Discards everything after the first `length` bytes. */
  backTo(length: number): void {
    this.#length = length;
    this.#overflowed = false;
  }

  /** Returns the written bytes without a copy. They are valid until the next write. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** Makes room for more bytes. Returns false if they do not fit into the message. */
  #reserve(bytes: number): boolean {
    const wanted = this.#length + bytes;
    if (wanted > this.#max || this.#overflowed) {
      this.#overflowed = true;
      return false;
    }

    if (wanted > this.#bytes.length) {
      const larger = Buffer.allocUnsafe(
        Math.min(this.#max, Math.max(wanted, this.#bytes.length * 2)),
      );
      larger.set(this.#bytes.subarray(0, this.#length));
      this.#bytes = larger;
    }
    return true;
  }
}

/** Returns how many bytes {@link Writer.number} needs for the value. */
export function sizeOfNumber(value: number): number {
  let size = 1;
  for (let rest = value; rest >= BASE; rest /= BASE) size++;
  return size;
}

/**
 * Reads what {@link Writer} has written. Checks every length, and accepts only the shortest
 * encoding of a number.
 */
export class Reader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = asBuffer(bytes);
  }

  /** The number of unread bytes. */
  get left(): number {
    return this.#bytes.length - this.#at;
  }

  /**
   * Reads one byte.
   * @throws WireError at the end of the bytes, like all methods that read
   */
  byte(): number {
    const value = this.#bytes[this.#at];
    if (value === undefined) throw new WireError('ends too early');
    this.#at++;
    return value;
  }

  /**
   * Reads an integer.
   * @throws WireError for a number of 2^53 or more, or with leading zeros
   */
  number(): number {
    let value = 0;
    let scale = 1;
    for (let size = 1; size <= MAX_NUMBER_BYTES; size++) {
      const byte = this.byte();
      if (byte < CONTINUES) {
        if (byte === 0 && size > 1) throw new WireError('has a number with leading zeros');
        value += byte * scale;
        if (value > Number.MAX_SAFE_INTEGER) break;
        return value;
      }
      value += (byte - CONTINUES) * scale;
      scale *= BASE;
    }
    throw new WireError('has a number of 2^53 or more');
  }

  /**
   * Reads printable ASCII without spaces, preceded by its length.
   * @throws WireError for other characters
   */
  text(): string {
    return this.characters(this.byte());
  }

  /** Reads a text as {@link text} does, if its length is already known. */
  characters(length: number): string {
    if (length > this.left) throw new WireError('ends too early');

    const end = this.#at + length;
    for (let i = this.#at; i < end; i++) {
      const code = this.#bytes[i];
      if (code === undefined || code < FIRST_PRINTABLE || code > LAST_PRINTABLE) {
        throw new WireError('has a character that is not printable ASCII');
      }
    }

    const text = this.#bytes.toString('latin1', this.#at, end);
    this.#at = end;
    return text;
  }

  /** Reads all remaining bytes, without a copy. */
  rest(): Uint8Array {
    const rest = this.#bytes.subarray(this.#at);
    this.#at = this.#bytes.length;
    return rest;
  }
}
