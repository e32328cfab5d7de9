/**
 * Keeps a reload from taking away the names on which stored records depend. A customer refers to
 * its plan by name, and an override to its limit. A renamed plan would give paying customers the
 * default rate, and a renamed limit would end its denials.
 *
 * A start is never refused, because it has no previous configuration to keep. The status reports
 * the customers whose plan is unknown.
 */
import { SluiceError } from '../base/errors.ts';
import { plural } from '../base/text/plural.ts';
import type { Config } from '../config/config.ts';
import { planNamesOf } from '../config/config.ts';
import type { Records } from '../customers/records/records.ts';

/** The status cuts an error after 400 characters, and the fix is at its end. */
const MAX_LISTED_NAMES = 3;

const PLAN_HINT =
  'keep the old plan beside any new plan, move the customers with sluice customer set --plan ' +
  'or sluice team set --plan, and then remove the plan and reload';
/** Running both limits for a while would put the same requests into two usage lists. */
const LIMIT_HINT =
  'a new name also starts all quotas again; to go on, save the overrides from ' +
  'GET /v1/limits/NAME/overrides, remove them, reload, and set them for the new limit';

/**
 * Checks a reload before any part of it applies. Removing a limit without adding another limit is
 * no rename, so it may end the overrides of that limit.
 *
 * @throws SluiceError SLUICE_CONFIG_INVALID if the reload removes a plan of active customers, or
 *   removes a limit with overrides while it adds another limit
 */
export async function refuseOrphanedRecords(
  running: Pick<Config, 'limits'>,
  changed: Pick<Config, 'limits'>,
  records: Records,
): Promise<void> {
  const keptPlans = planNamesOf(changed).difference(replacedPlansOf(running, changed));
  const removedPlans = planNamesOf(running).difference(keptPlans);
  const addedLimits = [...changed.limits.keys()].filter((name) => !running.limits.has(name));
  const removedLimits = [...running.limits.keys()].filter((name) => !changed.limits.has(name));
  const replacedLimits = addedLimits.length > 0 ? removedLimits : [];
  if (removedPlans.size === 0 && replacedLimits.length === 0) return;

  // The operator may just have moved the customers on another instance. If the store does not
  // respond, the records in memory decide, so that an outage prevents no reload.
  await records.catchUp();

  const lostPlans = records.unknownPlans(keptPlans).filter(({ plan }) => removedPlans.has(plan));
  if (lostPlans.length > 0) {
    const names = lostPlans.map(({ plan }) => plan).sort();
    const count = lostPlans.reduce((sum, { customers }) => sum + customers, 0);
    const owners = plural(count, 'active customer has', 'active customers have');
    throw refusal(`removes ${named('plan', names)}, which ${owners}`, PLAN_HINT);
  }

  for (const limit of replacedLimits) {
    const overrides = await records.listOverrides(limit, '', 1);
    if (overrides.length === 0) continue;

    const change = `adds ${named('limit', addedLimits)} and removes the limit ${limit}`;
    throw refusal(`${change}, which has overrides from the admin API`, LIMIT_HINT);
  }
}

/** Returns the plans that some limit loses while it gets another plan, as in a rename. */
function replacedPlansOf(
  running: Pick<Config, 'limits'>,
  changed: Pick<Config, 'limits'>,
): Set<string> {
  const replaced = changed.limits.values().flatMap(({ name, plans }) => {
    const before = new Set(running.limits.get(name)?.plans.keys());
    const after = new Set(plans.keys());
    return after.isSubsetOf(before) ? [] : before.difference(after);
  });
  return new Set(replaced);
}

function refusal(change: string, hint: string): SluiceError {
  const effect = 'no part of the file was applied, not even its blocks';
  return new SluiceError('SLUICE_CONFIG_INVALID', `the file ${change}, so ${effect} (${hint})`);
}

/** Returns a phrase such as `the plan pro` or `the plans a, b, c and 2 more`. */
function named(noun: string, names: readonly string[]): string {
  const listed = names.slice(0, MAX_LISTED_NAMES).join(', ');
  const more =
    names.length > MAX_LISTED_NAMES ? ` and ${names.length - MAX_LISTED_NAMES} more` : '';
  return `the ${names.length === 1 ? noun : `${noun}s`} ${listed}${more}`;
}
