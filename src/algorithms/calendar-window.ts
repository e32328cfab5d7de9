import { calendarUnitOf, formatRate } from '../core/units.ts';
import type { CounterAlgorithm } from './algorithm.ts';
import { fixedWindow } from './fixed-window.ts';

export interface CalendarWindowPolicy {
  readonly algorithm: 'calendar-window';
  /** Units per period. */
  readonly limit: number;
  /** Length of the period for which the policy was created. */
  readonly windowMs: number;
  /** End of that period, Unix milliseconds. */
  readonly end: number;
}

export interface CalendarWindowState {
  /** End of the period, Unix milliseconds. */
  readonly end: number;
  /** Units charged in the period. */
  readonly count: number;
}

/**
 * An instance whose clock is slower by less finds the counter of the previous period, instead of
 * starting it again.
 */
const GRACE_MS = 60_000;
/** Each period ends with a bucket, because time zones differ by multiples of it. */
const BUCKET_MS = 900_000;

/**
 * Counts units in days, weeks or months of a calendar. Only instances know the calendar, so the end
 * of the period is a part of the policy and of the state.
 *
 * A period that has begun runs to its end, even if the calendar changes. Near the boundary, an
 * instance with a slow clock continues the new period, and one with a fast clock the old period.
 *
 * Bound: at most `limit` in each period.
 */
export const calendarWindow: CounterAlgorithm<CalendarWindowPolicy, CalendarWindowState> = {
  summary: 'at most the limit in each day, week or month of the calendar',
  settings: [],
  policies: () => [],
  describe: ({ limit, windowMs }) =>
    formatRate({ count: limit, windowMs, calendar: calendarUnitOf(windowMs) }),
  stateId: ({ windowMs }) => `m.1${calendarUnitOf(windowMs)}`,
  capacity: ({ limit }) => limit,
  scale: (policy, change) => ({ ...policy, limit: change(policy.limit) }),
  luaArguments: ({ limit, windowMs, end }) => ['m', limit, windowMs, end],
  policyOf: ([code, limit, windowMs, end]) =>
    code === 'm' ? { algorithm: 'calendar-window', limit, windowMs, end } : undefined,
  decide(policy, state, cost, now, forcedAt) {
    const { limit, windowMs } = policy;
    let { end, count } = { end: policy.end, count: 0 };
    // Ignores states from a wrong clock.
    if (
      state !== undefined &&
      state.end > Math.min(now, end - 1) &&
      state.end <= now + 2 * windowMs
    ) {
      ({ end, count } = state);
    }
    // Decides like the fixed window 0, with as much time left.
    const window = { algorithm: 'fixed-window', limit, windowMs } as const;
    const time = windowMs - Math.max(1, end - now);
    const decision = fixedWindow.decide(window, { index: 0, count }, cost, time, forcedAt);
    return { ...decision, at: now, next: { end, count: decision.next.count } };
  },
  refund({ windowMs, end }, state, cost, chargedAt) {
    // Periods differ in length by less than a tenth. If the ends differ by less than a period, the
    // calendar has changed.
    const isOtherPeriod = chargedAt < end - windowMs || state.end - end > 0.9 * windowMs;
    return isOtherPeriod ? state : { end: state.end, count: Math.max(0, state.count - cost) };
  },
  used: (_policy, { end, count }, now) => (end > now ? count : 0),
  expiresAt: (_policy, { end }) => end + GRACE_MS,
  observe: ({ limit, end }, _state, remaining, resetMs, now) => ({
    end: resetMs > 0 ? now + resetMs : end,
    count: Math.max(0, limit - remaining),
  }),
  luaState: ({ end, count }) => [end, count],
  stateOf: ([end = 0, count = 0]) => ({ end, count }),
  isRedundant: () => false,
  resetsAtOnce: true,
  bucketMs: () => BUCKET_MS,
  replicaBuckets: ({ windowMs }) => ({ bucketMs: windowMs, bucketCount: 1 }),
};
