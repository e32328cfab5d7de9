/** Recognizes the headers, cookies and query parameters that carry API keys and tokens. */

import { BEARER } from '../base/text/key-format.ts';
import { CREDENTIAL_NAMES } from '../base/vocabulary/credential-names.ts';
import type { KeySource } from '../config/config.ts';
import { isCredential } from '../config/keys/key-sources.ts';
import { hasExtraWords, hiddenCredential } from './authorization.ts';
import { AmbiguousField } from './limited-request.ts';

/** The sources in which requests usually contain an API key or a token. */
export const CREDENTIALS = (['header', 'query', 'cookie'] as const).flatMap((kind) =>
  CREDENTIAL_NAMES.map((name) => ({ kind, name })),
);

/** Removes the scheme `Bearer` from a credential, also if its space is percent-encoded. */
export function withoutBearer(credential: string): string {
  return BEARER.test(credential) ? credential.replace(BEARER, '') : credential;
}

/** Returns whether values of this source have the format of an Authorization header. */
export function isAuthorization(source: KeySource): boolean {
  return isCredential(source) && 'name' in source && source.name === 'authorization';
}

/**
 * Rejects `Bearer key x` and `Bearer:key`, in which only some applications find the key.
 *
 * @param name the name of the header, parameter or cookie
 * @throws AmbiguousField if the scheme has no clear end, or if more than one word follows it
 */
export function checkCredential(name: string, value: string | undefined): void {
  if (value === undefined) return;
  if (name === 'authorization' && hiddenCredential(value) !== undefined) {
    const fix = 'Send a scheme in ASCII, a space and the credential: a rate limit depends on it.';
    throw new AmbiguousField(`The scheme in ${name} does not end with a space. ${fix}`);
  }

  const hasScheme = name === 'authorization' || BEARER.test(value);
  if (!hasScheme || !hasExtraWords(value)) return;

  const fix = 'Send one word after the scheme: a rate limit depends on it.';
  throw new AmbiguousField(`The credential in ${name} contains white space. ${fix}`);
}
