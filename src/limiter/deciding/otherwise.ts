/** Finds the denials after which a request takes the `otherwise` of a limit instead of a 429. */
import { isDeepStrictEqual } from 'node:util';
import type { RouteCopy } from '../../config/config.ts';
import type { Limit } from '../compiling/limit.ts';
import type { AppliedLimit } from './applied-limit.ts';
import { awaitsHolds, failurePolicyOf, throttles } from './applied-limit.ts';

/** The `otherwise` of a limit on one route. */
export interface Otherwise {
  readonly route: RouteCopy;
  /** The limits that it adds to the other limits of its route. */
  readonly limits: readonly Limit[];
  /** The first equal `otherwise` of its route, or itself. Equal ones have the identical object. */
  readonly firstEqual: RouteCopy;
}

/**
 * Returns the first `otherwise` with the same settings as `route`. Names do not count, because the
 * default name contains that of the limit. Neither does `match`, which an alternative inherits.
 */
export function findEqual(
  route: RouteCopy,
  among: ReadonlyMap<string, Otherwise>,
): Otherwise | undefined {
  const settingsOf = (each: RouteCopy) => ({ ...each, name: undefined, match: undefined });
  const settings = settingsOf(route);
  return [...among.values()].find((each) => isDeepStrictEqual(settingsOf(each.route), settings));
}

/**
 * Whether the counters of an enforced limit have denied a request. A denial by `onFailure` or by
 * holds does not prove that the quota is spent, so it must neither start overage nor change the
 * upstream.
 */
export function isOverQuota(applied: AppliedLimit): boolean {
  if (applied.demand.limit.shadow) return false;
  return throttles(applied) && failurePolicyOf(applied) === undefined && !awaitsHolds(applied);
}

/** Whether an enforced limit has banned the key of a request. */
export function isEnforcedBan({ demand, isBanned }: AppliedLimit): boolean {
  return isBanned === true && !demand.limit.shadow;
}

/** Describes for `explain` where a denied request goes. */
export function describeOtherwise({ route, limits }: Otherwise): string {
  const { name, upstream, redirect, respond } = route;
  const status = (redirect ?? respond)?.status;
  const target = upstream === undefined ? `response ${status}` : `upstream ${upstream}`;
  const added = limits.map((limit) => `, limit ${limit.name}`).join('');
  return `takes route ${name}: ${target}${added}`;
}
