/** The changes that `sluice quota` makes to the key that the instance has selected. */

import type {
  ClientQuota,
  SearchMatch,
  SearchResult,
} from '../../accounts/search/search-schema.ts';
import type { LimitSummary } from '../../admin/schemas.ts';
import { printable } from '../../base/text/printable.ts';
import { writtenId } from '../../customers/client-id.ts';
import type { OverrideRecord } from '../../customers/records/record.ts';
import { teamId } from '../../customers/records/team-id.ts';
import { callAdmin, printWarning } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { print, printError } from '../program.ts';
import { limitTitle, withoutMilliseconds } from './quota-text.ts';

const FALLBACK_UNITS = 'instances discard what they have counted without Redis';
const REMOVAL_HINT =
  'to remove it, run this command with --remove-override instead of the new rate and its end';

/** What the flags ask to change. `expires` is a time in ISO 8601. */
export type QuotaChange =
  | { readonly kind: 'reset' }
  | { readonly kind: 'override'; readonly rates: readonly string[]; readonly expires: string }
  | { readonly kind: 'removal' };

/** The key that a change applies to. */
interface Target {
  readonly admin: AdminListener;
  readonly limit: LimitSummary;
  readonly match: SearchMatch;
  readonly quota: ClientQuota;
}

/** @throws Error if no key is selected, or the change is refused */
export async function applyChange(
  change: QuotaChange,
  admin: AdminListener,
  { selected: match, reason, matches, fallback }: SearchResult,
  limit: LimitSummary,
): Promise<void> {
  const refused = `nothing was ${change.kind === 'reset' ? 'reset' : 'changed'}, because`;
  if (match === undefined) throw new Error(`${refused} ${reason}`);

  const [quota] = match.quotas ?? [];
  if (quota === undefined) {
    throw new Error(`${refused} ${limit.name} does not count by this client alone`);
  }

  const labeled = matches.find(
    (each) => each.matchedBy === 'label' && each.client !== match.client && !isInTeam(each, match),
  );
  if (labeled !== undefined) {
    printError(
      `warning: the name is also the label of ${writtenId(labeled.client)}, ` +
        `but means ${writtenId(match.client)}`,
    );
  }

  const target = { admin, limit, match, quota };
  if (change.kind === 'reset') return reset(target, { isInFallback: fallback !== undefined });
  if (change.kind === 'removal') return removeOverride(target);

  await setOverride(target, change);
  if (!matches.some(({ client }) => client === match.client)) {
    printError('warning: this client has no record and no counter (check the spelling)');
  }
}

/** Returns whether one match is a key of the team that another match is. */
function isInTeam({ customer }: SearchMatch, team: SearchMatch): boolean {
  return customer?.team !== undefined && teamId(customer.team) === team.client;
}

/**
 * Resets the counters of the key. Instances also discard the units that they have counted in a
 * fallback, of which Redis knows nothing.
 * @throws Error if the key has no counter, and the instance is not in a fallback
 */
async function reset(
  { admin, limit, match, quota }: Target,
  { isInFallback }: { readonly isInFallback: boolean },
): Promise<void> {
  const client = writtenId(match.client);
  const title = limitTitle(limit);
  const key = encodeURIComponent(quota.key);
  const path = `/v1/limits/${encodeURIComponent(limit.name)}/keys/${key}?exact=true`;
  const response = await callAdmin(admin, path, { method: 'DELETE' });
  const { existed, bannedMs } = response as { existed: boolean; bannedMs?: number };
  printWarning(response);
  if (!existed && !isInFallback) {
    // An instance without traffic does not notice that other instances are in a fallback.
    const outcome =
      limit.sharing === 'redis'
        ? `Redis had no counter of ${client} (check the spelling; if Redis refuses writes, the ` +
          `reset still applies, because ${FALLBACK_UNITS})`
        : `nothing to reset, because ${client} has no counter`;
    throw new Error(`${title}: ${outcome}`);
  }

  const group = quota.sharedBy === undefined ? '' : ` and the rest of its ${quota.sharedBy}`;
  const endedBan = quota.bannedMs === undefined ? '' : ', and ended its ban';
  const ban = bannedMs === undefined ? endedBan : ', but its ban stays';
  const note = existed ? '' : ` (Redis had no counter, but ${FALLBACK_UNITS})`;
  await print(`${title}: reset the quota of ${client}${group}${ban}${note}\n`);
}

/** @throws Error if the key has an override that must not be replaced, or the rate is refused */
async function setOverride(
  target: Target,
  { rates, expires }: QuotaChange & { kind: 'override' },
): Promise<void> {
  const { admin, limit, quota } = target;
  if (quota.refusal !== undefined) {
    const isByRecord = quota.override !== undefined && quota.origin !== 'override';
    const hint = isByRecord ? ` (${REMOVAL_HINT})` : '';
    throw new Error(`nothing was changed, because ${quota.refusal}${hint}`);
  }

  // Only requests reveal whether the file has an override for the API key behind a hash, or for an
  // address in a network. An earlier record may have replaced that override on purpose.
  const replacesFile = quota.override !== undefined && !quota.override.unlessInFile;
  const body = {
    rate: rates.length === 1 ? rates[0] : rates,
    expires,
    ...(limit.overrideCount > 0 && !replacesFile && { unlessInFile: true }),
  };
  const response = await callAdmin(admin, quota.overridePath, { method: 'PUT', body });
  const { burst } = response as OverrideRecord;
  const size = burst === undefined ? '' : ` with a burst of ${burst}`;
  const grant = `${rates.join(' and ')}${size} until ${withoutMilliseconds(expires)}`;
  const isUncertain = body.unlessInFile && quota.origin === 'unknown';
  const exception = isUncertain ? ', unless the configuration file has an override for it' : '';
  await print(`${limit.name}: ${subjectOf(target)} gets ${grant}${exception}\n`);
  if (quota.warning !== undefined) printError(`warning: ${quota.warning}`);
  printWarning(response);
}

/** @throws Error if the key has no override that can be removed at run time */
async function removeOverride(target: Target): Promise<void> {
  const { admin, limit, match, quota } = target;
  if (quota.override === undefined) {
    const reason = quota.refusal ?? `${writtenId(match.client)} has no override`;
    throw new Error(`nothing was changed, because ${reason}`);
  }

  const response = await callAdmin(admin, quota.overridePath, { method: 'DELETE' });
  await print(`${limit.name}: removed the override of ${subjectOf(target)}\n`);
  printWarning(response);
}

/** Names the client, or the team or network that shares its key. */
function subjectOf({ match, quota }: Target): string {
  if (quota.sharedBy === 'team') return printable(`the team ${match.customer?.team}`);
  return quota.sharedBy === 'network' ? `the network ${quota.key}` : writtenId(match.client);
}
