/**
 * Decodes percent escapes without exceptions. `decodeURIComponent` throws for an invalid escape,
 * and `querystring.unescape` catches that error. An exception takes as long as decoding several
 * kilobytes, and one request can have thousands of invalid parts.
 */
import { ESCAPE_LENGTH } from './percent-encoding.ts';

const PERCENT = '%'.charCodeAt(0);
/** The value of each byte as a hexadecimal digit, or `NaN`. */
const DIGITS = Array.from({ length: 256 }, (_, byte) =>
  Number.parseInt(String.fromCharCode(byte), 16),
);

/** Matches the escape of a byte that continues a character in UTF-8. */
const TAIL = '%[89ab][0-9a-f]';
/**
 * The source of an expression for the escapes of one valid character of two, three or four bytes
 * (RFC 3629, section 4). It needs the flag `i`.
 */
export const MULTIBYTE_CHARACTER = [
  `%(?:c[2-9a-f]|d[0-9a-f])${TAIL}`,
  `%(?:e0%[ab][0-9a-f]|ed%[89][0-9a-f]|e[1-9abcef]${TAIL})${TAIL}`,
  `%(?:f0%[9ab][0-9a-f]|f4%8[0-9a-f]|f[1-3]${TAIL})${TAIL}${TAIL}`,
].join('|');
const MULTIBYTE_CHARACTERS = new RegExp(`(?:${MULTIBYTE_CHARACTER})+`, 'gi');

/**
 * Decodes the escapes of valid UTF-8 characters above U+007F, and keeps all other escapes. No
 * decoded character can become a part of another escape.
 */
export function withMultibyteDecoded(text: string): string {
  return text.replace(MULTIBYTE_CHARACTERS, decodeURIComponent);
}

/** Decodes any text. Bytes that are not UTF-8 become U+FFFD, and a `%` without digits stays. */
export function percentDecoded(text: string): string {
  return text.includes('%') ? bytesOf(text).toString() : text;
}

/** Returns a text in UTF-8, with a byte in place of each escape. */
function bytesOf(text: string): Buffer {
  const bytes = Buffer.from(text);
  let length = 0;
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i] ?? 0;
    const escaped =
      byte === PERCENT ? digitAt(bytes, i + 1) * 16 + digitAt(bytes, i + 2) : Number.NaN;
    if (Number.isNaN(escaped)) {
      bytes[length++] = byte;
    } else {
      bytes[length++] = escaped;
      i += ESCAPE_LENGTH - 1;
    }
  }
  return bytes.subarray(0, length);
}

function digitAt(bytes: Buffer, index: number): number {
  return DIGITS[bytes[index] ?? PERCENT] ?? Number.NaN;
}
