/** Verifies the JWTs of requests, so that limits and lists can rely on their claims. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import type { CryptoKey, JWSHeaderParameters, JWTPayload } from 'jose';
import { decodeJwt, decodeProtectedHeader, errors, jwtVerify } from 'jose';
import { BoundedCache } from '../base/bounded-cache.ts';
import type { Clock } from '../base/clock.ts';
import type { ErrorLog, Logger } from '../base/logger.ts';
import { countedAddress } from '../base/network/counted-address.ts';
import type { JwtConfig } from '../config/config.ts';
import type { IssuerConfig } from '../config/keys/issuers.ts';
import { issuersOf } from '../config/keys/issuers.ts';
import { FairQueue } from '../overload/fair-queue.ts';
import { parseAuthorization, possibleKeys } from '../request/authorization.ts';
import { Claims } from '../request/claims.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import { IssuerKeys, RELOAD_MS } from './issuer-keys.ts';

/** What the Authorization header proves. */
export type JwtResult =
  /** The JWT is valid. */
  | { readonly claims: Claims }
  /** The JWT is invalid. `problem` is a sentence for the client. */
  | {
      readonly problem: string;
      /** It could be a valid token with extra characters, which some libraries ignore. */
      readonly isMisspelled?: true;
    }
  /** The header has no JWT. */
  | 'absent'
  /** The JWT names an issuer of which no usable key is loaded. Nothing else gets this result. */
  | 'unavailable'
  /** The JWT was not verified, because too many others wait for their signature check. */
  | 'busy'
  /** The JWT was not verified, because its client has left while it waited. */
  | 'abandoned';

/** The first part is a JSON object (`{"` or `{ `). Other credentials with dots are opaque. */
const JWT = /^ey[^.]*\.[^.]*\.[^.]*$/;
/** The clock of the issuer may differ from this instance's clock by this many seconds. */
const TOLERANCE_S = 30;
/** At most this many valid tokens are remembered, to save their signature checks. */
const MAX_VERIFIED = 10_000;

/**
 * Signatures are checked in the thread pool of Node.js, which serves tasks in the order of their
 * arrival. This many keep its threads busy, and delay a new task by only a few milliseconds.
 */
const MAX_RUNNING_CHECKS = 16;
/** Bounds how long a check waits. The check of a client that leaves gives up its place. */
const MAX_WAITING_CHECKS = 10_000;
/**
 * A token without `kid` does not name its key, so the keys of its issuer are tried one by one. This
 * bounds the signature checks for a forged token. During a rotation, an issuer has two or three
 * keys.
 */
const MAX_TRIED_KEYS = 4;
/** The addresses of an IPv6 block of this length belong to one client (RFC 6177). */
const IPV6_PREFIX = 56;

/** A JWT whose signature and claims have been checked. */
interface VerifiedJwt {
  readonly claims: Claims;
  /** From this time on, in Unix milliseconds, the JWT must be checked again. */
  readonly until: number;
}

/** A configured issuer with its keys. */
interface Issuer extends IssuerConfig {
  readonly keys: IssuerKeys;
}

/** A JWT that waits for its verification. */
interface UnverifiedJwt {
  readonly jwt: string;
  /** The SHA-256 hash under which it is remembered if it is valid. */
  readonly id: string;
  readonly header: JWSHeaderParameters;
  readonly issuer: Issuer;
}

const NO_VALID_SIGNATURE = 'The token does not have a valid signature from its issuer.';
const NEEDS_KEY_ID =
  'The token needs a unique kid in its header, because its issuer has many keys.';

/** Verifies each JWT with the keys and the audience of the issuer that it names, and no other. */
export class JwtVerifier {
  readonly #clock: Clock;
  /** The issuers by their value of `iss`. */
  readonly #issuers = new Map<string, Issuer>();
  readonly #errors: ErrorLog;
  // Addresses are served in round-robin order, because the thread pool of Node.js serves a flood of
  // signature checks in the order of arrival, and other clients would wait behind it.
  readonly #checks = new FairQueue({
    maxRunning: MAX_RUNNING_CHECKS,
    maxWaiting: MAX_WAITING_CHECKS,
  });
  /** The valid JWTs that were used recently, by their SHA-256 hash. */
  readonly #verified = new BoundedCache<string, VerifiedJwt>(MAX_VERIFIED);

  constructor(config: JwtConfig, clock: Clock, logger: Logger, errorLog: ErrorLog) {
    this.#clock = clock;
    this.#errors = errorLog;
    for (const issuer of issuersOf(config)) {
      const keys = new IssuerKeys(issuer.jwks, clock, logger);
      this.#issuers.set(issuer.issuer, { ...issuer, keys });
    }
  }

  /** Loads the keys, for at most two seconds. Does not fail: they are loaded again later. */
  async start(): Promise<void> {
    await Promise.all(Array.from(this.#issuers.values(), ({ keys }) => keys.start()));
  }

  /** Resolves once the keys of each issuer have been loaded. Never rejects. */
  async allKeysLoaded(): Promise<void> {
    await Promise.all(Array.from(this.#issuers.values(), ({ keys }) => keys.loaded));
  }

  /**
   * Lists the issuers that have no usable key, each with the cause. The list is complete
   * once {@link start} has resolved, because each first download has then succeeded or failed.
   */
  issuersWithoutKeys(): { readonly issuer: string; readonly reason: string }[] {
    return [...this.#issuers].flatMap(([issuer, { keys }]) =>
      keys.failure === undefined ? [] : [{ issuer, reason: keys.failure }],
    );
  }

  /** Stops the periodic download of keys. */
  close(): void {
    for (const { keys } of this.#issuers.values()) keys.close();
  }

  /**
   * Reads the JWT in an Authorization header. The result is a promise only if a signature must be
   * checked, and that promise never rejects.
   *
   * Client addresses are served in round-robin order for signature checks, so a flood only delays
   * its sender.
   *
   * @param request its signal ends a wait in the queue or for keys
   */
  read(
    authorization: string | undefined,
    clientIp: string,
    request?: Pick<LimitedRequest, 'signal'>,
  ): JwtResult | Promise<JwtResult> {
    const jwt = authorization === undefined ? undefined : this.#jwtIn(authorization);
    if (jwt === undefined) return 'absent';

    const id = hash('sha256', jwt, 'base64');
    const known = this.#verified.get(id);
    if (known !== undefined && this.#clock.now() < known.until) return known;

    const iss = unverifiedIssOf(jwt);
    if (iss === undefined) return { problem: NO_VALID_SIGNATURE };

    const issuer = this.#issuers.get(iss);
    if (issuer === undefined) return { problem: wrongClaim('iss') };

    const header = headerOf(jwt);
    if (header === undefined) return invalid(jwt, NO_VALID_SIGNATURE);
    if (!issuer.keys.isLoaded) return 'unavailable';

    const client = countedAddress(clientIp, IPV6_PREFIX);
    return this.#verify({ jwt, id, header, issuer }, client, request?.signal);
  }

  /**
   * Returns the claims of a JWT that names a configured issuer. Anybody can forge them, so use them
   * only to end the request that has sent them.
   */
  unverifiedClaimsOf(authorization: string | undefined): Claims | undefined {
    const jwt = authorization === undefined ? undefined : this.#jwtIn(authorization);
    const iss = jwt === undefined ? undefined : unverifiedIssOf(jwt);
    const issuer = iss === undefined ? undefined : this.#issuers.get(iss);
    if (jwt === undefined || issuer === undefined) return undefined;

    try {
      return new Claims(exactPayloadOf(jwt), issuer.nameInIds);
    } catch {
      // No verification would accept a payload that cannot be parsed.
      return undefined;
    }
  }

  /**
   * Finds a JWT after `Bearer`, or a JWT of a known issuer in any other spelling that an
   * application might accept, such as `Token <jwt>`. There, other JWTs are opaque credentials.
   */
  #jwtIn(authorization: string): string | undefined {
    const { scheme, credential } = parseAuthorization(authorization);
    if (scheme === 'bearer' && JWT.test(credential)) return credential;
    return possibleKeys(authorization).findLast((key) => {
      const iss = unverifiedIssOf(key);
      return iss !== undefined && this.#issuers.has(iss);
    });
  }

  /** Verifies a JWT that is not cached. The work waits in a queue that is fair between clients. */
  async #verify(
    token: UnverifiedJwt,
    client: string,
    signal: AbortSignal | undefined,
  ): Promise<JwtResult> {
    const { jwt, header, issuer } = token;
    try {
      const known = await issuer.keys.keysFor(header);
      const result = await this.#tryKeys(token, known, client, signal);
      if (result !== undefined) return result;

      // The key may be new. A token without `kid` shows that only by its signature. The download
      // is not queued, because it must not count as a running check.
      await issuer.keys.refresh(signal);
      const current = await issuer.keys.keysFor(header);
      const untried = current.filter((key) => !known.includes(key));
      const problem = current.length > MAX_TRIED_KEYS ? NEEDS_KEY_ID : NO_VALID_SIGNATURE;
      return (await this.#tryKeys(token, untried, client, signal)) ?? invalid(jwt, problem);
    } catch (error) {
      if (signal?.aborted && error === signal.reason) return 'abandoned';
      if (!(error instanceof errors.JOSEError)) this.#errors.report('jwt', error);

      return invalid(jwt, problemOf(error));
    }
  }

  /** Returns `undefined` if none of the keys has made the signature. Rejects as `#check` does. */
  async #tryKeys(
    token: UnverifiedJwt,
    keys: readonly CryptoKey[],
    client: string,
    signal: AbortSignal | undefined,
  ): Promise<JwtResult | undefined> {
    // Each key is queued separately, so that the additional checks only delay their sender.
    for (const key of keys.slice(0, MAX_TRIED_KEYS)) {
      try {
        return (await this.#checks.run(client, () => this.#check(token, key), signal)) ?? 'busy';
      } catch (error) {
        if (!(error instanceof errors.JWSSignatureVerificationFailed)) throw error;
      }
    }
    return undefined;
  }

  /** Checks the signature and the claims, and remembers a valid token. Rejects an invalid one. */
  async #check({ jwt, id, issuer }: UnverifiedJwt, key: CryptoKey): Promise<JwtResult> {
    const now = this.#clock.now();
    const { payload } = await jwtVerify(jwt, key, {
      issuer: issuer.issuer,
      requiredClaims: ['exp'],
      clockTolerance: TOLERANCE_S,
      currentDate: new Date(now),
    });
    checkAudience(payload, issuer.audience);
    const claims = new Claims(exactPayloadOf(jwt), issuer.nameInIds);

    assert(payload.exp !== undefined, 'jose has accepted a JWT without the required claim exp');
    const expiresAt = (payload.exp + TOLERANCE_S) * 1_000;
    const until = Math.min(now + RELOAD_MS, expiresAt);
    this.#verified.set(id, { claims, until });
    return { claims };
  }
}

/**
 * Requires that a token is meant for one of the audiences.
 *
 * An access token of Amazon Cognito has `token_use: access`, and usually `client_id` instead of
 * `aud`. In all other tokens, `client_id` says who has asked for the token, and not which API may
 * accept it (RFC 9068, section 4).
 *
 * @throws JOSEError
 */
function checkAudience(payload: JWTPayload, audiences: readonly string[]): void {
  const { aud, token_use: use } = payload;
  const claim = aud === undefined && use === 'access' ? 'client_id' : 'aud';
  const named = [payload[claim]].flat();
  if (audiences.some((audience) => named.includes(audience))) return;
  throw new errors.JWTClaimValidationFailed('wrong audience', payload, claim);
}

/**
 * Parses the payload of a verified JWT. Numbers beyond 2^53, such as Snowflake IDs, become the text
 * that the issuer has written. jose rounds them, which would give neighboring users one identity.
 *
 * @throws JOSEError if the payload is nested too deeply for the call stack
 */
function exactPayloadOf(jwt: string): Record<string, unknown> {
  const [, payload = ''] = jwt.split('.', 2);
  const json = Buffer.from(payload, 'base64url').toString();
  try {
    return JSON.parse(json, (_name, value: unknown, context?: { readonly source?: string }) => {
      const isRounded = typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER;
      return isRounded ? context?.source : value;
    });
  } catch (error) {
    // Some issuers let users choose the content of a claim, so this is not a bug.
    throw error instanceof RangeError ? new errors.JWTInvalid() : error;
  }
}

/** Returns the claim `iss`, if the second part of the text is a payload. Verifies nothing. */
function unverifiedIssOf(text: string): string | undefined {
  const [, payload] = text.split('.', 2);
  // In Base64, an opening brace begins with this letter. The test saves an exception for API keys.
  if (!payload?.startsWith('e')) return undefined;
  try {
    const { iss } = decodeJwt(`.${payload}.`);
    return typeof iss === 'string' ? iss : undefined;
  } catch {
    return undefined;
  }
}

/** Decodes the header of a JWT without verifying it. Returns `undefined` if it is malformed. */
function headerOf(jwt: string): JWSHeaderParameters | undefined {
  try {
    return decodeProtectedHeader(jwt);
  } catch {
    return undefined;
  }
}

/** Returns the result for a JWT that has failed verification. */
function invalid(jwt: string, problem: string): JwtResult {
  return isCanonical(jwt) ? { problem } : { problem, isMisspelled: true };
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
  if (error instanceof errors.JWTClaimValidationFailed) return wrongClaim(error.claim);
  return NO_VALID_SIGNATURE;
}

function wrongClaim(name: string): string {
  return `The claim ${name} of the token is missing or wrong.`;
}
