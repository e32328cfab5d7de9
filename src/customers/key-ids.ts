/**
 * Decides which of its two possible IDs a key has.
 *
 * The *usual ID* has the hash of the percent-encoded key: `YWJjZA==` is hashed as `YWJjZA%3D%3D`.
 * Stored records and counters have such IDs, so they cannot change. Other systems and operators
 * hash the key itself, though, which gives its *plain ID*. The two IDs differ only if the key has
 * `=`, `,`, `%`, a space or a character outside printable ASCII.
 *
 * A key has its plain ID if a customer has had that ID, and none has had the usual ID. The ID in
 * use identifies the customer, and names the counters and the usage of the key. A request is
 * refused by a block under either ID, but by a rotation or a team only under the ID in use.
 */
import assert from 'node:assert/strict';
import { unescape as percentDecoded } from 'node:querystring';
import { IPV6_BITS } from '../base/network/ip-address.ts';
import { HASHED } from '../base/text/key-format.ts';
import type { ClientPattern, KeySource } from '../config/config.ts';
import { isSecret, KeyReader } from '../request/keys/key.ts';
import { hashPlain } from '../request/keys/key-hash.ts';
import { escapeValue } from '../request/keys/key-text.ts';
import { clientId, clientWithValue, idPrefixOf } from './client-id.ts';
import { hasBeenRegistered } from './known-clients.ts';
import type { Records } from './records/records.ts';

/** Returns the usual ID of a key as requests contain it, and then its plain ID if that differs. */
export function possibleIdsOf(source: KeySource, literalKey: string): readonly string[] {
  const client = clientWithValue(source, literalKey);
  return typeof client === 'string' ? [client] : client.ids;
}

/**
 * Returns the IDs that a client can have as an operator writes it, the likeliest first.
 * A `%` can begin an escape, or belong to a key that was pasted. A hash has only one ID.
 */
export function possibleIdsOfClient(client: ClientPattern): readonly string[] {
  const { source, value } = client;
  const written = clientId(client);
  if (!isSecret(source) || HASHED.test(value)) return [written];

  const text = new KeyReader([[source]], IPV6_BITS).normalize(value).replaceAll('%2A', '*');
  const plain = text.includes('%') ? [idPrefixOf(source) + hashPlain(text)] : [];
  const literal = value.includes('%') ? possibleIdsOf(source, value) : [];
  // No key is encoded as `a%2Bb`, because `+` needs no escape. Such a value is a pasted key.
  const isPasted = escapeValue(percentDecoded(text)) !== text;
  return [...new Set([...(isPasted ? literal : []), written, ...plain, ...literal])];
}

/**
 * Returns the first of a key's possible IDs that a customer has or has had, or else the first ID.
 * An expired, removed or rotated customer counts, so that its key does not return under another ID.
 */
export function idInUse(ids: readonly string[], records: Records): string {
  const [first] = ids;
  assert(first !== undefined, 'each key has an ID');
  if (ids.length === 1) return first;

  const hasHadCustomer = (client: string): boolean =>
    hasBeenRegistered(client, records) || records.has({ kind: 'rotation', client });
  return ids.find(hasHadCustomer) ?? first;
}
