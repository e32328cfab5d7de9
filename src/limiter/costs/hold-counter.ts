/** Selects the rates that keep reservations apart from charges, and names their second counter. */
import type { Policy } from '../../algorithms/policy.ts';
import { MAX_UNITS } from '../../algorithms/sliding-log.ts';
import type { SlidingWindowPolicy } from '../../algorithms/sliding-window.ts';
import { holdPrefixOf } from '../../base/vocabulary/counter-name.ts';
import type { Limit } from '../compiling/limit.ts';
import type { PlannedRate } from '../compiling/plan.ts';

/** A hold ends by itself if it is not renewed for this long, as a permit does by default. */
export const HOLD_TTL_MS = 30_000;

/** In windows of at least this length, the reservations of running calls waste almost no quota. */
const LONG_WINDOW_MS = 3_600_000;

/**
 * A reply shows how much is held only while the counter is below its limit. With room for the whole
 * quota and one more hold, the counter is full only if the quota is certainly held.
 */
const ROOM_FACTOR = 2;
/** Renewals exceed the limit of the counter for a moment, and must not reach `MAX_UNITS`. */
const MAX_LIMIT = Math.floor(MAX_UNITS / 4);
/** Each scale has its own counter. With large steps, a key that gets another quota keeps it. */
const SCALE_STEP = 1_000;

/** The counter of the holds on one rate. */
export interface HoldCounter {
  readonly policy: SlidingWindowPolicy;
  /** The name of a counter consists of this prefix and the ID of the key. */
  readonly prefix: string;
  /** The units of the rate for which one unit of this counter stands. */
  readonly scale: number;
}

/** Strategies compare policies by identity, so each rate keeps its counter. */
const counters = new WeakMap<PlannedRate, HoldCounter>();

/** Whether a limit reserves for LLM calls, and so has holds if its windows are long enough. */
export function mayHold({ cost, reserve }: Limit): boolean {
  return reserve !== 0 && cost.llmTokens !== undefined;
}

/** Whether the reservations of a rate are holds, so that its counter has only spent units. */
export function hasHolds(limit: Limit, policy: Policy): boolean {
  return mayHold(limit) && (limit.isMoney || hasLongWindow(policy));
}

/** Whether the window of a rate lasts an hour or more. */
export function hasLongWindow(policy: Policy): boolean {
  return 'windowMs' in policy && policy.windowMs >= LONG_WINDOW_MS;
}

/** Returns the counter of the holds on a rate. */
export function holdCounterOf(rate: PlannedRate): HoldCounter {
  const known = counters.get(rate);
  if (known !== undefined) return known;

  const room = ROOM_FACTOR * rate.capacity;
  let scale = 1;
  while (room / scale > MAX_LIMIT) scale *= SCALE_STEP;

  // The holds of one calendar period do not concern the next.
  const variant = 'end' in rate.policy ? `${scale}.${rate.policy.end}` : `${scale}`;
  const counter: HoldCounter = {
    policy: { algorithm: 'sliding-window', limit: Math.ceil(room / scale), windowMs: HOLD_TTL_MS },
    prefix: holdPrefixOf(rate.counterPrefix, variant),
    scale,
  };
  counters.set(rate, counter);
  return counter;
}
