/**
 * The candidates that only a search adds to those of `names/resolve-name.ts`: the keys of limits,
 * and parts of labels. `combined-candidates.ts` finds the keys with several parts.
 */

import { yieldingPages } from '../../base/pages.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { LimitConfig } from '../../config/config.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import { labelOf } from '../../customers/known-clients.ts';
import type { Records } from '../../customers/records/records.ts';
import { isReplaced } from '../../customers/rotations.ts';
import { folded } from '../../request/folded.ts';
import type { AccountState } from '../account-state.ts';
import type { Candidate } from '../names/resolve-name.ts';
import { labeledCandidate, namedCandidate } from '../names/resolve-name.ts';
import { MAX_MATCHES } from './search-schema.ts';

/** The labels that are compared in one iteration of the event loop. */
const LABELS_PER_ITERATION = 1_000;

/** Returns the client that a key of a limit stands for. A key with several parts is its own ID. */
export function keyCandidate(key: string, limit: LimitConfig, state: AccountState): Candidate {
  const [[first] = [], ...otherParts] = limit.key;
  const hasSource = key.includes('=') && !HASHED.test(key);
  const text = hasSource || first === undefined ? key : `${formatSource(first)}=${key}`;
  const named = otherParts.length === 0 ? namedCandidate(text, state) : undefined;
  return { id: key, ...named, matchedBy: 'value' };
}

/**
 * Returns the teams and the customers whose label contains the text, in any case and with any
 * accents. The list has one more than a search returns, which shows that it is truncated. Requests
 * are served while the labels are read.
 *
 * @param found the clients that have the whole label, which are left out
 * @param among the IDs whose labels are compared, by default all
 */
export async function partOfLabelCandidates(
  text: string,
  found: readonly Candidate[],
  { records, clock }: AccountState,
  among: Iterable<string> = teamsAndCustomers(records),
): Promise<Candidate[]> {
  const wanted = folded(text);
  const fits = (id: string): boolean =>
    folded(labelOf(id, records) ?? '').includes(wanted) && !found.some((each) => each.id === id);

  const ids: string[] = [];
  for await (const page of yieldingPages(clock, among, LABELS_PER_ITERATION)) {
    ids.push(...page.filter(fits));
    if (ids.length > MAX_MATCHES) break;
  }
  return ids.slice(0, MAX_MATCHES + 1).flatMap((id) => labeledCandidate(id, 'partOfLabel'));
}

/**
 * Returns the IDs that a label can name. Teams come first, so that the many keys of a team cannot
 * push it out of the result.
 */
function* teamsAndCustomers(records: Records): Iterable<string> {
  yield* records.clientsWith('team');
  for (const id of records.clientsWith('customer')) {
    if (!isReplaced(id, records)) yield id;
  }
}
