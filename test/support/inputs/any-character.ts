/** A generator of Unicode characters for property tests. */
import fc from 'fast-check';

const SURROGATES = 0xd800;
const SURROGATE_COUNT = 0x800;

/**
 * Any Unicode character. It replaces `unit: 'binary'` of fast-check, which takes about a second to
 * list all characters.
 */
export const anyCharacter = fc.nat({ max: 0x10ffff - SURROGATE_COUNT }).map(
  (n) => String.fromCodePoint(n < SURROGATES ? n : n + SURROGATE_COUNT),
  (text) => {
    const code = String(text).codePointAt(0) ?? -1;
    if (String.fromCodePoint(code) !== text) throw new RangeError('not one character');
    return code < SURROGATES ? code : code - SURROGATE_COUNT;
  },
);
