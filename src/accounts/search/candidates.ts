/**
 * Finds the clients that the text of a search may mean. This reads only the configuration and the
 * records in memory.
 *
 * The text may be a credential. It therefore becomes part of an ID only as a hash, unless the
 * operator has written its source, or a record already has that ID. `combined-candidates.ts` finds
 * the keys with several parts.
 */

import type { AdminDeps } from '../../admin/admin-deps.ts';
import { yieldingPages } from '../../base/pages.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { Config, LimitConfig } from '../../config/config.ts';
import type { ClientPattern, KeySource } from '../../config/keys/key-sources.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import { clientId, readBlockOrId } from '../../customers/client-id.ts';
import { hasRecord, isKnownTeam, labelOf } from '../../customers/known-clients.ts';
import { comparableLabel, isSameLabel } from '../../customers/records/labels.ts';
import type { Records } from '../../customers/records/records.ts';
import { isReplaced } from '../../customers/rotations.ts';
import { folded } from '../../request/folded.ts';
import { isSecret } from '../../request/keys/key.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import type { SearchMatch } from './search-schema.ts';
import { MAX_MATCHES } from './search-schema.ts';

/** The labels that are compared in one iteration of the event loop. */
const LABELS_PER_ITERATION = 1_000;

/** An API key has the same ID in all of its usual sources, so this one stands for all of them. */
const ANY_CREDENTIAL: KeySource = { kind: 'header', name: 'x-api-key' };

/** A team can be found even if no limit counts by team, because it can be blocked. */
const TEAM: KeySource = { kind: 'customer', name: 'team' };

/** A client that the text may mean. */
export interface Candidate {
  /** The ID of the client, which contains no credential. */
  readonly id: string;
  readonly matchedBy: SearchMatch['matchedBy'];
  /**
   * It is missing for a key with several parts, and for a hash whose source is unknown. The value
   * may be a credential.
   */
  readonly client?: ClientPattern;
  /** A key with several parts as the operator has written it. It may contain a credential. */
  readonly plainKey?: string;
}

/** Returns the client that the text names, if the text is an IP address or `source=value`. */
export function namedCandidate(text: string, config: Config): Candidate | undefined {
  const parsed = readBlockOrId(text);
  if ('value' in parsed) return candidateOf(parsed.value);

  // Records cannot name a client by a source such as `body:email`, but limits can count by it.
  const prefixOf = (source: KeySource): string => `${formatSource(source)}=`;
  const source = sourcesOf(config).find((each) => text.startsWith(prefixOf(each)));
  return source && candidateOf({ source, value: text.slice(prefixOf(source).length) });
}

/** Returns the clients whose value or hash the text may be, one for each source. */
export function valueCandidates(text: string, config: Config, records: Records): Candidate[] {
  const isHash = HASHED.test(text);
  // A `%` is either part of the value, or begins an escape of the key notation.
  const values = isHash ? [text] : [text, escapeValue(text)];
  const all = sourcesOf(config).flatMap((source) =>
    values.map((value) => ({ ...candidateOf({ source, value }), isHashed: isSecret(source) })),
  );
  const isRecorded = (id: string) => hasRecord(id, records) || isKnownTeam(id, records);
  if (!isHash) return all.filter(({ id, isHashed }) => isHashed || isRecorded(id));

  const recorded = all.filter(({ id }) => hasRecord(id, records));
  // The hash can also stand for a whole key with several parts, which has no source.
  return recorded.length > 0 ? recorded : [...all, { id: text, matchedBy: 'hash' }];
}

/** Returns the client that a key of a limit stands for. A key with several parts is its own ID. */
export function keyCandidate(key: string, limit: LimitConfig, config: Config): Candidate {
  const [[first] = [], ...otherParts] = limit.key;
  const hasSource = key.includes('=') && !HASHED.test(key);
  const text = hasSource || first === undefined ? key : `${formatSource(first)}=${key}`;
  const named = otherParts.length === 0 ? namedCandidate(text, config) : undefined;
  return { id: key, ...named, matchedBy: 'value' };
}

/**
 * Returns the teams and the customers whose label is or contains the text, in any case. A label
 * with other accents counts as containing it. The list has one more of each kind than a search
 * returns, which shows that it is truncated. Requests are served while the labels are read.
 */
export async function labelCandidates(
  text: string,
  { records, clock }: AdminDeps,
): Promise<Candidate[]> {
  const wanted = comparableLabel(text);
  const withoutAccents = folded(text);
  const found: Record<'exact' | 'otherCase' | 'part', Omit<Candidate, 'matchedBy'>[]> = {
    exact: [],
    otherCase: [],
    part: [],
  };
  const pages = yieldingPages(clock, teamsAndCustomers(records), LABELS_PER_ITERATION);

  for await (const page of pages) {
    for (const id of page) {
      const label = labelOf(id, records) ?? '';
      if (!folded(label).includes(withoutAccents)) continue;

      const whole = isSameLabel(label, text) ? found.exact : found.otherCase;
      const list = comparableLabel(label) === wanted ? whole : found.part;
      if (list.length > MAX_MATCHES) continue;

      const client = readBlockOrId(id);
      if ('value' in client) list.push({ id, client: client.value });
    }
  }

  // If `Acme` and `ACME` are both labels, each of them must select its own customer.
  const { exact, otherCase, part } = found;
  const [best, others] = exact.length > 0 ? [exact, [...otherCase, ...part]] : [otherCase, part];
  return [
    ...best.map((each): Candidate => ({ ...each, matchedBy: 'label' })),
    ...others.map((each): Candidate => ({ ...each, matchedBy: 'partOfLabel' })),
  ];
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

function candidateOf(client: ClientPattern): Candidate {
  const id = clientId(client);
  if (client.source.kind === 'ip') return { id, matchedBy: 'address', client };
  return { id, matchedBy: HASHED.test(client.value) ? 'hash' : 'value', client };
}

/** Returns the distinct sources by which the configuration knows clients, except for `ip`. */
function sourcesOf({ customers = [], limits, block, exempt }: Config): KeySource[] {
  const ofLimits = [...limits.values()].flatMap(({ key }) => (key.length === 1 ? key.flat() : []));
  const ofLists = [...block, ...exempt].map(({ source }) => source);
  const all = [...customers, ...ofLimits, ...ofLists, ANY_CREDENTIAL, TEAM];
  const byName = new Map(all.map((source) => [formatSource(source), source]));
  return [...byName.values()].filter(({ kind }) => kind !== 'ip');
}
