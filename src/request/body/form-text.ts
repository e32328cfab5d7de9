/**
 * Decodes the names and values of forms, whose bytes need not be UTF-8.
 *
 * Django reads such a form as Latin-1, and its login strips white space, including the byte 0xA0.
 * If each invalid byte became U+FFFD, as it does in `Buffer.toString`, a client could append any
 * number of them to an account name, and get a new quota each time. Rejecting every such form
 * would harm the pages and scripts in legacy charsets that send them. So a byte that is not a
 * part of a UTF-8 character is read as Latin-1, like its escape in a query.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import { withMultibyteDecoded } from '../../base/text/percent-decoding.ts';
import { percentEncoder } from '../../base/text/percent-encoding.ts';
import { parameterText } from '../credential-spellings.ts';
import { foldedName } from '../folded.ts';

const escapeNonAscii = percentEncoder(/[^\0-\x7f]/);
const escapeNonAsciiAndPercent = percentEncoder(/[^\0-\x7f]|%/);

/** Decodes a name or value of a URL-encoded form. A character may be partly escaped. */
export function urlEncodedText(bytes: Buffer): string {
  return parameterText(isUtf8(bytes) ? bytes.toString() : escapeNonAscii(bytes));
}

/**
 * In Latin-1, a login strips these bytes (0x85, 0xA0) or folds them to letters and digits (`ª`,
 * `²`). In UTF-8, they continue a character. The expression matches such a character, unescaped.
 */
const CHARACTER_WITH_TWO_READINGS =
  /[\xc2-\xdf][\x85\xa0ª²³µ¹º]|[\xe0-\xef][\x85\xa0ª²³µ¹º]{2}|[\xf0-\xf4][\x85\xa0ª²³µ¹º]{3}/;

/**
 * Whether a value of a URL-encoded form that is not UTF-8 can be two different account names.
 * Django reads all raw bytes of such a form as Latin-1, so `jos` with E9 A0 A0 is `josé` with white
 * space. Other servers read these bytes as one Chinese character. Browsers escape each such byte.
 */
export function hasTwoReadings(value: Buffer): boolean {
  return CHARACTER_WITH_TWO_READINGS.test(value.toString('latin1'));
}

/** Decodes a name or value of a multipart form, in which `%` and `+` have no special meaning. */
export function multipartText(bytes: Buffer): string {
  if (isUtf8(bytes)) return bytes.toString();
  return unescape(withMultibyteDecoded(escapeNonAsciiAndPercent(bytes)));
}

/**
 * Returns the names under which servers find a field. A server may also drop the invalid bytes of
 * a name. A client could then send a decoy in `username`, and the real value in a field whose name
 * is `username` followed by 0xFF.
 */
export function namesOf(bytes: Buffer, decode: (bytes: Buffer) => string): string[] {
  const name = decode(bytes);
  if (isUtf8(bytes)) return [name];

  // Folding removes the U+FFFD that replaces each invalid byte.
  const withoutInvalid = decode(Buffer.from(bytes.toString()));
  return foldedName(withoutInvalid) === foldedName(name) ? [name] : [name, withoutInvalid];
}
