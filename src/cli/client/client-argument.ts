/** Reads the argument that names a client in `sluice block`, `unblock`, `quota` and `customer`. */

import assert from 'node:assert/strict';
import type { SluiceError } from '../../base/errors.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { ClientPattern } from '../../config/config.ts';
import { SEVERAL_PARTS } from '../../config/keys/key-sources.ts';
import { INVALID_HASH } from '../../config/mistakes/copied-keys.ts';
import { readBlockOrId } from '../../customers/client-id.ts';
import { usageError } from '../program.ts';

/** Commands do not take a bare key, and after a leak, the key may be all that an operator has. */
export const BARE_KEY_HINT = 'if this is an API key, write header:x-api-key=<key>';

/** Matches the first hash of a text, and all that follows it. */
const FROM_HASH = /sha256=.*/s;
/** Matches text that is meant as an address or as a block of addresses. */
const LIKE_ADDRESS = /^(?:ip=)?(?:\d+\.[\d.]*|[\da-f]*:[\da-f:.]*)(?:\/\d*)?$/i;
/** Matches more digits than a mistyped address has, as in a credential of the form `id:secret`. */
const LONG_NUMBER = /[\da-f]{8}/i;
/** Matches the marks that `sluice top` prints after a key. */
const BAN_MARK = / {2}(?:would be )?banned$/;
/** Matches the label of a customer, which `sluice top` prints in parentheses after a key. */
const LABEL = / \(.*\)$/;
/** Matches a hash, with or without its source, and the notes that `sluice top` prints after it. */
const HASH_WITH_NOTES = /^((?:[^ =]+=)?sha256=[\w-]{22}) \(.*\)$/;
/** Matches the start of another part of a key. */
const NEXT_PART = /,\S/;
/** The values of this source often end with parentheses of their own. */
const USER_AGENT = /^header:user-agent=/i;

/**
 * Checks the text of a search that has found nothing. It can also be a label, a value without its
 * source, or a key with several parts.
 * @throws SluiceError SLUICE_USAGE if the text has a mistake after its source
 */
export function checkSearchText(text: string): void {
  if ('value' in readBlockOrId(text) && !NEXT_PART.test(text)) clientOf(text);
}

/** Returns whether an argument resembles neither an IP address nor `source=value`. */
export function isStrayWord(text: string): boolean {
  return !text.includes('=') && !isLikeAddress(text.replace(/,.*/s, ''));
}

/**
 * Returns whether two arguments seem to be a user agent that the shell has split at a space. Its
 * first word alone, such as `Mozilla/5.0`, would name other clients.
 */
export function isSplitUserAgent(text: string, next: string): boolean {
  return USER_AGENT.test(text) && !next.includes('=') && 'error' in readBlockOrId(next);
}

function isLikeAddress(text: string): boolean {
  return LIKE_ADDRESS.test(text) && !LONG_NUMBER.test(text);
}

/**
 * Removes what `sluice top` prints after a key. A label is only removed after a hash, because
 * parentheses can belong to any other value.
 */
export function withoutNotes(typed: string): string {
  return typed.trim().replace(BAN_MARK, '').replace(HASH_WITH_NOTES, '$1');
}

/**
 * Returns the client that an IP address, an ID or `source=value` names.
 * @throws SluiceError SLUICE_USAGE with the way to write the client, and without credentials
 */
export function clientOf(text: string): ClientPattern {
  if (hasInvalidHash(text)) throw invalidHashError(text);
  if (LABEL.test(text) && !USER_AGENT.test(text)) {
    throw usageError(
      'the text in parentheses looks like the label of a customer (leave out the label, or use ' +
        'the admin API if the parentheses belong to the value)',
    );
  }

  const client = readBlockOrId(text);
  assert('value' in client, 'callers look up any other text as the name of a customer');
  return client.value;
}

/**
 * Returns the error for a text that names no client. `sluice top` prints most keys without their
 * source, which is not guessed: a block by the wrong source would succeed and stop nobody.
 * @param cause why the text names no customer
 */
export function unknownClientError(text: string, cause: string): SluiceError {
  if (hasInvalidHash(text)) return invalidHashError(text);

  const client = readBlockOrId(text);
  if ('error' in client && (isLikeAddress(text) || NEXT_PART.test(text))) {
    const { message, hint } = client.error;
    return usageError(`${message} (${hint})`);
  }

  const keyHint = HASHED.test(text) ? '' : `${BARE_KEY_HINT}; `;
  const example = HASHED.test(text)
    ? `header:x-api-key=${text}`
    : 'customer:team=acme, header:x-tenant=acme or jwt:sub=42';
  return usageError(
    `${cause} (${keyHint}` +
      'any other client is an IP address, a network, or one value with its source; ' +
      'sluice top shows the source after "by"; a key without a prefix is from the first source; ' +
      `write source=value, such as ${example})`,
  );
}

function hasInvalidHash(text: string): boolean {
  const hash = FROM_HASH.exec(text)?.[0];
  return hash !== undefined && !HASHED.test(hash);
}

function invalidHashError(text: string): SluiceError {
  const { message, hint } = NEXT_PART.test(text) ? SEVERAL_PARTS : INVALID_HASH;
  return usageError(`${message} (${hint})`);
}
