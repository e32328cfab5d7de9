/** The policies and states of all algorithms, for code that works with any of them. */
import type { CalendarWindowPolicy, CalendarWindowState } from './calendar-window.ts';
import type { ConcurrencyPolicy } from './concurrency.ts';
import type { FixedWindowPolicy, FixedWindowState } from './fixed-window.ts';
import type { SlidingWindowPolicy, SlidingWindowState } from './sliding-window.ts';
import type { TokenBucketPolicy, TokenBucketState } from './token-bucket.ts';

/**
 * The numbers by which one counter is decided. Created once per configuration and compared by
 * identity.
 */
export type Policy = WindowedPolicy | ConcurrencyPolicy;

/** Policies with a counter, whose units become available again within a window. */
export type WindowedPolicy =
  SlidingWindowPolicy | FixedWindowPolicy | TokenBucketPolicy | CalendarWindowPolicy;

/** The state of a counter. Valid only for policies of the same algorithm. */
export type WindowedState =
  SlidingWindowState | FixedWindowState | TokenBucketState | CalendarWindowState;
