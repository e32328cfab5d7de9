/** Checks that long quotas survive a restart. */

import { DAY_MS } from '../../base/units.ts';
import type { Rate } from '../../base/vocabulary/rates.ts';
import { formatRate } from '../../base/vocabulary/rates.ts';
import type { SharingName } from '../../base/vocabulary/sharings.ts';
import { isReplicated } from '../../base/vocabulary/sharings.ts';
import { sharingOf } from '../config.ts';
import type { LimitShape } from '../schema/shapes.ts';
import type { ValidationContext } from './validation-context.ts';

/** Deployments restart instances about this often, so longer quotas would rarely be enforced. */
const MIN_DURABLE_WINDOW_MS = DAY_MS;

/** Warns once for a limit that has a window of a day or more, and its counters only in memory. */
export function checkDurability(limit: LimitShape, path: string, context: ValidationContext): void {
  const { file, places, warnings, dataDefaults } = context;
  const sharing = sharingOf(limit, file);
  const isSaved = (file.data ?? dataDefaults) !== undefined && !isReplicated(sharing);
  if (sharing === 'redis' || isSaved) return;

  for (const [ratePath, rates] of ratesByPath(limit, path)) {
    const long = rates.find(({ windowMs }) => windowMs >= MIN_DURABLE_WINDOW_MS);
    if (long === undefined) continue;

    const restart = sharing === 'local' ? 'a restart' : 'a restart of all instances';
    warnings.add(places.valueAt(ratePath), ratePath, {
      code: 'forgotten-quota',
      message:
        `${restart} resets the quota of ${formatRate(long)}, because its counters are kept ` +
        'only in memory',
      hint: hintFor(sharing, file.redis !== undefined),
    });
    return;
  }
}

/** Lists the rates of a limit, of its plans and of its overrides, by the path of their setting. */
function ratesByPath(limit: LimitShape, path: string): ReadonlyMap<string, readonly Rate[]> {
  const found = new Map([[`${path}/rate`, limit.rates ?? []]]);
  for (const [name, { rates = [] }] of limit.plans) {
    found.set(`${path}/plans/${name}/rate`, rates);
  }
  for (const [i, { rates = [] }] of limit.overrides.entries()) {
    found.set(`${path}/overrides/${i}/rate`, rates);
  }
  return found;
}

function hintFor(sharing: SharingName, hasRedis: boolean): string {
  if (isReplicated(sharing)) {
    return `${sharing} cannot save counters; use sharing: redis or random-leaders`;
  }
  const useRedis = hasRedis ? 'set sharing: redis' : 'use redis';
  return `add data: <directory> to save the counters, or ${useRedis}`;
}
