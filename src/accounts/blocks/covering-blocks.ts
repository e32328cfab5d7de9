/** Finds the block that still shuts a client out after its own block has ended. */

import { blockId, networksAround } from '../../customers/client-id.ts';
import { TEAM_TAG } from '../../customers/records/team-id.ts';
import { clientsBlockedWith } from '../../customers/rotations.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountState } from '../account-state.ts';
import type { ClientName } from '../names/client-name.ts';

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
