/**
 * `sluice quota`: shows or resets a client's remaining quota, through a running instance. The
 * instance searches for the client. The argument may be a credential, so it is sent only in the
 * body of a request, and no message repeats it.
 */

import type { LimitSummary } from '../admin/schemas.ts';
import type { SearchMatch, SearchResult } from '../admin/search/search-schema.ts';
import { escapeControls } from '../base/text/printable.ts';
import { callAdmin } from './admin-client.ts';
import type { AdminListener } from './admin-listener.ts';
import { parseAdminFlag } from './admin-listener.ts';
import { searchTextOf } from './client-argument.ts';
import { print, printError, usageError } from './program.ts';
import {
  denialLines,
  limitTitle,
  matchLine,
  quotaLines,
  skippedLine,
  unknownPlanLines,
} from './quota-text.ts';

const NO_MATCH = 'no customer and no counter matches';
const NO_MATCH_HINT =
  'check the spelling, and that the record has not expired; ' +
  'a claim or a team needs its source, as in jwt:sub=42';
const NO_HISTORY_HINT = 'for the denials of a client that is not registered, see the log';
const LABEL_MATCHES: readonly string[] = ['label', 'partOfLabel'];

/** The flags of `sluice quota`. */
export interface QuotaFlags {
  readonly admin?: string;
  readonly limit?: string;
  readonly reset?: boolean;
  readonly json?: boolean;
}

/**
 * Prints the clients that match with their quotas, and then resets one quota if the flags say so.
 * Returns the exit code, which is 1 if a request fails or nothing was found.
 * @throws SluiceError SLUICE_USAGE if the client or a flag is wrong
 */
export async function quotaCommand(typed: string, flags: QuotaFlags): Promise<number> {
  const text = searchTextOf(typed);
  if (flags.reset && flags.limit === undefined) {
    throw usageError('--reset needs --limit (run the command without --reset to list the limits)');
  }
  const admin = parseAdminFlag(flags.admin);

  try {
    const limits = await selectedLimits(admin, flags.limit);
    const body = { text, limit: flags.limit };
    const result = (await callAdmin(admin, '/v1/search', { method: 'POST', body })) as SearchResult;
    if (flags.json) await print(`${escapeControls(JSON.stringify(result))}\n`);
    else await printMatches(result, limits, flags.reset ? certainMatch(result) : undefined);
    checkComplete(result);
    if (flags.reset) await reset(admin, result, limits[0]);
    else await checkFound(result, flags);
    return 0;
  } catch (error) {
    printError(error);
    return 1;
  }
}

/** @throws Error if the instance has no such limit */
async function selectedLimits(
  admin: AdminListener,
  name: string | undefined,
): Promise<[LimitSummary, ...LimitSummary[]]> {
  const { limits } = (await callAdmin(admin, '/v1/limits')) as { limits: LimitSummary[] };
  const [first, ...others] = limits.filter((limit) => name === undefined || limit.name === name);
  if (first !== undefined) return [first, ...others];

  const known = limits.map((limit) => limit.name).join(', ') || 'none';
  throw new Error(`no such limit (known: ${known})`);
}

/** Returns the client that the text certainly means. A part of a label is never certain. */
function certainMatch({ matches, named, lacksRecords }: SearchResult): SearchMatch | undefined {
  // An IP address wins over a label.
  const ignoredMatches = named === undefined ? ['partOfLabel'] : LABEL_MATCHES;
  const [match, ...others] = matches.filter(({ matchedBy }) => !ignoredMatches.includes(matchedBy));
  if (others.length > 0) return undefined;
  // An unused IP address must not select a client who has sent that address as a key.
  if (named !== undefined) return match?.client === named.client ? match : undefined;
  // A missing record could be a second match.
  return lacksRecords ? undefined : match;
}

async function printMatches(
  result: SearchResult,
  limits: readonly LimitSummary[],
  toReset: SearchMatch | undefined,
): Promise<void> {
  // Similar labels would bury an exact match, and next to a reset, they would look reset, too.
  const exact = result.matches.filter(({ matchedBy }) => matchedBy !== 'partOfLabel');
  const hasLabel = exact.some(({ matchedBy }) => matchedBy === 'label');
  const found = hasLabel ? exact : result.matches;
  const matches = toReset === undefined ? found : [toReset];
  const lines = matches.flatMap((match) => [
    matchLine(match),
    ...denialLines(match),
    ...unknownPlanLines(match),
    ...limits.flatMap((limit) => limitLines(match, limit, match === toReset)),
  ]);
  if (matches.length > 1) {
    const isTruncated = result.truncated && matches.length === result.matches.length;
    const count = isTruncated ? `more than ${matches.length}` : matches.length;
    lines.unshift(`${count} clients match (to select one, use the ID at the start of its line):`);
  }
  for (const line of lines) await print(`${line}\n`);
}

function limitLines(match: SearchMatch, limit: LimitSummary, isBeforeReset: boolean): string[] {
  const skipped = match.skipped?.find((each) => each.limit === limit.name);
  if (skipped !== undefined) return [skippedLine(match, limit, skipped.reason)];

  const quota = match.quotas?.find((each) => each.limit === limit.name);
  if (quota === undefined) return [];

  const heading = limitTitle(limit) + (isBeforeReset ? ', before the reset' : '');
  return quotaLines(quota, limit).map((line) => `${heading}: ${line}`);
}

/** @throws Error if the search could not read a store, or no limit counts the named client */
function checkComplete({ unavailable, lacksRecords, named, matches }: SearchResult): void {
  if (lacksRecords) {
    process.stderr.write(
      'sluice: warning: the instance has not received the records yet, so it may miss customers\n',
    );
  }
  if (unavailable.length > 0) {
    throw new Error(
      `the result is incomplete: the store of ${unavailable.join(', ')} is unreachable`,
    );
  }

  const isOtherClientFound = matches.some(({ client }) => client !== named?.client);
  // The history of a customer is an answer, even if all limits count by something else.
  const isCustomer = matches.some(({ customer }) => customer !== undefined);
  if (named?.counted === false && !isOtherClientFound && !isCustomer) {
    const [source] = named.client.split('=');
    throw new Error(
      `no selected limit counts only by ${source} ` +
        '(use the dashboard or the admin API for other keys)',
    );
  }
}

/** @throws Error if nothing matches, unless the text names a client that has merely used nothing */
async function checkFound({ matches, named }: SearchResult, { json }: QuotaFlags): Promise<void> {
  if (matches.length > 0) return;
  if (named === undefined) throw new Error(`${NO_MATCH} (${NO_MATCH_HINT}; ${NO_HISTORY_HINT})`);
  if (!json) await print(`${NO_MATCH} (${NO_HISTORY_HINT})\n`);
}

/**
 * Resets one key of one limit.
 * @throws Error if it is not certain which key is meant, or the key has no counter
 */
async function reset(
  admin: AdminListener,
  result: SearchResult,
  limit: LimitSummary,
): Promise<void> {
  const title = limitTitle(limit);
  const hasNoCounter = (client: string): Error =>
    new Error(`${title}: nothing to reset, because ${client} has no counter`);

  const { matches, named } = result;
  const hasOnlyLabels = matches.every(({ matchedBy }) => LABEL_MATCHES.includes(matchedBy));
  if (named !== undefined && hasOnlyLabels) throw hasNoCounter(named.client);
  if (matches.length === 0) throw new Error(`nothing was reset: ${NO_MATCH}`);

  const match = certainMatch(result);
  if (match === undefined) {
    throw new Error(
      'nothing was reset, because it is not certain which client you mean ' +
        '(repeat the command with the ID of the client)',
    );
  }

  const [quota] = match.quotas ?? [];
  if (quota === undefined) {
    throw new Error(`nothing was reset, because ${limit.name} does not count by this client alone`);
  }

  const key = encodeURIComponent(quota.key);
  const path = `/v1/limits/${encodeURIComponent(limit.name)}/keys/${key}?exact=true`;
  const { existed } = (await callAdmin(admin, path, { method: 'DELETE' })) as { existed: boolean };
  if (!existed) throw hasNoCounter(match.client);

  const group = quota.sharedBy === undefined ? '' : ` and the rest of its ${quota.sharedBy}`;
  const ban = quota.bannedMs === undefined ? '' : ', and ended its ban';
  await print(`${title}: reset the quota of ${match.client}${group}${ban}\n`);
}
