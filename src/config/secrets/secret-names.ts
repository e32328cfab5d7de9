/** Guesses from the name of a source whether clients send a credential in it. */
import type { KeySource } from '../keys/key-sources.ts';
import { KEY_SOURCES } from '../keys/key-sources.ts';

/**
 * Match the usual names of credentials, in lower case and with `-` between words. Short words must
 * stand alone, so that `author` and `keyword` pass. Unlike `CREDENTIAL_NAMES`, these patterns have
 * no influence on the IDs of counters, so they can grow.
 */
const SECRET_WORD =
  /(^|-)(o?auth[nz]?|keys?|pass|pwd?|pin|s?sid|sess|sig|otp|totp|creds?|hmac|sas|pat)(-|$)/;
const SECRET_TEXT = new RegExp(
  'authori[sz]ation|authentic|token|secret|passw|passphrase|passcode|session|sessid|jwt|bearer|' +
    'signature|cookie|credential|csrf|xsrf|assertion|(api|app|access|auth|private|license)key',
);

/** Returns whether a source is not verified, so that knowing its value is enough to use it. */
export function isSentByClient({ kind }: KeySource): boolean {
  return KEY_SOURCES[kind].choice === 'free';
}

/** Returns whether a source that clients send has one of the usual names of credentials. */
export function hasNameOfCredential(source: KeySource): boolean {
  if (!isSentByClient(source) || !('name' in source)) return false;

  const words = source.name
    .replace(/([a-z])([A-Z])/g, '$1-$2')
    .toLowerCase()
    .replace(/[^a-z]+/g, '-');
  return SECRET_WORD.test(words) || SECRET_TEXT.test(words);
}
