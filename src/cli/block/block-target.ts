/**
 * Finds the client that an argument of `sluice block` or `unblock` names. An IP address, an ID or
 * `source=value` always stands for itself. Any other text must be the exact label of one customer
 * or team, or the hash of one customer. An argument may be a credential, so no error repeats it.
 */
import { SluiceError } from '../../base/errors.ts';
import { FORBIDDEN } from '../../base/network/statuses.ts';
import { HASHED } from '../../base/text/key-format.ts';
import { shellWord } from '../../base/text/shell-word.ts';
import { parseDuration } from '../../base/units.ts';
import type { LimitConfig } from '../../config/config.ts';
import type { ClientPattern } from '../../config/keys/key-sources.ts';
import { formatSource, readKeyPart, SEVERAL_PARTS } from '../../config/keys/key-sources.ts';
import { isUserAgentPattern } from '../../config/keys/user-agent-patterns.ts';
import { listingErrorOf } from '../../config/mistakes/client-errors.ts';
import { COMBINED_VALUE, maskedParts } from '../../config/mistakes/copied-keys.ts';
import { blockId, readBlockOrId, writtenId } from '../../customers/client-id.ts';
import { possibleIdsOfClient } from '../../customers/key-ids.ts';
import { AdminResponseError, callAdmin, listClients } from '../client/admin-client.ts';
import type { AdminListener } from '../client/admin-listener.ts';
import { clientOf, unknownClientError, withoutNotes } from '../client/client-argument.ts';
import type { ListedCustomer } from '../customer/customer-lookup.ts';
import { AmbiguousName, searchCustomers } from '../customer/customer-lookup.ts';
import { usageError } from '../program.ts';

/** A block is urgent, and also works without the ID of its customer, so each lookup ends soon. */
const LOOKUP_TIMEOUT_MS = 500;

const COMMA_HINT = 'to name several clients, pass them as separate arguments, without commas';
const BLOCK_PART_HINT = 'a block applies on all routes, and names one part';
const UNBLOCK_PART_HINT = 'reset such a key with sluice quota --reset, or unblock one part';
const NO_CUSTOMER = 'no customer or team has exactly this label or hash';
const NO_LOOKUP = 'a customer cannot be found by label or hash';

/** A client to block or to unblock. */
export interface BlockTarget {
  /** The ID of the block, which contains no credential. */
  readonly id: string;
  /** The label of the customer or the team, if the argument was looked up. */
  readonly label?: string | undefined;
  /** The value in `source=value`, unless it is a team. It may be a credential. */
  readonly value?: string;
  /** The IDs that other readings of the same key have. */
  readonly otherIds?: readonly string[];
}

/** Returns all blocks of an instance. */
type BlockReader = () => Promise<readonly ListedCustomer[]>;

/** Reads the blocks on the first call, so that all arguments of a command share one list. */
export function blockReader(admin: AdminListener): BlockReader {
  let blocks: Promise<ListedCustomer[]> | undefined;
  return () => {
    blocks ??= listClients<ListedCustomer>(admin, '/v1/blocked');
    return blocks;
  };
}

/**
 * Returns the client that an argument names.
 * @param method PUT to block the client, or DELETE to unblock it
 * @throws SluiceError SLUICE_USAGE if the argument is invalid, or names no client
 * @throws AmbiguousName if several clients match
 * @throws Error if a lookup fails
 */
export async function targetOf(
  typed: string,
  method: 'PUT' | 'DELETE',
  admin: AdminListener,
  readBlocks: BlockReader,
): Promise<BlockTarget> {
  const text = withoutNotes(typed);
  try {
    if ('value' in readBlockOrId(text)) return await literalTarget(text, method, admin);
    return await lookUpTarget(text, method, admin, readBlocks);
  } catch (error) {
    if (!(error instanceof SluiceError) || !text.includes(',')) throw error;

    const parts = await clientsIn(text, admin);
    if (parts.length === 0) throw usageError(`${error.message}; ${COMMA_HINT}`);

    const hint = method === 'PUT' ? BLOCK_PART_HINT : UNBLOCK_PART_HINT;
    throw usageError(`${SEVERAL_PARTS.message} (${hint}: ${parts.join(' or ')})`);
  }
}

/**
 * Returns the parts of a key that name a client, as `sluice block` accepts them. Plain values are
 * left out, because they may be credentials. A list of clients is not taken for a key.
 */
async function clientsIn(key: string, admin: AdminListener): Promise<string[]> {
  const parts = key.split(',');
  if (parts.every((part) => 'value' in readBlockOrId(part.trim()))) return [];

  const keys = (await readLimitKeys(admin)).filter((limit) => limit.key.length === parts.length);
  return parts.flatMap((part, i) => {
    if (isAddress(part)) return [part];

    // A hash without a prefix is from the first source of its part, if all limits agree on that.
    const sources = new Set(
      keys.flatMap((limit) => limit.key[i]?.slice(0, 1) ?? []).map(formatSource),
    );
    const text = HASHED.test(part) && sources.size === 1 ? `${[...sources].join()}=${part}` : part;
    const client = readBlockOrId(text);
    return 'value' in client && HASHED.test(client.value.value) ? [text] : [];
  });
}

function isAddress(text: string): boolean {
  const client = readBlockOrId(text);
  return 'value' in client && client.value.source.kind === 'ip';
}

async function literalTarget(
  text: string,
  method: 'PUT' | 'DELETE',
  admin: AdminListener,
): Promise<BlockTarget> {
  const client = clientOf(text);
  if (method === 'PUT') await checkClient(client, admin);

  const id = blockId(client);
  const isPlainValue =
    !['ip', 'customer'].includes(client.source.kind) && !HASHED.test(client.value);
  if (!isPlainValue) return { id };

  const [first = id, ...otherIds] = isUserAgentPattern(client) ? [] : possibleIdsOfClient(client);
  return { id: first, value: client.value, otherIds };
}

/**
 * Returns what to change for a key with several possible IDs: the ID of its customer for a block,
 * and each ID that has a block for an unblock. Requests with the key are refused under any of its
 * IDs, so a lookup that fails, as for a token without the scope, stops no block.
 */
export async function withIdsInUse(
  target: BlockTarget,
  method: 'PUT' | 'DELETE',
  admin: AdminListener,
  readBlocks: BlockReader,
): Promise<BlockTarget[]> {
  const { id: written, otherIds = [] } = target;
  if (otherIds.length === 0) return [target];

  const ids = [written, ...otherIds];
  if (method === 'DELETE') {
    const blocks = await readBlocks().catch(() => []);
    const blocked = ids.filter((id) => blocks.some(({ client }) => client === id));
    return blocked.length === 0 ? [target] : blocked.map((id) => ({ ...target, id }));
  }

  for (const id of ids) {
    const found = await searchCustomers(admin, id, LOOKUP_TIMEOUT_MS).catch(() => undefined);
    if (found === undefined) break;
    if (found.clients.length > 0) return [{ ...target, id }];
  }
  return [target];
}

async function lookUpTarget(
  text: string,
  method: 'PUT' | 'DELETE',
  admin: AdminListener,
  readBlocks: BlockReader,
): Promise<BlockTarget> {
  // A block can outlast the record of its customer.
  const mayNameBlock = method === 'DELETE' && HASHED.test(text);
  let matches = mayNameBlock ? blocksOfHash(text, await readBlocks()) : [];
  let cause = NO_CUSTOMER;
  try {
    if (matches.length === 0) matches = await findCustomersAndTeams(admin, text);
  } catch (error) {
    // A token that may not read customers can still name a client by its address or ID.
    const isForbidden = error instanceof AdminResponseError && error.status === FORBIDDEN;
    if (!isForbidden || error.detail === undefined) throw error;
    cause = `${NO_LOOKUP}, because ${error.detail}`;
  }
  if (matches.length > 1) throw new AmbiguousName(matches);

  const [match] = matches;
  if (match !== undefined) return { id: match.client, label: match.label };

  if (method === 'PUT' && parseDuration(text) !== undefined) {
    throw usageError(`this is a duration, and not a client (write --for ${text})`);
  }
  throw unknownClientError(text, cause);
}

/**
 * A label that a team shares with one of its keys is ambiguous, because the blocks differ.
 * @throws SluiceError SLUICE_USAGE if the text is only the name of a team
 */
async function findCustomersAndTeams(
  admin: AdminListener,
  text: string,
): Promise<readonly ListedCustomer[]> {
  const { clients, teams = [], namedTeam } = await searchCustomers(admin, text);
  if (namedTeam !== undefined) {
    const id = shellWord(writtenId(namedTeam));
    throw usageError(`this is the name of a team (for all keys of that team, write ${id})`);
  }
  return [...teams, ...clients];
}

function blocksOfHash(hash: string, blocks: readonly ListedCustomer[]): readonly ListedCustomer[] {
  const ofHash = blocks.filter(({ client }) => client.endsWith(`=${hash}`));
  // The list has a client twice if both a record and the configuration file block it.
  return [...new Map(ofHash.map((block) => [block.client, block])).values()];
}

/**
 * Checks a value before it is encoded or hashed, which hides its mistakes from the instance.
 * @throws SluiceError SLUICE_USAGE if a block of the client would have no effect
 */
async function checkClient(client: ClientPattern, admin: AdminListener): Promise<void> {
  const refusal = listingErrorOf('block', client, []);
  if (refusal !== undefined) throw usageError(`${refusal.message} (${refusal.hint})`);

  if (await isCombinedKey(client, admin)) {
    throw usageError(`${COMBINED_VALUE.message} (${COMBINED_VALUE.hint})`);
  }
}

/**
 * Asks the instance whether a value has the form of a key with several parts. Unlike reading the
 * limits, a dry run needs only the scope `block`. Any other failure is left to the real request.
 */
async function isCombinedKey(client: ClientPattern, admin: AdminListener): Promise<boolean> {
  const masked = isUserAgentPattern(client) ? undefined : maskedParts(client.value);
  if (masked === undefined) return false;

  const name = encodeURIComponent(`${formatSource(client.source)}=${masked}`);
  try {
    await callAdmin(admin, `/v1/blocked/${name}?dryRun=true`, { method: 'PUT', body: {} });
    return false;
  } catch (error) {
    return error instanceof AdminResponseError && error.detail === COMBINED_VALUE.message;
  }
}

/**
 * Returns the keys of all limits, or none on a failure. A token may be allowed to block clients,
 * but not to read the limits.
 */
async function readLimitKeys(admin: AdminListener): Promise<Pick<LimitConfig, 'key'>[]> {
  try {
    const response = await callAdmin(admin, '/v1/limits');
    const { limits } = response as { limits: readonly { key: readonly string[] }[] };
    return limits.map(({ key }) => ({
      key: key.map(readKeyPart).map((part) => ('value' in part ? part.value : [])),
    }));
  } catch {
    return [];
  }
}
