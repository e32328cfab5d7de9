/**
 * Finds the other keys by which an application could know the sender of a request.
 *
 * A client can write the signature of its JWT in many ways. If Sluice cannot remove cookies, it can
 * also put a decoy before its real cookie. Each disguise is a new key, and would have a new quota.
 * Keys cannot be normalized instead, because stored counters, overrides and invoices have the hash
 * of the key as it was sent. So a request keeps its key, and its limit also charges these keys:
 *
 * - the canonical spelling of its token, which all spellings share;
 * - each other value of a repeated cookie.
 *
 * They belong to the demand of the request's key. The limit therefore decides once, settles all
 * counters with the same cost, and writes one invoice, for the request's key.
 */
import type { Caller } from '../../customers/callers.ts';
import { hashPlain, hashText } from '../../request/keys/key-hash.ts';
import type { KeyIdentity } from '../../request/keys/key-sources.ts';
import {
  canonicalKeysOf,
  isKeyAsIssued,
  issuedKeysOf,
  unsignedKeyOf,
} from '../../request/keys/token-keys.ts';
import { mayContainToken } from '../../request/keys/token-spellings.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import {
  distinctCookieValues,
  MAX_COOKIE_VALUES,
  tooManyCookieValues,
} from '../../request/sent-values.ts';
import type { Limit } from '../compiling/limit.ts';
import type { Plan, PlanOrigin } from '../compiling/plan.ts';
import type { GivenSender } from '../deciding/request-decision.ts';
import type { Demand, OtherKey, Refusal } from './demands.ts';

/** A `Subject`. Its file imports this one, so the type is repeated here. */
interface Sending extends GivenSender {
  readonly request: LimitedRequest;
  readonly caller: Caller;
}

const NO_KEYS: readonly string[] = [];

/**
 * Returns the key that decides the plan and the invoice of a request. It differs from the key that
 * was read in two cases: an override or a customer names another spelling of the token, or the
 * request has no key only because an empty or look-alike cookie hides it.
 */
export function decidingKeyOf(
  limit: Limit,
  subject: Sending,
  readKey: string | undefined,
): string | undefined {
  const key = readKey ?? hiddenKeyOf(limit, subject);
  if (key === undefined || !mayContainToken(key)) return key;
  return namedSpellingOf(limit, subject, key) ?? key;
}

/**
 * Adds the other keys of a request to its demand. Refuses the request if an override denies one.
 *
 * @throws AmbiguousField if the request repeats a cookie too often
 */
export function withOtherKeys(demand: Demand, subject: Sending): Demand | Refusal {
  const { limit, key, rates, ban } = demand;
  if (rates.length === 0 && ban === undefined) return demand;

  const cookieKeys = readsAllCookies(limit, subject) ? cookieKeysOf(limit, subject) : NO_KEYS;
  if (cookieKeys.length === 0 && !mayContainToken(key)) return demand;

  const others = new Map<string, OtherKey>();
  for (const cookieKey of cookieKeys) {
    const named = namedSpellingOf(limit, subject, cookieKey);
    const deciding = named ?? cookieKey;
    const theirs = numbersOfCookie(demand, deciding);
    if (theirs.block !== undefined) return { kind: 'blocked-key', limit, key: deciding };
    if (theirs.rates === undefined) continue;

    const shared = named === undefined ? canonicalKeysOf(cookieKey, limit.key) : NO_KEYS;
    for (const each of [deciding, ...shared]) {
      // Many browsers can have the same stale value, and a ban of it would shut them all out.
      others.set(each, { key: each, rates: theirs.rates, startsBan: false, isReported: false });
    }
  }

  for (const shared of sharedSpellingsOf(limit, subject, key)) {
    const isReported = !isKeyAsIssued(key, limit.key);
    others.set(shared, { key: shared, rates, startsBan: true, isReported });
  }

  others.delete(key);
  return others.size === 0 ? demand : { ...demand, otherKeys: [...others.values()] };
}

// Spellings of a token.

/**
 * Returns the keys that count all spellings of a key. A key that an override or a customer names
 * needs none, because {@link decidingKeyOf} leads all its spellings to it.
 */
function sharedSpellingsOf(limit: Limit, subject: Sending, key: string): readonly string[] {
  const canonical = canonicalKeysOf(key, limit.key).filter((each) => each !== key);
  if (canonical.length === 0) return NO_KEYS;
  return namedSpellingOf(limit, subject, key) === undefined ? canonical : NO_KEYS;
}

/** Returns the spelling of a key that an override or the caller's customer names, if any. */
function namedSpellingOf(limit: Limit, subject: Sending, key: string): string | undefined {
  const { request, caller, planName } = subject;
  const { customerId } = caller;
  const hasHashedCustomer = customerId?.includes('sha256=') === true;
  if (!limit.plans.hasOverrides && !hasHashedCustomer) return undefined;

  const issued = issuedKeysOf(key, limit.key);
  const spellings = [key, ...issued.filter((each) => each !== key)];
  if (spellings.length === 1) return undefined;

  const planOf = (text: string): Plan => limit.plans.ofRequest(text, request, caller, planName);
  // A pattern such as `*` fits a token with any signature, so it names no spelling.
  const general = planOf(unsignedKeyOf(key, limit.key)).origin;
  const overridden = spellings.filter((each) => isOverrideOtherThan(planOf(each).origin, general));
  const denied = overridden.find((each) => planOf(each).block !== undefined);
  if (overridden.length > 0) return denied ?? overridden[0];

  return hasHashedCustomer ? spellings.find((each) => hasValueOf(customerId, each)) : undefined;
}

function isOverrideOtherThan(origin: PlanOrigin, general: PlanOrigin): boolean {
  if (origin.kind !== 'override') return origin.kind === 'record';
  return general.kind !== 'override' || general.pattern !== origin.pattern;
}

/** Whether the ID of a customer is the hash of the token in a key. */
function hasValueOf(customerId: string, key: string): boolean {
  const values = key.split(',').map((part) => part.slice(part.indexOf('=') + 1));
  const isHashOf = (value: string): boolean =>
    customerId.endsWith(hashText(value)) ||
    (value.includes('%') && customerId.endsWith(hashPlain(value)));
  return values.some((value) => mayContainToken(value) && isHashOf(value));
}

// Values of a cookie.

/** Whether the key has a cookie, and the application gets all values that the client has sent. */
function readsAllCookies(limit: Limit, { keepsCookies, keys }: Sending): boolean {
  return keepsCookies === true && keys === undefined && limit.credentials.cookies.length > 0;
}

/** Returns the key of a request whose first cookie is empty, or has a look-alike name. */
function hiddenKeyOf(limit: Limit, subject: Sending): string | undefined {
  if (limit.requiresKey || !readsAllCookies(limit, subject)) return undefined;

  const cookies = new Map<string, string>();
  for (const name of limit.credentials.cookies) {
    const value = subject.request.sentValues({ kind: 'cookie', name }).find((each) => each !== '');
    if (value !== undefined) cookies.set(name, value);
  }
  return cookies.size === 0 ? undefined : keyWithCookies(limit, subject, cookies);
}

/**
 * Returns the keys for all combinations of the values of a limit's cookies. The list is empty if
 * all servers read the values that the request's key has.
 *
 * @throws AmbiguousField if there are too many combinations
 */
function cookieKeysOf(limit: Limit, subject: Sending): readonly string[] {
  const { request } = subject;
  let combinations: ReadonlyMap<string, string>[] | undefined;
  for (const name of limit.credentials.cookies) {
    if (combinations?.[0]?.has(name)) continue;
    const values = distinctCookieValues(request, name);
    if (values.length === 0 || (values.length === 1 && request.cookie(name))) continue;

    combinations = (combinations ?? [new Map()]).flatMap((others) =>
      values.map((value) => new Map(others).set(name, value)),
    );
    if (combinations.length > MAX_COOKIE_VALUES) {
      throw tooManyCookieValues(limit.credentials.cookies);
    }
  }
  return combinations?.flatMap((each) => keyWithCookies(limit, subject, each) ?? []) ?? NO_KEYS;
}

function keyWithCookies(
  limit: Limit,
  { request, caller }: Sending,
  cookies: ReadonlyMap<string, string>,
): string | undefined {
  const identity: KeyIdentity = { claims: caller.claims, customer: caller.customer, cookies };
  return limit.key.read(request, identity);
}

/**
 * Returns the numbers for the key of a cookie. A key with the default plan gets the plan of the
 * request instead, so that a stale cookie does not take a higher rate away from its sender.
 */
function numbersOfCookie(demand: Demand, key: string): Pick<Plan, 'rates' | 'block'> {
  // A demand without rates only asks about bans.
  if (demand.rates.length === 0) return { rates: demand.rates, block: undefined };

  const plan = demand.limit.plans.ofKey(key);
  return isDefault(plan) && !isDefault(demand.plan) ? demand.plan : plan;
}

function isDefault({ origin }: Plan): boolean {
  return origin.kind === 'limit' || (origin.kind === 'override' && origin.pattern === '*');
}
