/**
 * Keeps the label of a customer from being taken for its key.
 *
 * Operators know a customer by its label, but a name in the admin API is a key.
 * `PUT /v1/customers/ACME` would therefore leave the real customer unchanged, and would register
 * `ACME` as an API key that anybody can guess. Only new records are checked, and only names without
 * a source, so that a key that happens to equal a label can always be written.
 * An expired customer keeps its label, because an operator who renews it makes the same mistake.
 */

import type { AdminDeps } from '../../admin/admin-deps.ts';
import type { ClientPattern, KeySource } from '../../config/keys/key-sources.ts';
import { formatSource, identifiesClient } from '../../config/keys/key-sources.ts';
import { clientId, isReadFrom } from '../../customers/client-id.ts';
import type { NameIndex } from '../../customers/records/name-index.ts';
import type { OverrideId } from '../../customers/records/record.ts';
import type { Records } from '../../customers/records/records.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';

/**
 * Checks the name by which a request sets a customer.
 *
 * @param client the ID that the name stands for
 * @param imported the labels of the customers in the same request
 * @throws ProblemError 400 if the customer is new, and its name is the label of another customer
 */
export function refuseLabelAsCustomer(
  name: string,
  client: string,
  { records, config }: AdminDeps,
  imported?: NameIndex,
): void {
  const [source] = config().customers ?? [];
  if (source === undefined || records.has({ kind: 'customer', client })) return;

  refuseLabel(name, source, records, imported);
}

/**
 * Checks that the instance knows all labels, if a name could be one.
 *
 * @throws ProblemError 503 if the name has no source, and records may still be missing
 */
export function requireLabels(name: string, { records }: AdminDeps): void {
  if (hasSource(name) || !records.awaitsFirstSync) return;

  throw new ProblemError({
    status: 503,
    detail: 'this instance has not loaded its records yet, so it cannot tell a key from a label',
    hint: 'try again, or write the source in front of the key, as in header:x-api-key=abc',
  });
}

/**
 * Checks a key that is registered without a source. Unlike the other checks, this one does not
 * repeat the key in its error, because the key was kept out of the URL as a secret.
 *
 * @throws ProblemError 400 if the key is the label of a customer
 */
export function refuseLabelAsKey(key: string, source: KeySource, { records }: AdminDeps): void {
  const other = labeledCustomer(records.customersWithLabel(key), records);
  if (other === undefined) return;

  throw new ProblemError({
    status: 400,
    detail: `this is the label of ${other}, and not its key`,
    hint: `change that customer, or name the source ${formatSource(source)} if this is a key`,
  });
}

/**
 * Checks each part of the key by which a request sets an override.
 *
 * @throws ProblemError 400 if the override is new, and a part that identifies customers is the
 *   label of another customer, and 503 if the instance cannot know that
 */
export function refuseLabelAsOverride(key: string, id: OverrideId, deps: AdminDeps): void {
  const { records, config } = deps;
  if (records.has(id)) return;

  const { customers = [], limits } = config();
  const parts = limits.get(id.limit)?.key ?? [];
  const names = parts.length === 1 ? [key] : key.split(',');
  for (const [i, name] of names.entries()) {
    // A name without a source is a value of the first source of its part.
    const source = parts[i]?.[0];
    if (source === undefined || !identifiesClient(source)) continue;

    const client = clientId({ source, value: name });
    const namesCustomer = customers.some((each) => isReadFrom(client, each));
    if (!namesCustomer) continue;

    requireLabels(name, deps);
    refuseLabel(name, source, records);
  }
}

function refuseLabel(
  name: string,
  source: KeySource,
  records: Records,
  imported?: NameIndex,
): void {
  if (hasSource(name)) return;

  const labeled = [records.customersWithLabel(name), imported?.idsWith(name) ?? []];
  const other = labeledCustomer(withoutClient({ source, value: name }, labeled), records);
  if (other === undefined) return;

  throw new ProblemError({
    status: 400,
    detail: `${JSON.stringify(name)} is the label of ${other}, and not its key`,
    hint: `use that ID, or write ${formatSource(source)}=${name} if this really is a key`,
  });
}

/** Iterates over the IDs in several lists, except for the ID of one client. */
function* withoutClient(
  client: ClientPattern,
  lists: readonly Iterable<string>[],
): Generator<string> {
  // The lists of most names are empty, and the ID of a key costs a hash.
  let ownId: string | undefined;
  for (const list of lists) {
    for (const id of list) {
      ownId ??= clientId(client);
      if (id !== ownId) yield id;
    }
  }
}

function hasSource(name: string): boolean {
  return name.includes('=');
}

/** Names one of the customers with a label. It is an expired customer only if all have expired. */
function labeledCustomer(clients: Iterable<string>, records: Records): string | undefined {
  const hasExpired = (client: string): boolean =>
    records.has({ kind: 'customer', client }) && records.ofClient('customer', client) === undefined;
  let firstExpired: string | undefined;
  for (const client of clients) {
    if (!hasExpired(client)) return `the customer ${client}`;
    firstExpired ??= client;
  }
  return firstExpired === undefined ? undefined : `the expired customer ${firstExpired}`;
}
