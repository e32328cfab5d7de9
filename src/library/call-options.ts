/** Validates what an application passes with a single call. */

import { didYouMean } from '../base/text/suggest.ts';
import { formatDuration, parseDuration } from '../base/units.ts';
import type { Priority } from '../base/vocabulary/limit-options.ts';
import { PRIORITIES } from '../base/vocabulary/limit-options.ts';
import { MAX_WAIT_MS } from '../config/schema/limits.ts';
import type { KeyCost } from '../limiter/demands/demands.ts';
import { MAX_COST } from '../limiter/demands/request-cost.ts';
import type { CallWaiting } from '../limiter/key-limits.ts';
import type { CallOptions } from './types/index.d.ts';

const CALL_OPTIONS: readonly (keyof CallOptions)[] = [
  'cost',
  'plan',
  'wait',
  'signal',
  'priority',
  'client',
];

/**
 * Rejects options that would be ignored, such as a rate for a single call.
 *
 * @param known the names of the options, by default those of `take` and `reserve`
 * @throws TypeError unless the options are an object with only known names
 */
export function checkOptionNames(options: object, known: readonly string[] = CALL_OPTIONS): void {
  if (typeof options !== 'object' || options === null) {
    throw new TypeError(`options: must be an object (known: ${known.join(', ')})`);
  }

  for (const name of Object.keys(options)) {
    if (known.includes(name)) continue;

    const hint =
      name === 'rate' ? 'set it in createLimiter, or choose a plan' : didYouMean(name, known);
    throw new TypeError(`${name}: unknown option (${hint})`);
  }
}

/** @throws TypeError for an invalid cost or plan */
export function costOf({ cost = 1, plan }: CallOptions): Omit<KeyCost, 'isEstimate'> {
  return { units: checkedCost(cost), planName: checkedPlan(plan) };
}

/** @throws TypeError for an invalid wait, signal, priority or client */
export function waitingOf({ wait, signal, priority, client }: CallOptions): CallWaiting {
  if (signal !== undefined && typeof signal?.addEventListener !== 'function') {
    throw new TypeError('signal: must be an AbortSignal, such as controller.signal');
  }
  if (client !== undefined && typeof client !== 'string') {
    throw new TypeError('client: must be a string, such as the ID of a tenant');
  }

  const waitMs = wait === undefined ? undefined : checkedWait(wait);
  return { waitMs, signal, priority: checkedPriority(priority), client };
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

/** @throws TypeError unless the priority is known or absent */
export function checkedPriority(priority: Priority | undefined): Priority | undefined {
  if (priority === undefined || PRIORITIES.includes(priority)) return priority;
  throw new TypeError(`priority: must be one of ${PRIORITIES.join(', ')}`);
}

/**
 * Returns the milliseconds of a pause. They are negative if `Retry-After` has a date in the past.
 *
 * @throws TypeError unless the pause is a duration or a finite number
 */
export function checkedPause(pause: string | number): number {
  const ms = millisecondsOf(pause);
  if (ms !== undefined) return ms;
  throw new TypeError("pause: must be a number of milliseconds, or a duration such as '30s'");
}

/** @throws TypeError unless the timeout is a duration, or milliseconds that are not negative */
export function checkedAbandonTimeout(timeout: string | number): number {
  const ms = millisecondsOf(timeout);
  if (ms !== undefined && ms >= 0) return ms;
  throw new TypeError("abandonTimeout: must be a duration such as '30s', or milliseconds");
}

function checkedWait(wait: string | number): number {
  const ms = millisecondsOf(wait);
  if (ms !== undefined && ms >= 0 && ms <= MAX_WAIT_MS) return ms;

  const range = `from 0 to ${formatDuration(MAX_WAIT_MS)}`;
  throw new TypeError(`wait: must be a duration such as '30s', or milliseconds, ${range}`);
}

function millisecondsOf(time: string | number): number | undefined {
  if (typeof time === 'string') return parseDuration(time);
  return Number.isFinite(time) ? time : undefined;
}
