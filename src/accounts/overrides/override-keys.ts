/** Checks the key of a new override. */

import type { AdminDeps } from '../../admin/admin-deps.ts';
import { needsSource, refuseRecordedKey, secretReadingsOf } from '../../admin/bare-values.ts';
import type { OverrideId } from '../../customers/records/record.ts';
import { hasCounter } from '../record-checks.ts';

/**
 * Checks the key of a new override. An existing override can always be changed.
 *
 * @throws ProblemError 400 if a bare value has a record or a counter as an API key
 */
export async function refuseKnownKey(id: OverrideId, key: string, deps: AdminDeps): Promise<void> {
  if (deps.records.read(id) !== undefined) return;
  refuseRecordedKey(id.limit, key, deps);

  const readings = secretReadingsOf(id.limit, key, deps);
  const isCounted = await Promise.all(readings.map((each) => hasCounter(id.limit, each.key, deps)));
  const mistake = readings.find((_, i) => isCounted[i]);
  if (mistake !== undefined) throw needsSource(mistake);
}
