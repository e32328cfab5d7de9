/**
 * The characters of HTTP and URIs. Parsers read Latin-1 text and compare character codes, which is
 * faster than comparing strings.
 */

export const TAB = 0x09;
export const LF = 0x0a;
export const CR = 0x0d;
export const SPACE = 0x20;
export const DOT = 0x2e;
export const DIGIT_0 = 0x30;
export const DIGIT_1 = 0x31;
export const COLON = 0x3a;
export const SEMICOLON = 0x3b;
const DIGIT_9 = 0x39;
const UPPER_A = 0x41;
const UPPER_Z = 0x5a;
const UNDERSCORE = 0x5f;
const LOWER_A = 0x61;
const LOWER_F = 0x66;
const LOWER_Z = 0x7a;
const DELETE = 0x7f;

/** The bit in which an ASCII letter in lower case differs from that in upper case. */
export const LOWER_CASE_BIT = 0x20;

/** The end of a line in HTTP/1.x. */
export const CRLF = '\r\n';
/** The end of the last line of a header, and the empty line behind it. */
export const HEAD_END = '\r\n\r\n';

/** Whether the character is whitespace that may surround a field value. */
export function isBlank(code: number): boolean {
  return code === SPACE || code === TAB;
}

/** Returns a part of a text without the blanks around it. `trim` would also remove 0xA0. */
export function withoutBlanks(text: string, from = 0, to = text.length): string {
  let start = from;
  while (start < to && isBlank(text.charCodeAt(start))) start++;

  let end = to;
  while (end > start && isBlank(text.charCodeAt(end - 1))) end--;
  return text.slice(start, end);
}

/** Whether a field value may contain the character: no control character other than a tab. */
export function isFieldChar(code: number): boolean {
  return code >= SPACE ? code !== DELETE : code === TAB;
}

/** Whether the character is one of `0` to `9`. */
export function isDigit(code: number): boolean {
  return code >= DIGIT_0 && code <= DIGIT_9;
}

/** Whether the character is one of `A` to `Z`. */
export function isUpperCase(code: number): boolean {
  return code >= UPPER_A && code <= UPPER_Z;
}

/** Maps ASCII letters to lower case, and all ASCII punctuation to `_`, as CGI does with names. */
export function foldedCode(code: number): number {
  if (isUpperCase(code)) return code | LOWER_CASE_BIT;

  const isKept = (code >= LOWER_A && code <= LOWER_Z) || isDigit(code) || code > DELETE;
  return isKept ? code : UNDERSCORE;
}

/** Returns the value of a hexadecimal digit, or -1 for other characters. */
export function hexValue(code: number): number {
  if (isDigit(code)) return code - DIGIT_0;

  const lower = code | LOWER_CASE_BIT;
  return lower >= LOWER_A && lower <= LOWER_F ? lower - LOWER_A + 0xa : -1;
}
