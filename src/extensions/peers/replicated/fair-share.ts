/** Divides the remaining units of a counter among instances, according to their demand. */
import type { TokenBucketState } from '../../../algorithms/token-bucket.ts';
import { hash } from '../../../base/hash.ts';

/** The time that a broadcast takes to reach the peers, which depends on the strategy. */
export interface Propagation {
  /** Time after which a charge has normally reached all peers, milliseconds. */
  readonly horizonMs: number;
  /**
   * Two thirds of the average time until a charge reaches a peer. The charges of the current and
   * the previous period of this length are, on average, those that have not reached the peers. With
   * longer periods, units remain unused; with shorter ones, the limit is exceeded more.
   */
  readonly unseenMs: number;
}

/** Average propagation time, as a multiple of {@link Propagation.unseenMs}. */
const AVERAGE = 1.5;
const MIN_PERIOD_MS = 200;

/**
 * Length of the periods over which demand is compared, milliseconds. Sums cover the current and the
 * previous period.
 */
export function demandPeriod(horizonMs: number): number {
  return Math.max(4 * horizonMs, MIN_PERIOD_MS);
}

/** The level of a token bucket, and the peers' units that have been subtracted from it. */
export interface TokenLevel {
  /** undefined if the bucket is full. */
  state: TokenBucketState | undefined;
  peersNet: number;
  /**
   * How much higher the level of an exact bucket can be. A replica does not know when its peers
   * have charged their units, and assumes the latest possible time. An exact bucket would have paid
   * for the requests that were denied inexactly, so the difference can also be negative.
   */
  maxError: number;
}

/**
 * Determines this instance's share of the remaining units of one counter. Estimates how many of its
 * charges have not reached the peers, and its part of the total demand. Each sum covers the current
 * and the previous period.
 *
 * While the counter is exhausted, the demand periods are paused, because denied clients may all
 * return when units are available again.
 */
export class FairShare {
  /**
   * For token buckets: the level, and the level of the visible share while peers are unreachable.
   */
  level: TokenLevel | undefined;
  visibleLevel: TokenLevel | undefined;
  /** Set by {@link update}. */
  propagation: Propagation | undefined;
  /**
   * Time of the last update. If the clock is set back, the other times are moved by the same
   * amount.
   */
  #latest: number;

  /**
   * Counts in periods of `unseenMs`: units charged here, and for the current period only, units
   * requested here and units charged by peers.
   */
  #unseenFrom: number;
  #charged = 0;
  #chargedBefore = 0;
  #requestedLately = 0;
  #peersCharged = 0;

  /** Counts in periods of {@link demandPeriod}: units requested here and from peers. */
  #periodMs: number;
  #periodFrom: number;
  #requested = 0;
  #requestedBefore = 0;
  #peersRequested: number;
  #peersRequestedBefore = 0;

  /** The peers' totals at the last {@link update}. */
  #totalRequested: number;
  #totalNet: number | undefined;
  /** See {@link noteBacklog}. */
  #hasBacklog = false;
  #window = -1;
  #pausedUntil = Number.NEGATIVE_INFINITY;
  /** Earliest end of a current period. */
  #nextPeriodAt = Number.NEGATIVE_INFINITY;

  /**
   * @param totalRequested running total of units requested from peers
   * @param recent units requested from peers in the last `recentMs` milliseconds
   */
  constructor(
    now: number,
    horizonMs: number,
    totalRequested: number,
    recent: number,
    recentMs: number,
  ) {
    this.#latest = this.#unseenFrom = this.#periodFrom = now;
    this.#totalRequested = totalRequested;
    this.#periodMs = demandPeriod(horizonMs);
    this.#peersRequested = recent * Math.min(1, this.#periodMs / Math.max(1, recentMs));
  }

  /**
   * Advances to `now`, and adds the units that peers have requested and charged since the last
   * call. Must be called before any other method.
   *
   * @param totalNet running total of units charged by peers; for a fixed window, only in the
   *   current one, see {@link startWindow}
   * @param mergedAt time of the last merge of a peer's counts, Unix milliseconds
   * @returns milliseconds over which the peers' new units are spread: the time since the last
   *   call, or Infinity for a backlog
   */
  update(
    totalRequested: number,
    totalNet: number,
    mergedAt: number,
    now: number,
    propagation: Propagation,
  ): number {
    const before = this.#latest;
    this.#latest = now;
    const isUnchanged =
      now >= before &&
      now < this.#nextPeriodAt &&
      totalRequested === this.#totalRequested &&
      totalNet === this.#totalNet &&
      propagation === this.propagation;
    return isUnchanged
      ? now - before
      : this.#update(totalRequested, totalNet, mergedAt, before, propagation);
  }

  #update(
    totalRequested: number,
    totalNet: number,
    mergedAt: number,
    before: number,
    propagation: Propagation,
  ): number {
    const now = this.#latest;
    if (now < before) {
      this.#unseenFrom += now - before;
      this.#periodFrom += now - before;
      this.#pausedUntil += now - before;
    }
    const updatedAt = Math.min(before, now);
    const elapsedMs = this.#hasBacklog ? Number.POSITIVE_INFINITY : now - updatedAt;
    this.#hasBacklog = false;
    this.propagation = propagation;
    this.#periodMs = demandPeriod(propagation.horizonMs);
    this.#startPeriods(now, propagation.unseenMs);
    if (totalRequested > this.#totalRequested && now - mergedAt < 2 * this.#periodMs) {
      // If the requests are spread over a longer time, only the part of one period counts.
      this.#peersRequested +=
        (totalRequested - this.#totalRequested) * Math.min(1, this.#periodMs / elapsedMs);
    }
    // Ignores charges that may have been made before the current period.
    if (updatedAt >= this.#unseenFrom)
      this.#peersCharged += totalNet - (this.#totalNet ?? totalNet);
    this.#totalRequested = totalRequested;
    this.#totalNet = totalNet;
    this.#nextPeriodAt = Math.min(
      this.#unseenFrom + propagation.unseenMs,
      this.#periodFrom + this.#periodMs,
    );
    return elapsedMs;
  }

  #startPeriods(now: number, unseenMs: number): void {
    let elapsed = now - this.#unseenFrom;
    if (elapsed >= unseenMs) {
      const isNext = elapsed < 2 * unseenMs;
      this.#chargedBefore = isNext ? this.#charged : 0;
      this.#charged = this.#requestedLately = this.#peersCharged = 0;
      this.#unseenFrom = isNext ? this.#unseenFrom + unseenMs : now;
    }
    elapsed = now - this.#periodFrom;
    if (elapsed >= this.#periodMs) {
      const isNext = elapsed < 2 * this.#periodMs;
      this.#requestedBefore = isNext ? this.#requested : 0;
      this.#peersRequestedBefore = isNext ? this.#peersRequested : 0;
      this.#requested = this.#peersRequested = 0;
      this.#periodFrom = isNext ? this.#periodFrom + this.#periodMs : now;
    }
  }

  /**
   * Notes that the peers' units since the last {@link update} may be much older than their arrival.
   * They then do not count as demand, because they would look like a flood.
   */
  noteBacklog(): void {
    this.#hasBacklog = true;
  }

  /** Resets the charges when a new fixed window begins. */
  startWindow(index: number): void {
    if (index === this.#window) return;
    if (this.#window >= 0)
      this.#charged = this.#chargedBefore = this.#peersCharged = this.#totalNet = 0;
    this.#window = index;
  }

  request(cost: number): void {
    this.#requested += cost;
    this.#requestedLately += cost;
  }

  charge(cost: number): void {
    this.#charged += cost;
  }

  refund(units: number): void {
    const before = Math.min(this.#chargedBefore, Math.max(0, units - this.#charged));
    this.#charged = Math.max(0, this.#charged - units);
    this.#chargedBefore -= before;
  }

  /** Pauses the demand periods, because the counter is exhausted for `ms` milliseconds. */
  pause(now: number, ms: number): void {
    const until = now + ms;
    const from = Math.max(now, this.#pausedUntil);
    if (until <= from) return;
    this.#periodFrom += until - from;
    this.#pausedUntil = until;
  }

  /** Estimated units that were charged here and have not reached the peers. */
  get unseen(): number {
    return this.#charged + this.#chargedBefore;
  }

  /** Units that peers have charged in the current `unseenMs` period, as far as known here. */
  get seen(): number {
    return Math.max(0, this.#peersCharged);
  }

  /**
   * This instance's part of the total demand, in (0, 1]; 1 if no peer has reported demand. Excludes
   * its own requests in the current `unseenMs` period, because those of peers have not arrived yet
   * either.
   *
   * @param cost the cost of the current request, which is the minimum demand
   */
  weight(cost: number): number {
    const peers = this.#peersRequested + this.#peersRequestedBefore;
    if (peers <= 0) return 1;
    const own = Math.max(cost, this.#requested + this.#requestedBefore - this.#requestedLately);
    return own / (own + peers);
  }

  /**
   * Upper estimate of the units that peers have charged and not sent yet: twice their average
   * demand in that time, because requests arrive in bursts.
   */
  peersUnseen(unseenMs: number): number {
    const overMs =
      this.#latest - this.#periodFrom + (this.#peersRequestedBefore > 0 ? this.#periodMs : 0);
    return (
      (2 * AVERAGE * unseenMs * (this.#peersRequested + this.#peersRequestedBefore)) /
      Math.max(overMs, unseenMs)
    );
  }
}

/**
 * The position of this instance among all visible ones, sorted by address: 0 to `instances` − 1.
 */
export interface Rank {
  readonly rank: number;
  readonly instances: number;
}

/**
 * Selects at random which instance may charge a unit when the shares of several instances are
 * fractions of a unit.
 * Returns whether this instance is selected. A round lasts two horizons: the selected instance
 * charges the unit in the first half, and its broadcast propagates in the second half, so that two
 * rounds never select instances for the same unit.
 *
 * Uses systematic sampling (W. G. and L. H. Madow, On the Theory of Systematic Sampling, 1944): the
 * instances are placed on a circle at equal distances, and all derive the same random point on it
 * from the counter and the round. An instance is selected if its distance from that point is less
 * than its `chance`. If N instances have equal chances of R / N, exactly R of them are selected;
 * otherwise R on average.
 */
export function isSelected(
  counter: string,
  now: number,
  horizonMs: number,
  chance: number,
  self: Rank,
): boolean {
  const half = Math.floor(now / horizonMs);
  if (half % 2 !== 0) return false;
  const point = hash(counter, half) / 4_294_967_296;
  const distance = self.rank / self.instances - point;
  return (distance < 0 ? distance + 1 : distance) < chance;
}

/**
 * Milliseconds until the next half of a round, 1 to one horizon. An earlier retry would get the
 * same result.
 */
export function untilNextSelection(now: number, horizonMs: number): number {
  return Math.max(
    1,
    Math.min(Math.ceil(horizonMs), Math.ceil((Math.floor(now / horizonMs) + 1) * horizonMs - now)),
  );
}
