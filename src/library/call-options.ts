/** Validates what an application passes with a single call. */
import type { KeyCost } from '../limiter/demands.ts';
import { MAX_COST } from '../limiter/request-cost.ts';
import type { CallOptions } from './types/index.d.ts';

/** @throws TypeError for an invalid cost or plan */
export function costOf({ cost = 1, plan }: CallOptions): Omit<KeyCost, 'isEstimate'> {
  return { units: checkedCost(cost), planName: checkedPlan(plan) };
}

/** @throws TypeError unless the cost is a whole number in the supported range */
export function checkedCost(units: number): number {
  if (Number.isInteger(units) && units >= 0 && units <= MAX_COST) return units;
  throw new TypeError(`cost: must be a whole number from 0 to ${MAX_COST}`);
}

/** @throws TypeError unless the plan is a text or absent */
export function checkedPlan(name: unknown): string | undefined {
  if (name === undefined || name === null || name === '') return undefined;
  if (typeof name === 'string') return name;
  throw new TypeError("plan: must be the name of a plan, such as 'pro'");
}
