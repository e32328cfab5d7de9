/**
 * Warns of the two surprises of an override. It replaces all rates of its key, so `20/1s` in place
 * of `[10/1s, 1000/1d]` also lifts the daily quota. And it changes only one limit, so `1000/1m`
 * for an API key still stops at the `300/1m` of a limit by IP address on the same route.
 */
import { isDeepStrictEqual } from 'node:util';
import { HASHED } from '../../base/text/key-format.ts';
import type { Rate } from '../../base/vocabulary/rates.ts';
import { boundedRates, formatRate, parseRate } from '../../base/vocabulary/rates.ts';
import type { Config, LimitConfig } from '../../config/config.ts';
import { customersOf, datedRate, withAlternatives } from '../../config/config.ts';
import type { KeySource } from '../../config/keys/key-sources.ts';
import type { Exception } from '../../config/limits/lower-limits.ts';
import {
  allowsLess,
  countsOnlyFailures,
  ignoresCustomers,
} from '../../config/limits/lower-limits.ts';
import { ownerLookup } from '../../customers/key-owners.ts';
import type { OverrideId, OverrideRecord } from '../../customers/records/record.ts';
import type { PlanNumbers } from '../../limiter/compiling/plan.ts';
import type { SenderPlans } from '../../limiter/plans/plan-selector.ts';
import { hashLong } from '../../request/keys/key-hash.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import type { AccountState } from '../account-state.ts';

/** The key that gets an override. */
interface OverriddenKey {
  readonly limit: LimitConfig;
  /** The ID of the key. */
  readonly key: string;
  /** The team of the customer whom the key names. */
  readonly teamOfOwner: string | undefined;
  readonly senderPlans: SenderPlans | undefined;
}

/** Stands for an IP address that depends on the request. Only the override `*` matches it. */
const ANY_ADDRESS = '';

/**
 * Returns the warnings about a new override. They do not contain its key.
 * @param before the record that the override has replaced
 */
export function overrideWarnings(
  { limit: name, key }: OverrideId,
  before: OverrideRecord | undefined,
  after: OverrideRecord,
  state: AccountState,
): string[] {
  const config = state.config();
  const limit = config.limits.get(name);
  const lookup = state.keys().lookUp(name, key, customersOf(config) ?? []);
  // A reload may just have removed the limit.
  if (limit === undefined || lookup === undefined) return [];

  const teamOfOwner = ownerLookup(limit.key, state.records)(key)?.team;
  const overridden = { limit, key, teamOfOwner, senderPlans: lookup.senderPlans };
  const granted = { unlimited: after.unlimited === true, rates: ratesOfRecord(after, limit) };

  const lastingRates = lastingRatesOf(limit, key, before, state).flat();
  return [
    ...droppedWindows(lastingRates, granted.rates),
    ...limitsBeside(limit, config).flatMap((other) => lowerRate(other, overridden, granted, state)),
  ];
}

/**
 * Returns the rates that a key has in the long run, with one list for each plan that it may have.
 * A temporary override is ignored, because the operator may be correcting it.
 */
export function lastingRatesOf(
  limit: LimitConfig,
  key: string,
  stored: OverrideRecord | undefined,
  { keys, config }: AccountState,
): (readonly Rate[])[] {
  const isPermanent = stored !== undefined && stored.expires === undefined && !stored.deny;
  if (isPermanent) return [ratesOfPlan({ ...stored, rates: ratesOfRecord(stored, limit) }, limit)];

  const plans = keys().lookUp(limit.name, key, customersOf(config()) ?? [])?.withoutRecord ?? [];
  return plans.map(({ numbers }) => ratesOfPlan(numbers, limit));
}

/** Returns one warning if the new rates lack a window of the earlier rates. */
function droppedWindows(before: readonly Rate[], after: readonly Rate[]): string[] {
  // An override without a rate sets something else, such as `unlimited`.
  if (after.length === 0) return [];

  const windows = new Set(after.map(({ windowMs }) => windowMs));
  const dropped = new Set(before.filter(({ windowMs }) => !windows.has(windowMs)).map(formatRate));
  if (dropped.size === 0) return [];

  const verb = dropped.size === 1 ? 'applies' : 'apply';
  return [
    `${[...dropped].join(' and ')} no longer ${verb}, because an override replaces ` +
      'all rates of its key (list each rate that should apply)',
  ];
}

/** Returns one warning if another limit certainly allows the same requests less. */
function lowerRate(
  other: LimitConfig,
  overridden: OverriddenKey,
  granted: Exception,
  state: AccountState,
): string[] {
  const key = keyIn(other, overridden);
  if (key === undefined && !ignoresCustomers(other)) return [];

  const lookup = state.keys().lookUp(other.name, key ?? ANY_ADDRESS, [], overridden.senderPlans);
  const lowerByPlan = (lookup?.candidates ?? []).map(({ numbers }) =>
    ratesOfPlan(numbers, other).find((rate) => allowsLess(rate, granted)),
  );
  const [lower] = lowerByPlan;
  if (lower === undefined || lowerByPlan.includes(undefined)) return [];

  const subject = key === undefined ? ' for the IP address of the client' : '';
  return [
    `the limit "${other.name}" on the same route still allows only ${formatRate(lower)} ` +
      `(raise that limit${subject}, too)`,
  ];
}

/** Lists the other enforced limits that count the same units of all requests on a common route. */
function limitsBeside(limit: LimitConfig, { routes, limits }: Config): LimitConfig[] {
  if (limit.mode === 'shadow') return [];

  const withSameCost = withAlternatives(routes).flatMap((route) => {
    const own = route.limits.find(({ name }) => name === limit.name);
    if (own === undefined) return [];

    return route.limits.flatMap(({ name, cost }) => {
      const other = limits.get(name);
      const isSame = isDeepStrictEqual(cost ?? other?.cost, own.cost ?? limit.cost);
      return other !== undefined && other !== limit && isSame ? [other] : [];
    });
  });
  return [...new Set(withSameCost)].filter(
    (other) =>
      other.mode !== 'shadow' &&
      other.match.length + other.except.length === 0 &&
      (countsOnlyFailures(limit) || !countsOnlyFailures(other)),
  );
}

/** Returns the key in another limit that all requests with the overridden key have, if any. */
function keyIn(other: LimitConfig, { limit, key, teamOfOwner }: OverriddenKey): string | undefined {
  if (isDeepStrictEqual(other.key, limit.key)) return key;

  const source = firstSourceOf(other);
  if (source === undefined) return undefined;
  if (source.kind === 'global') return 'global';

  // Only the values of a later source have a prefix, such as `ip=`.
  const isFromFirstSource = HASHED.test(key) || !key.includes('=');
  if (isFromFirstSource && isDeepStrictEqual(source, firstSourceOf(limit))) return key;

  const countsTeam = source.kind === 'customer' && teamOfOwner !== undefined;
  return countsTeam ? hashLong(escapeValue(teamOfOwner)) : undefined;
}

/** Returns `undefined` if the key of the limit has several parts. */
function firstSourceOf({ key }: LimitConfig): KeySource | undefined {
  return key.length === 1 ? key[0]?.[0] : undefined;
}

/** Returns the rates of a plan. The list is empty if its keys are unlimited or denied. */
function ratesOfPlan(
  { unlimited, deny, rates = [] }: PlanNumbers,
  limit: LimitConfig,
): readonly Rate[] {
  if (unlimited || deny) return [];
  return rates.length === 0 ? limit.rates : rates;
}

/** Returns the rates that an override sets. */
export function ratesOfRecord({ rate = [] }: OverrideRecord, limit: LimitConfig): readonly Rate[] {
  const parsed = [rate].flat().flatMap((text) => parseRate(text) ?? []);
  return boundedRates(parsed.map((each) => datedRate(each, limit)));
}
