import { calendarUnitOf, formatRate } from '../base/vocabulary/rates.ts';
import type { CounterAlgorithm } from './algorithm.ts';
import { fixedWindow } from './fixed-window.ts';

/** A limit for one period of the calendar, such as a month. */
export interface CalendarWindowPolicy {
  readonly algorithm: 'calendar-window';
  /** Units per period. */
  readonly limit: number;
  /** Length of the period for which the policy was created. */
  readonly windowMs: number;
  /** End of that period, Unix milliseconds. */
  readonly end: number;
}

/** What a key has used in one period of the calendar. */
export interface CalendarWindowState {
  /** End of the period, Unix milliseconds. */
  readonly end: number;
  /** Units charged in the period. */
  readonly count: number;
}

/**
 * A counter outlives its period by this time, so that an instance with a slow clock finds it
 * instead of starting the period again.
 */
const GRACE_MS = 60_000;
/** All time zones differ by multiples of 15 minutes, so each period ends with a bucket. */
const BUCKET_MS = 900_000;
/** No period is shorter than this part of another one; February has 28 of 31 days. */
const MIN_PERIOD_RATIO = 0.9;

/**
 * Counts units in days, weeks or months of a calendar. Only instances know the calendar, so the end
 * of the period is a part of the policy and of the state.
 *
 * A period that has units runs to its end, even if the calendar changes. Near the boundary, an
 * instance with a slow clock continues the new period, and one with a fast clock the old period.
 * Therefore neither a changed first day nor a clock that differs gives anyone a second quota.
 *
 * Bound: at most `limit` in each period.
 */
export const calendarWindow: CounterAlgorithm<CalendarWindowPolicy, CalendarWindowState> = {
  summary: 'enforces the limit in each calendar day, week or month',
  settings: [],
  policies: () => [],
  describe: ({ limit, windowMs }, isMoney) => ({
    amount: formatRate({ count: limit, windowMs, calendar: calendarUnitOf(windowMs), isMoney }),
  }),
  stateId: ({ windowMs }) => `m.1${calendarUnitOf(windowMs)}`,
  capacity: ({ limit }) => limit,
  scale: (policy, change) => ({ ...policy, limit: change(policy.limit) }),
  luaArguments: ({ limit, windowMs, end }) => ['m', limit, windowMs, end],
  policyOf: ([code, limit, windowMs, end]) =>
    code === 'm' ? { algorithm: 'calendar-window', limit, windowMs, end } : undefined,
  decide(policy, state, cost, now, forcedAt, needs) {
    const { limit, windowMs } = policy;
    let end = policy.end;
    let count = 0;
    // Ignores states from a wrong clock. A state without units follows a new calendar, as the
    // invoice does. The exception is the end of a period: an instance whose clock is slow must
    // then continue the next period, which another instance has begun.
    if (
      state !== undefined &&
      (state.count > 0 || end <= now + GRACE_MS) &&
      state.end > Math.min(now, end - 1) &&
      state.end <= now + 2 * windowMs
    ) {
      end = state.end;
      count = state.count;
    }

    // Decides like the fixed window 0, with as much time left.
    const window = { algorithm: 'fixed-window', limit, windowMs } as const;
    const time = windowMs - Math.max(1, end - now);
    const decision = fixedWindow.decide(window, { index: 0, count }, cost, time, forcedAt, needs);
    return { ...decision, at: now, next: { end, count: decision.next.count } };
  },
  refund({ windowMs, end }, state, cost, chargedAt) {
    // If the ends differ by less than a period, the calendar has changed.
    const isOtherPeriod =
      chargedAt < end - windowMs || state.end - end > MIN_PERIOD_RATIO * windowMs;
    return isOtherPeriod ? state : { end: state.end, count: Math.max(0, state.count - cost) };
  },
  used: (_policy, { end, count }, now) => (end > now ? count : 0),
  expiresAt: (_policy, { end }) => end + GRACE_MS,
  observe: ({ limit, end }, _state, remaining, resetMs, now) => ({
    end: resetMs > 0 ? now + resetMs : end,
    count: Math.max(0, limit - remaining),
  }),
  add: (policy, state, { end, count }, now) =>
    calendarWindow.decide(policy, state, end > now ? count : 0, now, now).next,
  luaState: ({ end, count }) => [end, count],
  stateOf: ([end = 0, count = 0]) => ({ end, count }),
  isRedundant: () => false,
  resetsAtOnce: true,
  bucketMs: () => BUCKET_MS,
  replicaBuckets: ({ windowMs }) => ({ bucketMs: windowMs, bucketCount: 1 }),
};
