/**
 * Warns of plans and overrides that do not fit the other limits of their routes. A route can have
 * thousands of limits, so these checks summarize each route, instead of comparing all pairs.
 */
import type { Rate } from '../../base/vocabulary/rates.ts';
import { formatRate } from '../../base/vocabulary/rates.ts';
import { commonPlanOf, planOf } from '../config.ts';
import { formatPart } from '../keys/key-sources.ts';
import type { Exception } from '../limits/lower-limits.ts';
import { allowsLess, countsOnlyFailures, ignoresCustomers } from '../limits/lower-limits.ts';
import type { LimitShape, RouteShape } from '../schema/shapes.ts';
import { hasCondition } from './check-conditions.ts';
import type { ValidationContext } from './validation-context.ts';
import { warner } from './validation-context.ts';

/** The limits of a route that count all requests of a client together, without exceptions. */
interface Ceilings {
  readonly limits: readonly LimitShape[];
  readonly lowestRates: readonly Rate[];
}

/**
 * Warns of overrides and plans without effect, because another limit of a route allows the same
 * client less. A limit with overrides or plans of its own probably covers these clients, too.
 */
export function checkLowerLimits(context: ValidationContext): void {
  const all = [...context.file.limits.values()];
  const keys = new Map(all.map((limit) => [limit, JSON.stringify(limit.key.map(formatPart))]));
  const uniform = new Set(all.filter(treatsAllAlike));
  const ceilingsByRoute = new RouteSummaries<Ceilings>(context);

  for (const [limit, key] of keys) {
    const exceptions = exceptionsByPath(limit);
    if (exceptions.size === 0 || limit.mode === 'shadow') continue;

    const ceilings = ceilingsByRoute.of(limit, key, (others) => {
      const limits = others.filter(
        (other) => uniform.has(other) && (keys.get(other) === key || ignoresCustomers(other)),
      );
      return { limits, lowestRates: lowestOf(limits.flatMap(({ rates = [] }) => rates)) };
    });
    const isTooLow = (rate: Rate) => exceptions.values().some((each) => allowsLess(rate, each));
    if (!lowestOf(ceilings.flatMap(({ lowestRates }) => lowestRates)).some(isTooLow)) continue;

    for (const other of new Set(ceilings.flatMap(({ limits }) => limits))) {
      if (context.warnings.isFull) return;
      warnIfLower(other, exceptions, context);
    }
  }
}

/** Lists the overrides and the plans of a limit, by the path of their setting. */
function exceptionsByPath(limit: LimitShape): ReadonlyMap<string, Exception> {
  const path = `limits/${limit.name}`;
  const exceptions = new Map<string, Exception>();
  for (const [i, override] of limit.overrides.entries()) {
    exceptions.set(`${path}/overrides/${i}`, override);
  }
  for (const [name, plan] of limit.plans) exceptions.set(`${path}/plans/${name}`, plan);
  return exceptions;
}

/** Whether a limit enforces the same rates on all requests of its routes. */
function treatsAllAlike(limit: LimitShape): boolean {
  if (limit.mode === 'shadow' || limit.overrides.length > 0 || limit.plans.size > 0) return false;
  return !isConditional(limit) && !countsOnlyFailures(limit);
}

function isConditional({ match, except }: LimitShape): boolean {
  return hasCondition(match) || hasCondition(except);
}

/** Returns the lowest rate for each window, separately for money and for other units. */
function lowestOf(rates: readonly Rate[]): Rate[] {
  const groups = Map.groupBy(rates, ({ windowMs, isMoney }) => `${windowMs} ${isMoney}`);
  return Array.from(groups.values(), (group) =>
    group.reduce((lowest, rate) => (rate.count < lowest.count ? rate : lowest)),
  );
}

function warnIfLower(
  other: LimitShape,
  exceptions: ReadonlyMap<string, Exception>,
  context: ValidationContext,
): void {
  for (const [path, exception] of exceptions) {
    const lower = other.rates?.find((rate) => allowsLess(rate, exception));
    if (lower === undefined) continue;

    const message = `limit "${other.name}" allows these clients only ${formatRate(lower)}`;
    warner(context, 'lower-limit').atKey(path, message, 'raise that limit, or add plans to it');
  }
}

/**
 * Warns if a limit has plans, but lacks a plan of another limit on one of its routes. Customers
 * with that plan silently get the default quota of the limit that lacks it.
 */
export function checkMissingPlans(context: ValidationContext): void {
  const { file, warnings } = context;
  const commonPlan = commonPlanOf(file);
  const sourceOf = (limit: LimitShape): string => formatPart(planOf(limit, commonPlan) ?? []);
  const quotaPlans = new Map(file.limits.values().map((limit) => [limit, quotaPlansOf(limit)]));
  const plansByRoute = new RouteSummaries<readonly string[]>(context);

  for (const [limit, plans] of quotaPlans) {
    if (warnings.isFull) return;
    if (plans.length === 0) continue;

    const source = sourceOf(limit);
    const hasConditions = isConditional(limit);
    // Two limits with conditions may never share a request.
    const seesSamePlans = (other: LimitShape): boolean =>
      sourceOf(other) === source && !(hasConditions && isConditional(other));
    const expected = plansByRoute.of(limit, `${hasConditions} ${source}`, (others) => {
      const names = others.filter(seesSamePlans).flatMap((other) => quotaPlans.get(other) ?? []);
      return [...new Set(names)];
    });

    for (const plan of new Set(expected.flat())) {
      if (limit.plans.has(plan)) continue;

      const message = `plan "${plan}" is missing, but another limit of the same route has it`;
      const hint = `add the plan; write ${plan}: {} if it should use the defaults of this limit`;
      warner(context, 'missing-plan').atKey(`limits/${limit.name}/plans`, message, hint);
    }
  }
}

/**
 * Lists the names of the plans that change an enforced quota. A plan that only denies or sets a
 * priority is complete in one limit.
 */
function quotaPlansOf({ mode, plans }: LimitShape): string[] {
  if (mode === 'shadow') return [];

  return [...plans]
    .filter(
      ([, { unlimited, rates, burst, max }]) => unlimited || (rates ?? burst ?? max) !== undefined,
    )
    .map(([name]) => name);
}

/** Summarizes the limits of each route once for all limits that ask the same question. */
class RouteSummaries<Summary> {
  readonly #context: ValidationContext;
  readonly #byQuestion = new Map<string, Map<RouteShape, Summary>>();

  constructor(context: ValidationContext) {
    this.#context = context;
  }

  /**
   * Returns a summary for each route that has a limit.
   *
   * @param question names all properties of `limit` on which the result of `summarize` depends
   */
  of(
    limit: LimitShape,
    question: string,
    summarize: (limitsOfRoute: readonly LimitShape[]) => Summary,
  ): Summary[] {
    const { file, routeIndex } = this.#context;
    const known = this.#byQuestion.get(question) ?? new Map<RouteShape, Summary>();
    this.#byQuestion.set(question, known);

    return routeIndex.applying(limit.name).map((route) => {
      const summary =
        known.get(route) ??
        summarize(route.limits.flatMap(({ name }) => file.limits.get(name) ?? []));
      known.set(route, summary);
      return summary;
    });
  }
}
