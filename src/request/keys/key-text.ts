/** Percent-encodes values, so that the text of a key is printable ASCII and has one meaning. */

import { percentEncoder } from '../../base/text/percent-encoding.ts';
import { rememberedLast } from '../remembered.ts';

/** Matches what values must not contain: the separators of keys, and all but printable ASCII. */
const UNSAFE = /[^!-~]|[,=%]/u;
const escapeBytes = percentEncoder(UNSAFE);
/** Captures half of a surrogate pair whose other half is missing. */
const UNPAIRED_SURROGATE = /(\p{Surrogate})/u;

/** Matches characters that are invalid in the text of a key, and `%` without an escape. */
const NOT_IN_KEYS = /[^!-~]|%(?![0-9A-Fa-f]{2}|u[Dd][89A-Fa-f][0-9A-Fa-f]{2})/gu;
const ESCAPE = /%(?:[0-9a-f]{2}|u[0-9a-f]{4})/gi;

/** Matches the escapes of `!` to `~`, except those of `%`, `*`, `,` and `=`. */
const NEEDLESS_ESCAPE = /%(?!20|25|2A|2C|3D|7F)[2-7][0-9A-F]/g;

/**
 * Stands for a literal `*` in a normalized pattern. All other escapes are in upper case, so this
 * differs from `%2A` in the value of a header, which is not decoded.
 */
export const LITERAL_STAR = '%2a';

const MAX_ASCII = 0x7f;

/** Encodes a value for the text of a key. Different values have different encodings. */
export function escapeValue(value: string): string {
  return UNSAFE.test(value) ? escapeUnsafe(value) : value;
}

/** A path or header can have many kilobytes, so the limits that count by it escape it once. */
const escapeUnsafe = rememberedLast((value: string): string => {
  if (value.isWellFormed()) return escapeBytes(Buffer.from(value));

  return value
    .split(UNPAIRED_SURROGATE)
    .map((part) => (part.isWellFormed() ? escapeBytes(Buffer.from(part)) : escapeCharacter(part)))
    .join('');
});

/**
 * Encodes the characters of an operator's text that keys cannot contain, and writes the digits of
 * all escapes in upper case. Separators and valid escapes are kept.
 */
export function normalizeEscapes(text: string): string {
  return text.replace(NOT_IN_KEYS, escapeCharacter).replace(ESCAPE, withUpperCaseDigits);
}

/**
 * Decodes the escapes that {@link escapeValue} never writes, in a result of
 * {@link normalizeEscapes}. The key of a request is therefore never changed, and a second call has
 * no effect. Keeps `%2A`, which must not become a wildcard.
 */
export function withoutNeedlessEscapes(text: string): string {
  return text.replace(NEEDLESS_ESCAPE, decodeURIComponent);
}

function withUpperCaseDigits(sequence: string): string {
  return sequence.toUpperCase().replace('%U', '%u');
}

function escapeCharacter(character: string): string {
  const code = character.charCodeAt(0);
  if (code <= MAX_ASCII) return `%${code.toString(16).toUpperCase().padStart(2, '0')}`;
  if (character.isWellFormed()) return encodeURIComponent(character);

  // An unpaired surrogate has no UTF-8 encoding. encodeURIComponent never returns `%u`, so this is
  // unambiguous.
  return `%u${code.toString(16).toUpperCase()}`;
}
