/**
 * Finds the clients behind a shortened hash, such as `glTDKako…` on the dashboard. A store cannot
 * be searched by the start of a key, so only the top keys and the records are compared.
 */

import { yieldingPages } from '../../base/pages.ts';
import type { Records } from '../../customers/records/records.ts';
import type { AccountState } from '../account-state.ts';
import type { Candidate } from '../names/resolve-name.ts';
import { namedCandidate } from '../names/resolve-name.ts';
import { MAX_MATCHES } from './search-schema.ts';

/** The IDs that are compared in one iteration of the event loop. */
const IDS_PER_ITERATION = 5_000;

/** Matches a shortened hash in a name, such as `acme (glTDKako…)`. */
const WITH_ELLIPSIS = /(?:^|[\s(,=])([\w-]{8,21})(?:…|\.\.\.)/;
/** Matches the same without its ellipsis. Other lengths are more likely a mistyped label or key. */
const BARE = /^([\w-]{8})$/;
/** Matches a hash whose end is missing. */
const CUT = /^sha256=([\w-]{8,21})$/;

/** Returns the start of the hash that a text may stand for, with `sha256=` in front. */
export function hashPrefixIn(text: string): string | undefined {
  const [, digits] = WITH_ELLIPSIS.exec(text) ?? BARE.exec(text) ?? CUT.exec(text) ?? [];
  return digits === undefined ? undefined : `sha256=${digits}`;
}

/** Returns the clients that have a record and such a hash, at most one more than a search lists. */
export async function recordsWithHash(
  prefix: string,
  state: AccountState,
  among: Iterable<string> = recordedIds(state.records),
): Promise<Candidate[]> {
  const found: Candidate[] = [];
  for await (const page of yieldingPages(state.clock, among, IDS_PER_ITERATION)) {
    const ids = page.filter((id) => id.includes(prefix));
    found.push(...ids.flatMap((id) => namedCandidate(id, state) ?? []));
    if (found.length > MAX_MATCHES) break;
  }
  return found;
}

function* recordedIds(records: Records): Iterable<string> {
  yield* records.clientsWith('customer');
  yield* records.clientsWith('block');
  yield* records.clientsWith('exemption');
}
