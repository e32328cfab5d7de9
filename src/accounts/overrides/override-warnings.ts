/**
 * Warns of the two surprises of an override. It replaces all rates of its key, so `20/1s` in place
 * of `[10/1s, 1000/1mo]` also lifts the monthly quota. And it changes only one limit, so `1000/1m`
 * for an API key still stops at the `300/1m` of a limit by IP address on the same route.
 */
import { isDeepStrictEqual } from 'node:util';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import { invalid } from '../../admin/problems.ts';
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

const MAY_BE_DENIED =
  'this override has no effect if a pattern in the configuration file denies the key ' +
  '(the hash of the key does not reveal that)';

/**
 * Checks that a new override would not try to lift a denial in the configuration file.
 * @param text the key as the operator has written it, which may be a credential
 * @returns a warning if a hash leaves that open
 * @throws ProblemError 400 if the file denies the key
 */
export function checkNotDenied(
  limit: string,
  text: string,
  { deny }: OverrideRecord,
  { keys }: AdminDeps,
): string[] {
  // An override that denies the key lifts nothing.
  if (deny) return [];

  const isDenied = keys().lookUp(limit, text, [])?.isDeniedByFile;
  if (isDenied !== 'certainly') return isDenied === 'possibly' ? [MAY_BE_DENIED] : [];

  throw invalid(
    'an override in the configuration file denies this key, and the admin API cannot lift that',
    'change or remove it in the overrides setting of the limit',
  );
}

/**
 * Returns the warnings about a new override. They do not contain its key.
 * @param before the record that the override has replaced
 */
export function overrideWarnings(
  { limit: name, key }: OverrideId,
  before: OverrideRecord | undefined,
  after: OverrideRecord,
  deps: AdminDeps,
): string[] {
  const config = deps.config();
  const limit = config.limits.get(name);
  const lookup = deps.keys().lookUp(name, key, customersOf(config) ?? []);
  // A reload may just have removed the limit.
  if (limit === undefined || lookup === undefined) return [];

  const teamOfOwner = ownerLookup(limit.key, deps.records)(key)?.team;
  const overridden = { limit, key, teamOfOwner, senderPlans: lookup.senderPlans };
  const granted = { unlimited: after.unlimited === true, rates: ratesOfRecord(after, limit) };

  // The new rates are compared with the lasting ones. An earlier temporary override is ignored,
  // because the operator may be correcting it.
  const isPermanent = before !== undefined && before.expires === undefined;
  const lasting = isPermanent
    ? [{ ...before, rates: ratesOfRecord(before, limit) }]
    : lookup.withoutRecord.map(({ numbers }) => numbers);
  const lastingRates = lasting.flatMap((numbers) => ratesOfPlan(numbers, limit));

  return [
    ...droppedWindows(lastingRates, granted.rates),
    ...limitsBeside(limit, config).flatMap((other) => lowerRate(other, overridden, granted, deps)),
  ];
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
  deps: AdminDeps,
): string[] {
  const key = keyIn(other, overridden);
  if (key === undefined && !ignoresCustomers(other)) return [];

  const lookup = deps.keys().lookUp(other.name, key ?? ANY_ADDRESS, [], overridden.senderPlans);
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
