/**
 * Reads the name in a request for one record. Such a name is always a key, a hash or an ID, and
 * never a label, because several customers can have one label.
 */

import { invalid } from '../../admin/problems.ts';
import { canonicalIp } from '../../base/network/ip-address.ts';
import type { Config } from '../../config/config.ts';
import type { ClientPattern, KeySource } from '../../config/keys/key-sources.ts';
import {
  formatSource,
  identifiesClient,
  isCredential,
  readSource,
} from '../../config/keys/key-sources.ts';
import { isUserAgentPattern } from '../../config/keys/user-agent-patterns.ts';
import { blockId, clientId, readBlockOrId, readClientOrId } from '../../customers/client-id.ts';
import { idInUse, possibleIdsOf, possibleIdsOfClient } from '../../customers/key-ids.ts';
import type { ClientRecordId } from '../../customers/records/record.ts';
import type { Records } from '../../customers/records/records.ts';
import type { AccountState } from '../account-state.ts';

/** A client, as a request names it. */
export interface ClientName {
  /** The ID of the client. It can contain an API key that was mistaken for a claim. */
  readonly id: string;
  /** The IDs that the same key can have in other records. It includes `id`. */
  readonly possibleIds: readonly string[];
  readonly client: ClientPattern;
  /** Whether the value is a key as clients send it. Otherwise, it has the escapes of an ID. */
  readonly isLiteral: boolean;
  /** The value, if the request has not named its source. It may be meant as a label. */
  readonly bare: string | undefined;
}

/** The kinds of records whose client an operator writes as in `block`. */
export type WrittenKind = 'customer' | 'block' | 'exemption';

/**
 * Reads an IP address, an ID or `source=value`. A customer may also be named by a bare value of the
 * first source in `customers`.
 *
 * @throws ProblemError 400 if the text names no client
 */
export function readName(kind: WrittenKind, text: string, state: AccountState): ClientName {
  const [first] = state.config().customers ?? [];
  const isBare = kind === 'customer' && first !== undefined && !text.includes('=');
  const read = kind === 'block' ? readBlockOrId : readClientOrId;
  const parsed = read(isBare ? `${formatSource(first)}=${text}` : text);
  if ('error' in parsed) throw invalid(parsed.error.message, parsed.error.hint);

  const client = parsed.value;
  const isPattern = kind === 'block' && isUserAgentPattern(client);
  const possibleIds = isPattern ? [blockId(client)] : possibleIdsOfClient(client);
  const id = idInUse(possibleIds, state.records);
  return { id, possibleIds, client, isLiteral: false, bare: isBare ? text : undefined };
}

/**
 * Reads a key as clients send it. White space around it is ignored.
 *
 * @param sourceName a source in `customers`, or undefined for the first one
 * @param source the source with that name, which an import finds only once
 * @throws ProblemError 400 if no request can have this key. The error does not contain the key
 */
export function readKey(
  written: string,
  sourceName: string | undefined,
  { config, records }: AccountState,
  source = sourceNamed(sourceName, config()),
): ClientName {
  const value = written.trim();
  if (value === '') throw invalid('the key is empty');

  const possibleIds = source.kind === 'ip' ? [idOfAddress(value)] : possibleIdsOf(source, value);
  const id = idInUse(possibleIds, records);
  const bare = sourceName === undefined ? value : undefined;
  return { id, possibleIds, client: { source, value }, isLiteral: true, bare };
}

/** Returns the ID of a client's record of this kind. If it has none, that is the client's ID. */
export function recordIdOf<Kind extends WrittenKind>(
  kind: Kind,
  { id, possibleIds }: ClientName,
  records: Records,
): ClientRecordId<Kind> {
  const stored = [id, ...possibleIds].find((each) => records.ofClient(kind, each) !== undefined);
  return { kind, client: stored ?? id };
}

function idOfAddress(key: string): string {
  const address = canonicalIp(key);
  if (address !== undefined) return clientId({ source: { kind: 'ip' }, value: address });

  throw invalid(
    'the key is not an IP address, although its source is ip',
    'for API keys, use a setting such as customers: header:x-api-key',
  );
}

/**
 * Returns the source in `customers` that has this name, or the first source without a name.
 * @throws ProblemError 400 if there is no such source by which a record can name a customer, or if
 *   the name is missing although an API key could be mistaken for a value of the first source
 */
export function sourceNamed(name: string | undefined, { customers = [] }: Config): KeySource {
  const sources = customers.filter((source) => source.kind === 'ip' || identifiesClient(source));
  const [first] = sources;
  if (first === undefined) {
    throw invalid(
      'the configuration does not say where requests have the key of a customer',
      'add a top-level setting such as customers: header:x-api-key',
    );
  }

  const names = sources.map(formatSource).join(' or ');
  if (name === undefined) {
    const hint = `set the source to ${names}; sluice customer add has --source for that`;
    refuseUnclearSource(sources, hint);
    return first;
  }

  const parsed = readSource(name);
  const wanted = typeof parsed === 'object' ? formatSource(parsed) : name;
  const found = sources.find((source) => formatSource(source) === wanted);
  if (found !== undefined) return found;

  throw invalid('the source is not in the customers setting', `use ${names}`);
}

/**
 * Checks the source that a new customer gets without naming one. Only credentials are hashed. As a
 * claim, an API key would be stored and logged in plain text.
 * @param hint says how the request can name a source
 * @throws ProblemError 400 if an API key could be mistaken for a value of the first source
 */
export function refuseUnclearSource([first, ...others]: readonly KeySource[], hint: string): void {
  if (first === undefined || isCredential(first) || !others.some(isCredential)) return;
  throw invalid(
    `it is not clear whether this is an API key or a value of ${formatSource(first)}`,
    hint,
  );
}
