/**
 * Decides checks from the counts that a replica knows, without waiting for peers. A replica is the
 * copy of all counters that each instance has with the strategies `mesh` and `gossip`, and a check
 * asks whether a key may spend units.
 */
import type { WindowedPolicy } from '../../../algorithms/policy.ts';
import { algorithmOf } from '../../../algorithms/registry.ts';
import type { TokenBucketPolicy, TokenBucketState } from '../../../algorithms/token-bucket.ts';
import { tokenBucket } from '../../../algorithms/token-bucket.ts';
import type { Clock } from '../../../base/clock.ts';
import type { Check, CounterView, Decision, Reservation } from '../../../sharing/strategy.ts';
import { FAILURE_RETRY_MS, needsOf } from '../../../sharing/strategy.ts';
import type { Propagation, Rank, TokenLevel } from './fair-share.ts';
import { demandPeriod, FairShare, isSelected, untilNextSelection } from './fair-share.ts';
import type { Replica } from './replica.ts';
import type { ReplicaBucket, ReplicaCounter, Visibility } from './replica-counter.ts';
import { visibleNet } from './replica-counter.ts';

/** What {@link ReplicaDecisions} needs from its strategy. */
export interface ReplicaDecisionsOptions {
  readonly clock: Pick<Clock, 'now'>;
  readonly replica: Replica;
  /** Interval between broadcasts, milliseconds. */
  readonly intervalMs: number;
  /** Used only for checks with a `share`. */
  readonly visible: () => Visibility;
  /** Used only if the share of an instance is a fraction of a unit. */
  readonly rank: () => Rank;
}

/** Keeps a product that should be whole, such as 0.29 × 100, from being rounded down by 1. */
const ROUNDING_ERROR = 1e-9;

/** A check that only reads its counter. */
const READ_ONLY = { cost: 0 };

/** Where to record a check. */
interface ChargeTarget {
  readonly counter: ReplicaCounter;
  readonly index: number;
  /** For token buckets: the levels after the charge. */
  readonly level: TokenBucketState | undefined;
  readonly visibleLevel: TokenBucketState | undefined;
}

type Outcome = Decision & ChargeTarget;
/** The numbers of a decision, without its share. */
type Numbers = Pick<Decision, 'allowed' | 'remaining' | 'retryAfterMs' | 'resetMs'>;

/**
 * Decides checks from a replica, in memory. Used by all replicated strategies.
 *
 * A check must be allowed by the algorithm, applied to the sum of the counts of all instances.
 * Because charges of peers arrive late, it must also fit into this instance's fair share of the
 * remaining units:
 *
 *     unseen + cost ≤ weight × shared
 *
 * - `unseen`: units that this instance charged recently and that have not reached the peers
 * - `weight`: the part of the total demand that this instance has; 1 if no peer has demand, which
 *   results in the same decisions as `local`
 * - `shared`: remaining units + `unseen` + units that peers charged recently
 *
 * There are two exceptions. A check is also allowed if enough units remain even if peers have
 * charged everything that was recently requested from them. If the share is a fraction of the cost,
 * the check is allowed with the probability (weight × shared − unseen) / cost, see
 * {@link isSelected}.
 *
 * Each broadcast redistributes unused shares. The limit is exceeded only by charges that have not
 * reached the other instances.
 */
export class ReplicaDecisions {
  /** Set by the strategy. */
  propagation: Propagation = { horizonMs: 0, unseenMs: 0 };
  readonly #options: ReplicaDecisionsOptions;
  readonly #replica: Replica;

  constructor(options: ReplicaDecisionsOptions) {
    this.#options = options;
    this.#replica = options.replica;
  }

  /**
   * Decides the checks of one request, and charges them if all enforced checks are allowed.
   *
   * @param visibleShare the part of the instances that is visible, in (0, 1]. Below 1, checks with
   *   `onFailure: local` may use only this part of the limit, and other checks use the known
   *   counts.
   */
  reserve(checks: readonly Check[], visibleShare: number): Reservation {
    const now = this.#options.clock.now();
    const first = checks[0];
    if (first !== undefined && checks.length === 1 && !first.onlyReads) {
      const outcome = this.#decide(first, now, visibleShare);
      this.#record(outcome, first.cost, outcome.allowed, now);
      return { allowed: outcome.allowed || first.shadow, decisions: [outcome] };
    }

    const decisions = checks.map((asked): Outcome | Decision => {
      const check = asked.onlyReads ? this.#lastBanOf(asked) : asked;
      const isUnused = check.onlyReads && this.#replica.find(check.counter) === undefined;
      if (!isUnused) return this.#decide(check, now, visibleShare);

      const { remaining, resetMs } = this.#view(check);
      return { allowed: true, remaining, retryAfterMs: 0, resetMs, at: now };
    });
    const allowed = decisions.every((outcome, i) => outcome.allowed || checks[i]?.shadow === true);
    for (const [i, { cost }] of checks.entries()) {
      const outcome = decisions[i];
      if (outcome === undefined || !('counter' in outcome)) continue;
      this.#record(outcome, cost, allowed && outcome.allowed, now);
    }
    return { allowed, decisions };
  }

  /** Corrects the charge of an allowed check from its cost to `units`. */
  settle(check: Check, { at }: Decision, units: number): void {
    const { policy, cost } = check;
    const now = this.#options.clock.now();
    if (units > cost) {
      this.#chargeMore(check, units - cost, at, now);
      return;
    }
    const counter = this.#replica.find(check.counter);
    // The charge was made before a reset or an eviction, so the counter does not contain it.
    if (counter === undefined || at < counter.since) return;

    const unused = cost - units;
    const refunded =
      policy.algorithm === 'token-bucket' ? refundLevel(policy, counter, unused, at) : unused;
    this.#replica.refund(counter, Math.floor(at / counter.bucketMs), refunded, now);
    counter.fairShare?.refund(refunded);
  }

  /** Charges more units for a request that was charged at `at`, even above the limit. */
  #chargeMore({ counter: name, policy }: Check, units: number, at: number, now: number): void {
    requireCounter(policy);
    const counter = this.#counterOf(name, policy);
    const fairShare = this.#fairShareOf(counter, now);
    const elapsedMs = counter.updateShare(
      fairShare,
      Math.floor(now / counter.bucketMs),
      now,
      this.propagation,
    );

    // The units count in the bucket of the original charge, unless that bucket has expired.
    const before = Math.floor(at / counter.bucketMs);
    const current = currentBucket(counter, now);
    let index = before > current - counter.bucketCount ? before : current;
    let level: TokenBucketState | undefined;
    let visibleLevel: TokenBucketState | undefined;
    if (policy.algorithm === 'token-bucket') {
      index = Math.floor(now / counter.bucketMs);
      fairShare.level = updateLevel(fairShare.level, counter, policy, now, elapsedMs);
      level = tokenBucket.decide(policy, fairShare.level.state, units, now, now).next;
      const visible = fairShare.visibleLevel;
      visibleLevel = visible && tokenBucket.decide(policy, visible.state, units, now, now).next;
    }
    this.#record({ counter, index, level, visibleLevel }, units, true, now);
    counter.netChanged(index);
  }

  /** Reads the counter from the sum of all known counts. */
  peek(check: Check): CounterView {
    return this.#view(this.#lastBanOf(check));
  }

  /** Returns the check for the duration whose ban ends last. Other checks stay as they are. */
  #lastBanOf(check: Check): Check {
    return this.#replica.banDurations.lastToEnd(check, (ban) => this.#view(ban).resetMs);
  }

  #view({ counter: name, policy }: Check): CounterView {
    requireCounter(policy);
    const now = this.#options.clock.now();
    const counter = this.#replica.find(name);
    const { bucketMs } = algorithmOf(policy).replicaBuckets(policy, this.#options.intervalMs);
    if (counter === undefined || counter.expiresAt <= now || counter.bucketMs !== bucketMs) {
      return { present: false, remaining: algorithmOf(policy).capacity(policy), resetMs: 0 };
    }
    if (policy.algorithm === 'token-bucket') {
      const fairShare = this.#fairShareOf(counter, now);
      const elapsedMs = counter.updateShare(
        fairShare,
        Math.floor(now / bucketMs),
        now,
        this.propagation,
      );
      fairShare.level = updateLevel(fairShare.level, counter, policy, now, elapsedMs);
      const { remaining, resetMs } = tokenBucket.decide(policy, fairShare.level.state, 0, now);
      return { present: resetMs > 0, remaining, resetMs };
    }
    const { remaining, resetMs } = decideWindow(
      policy,
      counter,
      currentBucket(counter, now),
      READ_ONLY,
      now,
    );

    const present = counter.buckets.some(
      ({ charged, peersNet, expiresAt }) => (charged > 0 || peersNet > 0) && expiresAt > now,
    );
    return { present, remaining, resetMs: present ? resetMs : 0 };
  }

  /** Resets the counter here, and on each peer that receives the reset. */
  reset(check: Check): boolean {
    const { present } = this.peek(check);
    for (const { counter, policy } of [check, ...this.#replica.banDurations.othersOf(check)]) {
      requireCounter(policy);
      this.#replica.reset(this.#counterOf(counter, policy), this.#options.clock.now());
    }
    return present;
  }

  /** Decides one check by its algorithm and by the fair share, without charging it. */
  #decide(check: Check, now: number, visibleShare: number): Outcome {
    const { policy, cost, needs, onFailure } = check;
    const share = onFailure === 'local' ? visibleShare : 1;
    requireCounter(policy);
    const counter = this.#counterOf(check.counter, policy);
    const fairShare = counter.fairShare ?? this.#fairShareOf(counter, now);
    const index = Math.floor(now / counter.bucketMs);
    const elapsedMs = counter.updateShare(fairShare, index, now, this.propagation);

    if (policy.algorithm !== 'token-bucket') {
      const current = currentBucket(counter, now);
      const known = decideWindow(policy, counter, current, check, now);
      if (share >= 1) return this.#share(check, known, counter, fairShare, current, now);
      const visible = decideWindow(
        scaled(policy, share),
        counter,
        current,
        check,
        now,
        this.#options.visible(),
      );
      return this.#share(check, stricter(known, visible), counter, fairShare, current, now);
    }

    fairShare.level = updateLevel(fairShare.level, counter, policy, now, elapsedMs);
    const known = tokenBucket.decide(policy, fairShare.level.state, cost, now, undefined, needs);
    // A full bucket has no error, except for the refill since charges that are still on their way.
    const wasFull = known.allowed && known.remaining + cost >= policy.burst;
    if (wasFull) fairShare.level.maxError = this.propagation.horizonMs * policy.limit;
    if (share >= 1) {
      fairShare.visibleLevel = undefined;
      return this.#share(check, known, counter, fairShare, index, now, known.next);
    }

    const part = scaled(policy, share);
    fairShare.visibleLevel = updateLevel(
      fairShare.visibleLevel ?? { ...fairShare.level },
      counter,
      part,
      now,
      elapsedMs,
    );
    const visibleState = fairShare.visibleLevel.state;
    const visible = tokenBucket.decide(part, visibleState, cost, now, undefined, needs);
    return this.#share(
      check,
      stricter(known, visible),
      counter,
      fairShare,
      index,
      now,
      known.next,
      visible.next,
    );
  }

  /**
   * Denies a check that the algorithm allows if it exceeds this instance's fair share. The check is
   * charged its `cost`, but is allowed as soon as `needs` units are left.
   */
  #share(
    check: Check,
    known: Numbers,
    counter: ReplicaCounter,
    fairShare: FairShare,
    index: number,
    now: number,
    level?: TokenBucketState,
    visibleLevel?: TokenBucketState,
  ): Outcome {
    const { counter: name, cost, needs = cost } = check;
    let { allowed, remaining, retryAfterMs } = known;
    if (allowed) {
      // Spare units belong to no share. A check that needs less than its cost counts as if the cost
      // had been left, and only its needs must fit into the share.
      const spare = Math.max(0, needs - cost);
      const wanted = Math.min(needs, cost);
      const own = this.#ownUnits(name, cost, wanted, fairShare, remaining + cost - spare, now);
      // A share can be negative, which must not deny a check that needs nothing.
      if (own < wanted && needsOf(check) > 0) {
        allowed = false;
        remaining = Math.max(0, Math.floor(own));
        retryAfterMs = untilNextSelection(now, this.propagation.horizonMs);
      }
    } else if (remaining === 0) {
      fairShare.pause(now, retryAfterMs);
    }
    const at = level?.at ?? Math.max(now, index * counter.bucketMs);
    return {
      allowed,
      remaining,
      maxRemaining: allowed ? undefined : maxRemainingOf(check, counter, index, now),
      retryAfterMs,
      resetMs: known.resetMs,
      at,
      counter,
      index,
      level,
      visibleLevel,
    };
  }

  /** Number of the `left` units that this instance may charge now, for a check that wants some. */
  #ownUnits(
    name: string,
    cost: number,
    wanted: number,
    fairShare: FairShare,
    left: number,
    now: number,
  ): number {
    const { horizonMs, unseenMs } = this.propagation;
    const weight = fairShare.weight(cost);
    if (weight === 1 || wanted <= left - fairShare.peersUnseen(unseenMs)) return left;
    const { unseen, seen } = fairShare;
    const own = weight * (left + unseen + seen) - unseen;
    if (own >= wanted || own <= 0) return own;
    return isSelected(name, now, horizonMs, own / wanted, this.#options.rank()) ? wanted : own;
  }

  /** Records the demand of a check, and also its charge if `isCharged` is true. */
  #record(
    { counter, index, level, visibleLevel }: ChargeTarget,
    cost: number,
    isCharged: boolean,
    now: number,
  ): void {
    const { fairShare } = counter;
    if (isCharged && counter.since === 0) counter.since = now;
    fairShare?.request(cost);
    this.#replica.charge(counter, index, cost, isCharged ? cost : 0, now);

    // Keeps the counter until its demand is outdated, so that instances share a new window from its
    // start. Keeps a token bucket until the largest possible debt is refilled.
    const from = level === undefined ? index * counter.bucketMs : now;
    const until = from + counter.bucketCount * counter.bucketMs + demandMemory(this.propagation);
    if (until > counter.expiresAt) counter.expiresAt = until;

    if (!isCharged || fairShare === undefined) return;
    fairShare.charge(cost);
    if (fairShare.level !== undefined && level !== undefined) fairShare.level.state = level;
    if (fairShare.visibleLevel !== undefined && visibleLevel !== undefined)
      fairShare.visibleLevel.state = visibleLevel;
  }

  #counterOf(name: string, policy: WindowedPolicy): ReplicaCounter {
    const found = this.#replica.find(name);
    if (found !== undefined && found.policy === policy) return found;
    const { bucketMs, bucketCount } = algorithmOf(policy).replicaBuckets(
      policy,
      this.#options.intervalMs,
    );
    const counter = this.#replica.counter(name, bucketMs, bucketCount);
    counter.policy = policy;
    return counter;
  }

  /** Returns the fair share of a counter. A new share starts from the peers' recent demand. */
  #fairShareOf(counter: ReplicaCounter, now: number): FairShare {
    if (counter.fairShare !== undefined) return counter.fairShare;
    const { horizonMs } = this.propagation;
    let recent = 0;
    let recentMs = 0;
    if (now - counter.mergedAt <= demandMemory(this.propagation)) {
      // Reads several buckets, because the current one may have just begun.
      for (const { peersRequested, index } of counter.buckets) {
        if (recentMs >= demandPeriod(horizonMs)) break;
        recent += peersRequested;
        recentMs = now - index * counter.bucketMs;
      }
    }
    counter.fairShare = new FairShare(now, horizonMs, counter.peersRequested, recent, recentMs);
    return counter.fairShare;
  }
}

function requireCounter(policy: Check['policy']): asserts policy is WindowedPolicy {
  if (policy.algorithm !== 'concurrency') return;
  throw new RangeError(
    'replicas cannot count requests in flight: concurrency limits need sharing: redis or local',
  );
}

/** Time for which demand is kept after the last bucket has expired, milliseconds. */
function demandMemory({ horizonMs }: Propagation): number {
  return 2 * demandPeriod(horizonMs);
}

/**
 * The policy for the visible share of a limit. Its numbers are rounded down, and at least 1, as for
 * every fallback.
 */
function scaled<P extends WindowedPolicy>(policy: P, share: number): P {
  return algorithmOf(policy).scale(policy, (units) =>
    Math.max(1, Math.floor(units * share + ROUNDING_ERROR)),
  ) as P;
}

/** Combines the decisions by the whole limit and by the share of the visible instances. */
function stricter(whole: Numbers, share: Numbers): Numbers {
  return {
    allowed: whole.allowed && share.allowed,
    remaining: Math.min(whole.remaining, share.remaining),
    retryAfterMs: Math.max(whole.retryAfterMs, Math.min(share.retryAfterMs, FAILURE_RETRY_MS)),
    resetMs: Math.max(whole.resetMs, share.resetMs),
  };
}

/**
 * The bucket in which units are charged at `now`. Units of peers whose clocks are ahead count when
 * this instance's clock reaches their bucket. If the clock was set back, charges continue in the
 * last bucket, as in `algorithms/`.
 */
function currentBucket({ bucketMs, bucketCount, ownIndex }: ReplicaCounter, now: number): number {
  const here = Math.floor(now / bucketMs);
  const ahead = ownIndex - here;
  return ahead > 0 && ahead < Math.max(2, bucketCount) ? ownIndex : here;
}

/**
 * Decides on a fixed or sliding window, with the units of all instances. Unlike in `algorithms/`, a
 * sliding window counts its oldest bucket in full, because replicas only merge counts per bucket.
 * Reads the buckets directly instead of building a state, which would take most of the time.
 *
 * @param index the current bucket, see {@link currentBucket}
 * @param check a cost of 0 only reads the counter
 * @param visibility if set, only units of these instances count
 */
function decideWindow(
  { limit, windowMs }: Pick<WindowedPolicy, 'limit' | 'windowMs'>,
  counter: ReplicaCounter,
  index: number,
  check: Pick<Check, 'cost' | 'needs'>,
  now: number,
  visibility?: Visibility,
): Numbers {
  const { bucketMs, bucketCount } = counter;
  const free =
    limit -
    (visibility === undefined ? counter.netUntil(index) : visibleUntil(counter, index, visibility));
  const { cost } = check;
  const need = needsOf(check);
  if (cost > 0 && need <= free) {
    const resetMs = Math.min(windowMs, (index + bucketCount) * bucketMs - now);
    return { allowed: true, remaining: Math.max(0, free - cost), retryAfterMs: 0, resetMs };
  }

  // Finds the buckets after whose expiry enough units, and all units, are available.
  let missing = need - free;
  let enough = index;
  let last = -1;
  for (let i = counter.buckets.length - 1; i >= 0; i--) {
    const bucket = counter.buckets[i];
    if (bucket === undefined || bucket.index > index || bucket.index <= index - bucketCount)
      continue;
    const units = visibility === undefined ? bucket.net : visibleNet(bucket, visibility);
    if (units === 0) continue;
    if (missing > 0) enough = bucket.index;
    missing -= units;
    last = bucket.index;
  }

  // More than the limit is never left, so the retry time is a whole window.
  const waitMs = need > limit ? windowMs : (enough + bucketCount) * bucketMs - now;
  const remaining = Math.max(0, free);
  return {
    allowed: need <= remaining,
    remaining,
    retryAfterMs: need <= remaining ? 0 : waitMs,
    resetMs: last < 0 ? 0 : Math.min(windowMs, (last + bucketCount) * bucketMs - now),
  };
}

/**
 * Returns the most units that an exact counter can have left for a denied check, or undefined if
 * they would not suffice either. They include the shares of the peers, and the units of buckets
 * that have begun before the window.
 */
function maxRemainingOf(
  check: Check,
  counter: ReplicaCounter,
  index: number,
  now: number,
): number | undefined {
  const { policy } = check;
  requireCounter(policy);
  if (policy.algorithm === 'token-bucket') {
    const level = counter.fairShare?.level;
    return level && takeFromExactBucket(level, policy, needsOf(check), now)
      ? policy.burst
      : undefined;
  }

  let left = policy.limit - counter.netUntil(index);
  for (const bucket of counter.buckets) {
    const mayHaveExpired = bucket.index * counter.bucketMs <= now - policy.windowMs;
    if (mayHaveExpired && bucket.index > index - counter.bucketCount) left += bucket.net;
  }
  return left >= needsOf(check) ? left : undefined;
}

/**
 * Returns whether an exact token bucket may have had the units for a denied check. It would then
 * have spent them, so a flood soon gets only exact denials.
 */
function takeFromExactBucket(
  level: TokenLevel,
  policy: TokenBucketPolicy,
  needs: number,
  now: number,
): boolean {
  const known = tokenBucket.decide(policy, level.state, 0, now).next.level;
  const needed = needs * policy.windowMs;
  if (known + level.maxError < needed) return false;

  level.maxError -= needed;
  return true;
}

/** Sums the units of the visible instances in the window that ends with bucket `index`. */
function visibleUntil(
  { buckets, bucketCount }: ReplicaCounter,
  index: number,
  visibility: Visibility,
): number {
  const counts = ({ index: at }: ReplicaBucket): boolean => at <= index && at > index - bucketCount;
  return buckets.reduce(
    (sum, bucket) => (counts(bucket) ? sum + visibleNet(bucket, visibility) : sum),
    0,
  );
}

/** If the last update is older, the order of refills and of the peers' charges is unknown. */
const LONG_MS = 1_000;

/**
 * Updates the level of a token bucket: refills it at the full rate, and subtracts the charges of
 * peers when they arrive. The level may become negative. This debt ensures that all instances
 * together keep to the rate over time. It is limited to one full bucket, so that a key is denied
 * for at most the time in which an empty bucket refills.
 *
 * @param elapsedMs time over which the peers' new charges are spread. If it is long, the level is
 *   at least the level that follows from the counts by bucket.
 */
function updateLevel(
  level: TokenLevel | undefined,
  counter: ReplicaCounter,
  policy: TokenBucketPolicy,
  now: number,
  elapsedMs: number,
): TokenLevel {
  if (level === undefined) return firstLevel(counter, policy, now);
  const charged = counter.peersNet - level.peersNet;
  if (charged === 0) return level;
  const full = policy.burst * policy.windowMs;
  const { state } = level;
  let units = full;
  let highest = full;
  let at = now;
  if (state !== undefined && state.at - now <= policy.windowMs) {
    at = Math.max(state.at, now);
    const refilled = state.level + (at - state.at) * policy.limit;
    units = Math.min(full, refilled);
    // If the peers have charged before the refill, none of it was lost to a full bucket.
    highest = Math.min(full, refilled + level.maxError - charged * policy.windowMs);
  }

  units = subtract(units, charged, policy);
  if (elapsedMs > LONG_MS)
    units = Math.max(units, levelFromBuckets(counter, policy, now)?.level ?? full);
  level.state = { level: units, at };
  level.peersNet = counter.peersNet;
  level.maxError = highest - units;
  return level;
}

/** Estimates the level of a token bucket on which this instance has not decided yet. */
function firstLevel(counter: ReplicaCounter, policy: TokenBucketPolicy, now: number): TokenLevel {
  const { bucketMs, peersNet } = counter;
  const state = levelFromBuckets(counter, policy, now);
  const missing = state === undefined ? 0 : policy.burst * policy.windowMs - state.level;
  // At best, the units were charged at the start of their bucket, and have been refilled since.
  const index = Math.floor(now / bucketMs);
  const firstIndex = (counter.find(index - 1)?.net ?? 0) > 0 ? index - 1 : index;
  const maxRefill = (now - firstIndex * bucketMs) * policy.limit;
  return { state, peersNet, maxError: Math.min(missing, maxRefill) };
}

/**
 * The lowest level that is consistent with the counts by bucket: assumes that all units of the
 * previous bucket were charged at its end, and all units of the current one now.
 */
function levelFromBuckets(
  counter: ReplicaCounter,
  policy: TokenBucketPolicy,
  now: number,
): TokenBucketState | undefined {
  const index = Math.floor(now / counter.bucketMs);
  const before = counter.find(index - 1)?.net ?? 0;
  const current = counter.find(index)?.net ?? 0;
  if (before === 0 && current === 0) return undefined;
  const full = policy.burst * policy.windowMs;
  const atStart = Math.max(0, full - before * policy.windowMs);
  const refilled = Math.min(full, atStart + (now - index * counter.bucketMs) * policy.limit);
  return { level: subtract(refilled, current, policy), at: now };
}

/** Takes units from a level. The result lies between a full debt and a full bucket. */
function subtract(level: number, units: number, { burst, windowMs }: TokenBucketPolicy): number {
  const full = burst * windowMs;
  return Math.max(-full, Math.min(full, level - units * windowMs));
}

/**
 * Refunds `cost` units to this instance's level. Returns the number of units that peers can refund,
 * too, rounded down.
 */
function refundLevel(
  policy: TokenBucketPolicy,
  { fairShare }: ReplicaCounter,
  cost: number,
  chargedAt: number,
): number {
  const state = fairShare?.level?.state;
  if (state === undefined) return 0;
  for (const level of [fairShare?.level, fairShare?.visibleLevel]) {
    if (level?.state !== undefined)
      level.state = tokenBucket.refund(policy, level.state, cost, chargedAt);
  }

  const sinceMs = state.at - chargedAt;
  return sinceMs < 0
    ? 0
    : Math.max(0, Math.floor(cost - (sinceMs * policy.limit) / policy.windowMs));
}
