/**
 * Decodes the names and values of forms, whose bytes need not be UTF-8.
 *
 * Django reads such a form as Latin-1, and its login strips white space, including the byte 0xA0.
 * If each invalid byte became U+FFFD, as it does in `Buffer.toString`, a client could append any
 * number of them to an account name, and get a new quota each time. Rejecting the form is no
 * remedy, because browsers send it from every page in a legacy charset. So a byte that is not a
 * part of a UTF-8 character is read as Latin-1, like its escape in a query.
 */
import { Buffer, isUtf8 } from 'node:buffer';
import { withMultibyteDecoded } from '../../base/text/percent-decoding.ts';
import { percentEncoder } from '../../base/text/percent-encoding.ts';
import { parameterText } from '../credential-spellings.ts';
import { foldedName } from './json-fields.ts';

const escapeNonAscii = percentEncoder(/[^\0-\x7f]/);
const escapeNonAsciiAndPercent = percentEncoder(/[^\0-\x7f]|%/);

/** Decodes a name or value of a URL-encoded form. A character may be partly escaped. */
export function urlEncodedText(bytes: Buffer): string {
  return parameterText(isUtf8(bytes) ? bytes.toString() : escapeNonAscii(bytes));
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
