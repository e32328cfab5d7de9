/** `sluice block` and `sluice unblock`: change who is blocked, through a running instance. */
import { reasonOf, SluiceError } from '../../base/errors.ts';
import {
  BAD_REQUEST,
  CONFLICT,
  FORBIDDEN,
  NOT_FOUND,
  SERVICE_UNAVAILABLE,
} from '../../base/network/statuses.ts';
import { pagesOf } from '../../base/pages.ts';
import { printable } from '../../base/text/printable.ts';
import { shellWord } from '../../base/text/shell-word.ts';
import { isPatternId, writtenId } from '../../customers/client-id.ts';
import type { Customer } from '../../customers/records/record.ts';
import {
  AdminResponseError,
  callAdmin,
  PAGE_TIMEOUT_MS,
  printWarning,
} from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { parseAdminFlag } from '../client/admin-listener.ts';
import { isSplitUserAgent, isStrayWord } from '../client/client-argument.ts';
import type { ExpiryFlags } from '../client/expiry.ts';
import { expiryOf } from '../client/expiry.ts';
import { AmbiguousName, findCustomers, idWithLabel } from '../customer/customer-lookup.ts';
import { EXIT_CODE_OF_USAGE, print, printError, usageError } from '../program.ts';
import type { BlockTarget } from './block-target.ts';
import { blockReader, targetOf, withIdsInUse } from './block-target.ts';

/** The statuses with which an instance refuses one block, while it may accept others. */
const REFUSALS: readonly number[] = [BAD_REQUEST, FORBIDDEN, CONFLICT];

/** A block waits up to a second for a replica of Redis, so several are sent at the same time. */
const BLOCKS_IN_FLIGHT = 32;

/** The flags of `sluice block`. */
export interface BlockFlags extends ExpiryFlags {
  readonly admin?: string;
  readonly list?: boolean;
  readonly reason?: string;
  /** Confirms the block of a network that may contain all clients. */
  readonly yes?: boolean;
}

/** What one command does to each of its clients. */
interface Change {
  readonly admin: AdminListener;
  /** The value of `--admin`, for the commands that the output suggests. */
  readonly adminFlag: string | undefined;
  readonly method: 'PUT' | 'DELETE';
  readonly reason: string | undefined;
  readonly expires: string | undefined;
  readonly isConfirmed: boolean;
}

/** The fields of the response to a change that the output depends on. */
interface ChangeResponse {
  /** The end of the block that applies, which may be a longer block than the new one. */
  readonly expires?: string;
  readonly replaced?: { readonly reason?: string; readonly expires?: string };
  readonly customer?: Customer;
  readonly stillBlockedBy?: string;
  readonly endedBans?: readonly string[];
}

/**
 * Blocks (PUT) or unblocks (DELETE) clients. Nothing is changed if an argument names no client, or
 * if the instance would refuse one of the new blocks. After that check, each client is tried, even
 * if another one fails. Unblocking an address also ends its bans. Returns the exit code: 2 if an
 * argument names no client, and 1 after any other failure.
 * @throws SluiceError SLUICE_USAGE if a flag is wrong, or if the only client is invalid
 */
export async function blockCommand(
  method: Change['method'],
  texts: readonly string[],
  flags: BlockFlags,
): Promise<number> {
  const change: Change = {
    admin: parseAdminFlag(flags.admin),
    adminFlag: flags.admin,
    method,
    reason: flags.reason,
    expires: expiryOf(flags),
    isConfirmed: flags.yes === true,
  };

  const checked = await checkArguments(texts, change);
  if ('exitCode' in checked) return checked.exitCode;

  try {
    await checkListener(change.admin);
  } catch (error) {
    printError(error);
    return 1;
  }

  const { hasFailed, withoutCustomer } = await applyChanges(checked.targets, change);
  if (method === 'PUT') await warnOfLabels(withoutCustomer, change.admin);
  return hasFailed ? 1 : 0;
}

/**
 * Checks that no word of a reason is taken for a client. Without quotes, `block 192.0.2.7 --reason
 * attacks 10.0.0.5` would also block the victim.
 * @param words the whole command line, in its original order
 * @throws SluiceError SLUICE_USAGE if the reason seems to continue in the next argument
 */
export function checkReasonIsQuoted(words: readonly string[], clients: readonly string[]): void {
  const flagIndex = words.findIndex((word) => word === '--reason' || word.startsWith('--reason='));
  if (flagIndex === -1) return;

  const reasonIndex = words[flagIndex] === '--reason' ? flagIndex + 1 : flagIndex;
  const next = words[reasonIndex + 1];
  if (next === undefined || !clients.includes(next)) return;

  // `block --reason spam 192.0.2.7 192.0.2.8` is accepted, because all clients follow the reason.
  const startsClients = next === clients[0] && (clients.length === 1 || !isStrayWord(next));
  if (startsClients) return;
  throw usageError(
    'nothing was blocked, because the argument after the reason may be a part of it ' +
      '(put the reason in quotes, and write all clients before --reason)',
  );
}

/**
 * Returns the client of each argument. If any argument is refused, it prints the reasons, and
 * returns an exit code instead.
 * @throws SluiceError SLUICE_USAGE if the only argument is invalid
 */
async function checkArguments(
  texts: readonly string[],
  change: Change,
): Promise<{ readonly targets: readonly BlockTarget[] } | { readonly exitCode: number }> {
  const isSeveral = texts.length > 1;
  const targets: BlockTarget[] = [];
  const errors: unknown[] = [];
  const readBlocks = blockReader(change.admin);
  for (const [index, text] of texts.entries()) {
    let target: BlockTarget | undefined;
    try {
      checkUserAgentIsQuoted(text, texts[index + 1]);
      target = await targetOf(text, change.method, change.admin, readBlocks);
      // Only the instance knows its trusted proxies, and the scopes of the token.
      if (isSeveral && change.method === 'PUT') await send(target, change, { isDryRun: true });
      targets.push(target);
    } catch (error) {
      if (!isSeveral && error instanceof SluiceError) throw error;
      printError(positionOf(index, texts.length, target) + failureText(error));
      errors.push(error);
      if (!isRefusal(error)) break;
    }
  }
  if (errors.length === 0) {
    const inUse = targets.map((each) =>
      withIdsInUse(each, change.method, change.admin, readBlocks),
    );
    return { targets: (await Promise.all(inUse)).flat() };
  }

  if (isSeveral) printError('nothing was changed');
  const isUsage = errors.some((error) => error instanceof SluiceError);
  return { exitCode: isUsage ? EXIT_CODE_OF_USAGE : 1 };
}

/** @throws SluiceError SLUICE_USAGE if a user agent seems to continue in the next argument */
function checkUserAgentIsQuoted(text: string, next: string | undefined): void {
  if (next === undefined || !isSplitUserAgent(text, next)) return;
  throw usageError('the user agent seems to continue in the next argument (put it in quotes)');
}

/**
 * Checks that the listener belongs to Sluice, because the response to a change can be `{}`, which
 * any service could send. The list of blocks needs neither Redis nor another scope, and `~` sorts
 * after all IDs, so its page is empty.
 * @throws Error if the listener does not answer, or belongs to another service
 */
async function checkListener(admin: AdminListener): Promise<void> {
  try {
    await callAdmin(admin, '/v1/blocked?after=~', { field: 'clients', timeoutMs: PAGE_TIMEOUT_MS });
  } catch (error) {
    // The change itself will fail with an error that names the scope that it needs.
    const isForbidden = error instanceof AdminResponseError && error.status === FORBIDDEN;
    if (!isForbidden || error.detail === undefined) throw error;
  }
}

/** Returns whether an error concerns one argument. Other errors would recur for each argument. */
function isRefusal(error: unknown): boolean {
  if (error instanceof AdminResponseError) return REFUSALS.includes(error.status);
  return error instanceof SluiceError || error instanceof AmbiguousName;
}

/** Returns the start of an error. An argument may be a credential, so only its ID is named. */
function positionOf(index: number, count: number, target: BlockTarget | undefined): string {
  if (count === 1) return '';
  return `client ${index + 1} of ${count}${target ? ` (${writtenId(target.id)})` : ''}: `;
}

/** @throws Error if the instance does not accept the change */
async function send(
  { id }: BlockTarget,
  { admin, method, reason, expires, isConfirmed }: Change,
  { isDryRun = false } = {},
): Promise<ChangeResponse> {
  // The ID contains no credential. A pattern keeps the escapes of its spaces.
  const written = isPatternId(id) ? id : writtenId(id);
  const query = method === 'PUT' ? `?confirmed=${isConfirmed}&dryRun=${isDryRun}` : '';
  const path = `/v1/blocked/${encodeURIComponent(written)}${query}`;
  const body = method === 'PUT' ? { reason, expires } : undefined;
  return (await callAdmin(admin, path, { method, body })) as ChangeResponse;
}

/** What the changes of one command have done. */
interface Applied {
  readonly hasFailed: boolean;
  /** The changed clients for which the instance has named no customer. */
  readonly withoutCustomer: readonly BlockTarget[];
}

/** Sends the changes, and prints their results in order. */
async function applyChanges(targets: readonly BlockTarget[], change: Change): Promise<Applied> {
  // Two arguments can be names of the same client.
  const byClient = Map.groupBy(targets.entries(), ([, { id }]) => id);
  const distinct = [...byClient.values()].flatMap((names) => names.slice(0, 1));

  const withoutCustomer: BlockTarget[] = [];
  let hasFailed = false;
  // The result of an unblock depends on the blocks that were removed before it.
  for (const page of pagesOf(distinct, change.method === 'PUT' ? BLOCKS_IN_FLIGHT : 1)) {
    const calls = page.map(([index, target]) => ({ index, target, sent: send(target, change) }));
    await Promise.allSettled(calls.map(({ sent }) => sent));

    for (const { index, target, sent } of calls) {
      try {
        const response = await sent;
        if (response.customer === undefined) withoutCustomer.push(target);
        await printResult(target, response, change);
      } catch (error) {
        const failure = failureText(error) + nextStep(error, target, change);
        printError(positionOf(index, targets.length, target) + failure);
        hasFailed = true;
      }
    }
  }
  return { hasFailed, withoutCustomer };
}

async function printResult(
  target: BlockTarget,
  response: ChangeResponse,
  change: Change,
): Promise<void> {
  const lines =
    change.method === 'PUT'
      ? blockedLines(target, response)
      : unblockedLines(target, response, change);
  await print(`${lines.map(printable).join('\n')}\n`);
  printWarning(response);
}

function blockedLines({ id, label }: BlockTarget, response: ChangeResponse): string[] {
  const { customer, replaced, expires } = response;
  const ofTeam = customer?.team === undefined ? undefined : `a key of the team ${customer.team}`;
  const until = expires === undefined ? '' : ` until ${expires}`;
  const result = `${idWithLabel(id, label ?? customer?.label ?? ofTeam)} is blocked${until}`;
  if (replaced === undefined) return [result];

  const earlier = replaced.expires ? `a block until ${replaced.expires}` : 'a permanent block';
  const reason = replaced.reason ? ` (reason: ${replaced.reason})` : '';
  return [result, `this replaces ${earlier}${reason}`];
}

function unblockedLines(
  { id, label }: BlockTarget,
  { stillBlockedBy, endedBans }: ChangeResponse,
  change: Change,
): string[] {
  const state = stillBlockedBy === undefined ? 'unblocked' : `still blocked by ${stillBlockedBy}`;
  const result = `${idWithLabel(id, label)} is ${state}`;
  if (endedBans === undefined) return [result];

  return [
    `${result}, and no longer banned by ${endedBans.join(', ')}`,
    'a used-up budget, or quota of a day or longer, can get it banned again; to reset the quota:',
    ...endedBans.map((limit) => `  ${quotaCommandOf(id, change, '--limit', limit, '--reset')}`),
    `other limits may still throttle it; to see them: ${quotaCommandOf(id, change)}`,
  ];
}

/** Returns a command that the operator can paste. */
function quotaCommandOf(id: string, { adminFlag }: Change, ...flags: readonly string[]): string {
  const admin = adminFlag === undefined ? [] : ['--admin', adminFlag];
  return ['sluice', 'quota', writtenId(id), ...flags, ...admin].map(shellWord).join(' ');
}

/** Returns the end of the error for a failed change, if the operator has another way. */
function nextStep(error: unknown, { id }: BlockTarget, change: Change): string {
  const status = error instanceof AdminResponseError ? error.status : undefined;
  if (change.method === 'PUT') return status === SERVICE_UNAVAILABLE ? fileHint(id) : '';

  // `unblock` ends only the bans of addresses.
  if (status !== NOT_FOUND || id.startsWith('ip=') || isPatternId(id)) return '';
  return `; to end a ban, run: ${quotaCommandOf(id, change, '--limit', 'NAME', '--reset')}`;
}

/** Says how to block a client without Redis. In the file, a credential needs one of its sources. */
function fileHint(id: string): string {
  const entry = writtenId(id).replace(/^credential=/, 'header:x-api-key=');
  return (
    `; to block the client without Redis, add ${JSON.stringify(entry)} to block in the ` +
    'configuration file of each instance, where the block lasts until you remove it'
  );
}

/**
 * Warns of each `source=value` whose value is the label of another client. This follows the blocks,
 * so that it cannot delay them, and ends at the first failure, as when the token lacks the scope.
 */
async function warnOfLabels(targets: readonly BlockTarget[], admin: AdminListener): Promise<void> {
  for (const { id, value } of targets) {
    if (value === undefined) continue;

    const found = await findCustomers(admin, value).catch(() => undefined);
    if (found === undefined) return;

    const labeled = found.find(({ label }) => label?.trim() === value);
    if (labeled === undefined || found.some(({ client }) => client === id)) continue;
    printError(
      `warning: the value of ${writtenId(id)} is the label of the customer ` +
        `${writtenId(labeled.client)}, ` +
        'whom this block does not name (to block that customer, write only the label)',
    );
  }
}

/** Describes a failed request. The hint of the API about a confirmation does not name the flag. */
function failureText(error: unknown): string {
  if (error instanceof AmbiguousName) {
    const ids = error.matches.map(({ client }) => writtenId(client));
    return `${error.amount} clients match (use one of these IDs: ${ids.join(', ')})`;
  }

  const needsConfirmation = error instanceof AdminResponseError && error.status === CONFLICT;
  if (!needsConfirmation || error.detail === undefined) return reasonOf(error);
  return `${error.detail} (block a smaller network, or confirm with --yes)`;
}
