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
 * A store reports only the remaining units of a counter, and never fewer than 0, so a full counter
 * hides how much is held. With a limit of twice the quota, and holds of at most the quota, the
 * counter is full only if earlier holds already cover the whole quota.
 */
const ROOM_FACTOR = 2;
/** Renewals exceed the limit of the counter for a moment, and must not reach `MAX_UNITS`. */
const MAX_LIMIT = Math.floor(MAX_UNITS / 4);
/**
 * A quota that is too large for a sliding window is held in coarser units. The scale is part of the
 * counter's name, and grows in large steps, so that a new quota rarely hides the existing holds.
 */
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
