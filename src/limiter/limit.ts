import type { Amount, CostConfig, KeySource, LimitConfig } from '../config/config.ts';
import type { FailurePolicy, SharingName } from '../core/types.ts';
import type { CredentialNames } from '../http/credential-names.ts';
import type { LimitedRequest } from '../request/key.ts';
import { AmbiguousField, countedAddress, KeyReader } from '../request/key.ts';
import type { Strategy } from '../sharing/strategy.ts';
import type { Denial, Plan, PlanDeps } from './plans.ts';
import { Plans } from './plans.ts';
import type { ThrottledResponse } from './problem.ts';
import { keyMissing, reducedCapacity, throttledResponse } from './problem.ts';

/** A compiled limit: everything that does not depend on a request is precomputed. */
export interface Limit {
  readonly name: string;
  readonly sharing: SharingName;
  /** Has the counters. */
  readonly strategy: Strategy;
  readonly onFailure: FailurePolicy;
  readonly shadow: boolean;
  /** Whether strategies may lease units for busy keys ahead of demand. */
  readonly lease: boolean;
  readonly key: KeyReader;
  /** Denies requests without the key; undefined: the limit does not apply to them. */
  readonly whenMissing: ((missing: string) => Denial) | undefined;
  readonly response: ThrottledResponse;
  readonly cost: CostConfig;
  /** Whether `cost` and `charge` need the response, or the whole request. */
  readonly isMetered: boolean;
  readonly reserve: LimitConfig['reserve'];
  readonly charge: LimitConfig['charge'];
  /** The headers and cookies that contain the key. */
  readonly credentials: CredentialNames;
  /** The fields of the request body that contain it. */
  readonly bodyKeys: readonly string[];
  readonly plans: Plans;
  /** Whether the key or the plan is in a token. */
  readonly needsToken: boolean;
  /** Whether the key or the plan can be in the record of a customer. */
  readonly needsCustomer: boolean;
  readonly ipv6Prefix: number;
}

export function compileLimit(config: LimitConfig, strategy: Strategy, deps: PlanDeps): Limit {
  const key = new KeyReader(config.key, config.ipv6Prefix, config.whenMissing === 'deny');
  const response = throttledResponse(config.response);
  const limit = {
    name: config.name,
    sharing: config.sharing,
    strategy,
    onFailure: config.onFailure,
    shadow: config.mode === 'shadow',
    lease: config.lease === 'auto',
    key,
    whenMissing: config.whenMissing === 'deny' ? denyMissing(config.name, response) : undefined,
    response,
    reserve: config.reserve,
    charge: config.charge,
    credentials: { headers: namesIn(config, 'header'), cookies: namesIn(config, 'cookie') },
    bodyKeys: namesIn(config, 'body'),
    plans: new Plans(config, key, deps),
    needsToken: [...config.key.flat(), ...(config.plan ?? [])].some(({ kind }) => kind === 'jwt'),
    needsCustomer:
      config.plans.size > 0 || config.key.flat().some(({ kind }) => kind === 'customer'),
    ipv6Prefix: config.ipv6Prefix,
  };
  return withCost(limit, config.cost);
}

/** The limit with the cost of a route. */
export function withCost(limit: Omit<Limit, 'cost' | 'isMetered'>, cost: CostConfig): Limit {
  const { request, response, llmTokens } = cost;
  const isKnown = response === undefined && llmTokens === undefined && request !== 'bytes';
  return { ...limit, cost, isMetered: !isKnown || limit.charge !== undefined };
}

/**
 * Creates the denial of requests without the key. No retry can succeed, so it has no Retry-After.
 * A configured body is not used, because it describes an exceeded limit and would hide the cause.
 */
function denyMissing(limit: string, { headers }: ThrottledResponse): (missing: string) => Denial {
  return (missing) => ({ response: keyMissing(limit, missing), headers });
}

function namesIn({ key }: LimitConfig, kind: KeySource['kind']): string[] {
  return key
    .flat()
    .flatMap((source) => (source.kind === kind && 'name' in source ? [source.name] : []));
}

/** The maximum cost of a request. */
export const MAX_COST = 2 ** 31;

const DIGITS = /^\d{1,16}$/;

/**
 * The units that the request determines; undefined if they are not a whole number from 1 to
 * {@link MAX_COST}.
 * @throws AmbiguousField
 */
export function readCost(cost: Amount, request: LimitedRequest): number | undefined {
  if (typeof cost === 'number') return cost;
  if (cost === 'bytes') return request.bodyBytes ?? 0;
  const isHeader = 'header' in cost;
  // Clients must not choose their price.
  if (isHeader && !request.isPeerTrusted) return 1;
  const given = isHeader ? request.header(cost.header) : request.body?.field(cost.body);
  if (given === undefined) return 1;
  const units = DIGITS.test(String(given)) ? Number(given) : 0;
  return units >= 1 && units <= MAX_COST ? units : undefined;
}

/** Describes where a cost is read from: `header x-cost`. */
export function sourceOf(cost: Amount): string {
  if (typeof cost !== 'object') return 'body';
  return 'header' in cost ? `header ${cost.header}` : `field ${cost.body} of the body`;
}

/**
 * The key of the request, and the plan that applies to it; undefined if it has no key.
 *
 * CORS preflights cannot contain credentials. If requests without the key are denied, preflights
 * without it are counted by client address. So are tokens that cannot be verified yet, unless
 * `onFailure` is `allow` or `deny`.
 */
export function findPlan(
  limit: Limit,
  request: LimitedRequest,
  preflight: boolean,
): { readonly key: string; readonly plan: Plan } | undefined {
  const { keys, call } = request;
  const key = keys === undefined ? limit.key.read(request) : keys.get(limit.name);
  if (key !== undefined)
    return { key, plan: limit.plans.find(key, call === undefined ? request : undefined) };
  const isUnverified = limit.needsToken && request.caller?.isUnverified === true;
  if (!isUnverified && (!preflight || limit.whenMissing === undefined)) return undefined;
  const plan = limit.plans.own();
  const byAddress = { key: `ip=${countedAddress(request.clientIp, limit.ipv6Prefix)}`, plan };
  if (!isUnverified || limit.onFailure === 'local') return byAddress;
  const block = { response: reducedCapacity([limit.name]), headers: ['Retry-After', '1'] };
  const isDenied = limit.onFailure === 'deny';
  return { ...byAddress, plan: { ...plan, rates: undefined, block: isDenied ? block : undefined } };
}

/**
 * Whether the request is a CORS preflight (Fetch standard, 4.8). Browsers send preflights without
 * credentials and without a body. A request with either is not treated as a preflight: otherwise
 * clients could bypass limits if an application ignores the method.
 */
export function isPreflight(request: LimitedRequest): boolean {
  if (request.method !== 'OPTIONS') return false;
  const has = (name: string): boolean => (request.header(name) ?? '') !== '';
  try {
    return (
      has('access-control-request-method') &&
      has('origin') &&
      !has('authorization') &&
      !has('cookie') &&
      !has('transfer-encoding') &&
      (request.header('content-length') || '0') === '0'
    );
  } catch (error) {
    if (error instanceof AmbiguousField) return false;
    throw error;
  }
}
