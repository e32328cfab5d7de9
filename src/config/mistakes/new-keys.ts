/**
 * Checks the key of a new customer. A script or a spreadsheet that lacks the key writes something
 * else, such as `undefined`, and anybody could then send that word to pass as the customer. Errors
 * do not contain the key. Stored customers are not checked, so they can be changed and revoked.
 */
import { BEARER, HASHED } from '../../base/text/key-format.ts';
import type { ClientPattern } from '../keys/key-sources.ts';
import { formatSource, KEY_SOURCES, readClient } from '../keys/key-sources.ts';
import type { ListingError } from '../keys/user-agent-patterns.ts';
import { isPlaceholder } from '../secrets/secrets.ts';
import { FORMULA, MISSING_VALUE } from './missing-values.ts';
import { hasHeaderName, isQuoted, SCHEME } from './stray-text.ts';

/** Returns why anybody could guess a key, or `undefined` if nothing is wrong. */
export function missingKeyErrorOf(client: ClientPattern): ListingError | undefined {
  const key = chosenKeyOf(client);
  if (key === undefined) return undefined;

  const hint = `give the real key; ${escapeHintOf(client)}`;
  if (isPlaceholder(key)) {
    return { message: 'the key is a placeholder that has not been replaced', hint };
  }
  if (MISSING_VALUE.test(key) || FORMULA.test(key)) {
    return { message: 'the key stands for a missing value, so anybody could guess it', hint };
  }
  return undefined;
}

/** Like {@link missingKeyErrorOf}, for a key that is given without its source or any escapes. */
export function literalKeyErrorOf(client: ClientPattern): ListingError | undefined {
  const key = chosenKeyOf(client);
  if (isHashOrId(key ?? client.value)) {
    return {
      message: 'the key is an ID or a hash, or starts with its source, and no request sends that',
      hint:
        'give only the key itself; an ID belongs in the path of PUT /v1/customers/…, or in the ' +
        'column id of an import',
    };
  }
  if (key === undefined) return undefined;

  const hint = `give only the key; ${escapeHintOf(client)}`;
  if (isQuoted(key)) return { message: 'the quotes around the key would be a part of it', hint };
  if (hasHeaderName(key)) {
    return { message: 'the key starts with its source, which would be a part of it', hint };
  }
  return missingKeyErrorOf(client);
}

/**
 * Returns whether a key is a hash or an ID. Logs and lists show those, so as a key, it would admit
 * any client that has seen it.
 */
export function isHashOrId(key: string): boolean {
  if (HASHED.test(key)) return true;
  return key.includes('=') && (key.startsWith('credential=') || 'value' in readClient(key));
}

/** Returns `undefined` for a value that clients must prove, such as a claim. */
function chosenKeyOf({ source, value }: ClientPattern): string | undefined {
  return KEY_SOURCES[source.kind].choice === 'free' ? value.replace(BEARER, '') : undefined;
}

function escapeHintOf({ source }: ClientPattern): string {
  const path = `/v1/customers/${formatSource(source)}=sha256=…`;
  return `if this really is the key, register its hash with PUT ${path}`;
}

/** A label, or a note below a table, would become a key that is easy to guess. */
export function proseKeyErrorOf(key: string): ListingError | undefined {
  if (!/\s/.test(key.replace(SCHEME, ''))) return undefined;
  return {
    message: 'the key contains a space, like a label or a note',
    hint: 'check the order of the cells, or name the source if this really is a key',
  };
}
