/**
 * `sluice quota`: shows, resets or overrides a client's quota, through a running instance. The
 * instance decides which client is meant. The argument may be a credential, so it is sent only in
 * the body of a request, and no message repeats it.
 */

import type { SearchMatch, SearchResult } from '../../accounts/search/search-schema.ts';
import type { LimitSummary } from '../../admin/schemas.ts';
import { SluiceError } from '../../base/errors.ts';
import { printable, printableJson } from '../../base/text/printable.ts';
import { RATE_HINT } from '../../base/vocabulary/rates.ts';
import { withHint } from '../../config/config-errors.ts';
import { AMBIGUOUS_NUMBER, readRate } from '../../config/limits/numbers.ts';
import { callAdmin } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { checkSearchText, withoutNotes } from '../client/client-argument.ts';
import type { ExpiryFlags } from '../client/expiry.ts';
import { expiryOf } from '../client/expiry.ts';
import { print, printError, usageError } from '../program.ts';
import type { QuotaChange } from './quota-changes.ts';
import { applyChange } from './quota-changes.ts';
import {
  denialLines,
  lastUseLines,
  limitTitle,
  matchLine,
  quotaLines,
  shadowLines,
  skippedLine,
  unknownPlanLines,
} from './quota-text.ts';

const UNUSED =
  'no customer and no counter matches ' +
  '(for the denials of a client that is not registered, see the log)';

/** The flags of `sluice quota`. */
export interface QuotaFlags extends ExpiryFlags {
  readonly admin?: string;
  readonly limit?: string;
  readonly reset?: boolean;
  /** One rate, or several with commas between them. */
  readonly rate?: string;
  readonly removeOverride?: boolean;
  readonly json?: boolean;
}

/**
 * Prints the clients that match with their quotas, and then changes one quota if the flags say so.
 * Returns the exit code, which is 1 if a request fails or nothing was found.
 * @throws SluiceError SLUICE_USAGE if the client or a flag is wrong
 */
export async function quotaCommand(typed: string, flags: QuotaFlags): Promise<number> {
  if (typed.trim() === '') {
    throw usageError('the client is empty (use a label, a key, a hash or an address)');
  }
  const change = changeOf(flags);
  const admin = parseAdminFlag(flags.admin);

  try {
    const limits = await selectedLimits(admin, flags.limit);
    const text = withoutNotes(typed);
    const until = change?.kind === 'override' ? change.expires : undefined;
    const body = { text, limit: flags.limit, until };
    const result = (await callAdmin(admin, '/v1/search', { method: 'POST', body })) as SearchResult;
    if (result.matches.length === 0) checkSearchText(text);

    if (flags.json) await print(`${printableJson(result)}\n`);
    else await printMatches(result, limits, change);
    checkComplete(result);
    if (change === undefined) await checkFound(result, flags);
    else await applyChange(change, admin, result, limits[0]);
    return 0;
  } catch (error) {
    if (error instanceof SluiceError && error.code === 'SLUICE_USAGE') throw error;
    printError(error);
    return 1;
  }
}

/** @throws SluiceError SLUICE_USAGE if a flag is wrong, or needs another flag */
function changeOf(flags: QuotaFlags): QuotaChange | undefined {
  const { limit, reset, rate, removeOverride } = flags;
  const requireLimit = (flag: string): void => {
    if (limit !== undefined) return;
    throw usageError(`${flag} needs --limit (run the command without ${flag} to list the limits)`);
  };

  if (rate !== undefined) {
    requireLimit('--rate');
    const expires = expiryOf(flags);
    if (expires === undefined) throw usageError('--rate needs --for or --expires, as in --for 1d');
    return { kind: 'override', rates: ratesIn(rate), expires };
  }
  if ((flags.for ?? flags.expires) !== undefined) {
    const flag = flags.for === undefined ? '--expires' : '--for';
    throw usageError(`${flag} needs --rate, such as --rate 1000/1m`);
  }
  if (!reset && !removeOverride) return undefined;

  requireLimit(reset ? '--reset' : '--remove-override');
  return { kind: reset ? 'reset' : 'removal' };
}

/**
 * Reads the value of `--rate`.
 * @throws SluiceError SLUICE_USAGE if the text is not a list of rates
 */
export function ratesIn(text: string): string[] {
  const rates = text.split(',').map((rate) => rate.trim());
  const errors = rates.flatMap((rate) => {
    const reading = readRate(rate, JSON.stringify(rate));
    return 'error' in reading ? reading.error : [];
  });
  if (errors.length === 0) return rates;

  const ambiguity = errors.find(({ code }) => code === AMBIGUOUS_NUMBER);
  if (ambiguity) throw usageError(`--rate: ${withHint(ambiguity.message, ambiguity.hint)}`);
  throw usageError(`--rate: ${RATE_HINT}, with commas between several rates`);
}

/** @throws Error if the instance has no such limit */
async function selectedLimits(
  admin: AdminListener,
  name: string | undefined,
): Promise<[LimitSummary, ...LimitSummary[]]> {
  const response = await callAdmin(admin, '/v1/limits', { field: 'limits' });
  const { limits } = response as { limits: LimitSummary[] };
  const [first, ...others] = limits.filter((limit) => name === undefined || limit.name === name);
  if (first !== undefined) return [first, ...others];

  const known = limits.map((limit) => limit.name).join(', ') || 'none';
  throw new Error(`no such limit (known: ${known})`);
}

async function printMatches(
  result: SearchResult,
  limits: readonly LimitSummary[],
  change: QuotaChange | undefined,
): Promise<void> {
  const toChange = change && result.selected;
  const moment = change?.kind === 'reset' ? ', before the reset' : ', before the change';
  // Similar labels would bury an exact match, and next to a change, they would look changed, too.
  const exact = result.matches.filter(({ matchedBy }) => matchedBy !== 'partOfLabel');
  const hasLabel = exact.some(({ matchedBy }) => matchedBy === 'label');
  const found = hasLabel ? exact : result.matches;
  const matches = toChange === undefined ? found : [toChange];
  const lines = matches.flatMap((match) => [
    matchLine(match),
    ...lastUseLines(match),
    ...denialLines(match),
    ...shadowLines(match, limits),
    ...unknownPlanLines(match),
    ...limits.flatMap((limit) => limitLines(match, limit, match === toChange ? moment : '')),
  ]);
  if (matches.length > 1) {
    const isTruncated = result.truncated && matches.length === result.matches.length;
    const count = isTruncated ? `more than ${matches.length}` : matches.length;
    lines.unshift(`${count} clients match (to select one, use the ID at the start of its line):`);
  }
  if (result.fallback !== undefined) lines.unshift(printable(`warning: ${result.fallback}`));
  for (const line of lines) await print(`${line}\n`);
}

/** @param moment says after the name of the limit that the quota is about to change */
function limitLines(match: SearchMatch, limit: LimitSummary, moment: string): string[] {
  const skipped = match.skipped?.find((each) => each.limit === limit.name);
  if (skipped !== undefined) return [skippedLine(match, limit, skipped.reason)];

  const quota = match.quotas?.find((each) => each.limit === limit.name);
  if (quota === undefined) return [];

  const heading = limitTitle(limit) + moment;
  return quotaLines(quota, limit).map((line) => `${heading}: ${line}`);
}

/** @throws Error if the search could not read a store */
function checkComplete({ unavailable, lacksRecords }: SearchResult): void {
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
}

/** @throws Error if nothing matches, unless the text names a client that has merely used nothing */
async function checkFound(result: SearchResult, { json }: QuotaFlags): Promise<void> {
  if (result.matches.length > 0) return;
  if (result.selected === undefined) throw new Error(result.reason);
  if (!json) await print(`${UNUSED}\n`);
}
