/** The reservation: what a request holds while it runs, so that others cannot spend it too. */
import { formatMoney } from '../../base/money.ts';
import type { Limit } from '../compiling/limit.ts';
import type { PlannedRate } from '../compiling/plan.ts';
import type { Demand, InvalidRequest } from '../demands/demands.ts';
import type { Bound, Gauge } from './gauge.ts';
import { wholeUnits } from './gauge.ts';
import type { HoldSize } from './hold.ts';
import { hasLongWindow } from './hold-counter.ts';

/** What a request asks of the counters before its cost is known. */
export interface ReservedUnits {
  /** The units that the request holds. */
  readonly cost: number;
  /** The units that must be left. It is undefined if the whole cost must be left. */
  readonly needs: number | undefined;
}

const NOTHING: ReservedUnits = { cost: 0, needs: undefined };
/** Passes even if no unit is left. The request is checked all the same, so it can be charged. */
const NEEDS_NOTHING: ReservedUnits = { cost: 0, needs: 0 };

/**
 * Determines the reservation of a request. With `reserve: max`, refuses a request that could
 * exceed the limit on its own.
 *
 * @param capacity the most units that the key can ever have left
 */
export function reservationOf(
  limit: Limit,
  gauge: Gauge,
  capacity: number,
): ReservedUnits | InvalidRequest {
  if (gauge.isFree) return NEEDS_NOTHING;
  if (limit.reserve === 0) return NOTHING;
  if (limit.reserve === 'auto') return reserveGuess(gauge, capacity);

  const bound = gauge.bound();
  const cost = wholeUnits(bound.units);
  if (cost > capacity && !limit.shadow) return costAboveLimit(limit, capacity, bound);
  return { cost: Math.min(cost, capacity), needs: undefined };
}

/**
 * A guess is no reason to deny a request, so only the certain part of the cost must be left. If
 * the guess is more than is left, the store reserves it nevertheless, in the same atomic step. The
 * next request then finds nothing left at any instance, so at most one request overdraws.
 */
function reserveGuess(gauge: Gauge, capacity: number): ReservedUnits {
  const cost = Math.min(wholeUnits(gauge.guess()), capacity);
  const needs = Math.max(1, wholeUnits(gauge.certain));
  return { cost, needs: needs < cost ? needs : undefined };
}

/**
 * Returns what a request holds of one rate.
 *
 * @param expected the cost of the reservation, or what a response in progress will probably cost
 */
export function holdSizeOf(
  { limit, key, ceiling, senderPaysEstimate }: Demand,
  gauge: Gauge,
  { policy, capacity }: PlannedRate,
  expected: number,
): HoldSize {
  if (limit.reserve === 'max') return { units: expected, leavesHalf: false };

  const longest = hasLongWindow(policy) ? (gauge.longest?.({ capacity, ceiling }) ?? 0) : 0;
  const granularity = limit.granularityOf(key);
  // A key from a header is shared too, if the request also has a limit with a narrower key.
  const leavesHalf =
    granularity === 'shared' || granularity === 'team' || senderPaysEstimate === true;
  const most = leavesHalf ? Math.ceil(capacity / 2) : capacity;
  return { units: Math.min(wholeUnits(Math.max(longest, expected)), most), leavesHalf };
}

function costAboveLimit({ name, isMoney }: Limit, capacity: number, bound: Bound): InvalidRequest {
  const amountOf = isMoney ? formatMoney : String;
  const total = amountOf(wholeUnits(bound.units));
  const input = amountOf(wholeUnits(bound.inputUnits));
  const use = isMoney ? `cost ${total}, ${input} of it` : `use ${total} units, ${input} of them`;
  const detail =
    `This request could ${use} for its input. The limit ${name} allows ${amountOf(capacity)}. ` +
    'Set a lower maximum for the output.';
  return { kind: 'invalid', code: 'cost_above_limit', detail };
}
