/** Finds the date on which a spent calendar quota returns, for the text of a 429. */
import { BoundedCache } from '../../base/bounded-cache.ts';
import { wallClock } from '../../base/calendar.ts';
import type { Clock } from '../../base/clock.ts';
import type { AppliedLimit } from '../deciding/applied-limit.ts';
import { MAX_WAIT_IN_MINUTES } from './throttled-response.ts';

const MINUTE_MS = 60_000;
/** For a wait up to this length, the minutes are more useful than a date. */
export const MAX_UNDATED_WAIT_MS = MAX_WAIT_IN_MINUTES * MINUTE_MS;
/** The clocks of a store and an instance differ by less, and the ends of two periods by more. */
const MAX_SKEW_MS = 10 * MINUTE_MS;
/** The clients of a time zone wait for the end of a day, of a week, or of one of 31 months. */
const MAX_DATES = 1_024;

/** The formatted dates by Unix minute and time zone, because formatting takes microseconds. */
const dates = new BoundedCache<string, string>(MAX_DATES);

/**
 * Returns when a denied client can retry, such as `2026-11-01 at 00:00 UTC+01:00`, in the time zone
 * of the quota. Returns undefined if the client waits for something other than a calendar quota.
 *
 * @param waitMs the longest wait of the limits, which is also in `Retry-After`
 */
export function quotaDateOf(
  limits: readonly AppliedLimit[],
  waitMs: number,
  clock: Clock,
): string | undefined {
  for (const { demand, rates, isBanned, isPaused } of limits) {
    if (isBanned || isPaused || demand.limit.shadow) continue;

    for (const { policy, retryAfterMs } of rates) {
      if (policy.algorithm !== 'calendar-window' || retryAfterMs !== waitMs) continue;

      // After a change of the calendar, a counter keeps the end of the period that it has begun.
      const retryAt = clock.now() + waitMs;
      const end = Math.abs(retryAt - policy.end) < MAX_SKEW_MS ? policy.end : retryAt;
      return cachedDate(Math.round(end / MINUTE_MS), demand.limit.timeZone);
    }
  }
  return undefined;
}

function cachedDate(unixMinute: number, timeZone: string): string {
  const id = `${unixMinute} ${timeZone}`;
  const cached = dates.get(id);
  if (cached !== undefined) return cached;

  const date = formatDate(unixMinute * MINUTE_MS, timeZone);
  dates.set(id, date);
  return date;
}

/** The offset needs no knowledge of the zone, and is certain even while the clocks change. */
function formatDate(time: number, timeZone: string): string {
  const local = wallClock(time, timeZone);
  const offsetMs = local - time;
  const sign = offsetMs > 0 ? '+' : '-';
  const offset = offsetMs === 0 ? '' : sign + timeOfDay(Math.abs(offsetMs));
  const [date] = new Date(local).toISOString().split('T');
  return `${date} at ${timeOfDay(local)} UTC${offset}`;
}

/** Formats the hours and minutes of a time in UTC, such as `05:30`. */
function timeOfDay(time: number): string {
  return new Date(time).toISOString().slice('YYYY-MM-DDT'.length, 'YYYY-MM-DDThh:mm'.length);
}
