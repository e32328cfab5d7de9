/** Finds the blocks that shut a client out: its own, and those of its network, team or new key. */

import { definedFields } from '../../admin/json-values.ts';
import { blockId, networksAround, shownId } from '../../customers/client-id.ts';
import { labelOf } from '../../customers/known-clients.ts';
import { TEAM_TAG } from '../../customers/records/team-id.ts';
import { clientsBlockedWith } from '../../customers/rotations.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountState } from '../account-state.ts';
import type { ClientName } from '../names/client-name.ts';
import type { ClientBlock } from '../search/search-schema.ts';
import { whyBlockIsWide } from './block-scope.ts';

/**
 * Returns all blocks that shut out the client with this ID, as `GET /v1/blocked` lists them.
 *
 * @param inFile the IDs in the setting `block`, which a search computes only once
 */
export function blocksOf(
  id: string,
  state: AccountState,
  inFile: ReadonlySet<string> = new Set(state.config().block.map(blockId)),
): ClientBlock[] {
  const { records } = state;
  const files = state.addressFiles();
  const address = /^ip=([^/]+)/.exec(id)?.[1];
  const networks = address === undefined ? [] : networksAround(id.slice('ip='.length));

  const blocks: ClientBlock[] = [];
  for (const each of new Set([...clientsBlockedWith(id, records), ...networks])) {
    const names = { client: shownId(each), ...definedFields({ label: labelOf(each, records) }) };
    if (inFile.has(each)) blocks.push({ ...names, source: 'file' });

    const record = records.ofClient('block', each);
    if (record === undefined) continue;
    const isWide = whyBlockIsWide(each, state.config(), files) !== undefined;
    blocks.push({ ...names, ...record, ...(isWide && { wide: true }) });
  }

  const file = address && files.blockingFile(address);
  return file ? [...blocks, { client: `file:${file}`, source: 'file' }] : blocks;
}

/** Returns a block, of the records or the configuration, that covers a client. */
export function coveringBlockOf(
  { id, possibleIds }: ClientName,
  state: AccountState,
): string | undefined {
  const { records, config } = state;
  const inFile = new Set(config().block.map(blockId));
  const isBlocked = (each: string): boolean =>
    inFile.has(each) || records.ofClient('block', each) !== undefined;
  if (id.startsWith(TEAM_TAG)) return inFile.has(id) ? id : undefined;

  const [, ...teamsAndSuccessors] = clientsBlockedWith(id, records);
  const otherIds = possibleIds.filter((each) => each !== id);
  const other = [...teamsAndSuccessors, ...otherIds].find(isBlocked);
  if (other !== undefined || !id.startsWith('ip=')) return other;

  const network = id.slice('ip='.length);
  const file = state.addressFiles().blockingFile(network.replace(/\/.*/, ''));
  return file === undefined ? [...networksAround(network), id].find(isBlocked) : `file:${file}`;
}

/** Returns the 404 for a client that has no block of its own, if another block covers it. */
export function coveredBy(
  block: string | undefined,
  { records }: AccountState,
): ProblemError | undefined {
  if (block === undefined) return undefined;

  const isRecord = records.ofClient('block', block) !== undefined;
  const file = block.startsWith('file:') ? 'that file' : 'the configuration file';
  const [member, group] = wordsForBlockOf(block);
  return new ProblemError({
    status: 404,
    detail: `there is no such block to remove, but the ${member} is blocked by ${block}`,
    hint: isRecord ? `unblock that ${group} instead` : `remove the entry from ${file}`,
  });
}

/** Returns the words for a covered client, and for the client whose block covers it. */
function wordsForBlockOf(block: string): readonly [string, string] {
  if (block.startsWith(TEAM_TAG)) return ['client', 'team'];
  return /^(ip=|file:)/.test(block) ? ['address', 'network'] : ['old key', 'new key'];
}
