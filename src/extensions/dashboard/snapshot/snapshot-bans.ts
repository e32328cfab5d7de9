/**
 * Adds the current state of bans to a snapshot. The top keys only know that a key was banned at
 * some time in the last two minutes, and that ban may have expired or been lifted since.
 */
import { withDeadline } from '../../../base/clock.ts';
import { StoreError } from '../../../base/errors.ts';
import type { DashboardDeps } from '../dashboard-deps.ts';
import type { SnapshotLimit } from './snapshot-schema.ts';

/** If a snapshot waited for a store that hangs, the page would report the instance as lost. */
const MAX_WAIT_MS = 2_000;

/**
 * Reads the bans of the listed keys of a limit, so a botnet with thousands of bans costs no more
 * than a few clients. If the store is unavailable, the keys get no `bannedMs`.
 *
 * @param hasOtherInstances whether the top keys include those of other instances
 */
export async function withRemainingBans(
  limit: SnapshotLimit,
  deps: DashboardDeps,
  hasOtherInstances: boolean,
): Promise<SnapshotLimit> {
  const { name, top, mode, sharing } = limit;
  if (top === undefined || mode === 'shadow') return limit;

  const mayBeBannedElsewhere = hasOtherInstances && sharing === 'local';
  const denied = top.denied.map(async (entry) => {
    if (!entry.banned) return entry;

    const bannedMs = await deps.keys().remainingBanMs(name, entry.key);
    return bannedMs === 0 && mayBeBannedElsewhere ? entry : { ...entry, bannedMs };
  });
  const late = () => new StoreError('SLUICE_STORE_TIMEOUT', 'no reply');
  try {
    const entries = await withDeadline(deps.clock, MAX_WAIT_MS, Promise.all(denied), late);
    return { ...limit, top: { ...top, denied: entries } };
  } catch (error) {
    if (error instanceof StoreError) return limit;
    throw error;
  }
}
