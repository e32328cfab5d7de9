/**
 * What a request leaves free of a rate for requests of higher priorities. The order of a queue
 * cannot protect those: units that a batch has used return only when their window has passed.
 */

import type { Priority } from '../../base/vocabulary/limit-options.ts';
import { highestOf } from '../../config/limits/priorities.ts';
import { needsOf } from '../../sharing/strategy.ts';
import type { PlannedRate } from '../compiling/plan.ts';
import type { Demand } from '../demands/demands.ts';
import { stepsBelow } from './flow.ts';

/** Each step below the highest priority leaves this part of the permits or units free. */
const SPARE_PER_PRIORITY = 1 / 8;
/** A longer window is a quota, of which a part would stay unused for too long. */
const MAX_SPARE_WINDOW_MS = 60_000;

/** Returns the permits or units to leave free, for a number of steps below the highest priority. */
export function spareForSteps(steps: number, capacity: number): number {
  return steps * Math.ceil(capacity * SPARE_PER_PRIORITY);
}

/**
 * Returns by how many steps a request is below the highest priority that can use its counter.
 *
 * @param ofRoute the priority of the request if its route sets it, and not its plan
 */
export function spareStepsOf(
  { limit, cost, needs, billedBy }: Demand,
  priority: Priority,
  ofRoute: Priority | undefined,
): number {
  const { waitMs, clientRank, highestPriority, routePriorities, separatesRoutes } = limit;
  const isFree = needs === 0 || (cost === 0 && billedBy !== 'meter');
  const routesDiffer = routePriorities.length > 1;
  if (waitMs === 0 || isFree || (routesDiffer && separatesRoutes)) return 0;

  if (clientRank === 0) return Math.max(0, stepsBelow(priority, highestPriority));
  if (!routesDiffer) return 0;

  // The counter belongs to one client, so only its routes compete. A plan must not cost it units.
  const highest = highestOf(new Set(routePriorities.map((each) => each ?? 'normal')));
  const stepsOfRoute = stepsBelow(ofRoute ?? 'normal', highest);
  return Math.max(0, Math.min(stepsOfRoute, stepsBelow(priority, highest)));
}

/**
 * Returns the units that a rate must have left for a demand, including the spare ones. They never
 * exceed the capacity, so that a large request can still pass.
 */
export function needsWithSpare(
  demand: Demand,
  { policy, capacity }: PlannedRate,
  steps: number,
): number | undefined {
  const isShort = 'windowMs' in policy && policy.windowMs <= MAX_SPARE_WINDOW_MS;
  const needs = needsOf(demand);
  if (!isShort || needs >= capacity) return demand.needs;
  return Math.min(capacity, needs + spareForSteps(steps, capacity));
}
