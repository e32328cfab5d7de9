/**
 * The changes that `sluice quota` makes to one key of one limit. Each needs a search result that
 * certainly means one client, and prints what it has done.
 */
import type { LimitSummary } from '../admin/schemas.ts';
import type { ClientQuota, SearchMatch, SearchResult } from '../admin/search/search-schema.ts';
import { printable } from '../base/text/printable.ts';
import { callAdmin, printWarning } from './admin-client.ts';
import type { AdminListener } from './admin-listener.ts';
import { print, printError } from './program.ts';
import { limitTitle, NO_MATCH, withoutMilliseconds } from './quota-text.ts';

const LABEL_MATCHES: readonly string[] = ['label', 'partOfLabel'];
const IN_FILE =
  'nothing was changed, because the configuration file has an override for this client ' +
  '(change or remove it in the overrides setting of the limit)';

/** What the flags ask to change. `expires` is a time in ISO 8601. */
export type QuotaChange =
  | { readonly kind: 'reset' }
  | { readonly kind: 'override'; readonly rates: readonly string[]; readonly expires: string }
  | { readonly kind: 'removal' };

/** The key that a change applies to. */
interface Target {
  readonly admin: AdminListener;
  readonly limit: LimitSummary;
  /** The ID of the client. */
  readonly client: string;
  /** It is missing if the client is named with its source, and has no record or counter. */
  readonly quota?: ClientQuota;
  readonly team?: string | undefined;
}

/** Returns the client that the text certainly means. A part of a label is never certain. */
export function certainMatch({
  matches,
  named,
  lacksRecords,
}: SearchResult): SearchMatch | undefined {
  // An IP address wins over a label.
  const ignoredMatches = named === undefined ? ['partOfLabel'] : LABEL_MATCHES;
  const [match, ...others] = matches.filter(({ matchedBy }) => !ignoredMatches.includes(matchedBy));
  if (others.length > 0) return undefined;
  // An unused IP address must not select a client who has sent that address as a key.
  if (named !== undefined) return match?.client === named.client ? match : undefined;
  // A missing record could be a second match.
  return lacksRecords ? undefined : match;
}

/** @throws Error if it is not certain which key is meant, or the change is refused */
export async function applyChange(
  change: QuotaChange,
  admin: AdminListener,
  result: SearchResult,
  limit: LimitSummary,
): Promise<void> {
  if (change.kind === 'reset')
    return reset({ admin, limit, ...selectedClient(result, limit, 'reset') });

  // A missing record could be an override without an end.
  if (result.lacksRecords) throw new Error('nothing was changed (try again in a moment)');

  const target = { admin, limit, ...selectedClient(result, limit, 'changed') };
  return change.kind === 'removal' ? removeOverride(target) : setOverride(target, change);
}

/** @throws Error if it is not certain which client is meant, or the limit does not count by it */
function selectedClient(
  result: SearchResult,
  { name }: LimitSummary,
  verb: 'reset' | 'changed',
): Pick<Target, 'client' | 'quota' | 'team'> {
  const { matches, named } = result;
  const hasKeyMatch = matches.some(({ matchedBy }) => !LABEL_MATCHES.includes(matchedBy));
  if (named !== undefined && !hasKeyMatch) return { client: named.client };
  if (matches.length === 0) throw new Error(`nothing was ${verb}: ${NO_MATCH}`);

  const match = certainMatch(result);
  if (match === undefined) {
    throw new Error(
      `nothing was ${verb}, because it is not certain which client you mean ` +
        '(repeat the command with the ID of the client)',
    );
  }

  const [quota] = match.quotas ?? [];
  if (quota === undefined) {
    throw new Error(`nothing was ${verb}, because ${name} does not count by this client alone`);
  }
  return { client: match.client, quota, team: match.customer?.team };
}

/** @throws Error if the key has no counter */
async function reset({ admin, limit, client, quota }: Target): Promise<void> {
  const title = limitTitle(limit);
  const hasNoCounter = new Error(`${title}: nothing to reset, because ${client} has no counter`);
  if (quota === undefined) throw hasNoCounter;

  const key = encodeURIComponent(quota.key);
  const path = `/v1/limits/${encodeURIComponent(limit.name)}/keys/${key}?exact=true`;
  const { existed } = (await callAdmin(admin, path, { method: 'DELETE' })) as { existed: boolean };
  if (!existed) throw hasNoCounter;

  const group = quota.sharedBy === undefined ? '' : ` and the rest of its ${quota.sharedBy}`;
  const ban = quota.bannedMs === undefined ? '' : ', and ended its ban';
  await print(`${title}: reset the quota of ${client}${group}${ban}\n`);
}

/** @throws Error if the key has an override that must not be replaced, or the rate is refused */
async function setOverride(
  target: Target,
  { rates, expires }: QuotaChange & { kind: 'override' },
): Promise<void> {
  const { admin, limit, quota } = target;
  if (quota?.overridden) checkIsReplaceable(quota, expires);

  const body = { rate: rates.length === 1 ? rates[0] : rates, expires };
  const response = await callAdmin(admin, overridePath(target), { method: 'PUT', body });
  const grant = `${rates.join(' and ')} until ${withoutMilliseconds(expires)}`;
  await print(`${limit.name}: ${subjectOf(target)} gets ${grant}\n`);
  printWarning(response);
  if (quota === undefined) {
    printError('warning: this client has no record and no counter (check the spelling)');
  }
}

/**
 * A key has only one override. If a short override replaced a longer one, the client would lose an
 * agreed rate when the short one ends.
 * @throws Error unless the current override allows requests, and ends before the new one
 */
function checkIsReplaceable({ override }: ClientQuota, newEnd: string): void {
  const refusal = (kind: string): Error =>
    new Error(
      `nothing was changed, because this client has an override ${kind} ` +
        '(to remove it, run this command with --remove-override instead of --rate and --for)',
    );

  if (override === undefined) throw new Error(IN_FILE);
  if (override.deny) throw refusal('that denies its requests');
  if (override.expires === undefined) throw refusal('without an end');
  if (Date.parse(override.expires) > Date.parse(newEnd)) throw refusal('that lasts longer');
}

/** @throws Error if the key has no override that can be removed at run time */
async function removeOverride(target: Target): Promise<void> {
  const { admin, limit, client, quota } = target;
  if (quota?.override === undefined) {
    const hasNone = `${limit.name}: nothing to remove, because ${client} has no override`;
    throw new Error(quota?.overridden ? IN_FILE : hasNone);
  }

  const response = await callAdmin(admin, overridePath(target), { method: 'DELETE' });
  await print(`${limit.name}: removed the override of ${subjectOf(target)}\n`);
  printWarning(response);
}

/** Neither a key nor the ID of a client contains a credential. An unescaped `*` is a pattern. */
function overridePath({ limit, client, quota }: Target): string {
  const key = (quota?.key ?? client).replaceAll('*', '%2A');
  return `/v1/limits/${encodeURIComponent(limit.name)}/overrides/${encodeURIComponent(key)}`;
}

/** Names the client, or the team or network that shares its key. */
function subjectOf({ client, quota, team }: Target): string {
  if (quota?.sharedBy === 'team') return printable(`the team ${team}`);
  return quota?.sharedBy === 'network' ? `the network ${quota.key}` : client;
}
