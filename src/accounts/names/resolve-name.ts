/**
 * Finds the clients that a text may mean: by an ID, an IP address, a key, a hash or a label. The
 * searches, the commands and the usage list all use it. It reads only indexes in memory.
 *
 * The text may be a credential. It therefore becomes part of an ID only as a hash, unless the
 * operator has written its source, or a record already has that ID.
 */

import { HASHED } from '../../base/text/key-format.ts';
import type { Config } from '../../config/config.ts';
import type { ClientPattern, KeySource } from '../../config/keys/key-sources.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import { clientId, idPrefixOf, readBlockOrId } from '../../customers/client-id.ts';
import { idInUse, possibleIdsOfClient } from '../../customers/key-ids.ts';
import { hasRecord, isKnownTeam, labelOf } from '../../customers/known-clients.ts';
import { isSameLabel } from '../../customers/records/labels.ts';
import type { Records } from '../../customers/records/records.ts';
import { isReplaced } from '../../customers/rotations.ts';
import { isSecret } from '../../request/keys/key.ts';
import { escapeValue } from '../../request/keys/key-text.ts';
import type { AccountState } from '../account-state.ts';
import type { SearchMatch } from '../search/search-schema.ts';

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

/** Which labels count. */
export interface LabelOptions {
  /** `lenient` accepts a label in another case, unless a label has the same case as the text. */
  readonly precision: 'exact' | 'lenient';
  /**
   * - `current`: Teams, and the customers that have neither expired nor been replaced.
   * - `unexpired`: Also the keys that a rotation has replaced.
   * - `expired`: Only the customers that have expired, and have not been replaced.
   */
  readonly among: 'current' | 'unexpired' | 'expired';
  /** The most clients to return for a label. All customers can share one. */
  readonly max: number;
}

/** The clients that a text may mean. The caller decides which of them wins. */
export interface Resolution {
  /** The client that an IP address, an ID or `source=value` names, even if it is unknown. */
  readonly named: Candidate | undefined;
  /** The clients whose value or hash the text may be, one for each source. */
  readonly byValue: readonly Candidate[];
  /** Teams come first, so that the many keys of a team cannot push it out of the list. */
  readonly byLabel: readonly Candidate[];
  /** Whether more clients have the label than `byLabel` lists. */
  readonly isCut: boolean;
}

/** Resolves a text. An ID names one client, but a plain address can also be a label or a key. */
export function resolveName(text: string, options: LabelOptions, state: AccountState): Resolution {
  const named = namedCandidate(text, state);
  if (named !== undefined && text.includes('=')) {
    return { named, byValue: [], byLabel: [], isCut: false };
  }

  const labeled = idsWithLabel(text, options, state.records);
  const byLabel = labeled.slice(0, options.max).flatMap((id) => labeledCandidate(id, 'label'));
  const isCut = labeled.length > options.max;
  return { named, byValue: valueCandidates(text, state), byLabel, isCut };
}

/** Returns up to one more ID than `max`, which shows that the list is cut. */
function idsWithLabel(text: string, options: LabelOptions, records: Records): string[] {
  const { precision, among, max } = options;
  const counts = (id: string): boolean => {
    const hasExpired = labelOf(id, records) === undefined;
    if (hasExpired !== (among === 'expired')) return false;
    return among === 'unexpired' || !isReplaced(id, records);
  };
  const hasSameCase = (id: string): boolean =>
    isSameLabel(labelOf(id, records) ?? records.customerEvenIfExpired(id)?.label ?? '', text);
  const find = (fits: (id: string) => boolean): string[] => {
    const kinds = [records.teamsWithLabel(text), records.customersWithLabel(text)];
    const ids = kinds.values().flatMap((each) => each.filter((id) => fits(id) && counts(id)));
    return ids.take(max + 1).toArray();
  };

  // If `Acme` and `ACME` are both labels, each of them must select its own customer.
  const exact = find(hasSameCase);
  return exact.length > 0 || precision === 'exact' ? exact : find(() => true);
}

/** Returns the candidate for the ID of a labeled record, unless that ID cannot be read. */
export function labeledCandidate(id: string, matchedBy: Candidate['matchedBy']): Candidate[] {
  const client = readBlockOrId(id);
  return 'value' in client ? [{ id, matchedBy, client: client.value }] : [];
}

/** Returns the client that the text names, if the text is an IP address or `source=value`. */
export function namedCandidate(
  text: string,
  { config, records }: AccountState,
): Candidate | undefined {
  const parsed = readBlockOrId(text);
  if ('value' in parsed) return candidateOf(parsed.value, records);

  // Records cannot name a client by a source such as `body:email`, but limits can count by it.
  const prefixOf = (source: KeySource): string => `${formatSource(source)}=`;
  const source = sourcesOf(config()).find((each) => text.startsWith(prefixOf(each)));
  return source && candidateOf({ source, value: text.slice(prefixOf(source).length) }, records);
}

function valueCandidates(text: string, { config, records }: AccountState): Candidate[] {
  const readings = (value: string) =>
    sourcesOf(config()).map((source) => ({
      ...candidateOf({ source, value }, records),
      isHashed: isSecret(source),
    }));

  if (HASHED.test(text)) {
    const all = readings(text);
    const recorded = all.filter(({ id }) => hasRecord(id, records));
    // The hash can also stand for a whole key with several parts, which has no source.
    return recorded.length > 0 ? recorded : [...all, { id: text, matchedBy: 'hash' }];
  }

  // A `%` is either part of the value, or begins an escape of the key notation.
  const values = [...new Set([text, escapeValue(text)])].flatMap(readings);
  const hashes = HASHED.test(`sha256=${text}`) ? readings(`sha256=${text}`) : [];
  const isRecorded = ({ id }: Candidate) => hasRecord(id, records) || isKnownTeam(id, records);
  return [
    ...values.filter((each) => each.isHashed || isRecorded(each)),
    ...hashes.filter(isRecorded),
  ];
}

function candidateOf(client: ClientPattern, records: Records): Candidate {
  const { source, value } = client;
  const ids = possibleIdsOfClient(client);
  const id = idInUse(ids, records);
  if (source.kind === 'ip') return { id, matchedBy: 'address', client };

  const matchedBy = HASHED.test(value) ? 'hash' : 'value';
  if (ids.length === 1) return { id, matchedBy, client };

  // A limit computes the ID from the value again, so it needs the spelling that gives this ID. If
  // the key uses its plain ID, no spelling does, and the limit gets the hash instead.
  const spelling =
    [value, escapeValue(value)].find((each) => clientId({ source, value: each }) === id) ??
    id.slice(idPrefixOf(source).length);
  return { id, matchedBy, client: { source, value: spelling } };
}

/** Returns the distinct sources by which the configuration knows clients, except for `ip`. */
function sourcesOf({ customers = [], limits, block, exempt }: Config): KeySource[] {
  const ofLimits = [...limits.values()].flatMap(({ key }) => (key.length === 1 ? key.flat() : []));
  const ofLists = [...block, ...exempt].map(({ source }) => source);
  const all = [...customers, ...ofLimits, ...ofLists, ANY_CREDENTIAL, TEAM];
  const byName = new Map(all.map((source) => [formatSource(source), source]));
  return [...byName.values()].filter(({ kind }) => kind !== 'ip');
}
