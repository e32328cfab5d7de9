import { WireError } from '../../core/errors.ts';

const FIRST_SIZE = 512;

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

  get length(): number {
    return this.#length;
  }
  /** Something did not fit since the last {@link backTo}. */
  get overflowed(): boolean {
    return this.#overflowed;
  }

  byte(value: number): void {
    if (this.#room(1)) this.#bytes[this.#length++] = value;
  }

  number(value: number): void {
    if (value < 128) {
      if (this.#room(1)) this.#bytes[this.#length++] = value;
      return;
    }
    if (!this.#room(sizeOfNumber(value))) return;
    let rest = value;
    while (rest >= 0x1000_0000) {
      this.#bytes[this.#length++] = (rest % 128) + 128;
      rest = Math.floor(rest / 128);
    }
    while (rest >= 128) {
      this.#bytes[this.#length++] = (rest & 127) | 128;
      rest >>>= 7;
    }
    this.#bytes[this.#length++] = rest;
  }

  /** ASCII of at most 255 characters, preceded by its length. */
  shortText(text: string): void {
    if (!this.#room(1 + text.length)) return;
    this.#bytes[this.#length++] = text.length;
    // Faster than a native call for short strings.
    for (let i = 0; i < text.length; i++) this.#bytes[this.#length++] = text.charCodeAt(i);
  }

  /** Sets bits in a byte that has been written. */
  setBits(at: number, bits: number): void {
    this.#bytes[at] = (this.#bytes[at] ?? 0) | bits;
  }

  /** Discards everything after the first `length` bytes. */
  backTo(length: number): void {
    this.#length = length;
    this.#overflowed = false;
  }

  /** Valid until the next write. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  #room(bytes: number): boolean {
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

/** Bytes that {@link Writer.number} needs. */
export function sizeOfNumber(value: number): number {
  let size = 1;
  for (let rest = value; rest >= 128; rest /= 128) size++;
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
    this.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  get left(): number {
    return this.#bytes.length - this.#at;
  }

  /** @throws WireError at the end of the bytes, like all methods */
  byte(): number {
    const value = this.#bytes[this.#at];
    if (value === undefined) throw new WireError('ends too early');
    this.#at++;
    return value;
  }

  /** @throws WireError also for a number of 2^53 or more, or with leading zeros */
  number(): number {
    let value = 0;
    let scale = 1;
    for (let size = 1; size <= 8; size++) {
      const byte = this.byte();
      if (byte < 128) {
        if (byte === 0 && size > 1) throw new WireError('has a number with leading zeros');
        value += byte * scale;
        if (value > Number.MAX_SAFE_INTEGER) break;
        return value;
      }
      value += (byte - 128) * scale;
      scale *= 128;
    }
    throw new WireError('has a number of 2^53 or more');
  }

  /**
   * Printable ASCII without spaces, preceded by its length.
   * @throws WireError also for other characters
   */
  text(): string {
    const length = this.byte();
    if (length > this.left) throw new WireError('ends too early');
    const end = this.#at + length;
    for (let i = this.#at; i < end; i++) {
      const c = this.#bytes[i] ?? 0;
      if (c < 0x21 || c > 0x7e) throw new WireError('has a character that is not printable ASCII');
    }
    const text = this.#bytes.toString('latin1', this.#at, end);
    this.#at = end;
    return text;
  }

  /** The remaining bytes, not copied. */
  rest(): Uint8Array {
    const rest = this.#bytes.subarray(this.#at);
    this.#at = this.#bytes.length;
    return rest;
  }
}
