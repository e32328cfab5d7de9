import { formatDuration } from '../base/units.ts';
import { formatRate } from '../base/vocabulary/rates.ts';
import type { CounterAlgorithm } from './algorithm.ts';
import type { CounterDecision } from './roles/counting.ts';

/** A limit for each window of `windowMs` milliseconds, aligned to Unix time. */
export interface FixedWindowPolicy {
  readonly algorithm: 'fixed-window';
  /** Units per window. */
  readonly limit: number;
  readonly windowMs: number;
}

/** What a key has used in the window in which it was last charged. */
export interface FixedWindowState {
  /** Number of the window since the Unix epoch: floor(time / window). */
  readonly index: number;
  /** Units charged in the window. */
  readonly count: number;
}

/**
 * Counts units in windows that are aligned to Unix time. Each window starts at zero.
 *
 * Bound: at most `limit` in each window, and at most 2 × `limit` in any interval of one window
 * length, which bursts just before and after the end of a window reach.
 */
export const fixedWindow: CounterAlgorithm<FixedWindowPolicy, FixedWindowState> = {
  summary: 'enforces the limit in consecutive windows that are aligned to Unix time',
  settings: [],
  policies: ({ rates }) =>
    rates.map(({ count, windowMs }) => ({ algorithm: 'fixed-window', limit: count, windowMs })),
  describe: ({ algorithm, limit, windowMs }, isMoney) => ({
    amount: formatRate({ count: limit, windowMs, isMoney }),
    algorithm,
  }),
  stateId: ({ windowMs }) => `f.${formatDuration(windowMs)}`,
  capacity: ({ limit }) => limit,
  scale: (policy, change) => ({ ...policy, limit: change(policy.limit) }),
  luaArguments: ({ limit, windowMs }) => ['f', limit, windowMs, 0],
  policyOf: ([code, limit, windowMs]) =>
    code === 'f' ? { algorithm: 'fixed-window', limit, windowMs } : undefined,
  decide,
  refund,
  used: ({ windowMs }, { index, count }, now) => {
    const ahead = index - Math.floor(now / windowMs);
    return ahead === 0 || ahead === 1 ? count : 0;
  },
  expiresAt,
  observe: ({ limit, windowMs }, _state, remaining, _resetMs, now) => ({
    index: Math.floor(now / windowMs),
    count: Math.max(0, limit - remaining),
  }),
  add(policy, state, added, now) {
    const units = expiresAt(policy, added) > now ? added.count : 0;
    return decide(policy, state, units, now, now).next;
  },
  luaState: ({ index, count }) => [index, count],
  stateOf: ([index = 0, count = 0]) => ({ index, count }),
  // Multiplies the limit of `strict` by the number of its windows that can overlap one window of
  // `loose`.
  isRedundant: (loose, strict) =>
    strict.limit * overlappingWindows(loose.windowMs, strict.windowMs) <= loose.limit,
  resetsAtOnce: true,
  bucketMs: ({ windowMs }) => windowMs,
  replicaBuckets: ({ windowMs }) => ({ bucketMs: windowMs, bucketCount: 1 }),
};

function decide(
  policy: FixedWindowPolicy,
  state: FixedWindowState | undefined,
  cost: number,
  now: number,
  forcedAt?: number,
  needs = Math.max(1, cost),
): CounterDecision<FixedWindowState> {
  const { limit, windowMs } = policy;
  let index = Math.floor(now / windowMs);
  let count = 0;
  if (state !== undefined) {
    const ahead = state.index - index;
    // If the state is one window ahead, the clock was set back slightly: continue that window.
    // Further ahead, it is invalid.
    if (ahead === 0 || ahead === 1) {
      index = state.index;
      count = state.count;
    }
  }

  const left = (index + 1) * windowMs - now;
  const free = limit - count;
  const allowed = forcedAt !== undefined || needs <= Math.max(0, free);
  if (allowed) count = Math.min(count + cost, Number.MAX_SAFE_INTEGER);

  const waitMs = needs > limit ? windowMs : left;
  return {
    allowed,
    remaining: Math.max(0, allowed ? free - cost : free),
    retryAfterMs: allowed ? 0 : waitMs,
    resetMs: count === 0 ? 0 : Math.min(windowMs, left),
    at: Math.max(now, index * windowMs),
    next: { index, count },
  };
}

/** Has no effect if the window of the charge has ended. */
function refund(
  policy: FixedWindowPolicy,
  state: FixedWindowState,
  cost: number,
  chargedAt: number,
): FixedWindowState {
  if (state.index !== Math.floor(chargedAt / policy.windowMs)) return state;
  return { index: state.index, count: Math.max(0, state.count - cost) };
}

function expiresAt(policy: FixedWindowPolicy, state: FixedWindowState): number {
  return (state.index + 1) * policy.windowMs;
}

function overlappingWindows(spanMs: number, windowMs: number): number {
  if (spanMs % windowMs === 0) return spanMs / windowMs;
  if (windowMs % spanMs === 0) return 1;
  return Math.ceil(spanMs / windowMs) + 1;
}
