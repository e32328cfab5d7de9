/**
 * Finds out whether an instance has counters of a day or more. Only these are a reason to create a
 * file in the default data directory, because a restart costs shorter limits little.
 */
import type { Clock } from '../base/clock.ts';
import { yieldingPages } from '../base/pages.ts';
import { DAY_MS } from '../base/units.ts';
import type { LimitConfig } from '../config/config.ts';
import type { DataUse } from './data-claim.ts';

/** The start of a saved counter. */
type WithPeriod = readonly [
  key: string,
  code: string,
  limit: number,
  periodMs: number,
  ...unknown[],
];

/** A calendar day is an hour shorter when the clocks change. */
const MIN_PERIOD_MS = (23 / 24) * DAY_MS;
const COUNTERS_PER_ITERATION = 1_000;

/** Returns whether a limit, one of its plans or overrides, or its ban lasts a day or more. */
export function isLongLimit(limit: LimitConfig): boolean {
  if (limit.ban !== undefined && limit.ban.forMs >= DAY_MS) return true;

  const variants = [limit, ...limit.plans.values(), ...limit.overrides];
  return variants.some(({ rates }) => rates?.some(({ windowMs }) => windowMs >= DAY_MS));
}

/** Searches the counters, unless the limits rule out a result. Requests are served in between. */
export async function hasLongCounter(
  { clock, dataUse }: { readonly clock: Clock; readonly dataUse?: DataUse | undefined },
  read: () => Iterable<WithPeriod>,
): Promise<boolean> {
  if (dataUse?.mayHaveLongCounters() === false) return false;

  for await (const page of yieldingPages(clock, read(), COUNTERS_PER_ITERATION)) {
    if (page.some(([, , , periodMs]) => periodMs >= MIN_PERIOD_MS)) return true;
  }
  return false;
}
