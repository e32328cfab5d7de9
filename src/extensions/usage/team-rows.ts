/** Shows the short month of a team whose billing day has changed. */
import type { LimitConfig } from '../../config/config.ts';
import type { Records } from '../../customers/records/records.ts';
import { billingDaysOf, teamMonthOfKey } from '../../limiter/plans/team-months.ts';
import type { UsageRow } from './usage-schema.ts';

/**
 * Returns the real start of a row, if it is later than the start of the stored period. A short
 * month is stored under a whole month, which would overlap the previous row of the team.
 */
export function shortenedStart(
  limit: LimitConfig | undefined,
  key: string,
  { from, to }: Pick<UsageRow, 'from' | 'to'>,
  records: Records,
): Partial<Pick<UsageRow, 'from'>> {
  if (limit === undefined) return {};
  if (billingDaysOf(limit, key, records)?.earlierDays === undefined) return {};

  const end = Date.parse(to);
  const month = teamMonthOfKey(limit, key, end - 1, records);
  const isShort = month?.end === end && month.start > Date.parse(from);
  return isShort ? { from: new Date(month.start).toISOString() } : {};
}
