/**
 * Writes percent escapes in one pass. A header can need thousands of them, and `replace` with a
 * callback for each escape takes several times as long.
 */

const PERCENT = '%'.charCodeAt(0);
/** The number of characters that a byte has once it is escaped. */
export const ESCAPE_LENGTH = '%2F'.length;
const HEX_DIGITS = '0123456789ABCDEF';

/**
 * Creates a function that converts bytes to a string. It escapes each byte whose Latin-1 character
 * matches `unsafe`, which must not have the flag `g`.
 */
export function percentEncoder(unsafe: RegExp): (bytes: Buffer) => string {
  const isUnsafe = Array.from({ length: 256 }, (_, byte) => unsafe.test(String.fromCharCode(byte)));

  return (bytes) => {
    const encoded = Buffer.allocUnsafe(bytes.length * ESCAPE_LENGTH);
    let length = 0;
    for (let i = 0; i < bytes.length; i++) {
      const byte = bytes[i] ?? 0;
      if (isUnsafe[byte]) length = writeEscape(encoded, length, byte);
      else encoded[length++] = byte;
    }
    return encoded.toString('latin1', 0, length);
  };
}

/** Writes the escape of a byte at `index`, and returns the index after the escape. */
export function writeEscape(out: Buffer, index: number, byte: number): number {
  out[index] = PERCENT;
  out[index + 1] = HEX_DIGITS.charCodeAt(byte >> 4);
  out[index + 2] = HEX_DIGITS.charCodeAt(byte & 0x0f);
  return index + ESCAPE_LENGTH;
}
