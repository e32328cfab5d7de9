/**
 * Units that the store has charged ahead of demand, so that a busy key needs few checks.
 *
 * A lease ends with the bucket in which it was charged. Longer leases would need longer buckets,
 * which cost steady clients quota. At the limit, each instance acquires its share of a new bucket
 * in one check.
 */
import type { Policy, WindowedPolicy } from '../../../algorithms/policy.ts';
import { algorithmOf } from '../../../algorithms/registry.ts';
import type { LeaseRequest } from '../counter-store.ts';

/**
 * Maximum lifetime of a lease, from when it was requested. Bounds how long an idle key holds units.
 */
const LIFETIME_MS = 500;
/**
 * A lease ends this long before its bucket: 1 ms because the time of the store is rounded down to
 * milliseconds, and 1 ms for clock drift, which is four times the maximum slew rate of NTP (500
 * ppm) during `LIFETIME_MS`.
 */
const MARGIN_MS = 2;
/** In shorter buckets, a lease would expire almost immediately. */
const MIN_BUCKET_MS = 10;
const MAX_UNITS = 10_000;
/** A smaller lease would not save a check. */
const MIN_REQUESTS = 2;
/** More units are requested when this part of a lease is left. */
const REFILL_SHARE = 0.25;
/** Demand is measured in periods of this length: the current and the previous one. */
const PERIOD_MS = 100;
/** A counter is busy if this many requests arrived in both periods. */
const BUSY_REQUESTS = 4;
/** All processes together lease at most 1/LEASABLE_PARTS of the remaining units, or one bucket. */
const LEASABLE_PARTS = 4;

/** Length of the policy's buckets in milliseconds, or 0 if its units cannot be leased. */
export function leaseBucketOf(policy: Policy): number {
  const length = 'windowMs' in policy ? (algorithmOf(policy).bucketMs?.(policy) ?? 0) : 0;
  return length < MIN_BUCKET_MS ? 0 : length;
}

/**
 * The demand for one counter on this instance, and the units that the store has charged ahead of
 * it. They can be used at any time in the bucket of their charge, because the store counts them
 * from the end of that bucket. Times are monotonic milliseconds unless stated otherwise.
 */
export class Lease {
  /** Name of the limit, for telemetry. */
  readonly limit: string;
  /** Unused units. */
  units = 0;
  /**
   * Time of the last charge by the clock of the store. All units were charged in the same bucket.
   */
  chargedAt = 0;
  /** Units that were left in the store at the last charge. */
  remaining = 0;
  /** When all units are available again. */
  resetAt = 0;
  /** The time until which the last request for more units may still get a reply. */
  askedUntil = 0;
  /** While more units are requested, this resolves with their reply, or when it takes long. */
  reply: PromiseWithResolvers<void> | undefined;
  /** More units are requested when no more than these are left. */
  refillAt = 0;
  /**
   * Units after the last charge. Refunds above it go to the store, where other instances can use
   * them.
   */
  #size = 0;
  #endsAt = 0;
  /** By the wall clock, because the monotonic one stops while a machine is suspended. */
  #wallEndsAt = 0;
  // The demand in the current period of measurement, and in the period before it.
  #periodStart = 0;
  #requests = 0;
  #units = 0;
  #requestsBefore = 0;
  #unitsBefore = 0;

  constructor(limit: string) {
    this.limit = limit;
  }

  /** Returns whether the lease has not ended by the monotonic clock, nor by the wall clock. */
  isUsable(now: number, wall: number): boolean {
    return now < this.#endsAt && wall < this.#wallEndsAt;
  }

  /** Whether refunded units can be added. */
  hasRoom(units: number, now: number, wall: number): boolean {
    return this.units + units <= this.#size && now >= this.askedUntil && this.isUsable(now, wall);
  }

  /** Records the demand of one request, whether it is allowed or not. */
  count(cost: number, now: number): void {
    this.#roll(now);
    this.#requests += 1;
    this.#units += cost;
  }

  /** Returns whether the lease has no units, awaits none, and has seen no recent request. */
  isIdle(now: number): boolean {
    this.#roll(now);
    return (
      this.units === 0 && now >= this.askedUntil && this.#requests + this.#requestsBefore === 0
    );
  }

  /**
   * Returns the units to request now: the recent demand for the rest of the bucket. Returns
   * undefined if single checks are cheaper.
   * @param storeTime estimated time of the store
   */
  request(
    policy: WindowedPolicy,
    cost: number,
    now: number,
    storeTime: number,
    processes: number,
  ): LeaseRequest | undefined {
    const length = leaseBucketOf(policy);
    if (now < this.askedUntil || length === 0) return undefined;
    this.#roll(now);
    if (this.#requests + this.#requestsBefore < BUSY_REQUESTS) return undefined;

    const leftMs = length - (storeTime % length) - MARGIN_MS;
    const measuredMs = PERIOD_MS + (this.#requestsBefore === 0 ? 0 : now - this.#periodStart);
    const needed = ((this.#units + this.#unitsBefore) * Math.min(leftMs, LIFETIME_MS)) / measuredMs;
    const units = Math.min(Math.ceil(needed), MAX_UNITS) - this.units;
    if (units < MIN_REQUESTS * Math.max(1, cost)) return undefined;

    const buckets = algorithmOf(policy).resetsAtOnce
      ? policy.windowMs / LIFETIME_MS
      : policy.windowMs / length + 1;
    const share = Math.floor(policy.limit / (Math.max(1, buckets) * processes));
    this.askedUntil = now + LIFETIME_MS;
    return { units, parts: LEASABLE_PARTS * processes, share };
  }

  /**
   * Shortly before the end of a bucket, milliseconds until the next one, in which a busy counter
   * can lease units again. Otherwise 0.
   */
  nextBucketIn(policy: Policy, now: number, storeTime: number): number {
    const length = leaseBucketOf(policy);
    const leftMs = length - (storeTime % length);
    this.#roll(now);
    return leftMs <= 2 * MARGIN_MS && this.#requests + this.#requestsBefore >= BUSY_REQUESTS
      ? leftMs
      : 0;
  }

  /** Continues the requests that wait for units. */
  replied(): void {
    this.reply?.resolve();
    this.reply = undefined;
  }

  /**
   * Adds units that were charged at `chargedAt`.
   * @param sentAt before the charge, so the lease never ends after its bucket
   */
  add(
    units: number,
    policy: WindowedPolicy,
    chargedAt: number,
    sentAt: number,
    sentWall: number,
  ): void {
    const length = leaseBucketOf(policy);
    const lifetimeMs = Math.min(LIFETIME_MS, length - (chargedAt % length) - MARGIN_MS);
    this.units += units;
    this.#size = this.units;
    this.refillAt = Math.floor(this.units * REFILL_SHARE);
    this.chargedAt = chargedAt;
    this.#endsAt = sentAt + lifetimeMs;
    this.#wallEndsAt = sentWall + lifetimeMs;
  }

  /** Starts a new period of measurement if the current period has ended. */
  #roll(now: number): void {
    const passed = now - this.#periodStart;
    if (passed < PERIOD_MS) return;
    const isNext = passed < 2 * PERIOD_MS;
    this.#requestsBefore = isNext ? this.#requests : 0;
    this.#unitsBefore = isNext ? this.#units : 0;
    this.#requests = 0;
    this.#units = 0;
    this.#periodStart = isNext ? this.#periodStart + PERIOD_MS : now;
  }
}
