/**
 * Checks the key of a new customer. A script or a spreadsheet that lacks the key writes something
 * else, such as `undefined`, and anybody could then send that word to pass as the customer. Errors
 * do not contain the key. Stored customers are not checked, so they can be changed and revoked.
 */
import type { ClientPattern } from '../../config/config.ts';
import { formatSource, KEY_SOURCES } from '../../config/keys/key-sources.ts';
import type { ListingError } from '../../config/keys/user-agent-patterns.ts';
import { hasHeaderName, isQuoted } from '../../config/mistakes/stray-text.ts';
import { isPlaceholder } from '../../config/secrets/secrets.ts';
import { readClientOrId } from '../../customers/client-id.ts';
import { withoutBearer } from '../../request/credential-sources.ts';
import { FORMULA, MISSING_VALUE } from '../import/import-entries.ts';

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
  if (key === undefined) return undefined;

  const hint = `give only the key; ${escapeHintOf(client)}`;
  if (isQuoted(key)) return { message: 'the quotes around the key would be a part of it', hint };
  if (hasHeaderName(key) || hasSource(key)) {
    return { message: 'the key starts with its source, which would be a part of it', hint };
  }
  return missingKeyErrorOf(client);
}

function hasSource(key: string): boolean {
  if (!key.includes('=')) return false;

  const client = readClientOrId(key);
  return 'value' in client && chosenKeyOf(client.value) !== undefined;
}

/** Returns `undefined` for a value that clients must prove, such as a claim. */
function chosenKeyOf({ source, value }: ClientPattern): string | undefined {
  return KEY_SOURCES[source.kind].choice === 'free' ? withoutBearer(value) : undefined;
}

function escapeHintOf({ source }: ClientPattern): string {
  const path = `/v1/customers/${formatSource(source)}=sha256=…`;
  return `if this really is the key, register its hash with PUT ${path}`;
}
