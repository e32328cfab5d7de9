/**
 * Keeps the label of a customer from being taken for its key.
 *
 * Operators know a customer by its label, but a name in the admin API is a key.
 * `PUT /v1/customers/ACME` would therefore leave the real customer unchanged, and would register
 * `ACME` as an API key that anybody can guess. Only new records are checked, and only names without
 * a source, so that a key that happens to equal a label can always be written.
 * An expired customer keeps its label, because an operator who renews it makes the same mistake.
 */
import { invalid } from '../../admin/problems.ts';
import type { KeySource } from '../../config/keys/key-sources.ts';
import { formatSource } from '../../config/keys/key-sources.ts';
import type { Records } from '../../customers/records/records.ts';
import { requireRecords } from '../writes/latest-records.ts';

/** A value without its source, in the name of a new record. */
interface BareValue {
  readonly value: string;
  /** The source to which the value belongs by the notation. */
  readonly source: KeySource;
  /** Whether the value was kept out of the URL as a secret, so that no error may repeat it. */
  readonly isSecret: boolean;
}

/**
 * @param imported the ID of another customer in the same request that has this label
 * @throws ProblemError 400 if the value is the label of a customer
 */
export function refuseLabel(
  { value, source, isSecret }: BareValue,
  records: Records,
  imported?: string,
): void {
  const ofImport = imported && `the customer ${imported}`;
  const other = labeledCustomer(records.customersWithLabel(value), records) ?? ofImport;
  if (other === undefined) return;

  const name = formatSource(source);
  if (isSecret) {
    throw invalid(
      `this is the label of ${other}, and not its key`,
      `change that customer, or name the source ${name} if this is a key`,
    );
  }
  throw invalid(
    `${JSON.stringify(value)} is the label of ${other}, and not its key`,
    `use that ID, or write ${name}=${value} if this really is a key`,
  );
}

/** @throws ProblemError 503 if the records that show what a bare value is may still be missing */
export function requireLabels(records: Records): void {
  requireRecords(records, 'try again, or write the source before the value: header:x-api-key=abc');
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
