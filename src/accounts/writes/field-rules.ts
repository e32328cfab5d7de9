/** The rules for the fields that several kinds of records have. */
import { invalid } from '../../admin/problems.ts';
import { TIME_HINT } from '../../admin/schema-errors.ts';
import type { Config } from '../../config/config.ts';
import { planNamesOf } from '../../config/config.ts';
import type { ListingError } from '../../config/keys/user-agent-patterns.ts';
import type { RecordValue } from '../../customers/records/record.ts';

/** The schema allows any number of decimals, and the size of a record does not count them. */
const MAX_EXPIRES_LENGTH = 64;

/** The schema accepts some times that `Date.parse` cannot read, such as with the offset `+00`. */
export function checkExpiry({ expires }: RecordValue, subject: string): void {
  if (expires === undefined) return;
  if (expires.length <= MAX_EXPIRES_LENGTH && !Number.isNaN(Date.parse(expires))) return;

  throw invalid(
    `the field expires of ${subject} has an offset without minutes, or a leap second, or too ` +
      'many decimals',
    TIME_HINT,
  );
}

/** @throws ProblemError 400 if no limit has the plan */
export function checkPlan(plan: string, config: Config): void {
  for (const { plans } of config.limits.values()) if (plans.has(plan)) return;

  const known = planNamesOf(config);
  const choice = known.size === 0 ? '' : `, or use one of: ${[...known].join(', ')}`;
  throw invalid(
    `no limit has the plan ${JSON.stringify(plan)}`,
    `first add the plan to the plans setting of a limit${choice}; without a plan, a customer ` +
      'gets the default rate',
  );
}

/** @throws ProblemError 400 if a list of known mistakes has found one */
export function refuse(error: ListingError | undefined): void {
  if (error !== undefined) throw invalid(error.message, error.hint);
}
