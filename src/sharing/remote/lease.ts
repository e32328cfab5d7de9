import type { Policy, WindowedPolicy } from '../../algorithms/algorithm.ts';
import { algorithmOf } from '../../algorithms/registry.ts';

/** Asks Redis for units ahead of demand, see `lua/check.lua`. */
export interface LeaseRequest {
  readonly units: number;
  /** The lease gets at most one of this many parts of the remaining units, or `share`. */
  readonly parts: number;
  readonly share: number;
}

/**
 * Maximum lifetime of a lease, from when it was requested. Bounds how long an idle key holds units.
 */
const LIFETIME_MS = 500;
/**
 * A lease ends this long before its bucket: 1 ms because the time of Redis is rounded down to
 * milliseconds, and 1 ms for clock drift, which is four times the maximum slew rate of NTP (500
 * ppm) during `LIFETIME_MS`.
 */
const MARGIN_MS = 2;
/** In shorter buckets, a lease would expire almost immediately. */
const MIN_BUCKET_MS = 10;
const MAX_UNITS = 10_000;
/** Demand is measured in periods of this length: the current and the previous one. */
const PERIOD_MS = 100;
/** A counter is busy if this many requests arrived in both periods. */
const BUSY = 4;
/** All instances together lease at most 1/FRACTION of the remaining units, or one bucket. */
const FRACTION = 4;

/** Length of the policy's buckets in milliseconds, or 0 if its units cannot be leased. */
export function leaseBucketOf(policy: Policy): number {
  const length = 'windowMs' in policy ? (algorithmOf(policy).bucketMs?.(policy) ?? 0) : 0;
  return length < MIN_BUCKET_MS ? 0 : length;
}

/**
 * The demand for one counter on this instance, and the units that Redis has charged ahead of it.
 * They can be used at any time in the bucket of their charge, because the algorithms count a bucket
 * as a whole. Times are monotonic milliseconds unless stated otherwise.
 */
export class Lease {
  /** Name of the limit, for telemetry. */
  readonly limit: string;
  /** Unused units. */
  units = 0;
  /** Time of the last charge by the clock of Redis. All units were charged in the same bucket. */
  chargedAt = 0;
  /** Units that were left in Redis at the last charge. */
  remaining = 0;
  /** When all units are available again. */
  resetAt = 0;
  /** Until then, a request for more units may get a reply. */
  askedUntil = 0;
  /** Settles with that reply, or when it takes long. undefined: none is pending. */
  reply: PromiseWithResolvers<void> | undefined;
  /** More units are requested when no more than these are left. */
  refillAt = 0;
  /**
   * Units after the last charge. Refunds above it go to Redis, where other instances can use them.
   */
  #size = 0;
  #endsAt = 0;
  /** By the wall clock, because the monotonic one stops while a machine is suspended. */
  #wallEndsAt = 0;
  #periodStart = 0;
  #requests = 0;
  #units = 0;
  #requestsBefore = 0;
  #unitsBefore = 0;

  constructor(limit: string) {
    this.limit = limit;
  }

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

  isIdle(now: number): boolean {
    this.#roll(now);
    return (
      this.units === 0 && now >= this.askedUntil && this.#requests + this.#requestsBefore === 0
    );
  }

  /**
   * The units to request now; undefined if single checks are cheaper.
   * @param serverTime estimated time of Redis
   */
  request(
    policy: WindowedPolicy,
    cost: number,
    now: number,
    serverTime: number,
    live: number,
  ): LeaseRequest | undefined {
    const length = leaseBucketOf(policy);
    if (now < this.askedUntil || length === 0) return undefined;
    this.#roll(now);
    if (this.#requests + this.#requestsBefore < BUSY) return undefined;
    const leftMs = length - (serverTime % length) - MARGIN_MS;
    const measuredMs = PERIOD_MS + (this.#requestsBefore === 0 ? 0 : now - this.#periodStart);
    const needed = ((this.#units + this.#unitsBefore) * Math.min(leftMs, LIFETIME_MS)) / measuredMs;
    const units = Math.min(Math.ceil(needed), MAX_UNITS) - this.units;
    if (units < Math.max(2, 2 * cost)) return undefined;
    const buckets = algorithmOf(policy).resetsAtOnce
      ? policy.windowMs / LIFETIME_MS
      : policy.windowMs / length + 1;
    const share = Math.floor(policy.limit / (Math.max(1, buckets) * live));
    this.askedUntil = now + LIFETIME_MS;
    return { units, parts: FRACTION * live, share };
  }

  /**
   * Shortly before the end of a bucket, milliseconds until the next one, in which a busy counter
   * can lease units again. Otherwise 0.
   */
  nextBucketIn(policy: Policy, now: number, serverTime: number): number {
    const length = leaseBucketOf(policy);
    const leftMs = length - (serverTime % length);
    this.#roll(now);
    return leftMs <= 2 * MARGIN_MS && this.#requests + this.#requestsBefore >= BUSY ? leftMs : 0;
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
    this.refillAt = this.units >> 2;
    this.chargedAt = chargedAt;
    this.#endsAt = sentAt + lifetimeMs;
    this.#wallEndsAt = sentWall + lifetimeMs;
  }

  #roll(now: number): void {
    const passed = now - this.#periodStart;
    if (passed < PERIOD_MS) return;
    const isNext = passed < 2 * PERIOD_MS;
    this.#requestsBefore = isNext ? this.#requests : 0;
    this.#unitsBefore = isNext ? this.#units : 0;
    this.#requests = this.#units = 0;
    this.#periodStart = isNext ? this.#periodStart + PERIOD_MS : now;
  }
}
