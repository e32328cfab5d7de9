/** Finds the key and the plan by which a limit counts an HTTP request. */
import type { Caller } from '../../customers/callers.ts';
import { hashLong } from '../../request/keys/key-hash.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import { mayContainToken } from '../../request/keys/token-spellings.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import { isSharedSource } from '../compiling/client-rank.ts';
import type { Limit } from '../compiling/limit.ts';
import type { Plan, PlannedRate } from '../compiling/plan.ts';
import type { GivenSender } from '../deciding/request-decision.ts';
import { decidingKeyOf } from './other-keys.ts';

/** A request together with what is known about its sender. */
export interface Subject extends GivenSender {
  readonly request: LimitedRequest;
  readonly caller: Caller;
}

/** The text of a key, and the numbers that apply to the key. */
export interface KeyAndPlan {
  readonly key: string;
  readonly plan: Plan;
}

/**
 * Returns the key and the plan of a request, or `undefined` if the request has no key.
 *
 * @throws AmbiguousField if servers could read the key differently
 */
export function findPlan(
  limit: Limit,
  subject: Subject,
  isPreflight: boolean,
): KeyAndPlan | undefined {
  const { request, caller, keys, planName } = subject;
  const readKey = keys === undefined ? limit.key.read(request, caller) : keys.get(limit.name);
  const isDisguisable = limit.hasSentKey && (readKey === undefined || mayContainToken(readKey));
  const key = isDisguisable ? decidingKeyOf(limit, subject, readKey) : readKey;
  if (key !== undefined) {
    const denial = keys === undefined ? undefined : limit.plans.denialOfRevoked(key);
    return { key, plan: denial ?? limit.plans.ofRequest(key, request, caller, planName) };
  }

  // CORS preflights cannot contain credentials, so `whenMissing: deny` would deny all of them.
  if (isPreflight && limit.requiresKey) {
    return { key: addressKey(limit, request), plan: limit.plans.own() };
  }
  return undefined;
}

/**
 * Returns the rates that count a preflight. If clients share its key, each address has its own
 * rates. Preflights need no credentials, so strangers could use up a shared rate, and browsers
 * would then send no requests at all. A shared `max` stays, because it bounds the load on the
 * upstream, and is only full for as long as preflights are in progress.
 */
export function preflightRatesOf(
  limit: Limit,
  { preflightRates, preflightShares }: Plan,
  { request, caller, keys }: Subject,
): readonly PlannedRate[] | undefined {
  if (preflightRates === undefined || keys !== undefined) return preflightRates;

  // The request decides, because all preflights fall back to `global` in `header:x-key|global`.
  const sources = limit.key.sourcesOf(request, caller);
  const isShared = sources.every((source) => source !== undefined && isSharedSource(source));
  if (!isShared) return preflightRates;

  const address = hashLong(escapeValue(limit.key.countedAddress(request.clientIp)));
  const shares = preflightShares.map((share) => ({
    ...share,
    counterPrefix: `${share.counterPrefix}${address},`,
  }));
  return limit.isConcurrency ? [...shares, ...preflightRates] : shares;
}

/** Returns the key that stands in for a credential that is absent. */
export function addressKey(limit: Limit, request: LimitedRequest): string {
  return `ip=${limit.key.countedAddress(request.clientIp)}`;
}
