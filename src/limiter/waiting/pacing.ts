/** Spaces out the requests of keys that were recently paused. */
import type { Clock } from '../../core/clock.ts';
import type { Demand } from '../demands/demands.ts';
import { MAX_PAUSES, nameOf } from './pauses.ts';

/** A key is paced for this time after the end of its pause. */
const PACED_MS = 60_000;
/** A 429 returns within this time, and a daily quota must not space requests by minutes. */
const MAX_GAP_MS = 1_000;
/** A turn that is taken at most this late does not delay the next one, because timers are late. */
const MAX_LATENESS_MS = 5;

/** The pace of one key. Both times are monotonic milliseconds. */
interface Pace {
  readonly until: number;
  nextTurnAt: number;
}

/**
 * Lets the requests of a key take turns after its pause. If all that have waited left at once, the
 * provider would reject them before its first 429 could pause the key again.
 *
 * Each process paces at the whole rate. With a share of the rate, requests would time out whenever
 * only some of the instances have requests for the key.
 */
export class Pacing {
  readonly #clock: Clock;
  /** The key that was paused last comes last. */
  readonly #paces = new Map<string, Pace>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Paces a key whose pause ends in `pausedMs` milliseconds. */
  add(limit: string, keyId: string, pausedMs: number): void {
    const now = this.#clock.monotonic();
    const name = nameOf(limit, keyId);
    this.#paces.delete(name);
    for (const [oldest, { until }] of this.#paces) {
      if (until > now && this.#paces.size < MAX_PAUSES) break;
      this.#paces.delete(oldest);
    }

    const end = now + pausedMs;
    this.#paces.set(name, { until: end + PACED_MS, nextTurnAt: end });
  }

  /** Returns the milliseconds until the next turn of a demand's key, or 0. */
  remainingMs(demand: Demand): number {
    const pace = this.#paceOf(demand);
    return pace === undefined ? 0 : Math.max(0, pace.nextTurnAt - this.#clock.monotonic());
  }

  /** Takes the turn of a paced key, and returns a function that gives it back after a denial. */
  takeTurn(demand: Demand): (() => void) | undefined {
    const pace = this.#paceOf(demand);
    if (pace === undefined) return undefined;

    const now = this.#clock.monotonic();
    const gapMs = gapMsOf(demand);
    const isOnTime = now - pace.nextTurnAt <= MAX_LATENESS_MS;
    pace.nextTurnAt = (isOnTime ? pace.nextTurnAt : now) + gapMs;
    return () => {
      pace.nextTurnAt -= gapMs;
    };
  }

  #paceOf({ limit, keyId }: Demand): Pace | undefined {
    if (this.#paces.size === 0) return undefined;

    const name = nameOf(limit.name, keyId);
    const pace = this.#paces.get(name);
    if (pace === undefined || pace.until > this.#clock.monotonic()) return pace;

    this.#paces.delete(name);
    return undefined;
  }
}

/** Returns the time in which the fastest rate earns the cost of a demand. Permits need none. */
function gapMsOf({ rates, cost }: Demand): number {
  let gapMs = MAX_GAP_MS;
  for (const { policy } of rates) {
    if (policy.algorithm === 'concurrency') return 0;
    if (policy.limit > 0) gapMs = Math.min(gapMs, (cost * policy.windowMs) / policy.limit);
  }
  return gapMs;
}
