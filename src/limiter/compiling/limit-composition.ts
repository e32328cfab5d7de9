/**
 * Describes which limits apply to a request, and derives one such description from others:
 *
 * - The router adds the limits of a second route if an upstream could read a path in two ways,
 *   or if a header names another method, host or path.
 * - A denial by a limit with `otherwise` replaces that limit with those of its alternative route.
 * - A replay leaves out the limits that need something that its log lacks.
 *
 * A composition never changes, and decides nothing. `LimitSet.recompose` turns it into limits that
 * decide on requests.
 */

import { isDeepStrictEqual } from 'node:util';
import type { Priority } from '../../base/vocabulary/limit-options.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import type { Otherwise } from '../deciding/otherwise.ts';
import { findEqual } from '../deciding/otherwise.ts';
import type { Limit } from './limit.ts';

const NO_OTHERWISE: ReadonlyMap<string, Otherwise> = new Map();

/** The limits of a route, and the settings of the route that affect them. */
export class LimitComposition {
  /** The limits that decide, in the order in which they are reported. */
  readonly limits: readonly Limit[];
  /** Whether callers without the record of a customer get a 401. */
  readonly requiresCustomer: boolean;
  /** Whether `requestHeaders` sends fields of the customer to the upstream. */
  readonly namesCustomer: boolean;
  /** The priority that the route sets. It takes precedence over the priorities of plans. */
  readonly priority: Priority | undefined;
  /** The `otherwise` of each limit that has one, by the name of the limit. */
  readonly otherwise: ReadonlyMap<string, Otherwise>;
  /** The limits whose remaining quota the route shows to callers. */
  readonly usageLimits: readonly Limit[];
  /**
   * The limits that have decided before a request came to this alternative route. The upstream must
   * get the same credentials that these limits have read. Other routes have no earlier limits.
   */
  readonly earlierLimits: readonly Limit[];

  constructor(limits: readonly Limit[], settings: RouteSettings = {}) {
    this.limits = limits;
    this.requiresCustomer = settings.requiresCustomer ?? false;
    this.namesCustomer = settings.namesCustomer ?? false;
    this.priority = settings.priority;
    this.otherwise = settings.otherwise ?? NO_OTHERWISE;
    this.usageLimits = settings.usageLimits ?? [];
    this.earlierLimits = settings.earlierLimits ?? [];
  }

  /**
   * Adds the limits of another route, each limit once. The result requires a known customer if
   * either route does.
   *
   * @param skipsMissing whether the added limits skip a request that lacks their key
   */
  and(other: LimitComposition, skipsMissing: boolean): LimitComposition {
    const added = other.limits
      .filter(({ name }) => !this.#has(name))
      .map((limit) =>
        skipsMissing ? { ...limit, requiresKey: false, fallsBackToAddress: false } : limit,
      );
    return new LimitComposition([...this.limits, ...added], {
      requiresCustomer: this.requiresCustomer || other.requiresCustomer,
      namesCustomer: this.namesCustomer,
      priority: this.priority,
      otherwise: this.#otherwiseWith(added, other),
    });
  }

  /**
   * Adds the limits of the route that a header names. A limit of both routes gets the higher of
   * two fixed costs. Returns this composition if the other route adds nothing.
   */
  andAlias(other: LimitComposition): LimitComposition {
    const limits = this.limits.map(
      (own) => other.limits.find((each) => each.name === own.name && costsMore(each, own)) ?? own,
    );
    const addsNothing =
      limits.every((limit, i) => limit === this.limits[i]) &&
      other.limits.every(({ name }) => this.#has(name)) &&
      (this.requiresCustomer || !other.requiresCustomer);
    return addsNothing ? this : new LimitComposition(limits, this).and(other, false);
  }

  /**
   * Whether the other route gives an enforced limit of both routes a cost that {@link andAlias}
   * would drop, although it may be the higher one.
   */
  dropsCostOf(other: LimitComposition): boolean {
    return this.limits.some(
      (own) =>
        !own.shadow &&
        other.limits.some(
          (each) => each.name === own.name && mayCostMore(each, own) && !costsMore(each, own),
        ),
    );
  }

  /**
   * A limit that is added from another route keeps its `otherwise` only if this route has an equal
   * `otherwise`. A different one would apply the prefix and the headers of the other route.
   */
  #otherwiseWith(added: readonly Limit[], other: LimitComposition): ReadonlyMap<string, Otherwise> {
    if (this.otherwise.size === 0) return NO_OTHERWISE;

    const merged = new Map(this.otherwise);
    for (const { name } of added) {
      const route = other.otherwise.get(name)?.route;
      const equal = route && findEqual(route, this.otherwise);
      if (equal !== undefined) merged.set(name, equal);
    }
    return merged;
  }

  /**
   * Whether {@link and} charges a request all that it would pay on either route, to the same
   * counters. That is not so if a limit has `otherwise`, has a different cost on each route, or
   * depends on the name or the path parameters of its route.
   */
  combinesWith(other: LimitComposition): boolean {
    if (this.otherwise.size > 0 || other.otherwise.size > 0) return false;

    const all = [...this.limits, ...other.limits];
    const hasOneCost = ({ name, cost }: Limit): boolean =>
      all.every((limit) => limit.name !== name || isDeepStrictEqual(limit.cost, cost));
    return all.every((limit) => !limit.readsRoute && hasOneCost(limit));
  }

  /** Returns the composition for a route that sends fields of the customer to the upstream. */
  namingCustomer(): LimitComposition {
    return new LimitComposition(this.limits, { ...this, namesCustomer: true });
  }

  /** Leaves out the limits with these names. */
  without(names: readonly string[]): LimitComposition {
    const kept = this.limits.filter(({ name }) => !names.includes(name));
    const { requiresCustomer, namesCustomer, priority, otherwise } = this;
    return new LimitComposition(kept, { requiresCustomer, namesCustomer, priority, otherwise });
  }

  /** Leaves out the limits with `deny`, including those that also ban the client. */
  withoutDeny(): LimitComposition {
    const names = this.limits.filter(({ deny }) => deny !== undefined).map(({ name }) => name);
    return names.length === 0 ? this : this.without(names);
  }

  /**
   * Composes the limits of an alternative route: the limits that `taken` lists replace the limit
   * that has denied the request.
   *
   * A second limit may have an equal `otherwise`. That limit must not deny the request here,
   * because its own denials lead to this very route. If it has `deny`, it is left out. If it has a
   * rate, it stays, so that it still counts the request and refuses blocked or missing keys. Once
   * its quota is used up, the request is rerouted to the same route without that limit.
   *
   * @param denying the name of the limit that has denied the request
   * @param taken the `otherwise` of that limit
   */
  afterDenial(denying: string, taken: Otherwise): LimitComposition {
    const others: Limit[] = [];
    const otherwise = new Map<string, Otherwise>();
    for (const limit of this.limits) {
      const isEqual = this.otherwise.get(limit.name)?.firstEqual === taken.firstEqual;
      const leadsHere = isEqual && !limit.shadow;
      if (limit.name === denying || (leadsHere && limit.deny !== undefined)) continue;

      others.push(limit);
      if (leadsHere) otherwise.set(limit.name, { ...taken, limits: [] });
    }

    // After `and`, the route can already have a limit of its alternative.
    const own = taken.limits.filter(({ name }) => !this.#has(name));
    return new LimitComposition([...others, ...own], {
      requiresCustomer: this.requiresCustomer,
      namesCustomer: taken.route.requestHeaders?.namesCustomer ?? false,
      priority: this.priority,
      otherwise,
      earlierLimits: [...this.earlierLimits, ...this.limits],
    });
  }

  /**
   * Whether the request path matches a pattern that contains `character`, in the `except` or in an
   * override of an enforced limit. The upstream must then get that character unescaped.
   */
  exceptsPathWith(character: string, request: LimitedRequest): boolean {
    return [...this.earlierLimits, ...this.limits].some(
      ({ shadow, condition, plans }) =>
        !shadow &&
        (condition?.exceptsPathWith(character, request) ||
          plans.overridesPathWith(character, request)),
    );
  }

  #has(name: string): boolean {
    return this.limits.some((limit) => limit.name === name);
  }
}

/** Whether a limit charges more than `other`, whatever the request and its response contain. */
function costsMore({ cost }: Limit, other: Limit): boolean {
  const { request, response, llmTokens } = other.cost;
  if (typeof request !== 'number' || response !== undefined || llmTokens !== undefined)
    return false;
  return typeof cost.request === 'number' && cost.request > request && cost.llmTokens === undefined;
}

/** Whether a limit may charge more than `other`. Any cost is taken to cover a single unit. */
function mayCostMore({ cost }: Limit, other: Limit): boolean {
  if (isDeepStrictEqual(cost, other.cost)) return false;

  const { request, response, llmTokens } = cost;
  if (typeof request !== 'number' || response !== undefined || llmTokens !== undefined) return true;
  return request > Math.max(1, typeof other.cost.request === 'number' ? other.cost.request : 0);
}

/** {@link LimitComposition} describes each of these settings. */
interface RouteSettings {
  readonly requiresCustomer?: boolean;
  readonly namesCustomer?: boolean;
  readonly priority?: Priority | undefined;
  readonly otherwise?: ReadonlyMap<string, Otherwise>;
  readonly usageLimits?: readonly Limit[];
  readonly earlierLimits?: readonly Limit[];
}
