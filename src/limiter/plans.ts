import type { Policy } from '../algorithms/algorithm.ts';
import { ALGORITHMS, algorithmOf } from '../algorithms/registry.ts';
import type { KeySource, LimitConfig } from '../config/config.ts';
import { datedRate } from '../config/config.ts';
import type { PlanShape } from '../config/schema.ts';
import type { Period } from '../core/calendar.ts';
import { periodAt } from '../core/calendar.ts';
import type { Clock } from '../core/clock.ts';
import { CidrSet } from '../core/ip-address.ts';
import type { Logger } from '../core/logger.ts';
import { compileGlob } from '../core/patterns.ts';
import { isReplicated } from '../core/sharings.ts';
import type { CalendarUnit } from '../core/types.ts';
import { parseRate } from '../core/units.ts';
import type { Caller } from '../customers/callers.ts';
import { customerWith } from '../customers/callers.ts';
import type { Customer, OverrideId, OverrideRecord } from '../customers/records/record.ts';
import type { Records } from '../customers/records/records.ts';
import type { KeyReader } from '../request/key.ts';
import { hasHash, hashLong } from '../request/key-hash.ts';
import { readerOf } from '../request/key-sources.ts';
import { escapeValue } from '../request/key-text.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import { preflightPolicy } from './preflight.ts';
import type { PolicyItem } from './rate-limit-headers.ts';
import { policyItem } from './rate-limit-headers.ts';

/**
 * Finds the plan of a key. The most specific one applies: its record, an override, the plan of the
 * customer, the limit.
 */
export class Plans {
  /** Without a plan or an override. */
  readonly own: PlanAt;
  readonly #config: LimitConfig;
  /** Its members have the same months. */
  readonly #isTeam: boolean;
  readonly #key: KeyReader;
  readonly #deps: PlanDeps;
  readonly #overrides: OverrideLookup<PlanAt | undefined>;
  readonly #named: ReadonlyMap<string, PlanAt>;
  readonly #all: readonly PlanAt[];
  /** Policies are compared by identity. */
  readonly #recorded = new WeakMap<OverrideRecord, PlanAt>();

  constructor(config: LimitConfig, key: KeyReader, deps: PlanDeps) {
    const planAt = (numbers: Numbers | undefined, name?: string): PlanAt =>
      plansOf(config, numbers, name, deps.clock);
    const overrides = config.overrides.map((override) => ({
      pattern: key.normalize(override.key),
      value: planAt(override, override.key),
    }));
    this.#config = config;
    this.#isTeam = config.key.flat().some(({ kind }) => kind === 'customer');
    this.#key = key;
    this.#deps = deps;
    this.own = planAt(undefined);
    this.#named = new Map(
      [...config.plans].map(([name, numbers]) => [name, planAt(numbers, `plan ${name}`)]),
    );
    this.#overrides = overrideLookup<PlanAt | undefined>(overrides, undefined, key);
    this.#all = [this.own, ...this.#named.values(), ...overrides.map(({ value }) => value)];
  }

  /** Returns the plan for a request with this key. */
  ofRequest(key: string, request: LimitedRequest, caller: Caller): Plan {
    const { customer } = caller;
    let plan = this.#recordOf(key) ?? this.#overrides(key, request.clientIp);
    if (plan === undefined && this.#named.size > 0) {
      plan = this.#planNamed(customer?.plan ?? nameIn(request, caller, this.#config.plan));
    }
    return this.#current(plan ?? this.own, customer);
  }

  /** Returns the plan if only the key is known, as for an application or an operator. */
  ofKey(key: string): Plan {
    const { records } = this.#deps;
    const customer = records && customerWith(key, this.#config, records);
    let plan = this.#recordOf(key) ?? this.#overrides(key);
    if (plan === undefined && this.#named.size > 0) plan = this.#planNamed(customer?.plan);
    return this.#current(plan ?? this.own, customer);
  }

  #current(planAt: PlanAt, customer: Customer | undefined): Plan {
    return planAt(this.#isTeam ? undefined : customer?.firstDay);
  }

  /** One rate for each counter that the key may have. */
  ratesOf(key: string): readonly PlannedRate[] {
    const plans = [this.#recordOf(key), ...this.#all].map((planAt) => planAt?.());
    const rates = plans.flatMap((plan) => [
      ...(plan?.rates ?? []),
      ...(plan?.preflightRates ?? []),
    ]);
    return [...new Map(rates.map((rate) => [rate.counterPrefix, rate])).values()];
  }

  /** The ID of the record that overrides the numbers of a key. */
  recordId(key: string): OverrideId {
    return { kind: 'override', limit: this.#config.name, key: this.#key.idOf(key) };
  }

  #planNamed(name: string | undefined): PlanAt {
    const { logger, plans } = this.#deps;
    if (name !== undefined && !plans.has(name) && plans.size < MAX_PLANS) {
      plans.add(name);
      logger.warn({ plan: name }, 'no limit has this plan: the numbers without a plan apply');
    }
    return this.#named.get(name ?? '') ?? this.own;
  }

  /** The override that an operator has made at run time. */
  #recordOf(key: string): PlanAt | undefined {
    const { records, clock } = this.#deps;
    const hasRecords = records?.hasOverrides(this.#config.name) === true;
    const record = hasRecords
      ? records.overrideOf(this.#config.name, this.#key.idOf(key))
      : undefined;
    const known = record && this.#recorded.get(record);
    if (record === undefined || known !== undefined) return known;
    const rates = [record.rate ?? []].flat().flatMap((text) => parseRate(text) ?? []);
    const dated =
      rates.length === 0 ? undefined : rates.map((rate) => datedRate(rate, this.#config));
    const plan = plansOf(this.#config, { ...record, rates: dated }, 'record', clock);
    this.#recorded.set(record, plan);
    return plan;
  }
}

type Numbers = Partial<PlanShape>;

export interface PlanDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly records?: Records | undefined;
  /** The plans of all limits, and unknown ones that are already in the log. */
  readonly plans: Set<string>;
}

/** Unknown plans are only logged up to this number of names. */
const MAX_PLANS = 1_000;

/**
 * The name of the caller's plan. Clients must not choose it, so a header only counts if a trusted
 * proxy sends it.
 */
function nameIn(
  request: LimitedRequest,
  caller: Caller,
  sources: readonly KeySource[] = [],
): string | undefined {
  const trusted = sources.filter(({ kind }) => kind !== 'header' || request.isPeerTrusted);
  return trusted.map((source) => readerOf(source, 0)(request, caller)).find(Boolean);
}

/**
 * The period in which the usage of a limit is counted: the longest one; undefined if no rate
 * follows a calendar.
 */
export function usageUnitOf({ rates, plans }: LimitConfig): CalendarUnit | undefined {
  const units = [...plans.values()].flatMap((plan) => plan.rates ?? []).concat(rates);
  return units
    .sort((a, b) => b.windowMs - a.windowMs)
    .find(({ calendar }) => calendar !== undefined)?.calendar;
}

/** The name of the usage of a limit in one period. */
export function totalName(limit: string, { start, end }: Period): string {
  return `${hashLong(escapeValue(limit))}:${start / 1_000}-${end / 1_000}`;
}

/** Returns the plan at this time for a customer whose months begin on `firstDay`. */
type PlanAt = (firstDay?: number) => Plan;

function plansOf(
  config: LimitConfig,
  numbers: Numbers | undefined,
  name: string | undefined,
  clock: Clock,
): PlanAt {
  const units = (numbers?.rates ?? config.rates).flatMap((rate) => rate.calendar ?? []);
  const usage = usageUnitOf(config) ?? units[0];
  if (usage === undefined) {
    const plan = planOf(config, numbers, name, []);
    return () => plan;
  }
  const { calendar = { timeZone: 'UTC', firstDay: 1 } } = config;
  /** By the first day. */
  const known: (Period & { readonly plan: Plan })[] = [];
  return (firstDay = calendar.firstDay) => {
    const now = clock.now();
    const last = known[firstDay];
    if (last !== undefined && now >= last.start && now < last.end) return last.plan;
    const periods = [usage, ...units].map((unit) => periodAt(now, unit, { ...calendar, firstDay }));
    const plan = planOf(config, numbers, name, periods);
    const start = Math.max(...periods.map((period) => period.start));
    known[firstDay] = { start, end: Math.min(...periods.map((period) => period.end)), plan };
    return plan;
  };
}

/**
 * The rates that apply to a key: those of the limit, of an override, or of the plan of a customer.
 */
export interface Plan {
  /** The pattern of an override, `plan pro` or `record`; undefined: the rates of the limit. */
  readonly name: string | undefined;
  /** Denies the key, regardless of its usage; undefined: `rates` decide. */
  readonly block: 'blocked-key' | 'unverified-token' | undefined;
  /** Not empty. undefined: the key is unlimited or blocked. */
  readonly rates: readonly PlannedRate[] | undefined;
  /** The rates for CORS preflights, which have separate counters. */
  readonly preflightRates: readonly PlannedRate[] | undefined;
  /** All policies of the plan, in the format of RateLimit-Policy. */
  readonly policyField: string;
  /**
   * Where usage is counted for invoices, see {@link totalName}; undefined: the limit has no
   * calendar.
   */
  readonly total: string | undefined;
}

/** One rate of a plan. Each key has one counter for it. */
export interface PlannedRate {
  readonly policy: Policy;
  /** Maximum units that a key can use at once. */
  readonly capacity: number;
  /** The name of a counter consists of this prefix and the ID of the key. */
  readonly counterPrefix: string;
  readonly item: PolicyItem;
  /** `100/1m sliding-window, 36 buckets` */
  readonly description: string;
}

/** @param periods that of the usage, and one for each rate with a calendar */
function planOf(
  config: LimitConfig,
  numbers: Numbers | undefined,
  name: string | undefined,
  [usage, ...periods]: readonly Period[],
): Plan {
  const total = usage && totalName(config.name, usage);
  const block = numbers?.deny === true ? 'blocked-key' : undefined;
  if (block !== undefined || numbers?.unlimited === true) {
    return { name, block, rates: undefined, preflightRates: undefined, policyField: '', total };
  }
  const all = numbers?.rates ?? config.rates;
  const rolling = ALGORITHMS[config.algorithm].policies({
    ...config,
    rates: all.filter(({ calendar }) => calendar === undefined),
    // The burst of the limit applies only to the rates of the limit.
    burst: numbers?.burst ?? (numbers?.rates === undefined ? config.burst : undefined),
    max: numbers?.max ?? config.max,
  });
  const dated = all
    .filter(({ calendar }) => calendar !== undefined)
    .map(({ count }, i): Policy => {
      const { start, end } = periods[i] ?? { start: 0, end: 0 };
      return { algorithm: 'calendar-window', limit: count, windowMs: end - start, end };
    });
  const policies = [...rolling, ...dated];
  const rates = policies.map((policy) =>
    plannedRate(config, policy, policyItem(config.name, policy, policies.length > 1), false),
  );
  const preflightRates = rates.map(({ policy, item }) =>
    plannedRate(config, preflightPolicy(policy), item, true),
  );
  const policyField = rates.map(({ item }) => item.policy).join(', ');
  return { name, block, rates, preflightRates, policyField, total };
}

function plannedRate(
  { name, sharing }: LimitConfig,
  policy: Policy,
  item: PolicyItem,
  preflight: boolean,
): PlannedRate {
  const algorithm = algorithmOf(policy);
  // Printable ASCII without spaces, and without `:`, which is the separator.
  const limit = hashLong(escapeValue(name).replaceAll(':', '%3A'));
  return {
    policy,
    capacity: algorithm.capacity(policy),
    counterPrefix: `${limit}:${preflight ? 'preflight.' : ''}${algorithm.stateId(policy)}:`,
    item,
    description: `${preflight ? 'CORS preflights: ' : ''}${algorithm.describe(policy, isReplicated(sharing))}`,
  };
}

/** Finds the value of the first override whose pattern matches a key, or the default. */
export type OverrideLookup<T> = (
  key: string,
  /**
   * The complete client address. A key contains only a prefix of an IPv6 address. undefined: only
   * the key is known.
   */
  ip?: string,
) => T;

type Matcher = (key: string, ip: string | undefined) => boolean;

/**
 * With at least this number of patterns, results are cached, because a lookup is cheaper than a
 * search.
 */
const CACHE_FROM_PATTERNS = 8;
const CACHE_SIZE = 4_096;
/** Longer keys are not cached. This limits the cache to about 1 MB per limit. */
const MAX_CACHED_KEY = 128;

/**
 * @param rules patterns in the order of the configuration, normalized like keys
 * @param otherwise the value if no pattern matches
 * @param reader the reader of the keys
 */
export function overrideLookup<T>(
  rules: readonly { readonly pattern: string; readonly value: T }[],
  otherwise: T,
  reader: KeyReader,
): OverrideLookup<T> {
  if (rules.length === 0) return () => otherwise;
  const exact = new Map<string, { readonly order: number; readonly value: T }>();
  const patterns: { readonly order: number; readonly matches: Matcher; readonly value: T }[] = [];
  let hasBlocks = false;
  rules.forEach(({ pattern, value }, order) => {
    const matchesBlock = blockMatcher(pattern, reader.addressTags);
    if (matchesBlock !== undefined) hasBlocks = true;
    const matches = matchesBlock ?? globMatcher(pattern, reader);
    if (matches !== undefined) {
      patterns.push({ order, matches, value });
      return;
    }
    // Operators may know only the ID of a key, because logs and lists of busiest keys do not show
    // more.
    for (const text of new Set([pattern, reader.idOf(pattern)]))
      if (!exact.has(text)) exact.set(text, { order, value });
  });
  const hasHashes = rules.some(({ pattern }) => hasHash(pattern));
  const search: OverrideLookup<T> = (key, ip) => {
    const hit = exact.get(hasHashes ? reader.idOf(key) : key);
    for (const pattern of patterns) {
      if (hit !== undefined && hit.order < pattern.order) break;
      if (pattern.matches(key, ip)) return pattern.value;
    }
    return hit === undefined ? otherwise : hit.value;
  };
  return patterns.length < CACHE_FROM_PATTERNS ? search : cached(search, hasBlocks);
}

/**
 * Matches a pattern with `*`; undefined for others. Hashes credentials in keys if the pattern
 * contains a hash.
 */
function globMatcher(pattern: string, reader: KeyReader): Matcher | undefined {
  if (!pattern.includes('*')) return undefined;
  const matches = compileGlob(pattern);
  return hasHash(pattern) ? (key) => matches(reader.hashCredentials(key)) : matches;
}

/**
 * Matches a pattern that contains an address or address block, such as `10.0.0.0/8` or
 * `ip=2001:db8::1,orders`; undefined for others. Compares the complete client address, because a
 * key contains only a prefix of an IPv6 address.
 */
function blockMatcher(
  pattern: string,
  addressTags: readonly (string | undefined)[],
): Matcher | undefined {
  const parts = addressTags.length === 1 ? [pattern] : pattern.split(',');
  let hasBlock = false;
  const matchers = parts.map((part, i): Matcher => {
    const tag = addressTags[i];
    const address = tag !== undefined && part.startsWith(tag) ? part.slice(tag.length) : '';
    if (tag === undefined || !/[/:]/.test(address) || address.includes('*'))
      return compileGlob(part);
    hasBlock = true;
    const block = new CidrSet([address]);
    return (text, ip) =>
      text.startsWith(tag) && block.contains(ip ?? text.slice(tag.length).replace(/\/.*/, ''));
  });
  if (!hasBlock) return undefined;
  if (matchers.length === 1) return matchers[0];
  return (key, ip) => {
    const texts = key.split(',');
    return matchers.every((matches, i) => matches(texts[i] ?? '', ip));
  };
}

function cached<T>(search: OverrideLookup<T>, byAddress: boolean): OverrideLookup<T> {
  const results = new Map<string, { readonly value: T }>();
  return (key, ip) => {
    const text = !byAddress || ip === undefined ? key : `${ip} ${key}`;
    if (text.length > MAX_CACHED_KEY) return search(key, ip);
    const hit = results.get(text);
    if (hit !== undefined) return hit.value;
    const value = search(key, ip);
    // Clear everything, because finding the oldest entry of a Map gets slower with each deletion.
    if (results.size >= CACHE_SIZE) results.clear();
    results.set(text, { value });
    return value;
  };
}
