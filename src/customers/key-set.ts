/**
 * Finds the keys in a JSON Web Key Set (RFC 7517) that can verify tokens. jose examines a key only
 * when a token asks for it, so a set without a usable key would look like a working issuer.
 */
import type { CryptoKey, JWK } from 'jose';
import { createLocalJWKSet, errors } from 'jose';
import type { Clock } from '../base/clock.ts';
import type { JsonObject } from '../base/json-object.ts';
import { isJsonObject } from '../base/json-object.ts';
import { yieldingPages } from '../base/pages.ts';

/** RFC 7518 requires RSA keys of at least this size. */
const MIN_RSA_BITS = 2_048;
/** A key without `alg` is tried with one of the algorithms for its curve, or else for its type. */
const TRIED_ALGORITHMS = new Map([
  ['RSA', 'RS256'],
  ['P-256', 'ES256'],
  ['P-384', 'ES384'],
  ['P-521', 'ES512'],
  ['Ed25519', 'EdDSA'],
]);
const NOT_FOR_VERIFYING = 'its use or key_ops does not allow verifying';
/** A log line gives the reasons for at most this many keys. */
const MAX_REASONS = 5;
/** The largest response holds about this many RSA keys. */
const MAX_KEYS = 2_500;
/**
 * `JSON.parse` cannot pause, and takes up to 1 µs for each value. The largest response could hold
 * 500,000 values, but a real key has only about ten.
 */
const MAX_VALUES = 12 * MAX_KEYS;
/** Each value in a list or an object follows one of these characters. Strings rarely have them. */
const VALUE_START = /[[{,]/g;
/** The import of a key takes about 0.1 ms. */
const KEYS_PER_ITERATION = 100;
/**
 * The members of a key that jose and Web Crypto read. jose copies a key several times, which takes
 * over half a second if its other members fill the largest response.
 */
const MEMBERS = [
  ...['kty', 'kid', 'alg', 'use', 'key_ops', 'ext'],
  ...['crv', 'x', 'y', 'n', 'e', 'pub'],
  ...['d', 'p', 'q', 'dp', 'dq', 'qi', 'oth', 'k', 'priv'],
];
const MALFORMED = 'it is malformed';

/** What an issuer has published. */
export interface KeySet {
  /** The usable keys, in the order of the issuer and in the form that jose needs. */
  readonly keys: JWK[];
  /**
   * Why the set has no usable key, or else why some of its signing keys are unusable. It quotes
   * nothing, because a response from a wrong URL may contain a secret.
   */
  readonly problem: string | undefined;
}

/**
 * Reads the response of an issuer. Requests are served in between.
 *
 * @throws Error if it is not a key set, or has too many keys or values
 */
export async function parseKeySet(json: string, clock: Clock): Promise<KeySet> {
  const keys: JWK[] = [];
  const skipped: { readonly position: number; readonly reason: string }[] = [];
  const entries = publishedKeysOf(json).entries();
  for await (const page of yieldingPages(clock, entries, KEYS_PER_ITERATION)) {
    for (const [index, published] of page) {
      const { key_ops: operations, ...key } = neededMembersOf(published);
      const reason = mayVerify(key.use, operations) ? await defectOf(key) : NOT_FOR_VERIFYING;
      // Web Crypto refuses a public key whose `key_ops` includes `sign`, so the member is left out.
      if (reason === undefined) keys.push(key);
      else skipped.push({ position: index + 1, reason });
    }
  }

  // Many issuers also publish keys for encryption, which need no warning next to a usable key.
  const reasons = skipped
    .filter(({ reason }) => keys.length === 0 || reason !== NOT_FOR_VERIFYING)
    .slice(0, MAX_REASONS)
    .map(({ position, reason }) => `key ${position}: ${reason}`)
    .join('; ');
  if (keys.length > 0) return { keys, problem: reasons === '' ? undefined : reasons };

  const lack = reasons === '' ? 'no keys' : `no usable key; ${reasons}`;
  return { keys, problem: `the JSON Web Key Set has ${lack}` };
}

function publishedKeysOf(json: string): readonly JsonObject[] {
  if (!json.matchAll(VALUE_START).drop(MAX_VALUES).next().done) {
    throw new Error(
      `the response has more than ${MAX_VALUES} JSON values; ` +
        'check that jwks is the URL of a key set',
    );
  }

  let keys: unknown;
  try {
    keys = JSON.parse(json).keys;
  } catch {
    // The message of a SyntaxError would quote the response, so the error below replaces it.
  }

  if (Array.isArray(keys) && keys.length > MAX_KEYS) {
    throw new Error(`the JSON Web Key Set has more than ${MAX_KEYS} keys`);
  }
  if (Array.isArray(keys) && keys.every(isJsonObject)) return keys;
  throw new Error('the response is not a JSON Web Key Set');
}

/** .NET writes the members that are not set as empty lists, and some serializers as `null`. */
function neededMembersOf(key: JsonObject): JWK {
  const isSet = (value: unknown = null) =>
    Array.isArray(value) ? value.length > 0 : value !== null;
  return Object.fromEntries(
    MEMBERS.filter((name) => isSet(key[name])).map((name) => [name, key[name]]),
  );
}

function mayVerify(use: unknown, operations: unknown): boolean {
  if (use !== undefined && use !== 'sig') return false;
  return operations === undefined || (Array.isArray(operations) && operations.includes('verify'));
}

/** Imports a key as a token would. Returns why that fails, or `undefined` if the key works. */
async function defectOf(key: JWK): Promise<string | undefined> {
  if (key.d !== undefined) return 'it is a private key';
  // No member of a public key is a list or an object, and jose would copy all of its contents.
  if (Object.values(key).some((value) => typeof value === 'object')) return MALFORMED;

  const alg = key.alg ?? TRIED_ALGORITHMS.get(key.crv ?? '') ?? TRIED_ALGORITHMS.get(key.kty ?? '');
  try {
    const imported = await createLocalJWKSet({ keys: [key] })({ alg: alg ?? '' });
    return isTooShort(imported) ? `an RSA key must have at least ${MIN_RSA_BITS} bits` : undefined;
  } catch (error) {
    const isUnsupported =
      error instanceof errors.JOSENotSupported || error instanceof errors.JWKSNoMatchingKey;
    return isUnsupported ? 'its kty, crv or alg is not supported' : MALFORMED;
  }
}

function isTooShort({ algorithm }: CryptoKey): boolean {
  return 'modulusLength' in algorithm && Number(algorithm.modulusLength) < MIN_RSA_BITS;
}
