/** Verifies the JWTs of requests, so that limits and lists can rely on their claims. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import type { CryptoKey, JWSHeaderParameters, JWTVerifyOptions, RemoteJWKSet } from 'jose';
import { createRemoteJWKSet, decodeJwt, decodeProtectedHeader, errors, jwtVerify } from 'jose';
import type { JwtConfig } from '../config/config.ts';
import { BoundedCache } from '../core/bounded-cache.ts';
import type { Clock, Timer } from '../core/clock.ts';
import { reasonOf } from '../core/errors.ts';
import type { Logger } from '../core/logger.ts';
import { ErrorLog, OutageLog } from '../core/logger.ts';
import { parseAuthorization, possibleKeys } from '../request/authorization.ts';
import { countedAddress } from '../request/counted-address.ts';
import { Turns } from './turns.ts';

/** What the Authorization header proves. */
export type JwtResult =
  /** The claims that are strings, numbers or booleans, as text. */
  | { readonly claims: ReadonlyMap<string, string> }
  /** The JWT is invalid. `problem` is a sentence for the client. */
  | {
      readonly problem: string;
      /** It could be a valid token with extra characters, which some libraries ignore. */
      readonly isMisspelled?: true;
    }
  /** The header has no JWT. */
  | 'absent'
  /** The keys of the issuer have not been loaded yet. */
  | 'unavailable'
  /** The JWT was not verified, because too many others wait for their signature check. */
  | 'busy';

/** The first part is a JSON object (`{"` or `{ `). Other credentials with dots are opaque. */
const JWT = /^ey[^.]*\.[^.]*\.[^.]*$/;
/**
 * Both keys and verified tokens are used for this time, so tokens of a removed key stay valid for
 * at most twice as long.
 */
const RELOAD_MS = 600_000;
/** Until the first download has succeeded, it is repeated at this interval. */
const RETRY_MS = 5_000;
/** Unknown key IDs cause no download for this time after the last one, even if that has failed. */
const DOWNLOAD_PAUSE_MS = 30_000;
const DOWNLOAD_TIMEOUT_MS = 2_000;
/** The clock of the issuer may differ from this instance's clock by this many seconds. */
const TOLERANCE_S = 30;
/** At most this many valid tokens are remembered, to save their signature checks. */
const MAX_VERIFIED = 10_000;
/** RFC 7518 requires RSA keys of at least this size. */
const MIN_RSA_BITS = 2_048;

/**
 * Signatures are checked in the thread pool of Node.js, which serves tasks in the order of their
 * arrival. This many keep its threads busy, and delay a new task by only a few milliseconds.
 */
const MAX_RUNNING_CHECKS = 16;
/** Bounds the memory of waiting checks, which outlive the connections of their requests. */
const MAX_WAITING_CHECKS = 10_000;
/** The addresses of an IPv6 block of this length belong to one client (RFC 6177). */
const IPV6_PREFIX = 56;

/** A JWT whose signature and claims have been checked. */
interface VerifiedJwt {
  readonly claims: ReadonlyMap<string, string>;
  /** From this time on, in Unix milliseconds, the JWT must be checked again. */
  readonly until: number;
}

/**
 * Verifies JWTs with the public keys of their issuer. If its server fails, the last keys stay
 * valid. Otherwise, an outage of the issuer would be an outage of every API behind Sluice.
 */
export class JwtVerifier {
  readonly #clock: Clock;
  readonly #keys: RemoteJWKSet;
  readonly #required: JWTVerifyOptions;
  readonly #outages: OutageLog;
  readonly #unusableKeys: OutageLog;
  readonly #errors: ErrorLog;
  // Addresses take turns, because the thread pool of Node.js serves a flood of signature checks in
  // the order of arrival, and other clients would wait behind it.
  readonly #checks = new Turns({ maxRunning: MAX_RUNNING_CHECKS, maxWaiting: MAX_WAITING_CHECKS });
  /** The valid JWTs that were used recently, by their SHA-256 hash. */
  readonly #verified = new BoundedCache<string, VerifiedJwt>(MAX_VERIFIED);
  /** When the last download ended, in monotonic milliseconds. */
  #downloadedAt = Number.NEGATIVE_INFINITY;
  #download: Promise<void> | undefined;
  #timer: Timer | undefined;

  constructor({ jwks, issuer, audience }: JwtConfig, clock: Clock, logger: Logger) {
    this.#clock = clock;
    // jose must never download on its own, because it only pauses after a success.
    this.#keys = createRemoteJWKSet(new URL(jwks), {
      cacheMaxAge: Number.POSITIVE_INFINITY,
      cooldownDuration: Number.POSITIVE_INFINITY,
      timeoutDuration: DOWNLOAD_TIMEOUT_MS,
    });
    this.#required = { issuer, audience, requiredClaims: ['exp'], clockTolerance: TOLERANCE_S };

    this.#outages = new OutageLog({
      clock,
      logger,
      fields: { jwks },
      failing: 'cannot load the keys that verify tokens',
      working: 'loaded the keys that verify tokens',
    });
    this.#unusableKeys = new OutageLog({
      clock,
      logger,
      fields: { jwks },
      failing: 'a key of the issuer cannot verify tokens',
      working: 'the keys of the issuer can verify tokens',
    });
    this.#errors = new ErrorLog(clock, logger);
  }

  /** Loads the keys, for at most two seconds. Does not fail: they are loaded again later. */
  async start(): Promise<void> {
    this.#timer = this.#clock.after(
      this.#keys.fresh ? RELOAD_MS : RETRY_MS,
      () => void this.start(),
    );
    this.#download ??= this.#downloadKeys();
    await this.#download;
  }

  /** Stops the periodic download of keys. */
  close(): void {
    this.#timer?.cancel();
  }

  /**
   * Reads the JWT in an Authorization header. The result is a promise only if a signature must be
   * checked, and that promise never rejects.
   *
   * Client addresses take turns for signature checks, so a flood only delays its sender.
   */
  read(authorization: string | undefined, clientIp: string): JwtResult | Promise<JwtResult> {
    const jwt = authorization === undefined ? undefined : this.#jwtIn(authorization);
    if (jwt === undefined) return 'absent';
    if (!this.#keys.fresh) return 'unavailable';

    const id = hash('sha256', jwt, 'base64');
    const known = this.#verified.get(id);
    if (known !== undefined && this.#clock.now() < known.until) return known;
    return this.#verify(jwt, id, countedAddress(clientIp, IPV6_PREFIX));
  }

  /**
   * Finds a JWT after `Bearer`, or a JWT of the issuer in any other spelling that an application
   * might accept, such as `Token <jwt>`. There, JWTs of other issuers are opaque credentials.
   */
  #jwtIn(authorization: string): string | undefined {
    const { scheme, credential } = parseAuthorization(authorization);
    if (scheme === 'bearer' && JWT.test(credential)) return credential;
    return possibleKeys(authorization).findLast((key) => this.#namesIssuer(key));
  }

  /**
   * Whether the second part of the text is a payload with the configured issuer. Verifies nothing.
   */
  #namesIssuer(text: string): boolean {
    const [, payload] = text.split('.', 2);
    if (!payload?.startsWith('ey')) return false;
    try {
      return decodeJwt(`.${payload}.`).iss === this.#required.issuer;
    } catch {
      return false;
    }
  }

  /** Verifies a JWT that is not remembered, in the turn of the client. */
  async #verify(jwt: string, id: string, client: string): Promise<JwtResult> {
    try {
      // The key comes first, because a download must not occupy a turn.
      const key = await this.#keyOf(jwt);
      const checking = this.#checks.run(client, () => this.#check(jwt, id, key));
      return (await checking) ?? 'busy';
    } catch (error) {
      if (!(error instanceof errors.JOSEError)) this.#errors.report('jwt', error);

      const problem = problemOf(error);
      const isMisspelled = !isCanonical(jwt) && this.#namesIssuer(jwt);
      return isMisspelled ? { problem, isMisspelled } : { problem };
    }
  }

  /** Finds the key that a JWT names. An unknown key may be new, so it can cause a download. */
  async #keyOf(jwt: string): Promise<CryptoKey> {
    const header = headerOf(jwt);
    try {
      return await this.#knownKey(header);
    } catch (error) {
      if (!(error instanceof errors.JWKSNoMatchingKey)) throw error;
    }

    const isPaused = this.#clock.monotonic() - this.#downloadedAt < DOWNLOAD_PAUSE_MS;
    if (!isPaused) this.#download ??= this.#downloadKeys();
    await this.#download;
    return this.#knownKey(header);
  }

  /**
   * Finds a key among those that were downloaded. Warns if the issuer has published an unusable
   * key.
   * @throws JOSEError
   */
  async #knownKey(header: JWSHeaderParameters): Promise<CryptoKey> {
    try {
      const key = await this.#keys(header);
      if ('modulusLength' in key.algorithm && Number(key.algorithm.modulusLength) < MIN_RSA_BITS) {
        throw new RangeError(`an RSA key must have at least ${MIN_RSA_BITS} bits`);
      }
      return key;
    } catch (error) {
      if (error instanceof errors.JOSEError) throw error;
      // For a malformed key, jose and Web Crypto throw errors of general types.
      this.#unusableKeys.failed(reasonOf(error));
      throw new errors.JWKInvalid();
    }
  }

  /** Replaces the known keys. A failure is logged, and leaves the keys as they are. */
  async #downloadKeys(): Promise<void> {
    try {
      await this.#keys.reload();
      this.#outages.works();
    } catch (error) {
      // `fetch` reports the reason of a network error as its cause.
      const cause = error instanceof Error ? error.cause : undefined;
      this.#outages.failed(reasonOf(cause ?? error));
    }
    this.#downloadedAt = this.#clock.monotonic();
    this.#download = undefined;
  }

  /** Checks the signature and the claims, and remembers a valid token. Rejects an invalid one. */
  async #check(jwt: string, id: string, key: CryptoKey): Promise<JwtResult> {
    const now = this.#clock.now();
    const options = { ...this.#required, currentDate: new Date(now) };
    const { payload } = await jwtVerify(jwt, key, options);

    const values = Object.entries(payload).filter(([, value]) => typeof value !== 'object');
    const claims = new Map(values.map(([name, value]) => [name, String(value)]));

    assert(payload.exp !== undefined, 'jose has accepted a JWT without the required claim exp');
    const expiresAt = (payload.exp + TOLERANCE_S) * 1_000;
    const until = Math.min(now + RELOAD_MS, expiresAt);
    this.#verified.set(id, { claims, until });
    return { claims };
  }
}

/**
 * Decodes the header of a JWT without verifying it.
 *
 * @throws JOSEError if the header is malformed, for which jose itself throws a TypeError
 */
function headerOf(jwt: string): JWSHeaderParameters {
  try {
    return decodeProtectedHeader(jwt);
  } catch {
    throw new errors.JWSInvalid();
  }
}

/** Whether a JWT has three parts, each in the only Base64 encoding that RFC 7515 allows. */
function isCanonical(jwt: string): boolean {
  const parts = jwt.split('.', 4);
  const encoded = parts.map((part) => Buffer.from(part, 'base64url').toString('base64url'));
  return parts.length === 3 && encoded.join('.') === jwt;
}

/** Explains to the client why its JWT has failed verification. */
function problemOf(error: unknown): string {
  if (error instanceof errors.JWTExpired) return 'The token has expired.';
  if (error instanceof errors.JWTClaimValidationFailed)
    return `The claim ${error.claim} of the token is missing or wrong.`;
  return 'The token has no valid signature of its issuer.';
}
