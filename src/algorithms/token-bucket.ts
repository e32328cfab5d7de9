import { formatDuration } from '../base/units.ts';
import { formatRate } from '../base/vocabulary/rates.ts';
import type { CounterAlgorithm } from './algorithm.ts';
import type { CounterDecision } from './roles/counting.ts';

/** The size of a token bucket, and the rate at which it is refilled. */
export interface TokenBucketPolicy {
  readonly algorithm: 'token-bucket';
  /** Units refilled per window, evenly over it. */
  readonly limit: number;
  readonly windowMs: number;
  /** Maximum number of units in the bucket. */
  readonly burst: number;
}

/** How full the bucket of a key was at one point in time. */
export interface TokenBucketState {
  /**
   * Units × window in milliseconds, at most burst × window. In this scale, the refill per
   * millisecond is an integer: `limit`. Negative after charges above the limit.
   */
  readonly level: number;
  /** Time of the level, Unix milliseconds. */
  readonly at: number;
}

/**
 * A bucket that holds up to `burst` units and starts full. It refills evenly, by `limit` units per
 * window.
 *
 * Bound: at most burst + interval × limit / window in any interval. A unit can be used as soon as
 * it is completely refilled. A cost above `burst` is never allowed.
 *
 * A refund returns the cost minus the units that were refilled between the charge and the last
 * decision, because a full bucket would not have been refilled. It is exact if there was no
 * decision in between, and never exceeds the bound.
 */
export const tokenBucket: CounterAlgorithm<TokenBucketPolicy, TokenBucketState> = {
  summary: 'enforces an average rate, and allows bursts',
  settings: ['burst'],
  policies: ({ rates, burst }) =>
    rates.map(({ count, windowMs }) => ({
      algorithm: 'token-bucket',
      limit: count,
      windowMs,
      burst: burst ?? count,
    })),
  describe: ({ algorithm, limit, windowMs, burst }, isMoney) => ({
    amount: formatRate({ count: limit, windowMs, isMoney }),
    algorithm,
    detail: `burst ${burst}`,
  }),
  stateId: ({ windowMs }) => `t.${formatDuration(windowMs)}`,
  capacity: ({ burst }) => burst,
  scale: (policy, change) => ({
    ...policy,
    limit: change(policy.limit),
    burst: change(policy.burst),
  }),
  problem({ limit, windowMs, burst }) {
    const max = Math.max(limit, burst);
    if (max * windowMs <= Number.MAX_SAFE_INTEGER) return undefined;
    const rate = formatRate({ count: limit, windowMs });
    const subject = max > limit ? `a burst of ${max} on ${rate}` : rate;
    return {
      message: `${subject} is too large to be counted exactly`,
      hint: 'count × window in milliseconds has to stay below 2^53; use a smaller count or window',
    };
  },
  luaArguments: ({ limit, windowMs, burst }) => ['t', limit, windowMs, burst],
  policyOf: ([code, limit, windowMs, burst]) =>
    code === 't' && burst > 0 ? { algorithm: 'token-bucket', limit, windowMs, burst } : undefined,
  decide,
  refund,
  used: ({ limit, windowMs, burst }, { level, at }, now) =>
    at - now > windowMs
      ? 0
      : Math.max(0, burst - (level + Math.max(0, now - at) * limit) / windowMs),
  expiresAt,
  // `remaining` is rounded down. The highest possible level is never full later than the counter.
  observe: ({ windowMs, burst }, _state, remaining, _resetMs, now) => ({
    level: Math.min(burst * windowMs, (remaining + 1) * windowMs - 1),
    at: now,
  }),
  luaState: ({ level, at }) => [level, at],
  stateOf: ([level = 0, at = 0]) => ({ level, at }),
  // Both start full and get the same charges, so `loose` never holds fewer units if its burst and
  // rate are at least as high.
  isRedundant: (loose, strict) =>
    loose.burst >= strict.burst &&
    BigInt(loose.limit) * BigInt(strict.windowMs) >= BigInt(strict.limit) * BigInt(loose.windowMs),
  resetsAtOnce: false,
  // The time in which an empty bucket refills. Older charges have no effect.
  replicaBuckets: ({ limit, windowMs, burst }) => ({
    bucketMs: Math.max(MIN_REPLICA_BUCKET_MS, Math.ceil((burst * windowMs) / limit)),
    bucketCount: 2,
  }),
};

const MIN_REPLICA_BUCKET_MS = 1_000;
/** Forced charges lower the level by at most this much, which keeps all calculations exact. */
const MAX_DEFICIT = 2 ** 52;

function decide(
  policy: TokenBucketPolicy,
  state: TokenBucketState | undefined,
  cost: number,
  now: number,
  forcedAt?: number,
  needs = Math.max(1, cost),
): CounterDecision<TokenBucketState> {
  const { limit, windowMs, burst } = policy;
  const full = burst * windowMs;
  let level = full;
  let at = now;
  // A state that is more than one window ahead is invalid.
  if (state !== undefined && state.at - now <= windowMs) {
    if (state.at > now) {
      at = state.at;
      level = Math.min(full, state.level);
    } else {
      // The product may exceed 2^53 and be rounded, but only if it is far above `full`.
      level = Math.min(full, state.level + (now - state.at) * limit);
    }
  }

  const neededLevel = needs * windowMs;
  const allowed = forcedAt !== undefined || neededLevel <= level;
  if (allowed) level -= cost * windowMs;
  level = Math.max(level, Math.min(0, full - MAX_DEFICIT));

  let retryAfterMs = 0;
  if (!allowed) {
    retryAfterMs = needs > burst ? windowMs : Math.ceil((neededLevel - level) / limit) + at - now;
  }
  return {
    allowed,
    remaining: Math.max(0, Math.floor(level / windowMs)),
    retryAfterMs,
    resetMs: level === full ? 0 : Math.ceil((full - level) / limit) + at - now,
    at,
    next: { level, at },
  };
}

function refund(
  policy: TokenBucketPolicy,
  state: TokenBucketState,
  cost: number,
  chargedAt: number,
): TokenBucketState {
  const since = state.at - chargedAt;
  // The state is older than the charge, so it does not contain it.
  if (since < 0) return state;
  const back = cost * policy.windowMs - since * policy.limit;
  if (back <= 0) return state;
  return { level: Math.min(policy.burst * policy.windowMs, state.level + back), at: state.at };
}

function expiresAt(policy: TokenBucketPolicy, state: TokenBucketState): number {
  return state.at + Math.ceil((policy.burst * policy.windowMs - state.level) / policy.limit);
}
