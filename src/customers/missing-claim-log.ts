/** Warns of claims that the configuration uses and that no valid token has. */

import type { Clock, Timer } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import type { ClaimSource, Config, KeySource } from '../config/config.ts';
import { issuersOf } from '../config/keys/issuers.ts';
import { formatPart } from '../config/keys/key-sources.ts';
import type { Claims } from '../request/claims.ts';

/** Some tokens may lack a claim, so the warning waits for this many requests, or for this time. */
const ENOUGH_REQUESTS = 20;
const WAIT_MS = 3_000;

/** A claim that no token of an issuer has had so far. */
interface AwaitedClaim {
  /** The value of `iss`. */
  readonly issuer: string;
  /** Any one of these claims is enough. */
  readonly sources: readonly ClaimSource[];
  /** An array can select a plan, a block or an exemption, but not a key or a customer. */
  readonly acceptsList: boolean;
  requests: number;
  timer: Timer | undefined;
}

/**
 * A limit does not apply without its key, so a misspelled claim would limit no client. Each claim
 * is logged at most once for each issuer and configuration, and never with a value. A claim that
 * has been seen or logged costs no more time.
 */
export class MissingClaimLog {
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** The claims by a text that identifies them, so that many limits share one entry. */
  readonly #awaited = new Map<string, AwaitedClaim>();

  constructor(config: Config, clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
    if (config.jwt === undefined) return;

    const limits = [...config.limits.values()];
    const listed = [...config.block, ...config.exempt].map(({ source }) => [source]);
    const identifying = [...limits.flatMap(({ key }) => key), config.customers ?? []];
    const issuers = issuersOf(config.jwt);
    for (const { issuer, nameInIds } of issuers) {
      const add = (part: readonly KeySource[], acceptsList: boolean): void => {
        const claims = part.filter((source) => source.kind === 'jwt');
        const own = claims.filter((source) => source.issuer === nameInIds);
        // With several issuers, alternatives usually name the claims of different issuers.
        const groups = issuers.length > 1 ? [own] : own.map((source) => [source]);
        for (const sources of groups.filter(({ length }) => length > 0)) {
          const id = `${issuer} ${formatPart(sources)} ${acceptsList}`;
          this.#awaited.set(id, { issuer, sources, acceptsList, requests: 0, timer: undefined });
        }
      };
      for (const part of identifying) add(part, false);
      for (const part of listed) add(part, true);
      for (const { plan = [] } of limits) add(plan, true);
    }
  }

  /** Takes note of a request with a valid token. */
  observe(claims: Claims): void {
    const issuer = claims.text('iss');
    for (const [id, awaited] of this.#awaited) {
      if (awaited.issuer !== issuer) continue;

      awaited.requests++;
      if (isIn(claims, awaited)) this.#forget(id, awaited);
      else if (awaited.requests >= ENOUGH_REQUESTS) this.#warn(id, awaited);
      else awaited.timer ??= this.#clock.after(WAIT_MS, () => this.#warn(id, awaited));
    }
  }

  #warn(id: string, awaited: AwaitedClaim): void {
    const { issuer, sources, acceptsList, requests } = awaited;
    const types = acceptsList ? 'a string, a number or an array' : 'a string or a number';
    const hint = `check the name of the claim, and that its value is ${types}`;
    const fields = { claim: formatPart(sources), issuer, requests, hint };
    this.#logger.warn(fields, 'no valid token has contained this claim so far');
    this.#forget(id, awaited);
  }

  #forget(id: string, { timer }: AwaitedClaim): void {
    timer?.cancel();
    this.#awaited.delete(id);
  }
}

function isIn(claims: Claims, { sources, acceptsList }: AwaitedClaim): boolean {
  return sources.some(
    ({ name }) => Boolean(claims.text(name)) || (acceptsList && claims.list(name) !== undefined),
  );
}
