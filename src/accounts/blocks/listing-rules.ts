/** The rules that blocks and exemptions share. Both are *listings* of a client. */

import { invalid } from '../../admin/problems.ts';
import { withDeadline } from '../../base/clock.ts';
import { HASHED } from '../../base/text/key-format.ts';
import { formatPart, SEVERAL_PARTS } from '../../config/keys/key-sources.ts';
import { MAX_BLOCK_PATTERNS, TOO_MANY_PATTERNS } from '../../config/keys/user-agent-patterns.ts';
import { listingErrorOf } from '../../config/mistakes/client-errors.ts';
import { blockId, isPatternId } from '../../customers/client-id.ts';
import { hasRecord } from '../../customers/known-clients.ts';
import type { Listing } from '../../customers/records/record.ts';
import type { AccountState, Operator } from '../account-state.ts';
import type { ClientName } from '../names/client-name.ts';
import { checkExpiry, refuse } from '../writes/field-rules.ts';

/** How long a change waits for counters. It may be urgent precisely because a store is slow. */
const LOOKUP_TIMEOUT_MS = 100;

/** What an entrance has parsed. */
export interface ListingRequest {
  readonly name: ClientName;
  readonly value: Listing;
  readonly operator: Operator;
  /** Whether `sluice top` lists a key, which it does for longer than a short counter lasts. */
  isTopKey(limit: string, key: string): boolean;
}

/** @throws ProblemError 400 if a listing is invalid, or would not apply to the intended client */
export async function checkListing(
  kind: 'block' | 'exemption',
  request: ListingRequest,
  state: AccountState,
): Promise<void> {
  const { records, config } = state;
  const { id, client } = request.name;

  // Any stored client can be blocked, even if its spelling is refused for a new one.
  const isKnown =
    kind === 'block' ? hasRecord(id, records) : records.ofClient(kind, id) !== undefined;
  if (!isKnown) {
    refuse(listingErrorOf(kind, client, config().limits.values()));
    checkRoomForPattern(id, state);
  }
  checkExpiry(request.value, id);
  await refuseHashOfWholeKey(request, state);
}

/** @throws ProblemError 400 if a new block is a pattern, and the list has no room for it */
function checkRoomForPattern(id: string, state: AccountState): void {
  if (!isPatternId(id)) return;

  const { records } = state;
  const stored = Array.from(records.clientsWith('block'))
    .filter(isPatternId)
    .filter((each) => records.ofClient('block', each) !== undefined);
  const inFile = state.config().block.map(blockId).filter(isPatternId);
  if (new Set([...inFile, ...stored, id]).size > MAX_BLOCK_PATTERNS) {
    throw invalid(TOO_MANY_PATTERNS.message, TOO_MANY_PATTERNS.hint);
  }
}

/**
 * A long key with several parts is hashed as a whole, and only its traffic distinguishes it from
 * the hash of one value.
 *
 * @throws ProblemError 400 if the hash is a top key or has a counter in a limit with several parts
 */
async function refuseHashOfWholeKey(
  { name: { id }, operator, isTopKey }: ListingRequest,
  state: AccountState,
): Promise<void> {
  const hash = id.slice(id.indexOf('=') + 1);
  if (!HASHED.test(hash)) return;

  const limits = [...state.config().limits.values()].filter(({ key }) => key.length > 1);
  const found = await Promise.all(
    limits.map(({ name }) => isTopKey(name, hash) || hasCounter(name, hash, state)),
  );
  const limit = limits.find((_, i) => found[i]);
  if (limit === undefined) return;
  if (!operator.may(['read'])) throw invalid(SEVERAL_PARTS.message, SEVERAL_PARTS.hint);

  const parts = limit.key.map(formatPart).join(' and ');
  throw invalid(
    `${SEVERAL_PARTS.message}: in the limit "${limit.name}", this hash stands for ${parts}`,
    SEVERAL_PARTS.hint,
  );
}

/** Returns whether a limit has a counter for a key. A store that fails or is slow has none. */
async function hasCounter(limit: string, key: string, state: AccountState): Promise<boolean> {
  const lookup = state.keys().peek(limit, key, [], { exact: true });
  const late = () => new Error('the lookup of a counter timed out');
  const counters = await withDeadline(state.clock, LOOKUP_TIMEOUT_MS, lookup, late).catch(() => []);
  return counters?.some(({ present }) => present) === true;
}
