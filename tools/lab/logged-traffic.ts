/** What the lab takes from an access log. */
import type { CalendarWindowPolicy } from '../../src/algorithms/calendar-window.ts';
import type { WindowedPolicy, WindowedState } from '../../src/algorithms/policy.ts';

/** A rate that the lab can simulate. A period of the calendar is played as a fixed window. */
export type LabPolicy = Exclude<WindowedPolicy, CalendarWindowPolicy>;

/** Blocks as in the configuration file. A block without `timeout` has the default of Sluice. */
export type Timeouts = Readonly<Record<'redis' | 'peers', { readonly timeout?: string }>>;

/** The requests of an access log that one rate has checked. Clients are numbers, not keys. */
export interface LoggedTraffic {
  readonly policy: LabPolicy;
  /** Unix milliseconds, shifted for a period of the calendar so that it ends with a window. */
  readonly startsAt: number;
  readonly durationMs: number;
  readonly roundTripMs: number;
  readonly timeouts: Timeouts;
  /** The counter of each client just before its first request. */
  readonly states: readonly WindowedState[];
  /** `at` is in milliseconds since `startsAt`. */
  readonly requests: readonly {
    readonly at: number;
    readonly client: number;
    readonly cost: number;
  }[];
}
