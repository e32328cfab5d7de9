/**
 * Turns the numbers of a limit, an override or a customer's plan into the rates that are checked.
 *
 * Plans are created once, and not per request: strategies compare policies by identity to know
 * whether a lease or a denial still holds. An upgrade of a customer therefore applies at once.
 */
import assert from 'node:assert/strict';
import type { Policy } from '../../algorithms/policy.ts';
import { ALGORITHMS, algorithmOf } from '../../algorithms/registry.ts';
import type { Period } from '../../base/calendar.ts';
import { contains, DEFAULT_CALENDAR, dateAt, periodAt } from '../../base/calendar.ts';
import type { Clock } from '../../base/clock.ts';
import type { Priority } from '../../base/vocabulary/limit-options.ts';
import type { UsageTerms } from '../../base/vocabulary/usage.ts';
import type { LimitConfig } from '../../config/config.ts';
import { countsMoney } from '../../config/config.ts';
import type { PlanShape } from '../../config/schema/shapes.ts';
import { hashLong } from '../../request/keys/key-hash.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import { PREFLIGHT_SHARE_FACTOR, preflightPolicy } from '../demands/preflight.ts';
import { totalName, usageUnitOf } from '../plans/usage-periods.ts';
import type { PolicyItem } from '../responses/rate-limit-headers.ts';
import { asMoneyItem, policyItem } from '../responses/rate-limit-headers.ts';

/** Where the numbers of a plan come from. A `record` is an override that was made at run time. */
export type PlanOrigin =
  | { readonly kind: 'limit' }
  | { readonly kind: 'plan'; readonly name: string }
  | { readonly kind: 'override'; readonly pattern: string }
  | { readonly kind: 'record' };

/** The rates that apply to a key: those of the limit, of an override, or of a customer's plan. */
export interface Plan {
  readonly origin: PlanOrigin;
  /** The numbers that replace those of the limit, as they are configured. */
  readonly numbers: PlanNumbers;
  /** If it is set, the key is denied for this reason, regardless of its usage. */
  readonly block: 'blocked-key' | undefined;
  /** At least one rate, or `undefined` if the key is unlimited or blocked. */
  readonly rates: readonly PlannedRate[] | undefined;
  /** The rates for CORS preflights, which have separate counters. */
  readonly preflightRates: readonly PlannedRate[] | undefined;
  /** The rates for the preflights of one address, if clients share the key. */
  readonly preflightShares: readonly PlannedRate[];
  /** All policies of the plan, in the format of RateLimit-Policy. */
  readonly policyField: string;
  /** The name under which usage is counted for invoices. Only limits with a calendar have it. */
  readonly total: string | undefined;
  /** What the usage of today is broken down by. Only limits with a monthly rate have it. */
  readonly terms: UsageTerms | undefined;
  /** The priority of the customer's requests, on routes that set none. */
  readonly priority: Priority | undefined;
}

/** One rate of a plan. Each key has one counter for it. */
export interface PlannedRate {
  readonly policy: Policy;
  /** The most units that a key can use at once. */
  readonly capacity: number;
  /** The name of a counter consists of this prefix and the ID of the key. */
  readonly counterPrefix: string;
  readonly item: PolicyItem;
  /** A text for operators, such as `100/1m sliding-window`. */
  readonly description: string;
  /** The description without the name of the algorithm, such as `100/1m`, for the access log. */
  readonly shortDescription: string;
}

/** The numbers that replace those of the limit. */
export type PlanNumbers = Partial<PlanShape>;

/** Returns the plan of a customer whose months begin on `firstDay`, by default at this time. */
export type PlanAt = (firstDay?: number, now?: number) => Plan;

/** A plan with a calendar. No period ends within a day. */
interface DatedPlan {
  readonly plan: Plan;
  readonly day: Period;
  /** The time in which none of the calendar periods ends, so that the rates stay the same. */
  readonly ofRates: Period;
}

/** What a rate counts, with the texts that tell its counters and its description from others. */
const COUNTED = {
  requests: { prefix: '', label: '' },
  // A budget has its own counters, so that a limit that has counted tokens starts at $0.
  money: { prefix: 'usd.', label: '' },
  preflights: { prefix: 'preflight.', label: 'CORS preflights: ' },
  share: { prefix: 'share.', label: 'CORS preflights of one address: ' },
  ban: { prefix: 'ban.', label: 'ban: ' },
  shadowBan: { prefix: 'ban.shadow.', label: 'ban: ' },
  banResets: { prefix: 'ban-resets.', label: 'resets: ' },
} as const;

/** Prepares a plan. If it follows a calendar, it gets new rates whenever a period has ended. */
export function compilePlan(
  config: LimitConfig,
  numbers: PlanNumbers,
  origin: PlanOrigin,
  clock: Clock,
): PlanAt {
  const units = (numbers.rates ?? config.rates).flatMap((rate) => rate.calendar ?? []);
  const usageUnit = usageUnitOf(config) ?? units[0];
  if (usageUnit === undefined) {
    const plan = planOf(config, numbers, origin, []);
    return () => plan;
  }

  const { calendar = DEFAULT_CALENDAR } = config;
  const byFirstDay: DatedPlan[] = [];
  return (firstDay = calendar.firstDay, now = clock.now()) => {
    const last = byFirstDay[firstDay];
    if (last !== undefined && contains(last.day, now)) return last.plan;

    const ownCalendar = { ...calendar, firstDay };
    const periods = [usageUnit, ...units].map((unit) => periodAt(now, unit, ownCalendar));
    const start = Math.max(...periods.map((period) => period.start));
    const end = Math.min(...periods.map((period) => period.end));
    const keepsRates = last !== undefined && contains(last.ofRates, now);
    let plan = keepsRates ? last.plan : planOf(config, numbers, origin, periods);
    if (usageUnit === 'mo') {
      plan = { ...plan, terms: termsOf(config, plan, dateAt(now, calendar.timeZone)) };
    }
    byFirstDay[firstDay] = { plan, day: periodAt(now, 'd', calendar), ofRates: { start, end } };
    return plan;
  };
}

function termsOf(config: LimitConfig, { origin, numbers, rates }: Plan, day: string): UsageTerms {
  const monthly = rates && (numbers.rates ?? config.rates).find((rate) => rate.calendar === 'mo');
  const quota = config.mode === 'shadow' ? undefined : monthly?.count;
  return { limit: config.name, day, plan: billedName(origin), quota };
}

function billedName(origin: PlanOrigin): string {
  if (origin.kind === 'plan') return origin.name;
  return origin.kind === 'limit' ? '(default)' : '(override)';
}

/** Creates a plan for the period of its usage, and one period for each rate with a calendar. */
function planOf(
  config: LimitConfig,
  numbers: PlanNumbers,
  origin: PlanOrigin,
  [usagePeriod, ...ratePeriods]: readonly Period[],
): Plan {
  const total = usagePeriod && totalName(config, usagePeriod);
  const { priority } = numbers;
  const block = numbers.deny === true ? 'blocked-key' : undefined;
  if (block !== undefined || numbers.unlimited === true) {
    return {
      origin,
      numbers,
      block,
      rates: undefined,
      preflightRates: undefined,
      preflightShares: [],
      policyField: '',
      total,
      terms: undefined,
      priority,
    };
  }

  const policies = policiesOf(config, numbers, ratePeriods);
  const rates = policies.map((policy) => {
    const item = policyItem(config.name, policy, policies.length > 1);
    if (countsMoney(config)) return plannedRate(config, policy, asMoneyItem(item), 'money');
    return plannedRate(config, policy, item, 'requests');
  });
  const preflightRates = rates.map(({ policy, item }) =>
    plannedRate(config, preflightPolicy(policy), item, 'preflights'),
  );
  const preflightShares = rates.map(({ policy, item }) =>
    plannedRate(config, preflightPolicy(policy, PREFLIGHT_SHARE_FACTOR), item, 'share'),
  );
  const policyField = rates.map(({ item }) => item.policy).join(', ');
  return {
    origin,
    numbers,
    block,
    rates,
    preflightRates,
    preflightShares,
    policyField,
    total,
    terms: undefined,
    priority,
  };
}

function policiesOf(
  config: LimitConfig,
  numbers: PlanNumbers,
  periods: readonly Period[],
): Policy[] {
  const rates = numbers.rates ?? config.rates;
  // The burst of the limit applies only to the rates of the limit.
  const defaultBurst = numbers.rates === undefined ? config.burst : undefined;
  const rolling = ALGORITHMS[config.algorithm].policies({
    ...config,
    rates: rates.filter(({ calendar }) => calendar === undefined),
    burst: numbers.burst ?? defaultBurst,
    max: numbers.max ?? config.max,
  });

  const calendarRates = rates.filter(({ calendar }) => calendar !== undefined);
  const dated = calendarRates.map(({ count }, i): Policy => {
    const period = periods[i];
    assert(period !== undefined, 'each rate with a calendar has a period');
    const { start, end } = period;
    return { algorithm: 'calendar-window', limit: count, windowMs: end - start, end };
  });
  return [...rolling, ...dated];
}

/** Prepares a rate that belongs to no plan of the limit, and that clients never see. */
export function internalRate(
  config: LimitConfig,
  policy: Policy,
  counted: keyof typeof COUNTED,
): PlannedRate {
  return plannedRate(config, policy, policyItem(config.name, policy, false), counted);
}

function plannedRate(
  { name }: LimitConfig,
  policy: Policy,
  item: PolicyItem,
  counted: keyof typeof COUNTED,
): PlannedRate {
  const { prefix, label } = COUNTED[counted];
  const algorithm = algorithmOf(policy);
  // Names of counters are printable ASCII without spaces, and `:` separates their parts.
  const limit = hashLong(escapeValue(name).replaceAll(':', '%3A'));
  const parts = algorithm.describe(policy, counted === 'money');
  const algorithmName = parts.algorithm === undefined ? '' : ` ${parts.algorithm}`;
  const detail = parts.detail === undefined ? '' : `, ${parts.detail}`;
  return {
    policy,
    capacity: algorithm.capacity(policy),
    counterPrefix: `${limit}:${prefix}${algorithm.stateId(policy)}:`,
    item,
    // The rate must come first, because the dashboard reads it up to the first space.
    description: label + parts.amount + algorithmName + detail,
    shortDescription: label + parts.amount + detail,
  };
}
