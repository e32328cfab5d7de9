/** The entries of an import and their results, which the command and the admin API exchange. */

import type { Customer } from '../../customers/records/record.ts';
import type { FieldChanges } from '../writes/change.ts';

/** The most customers, and the most teams, in one request. Storing them is one step of the loop. */
export const MAX_BATCH_ENTRIES = 500;
/** The length of the longest key, ID or hash in an entry. */
export const MAX_IMPORTED_KEY_LENGTH = 8_192;
/** Matches a SHA-256 in hexadecimal. PostgreSQL and MySQL write a prefix. */
export const HEX_DIGEST = /^(?:\\x|0x)?([0-9a-f]{64})$/i;

/** The fields of a customer that an import can change. */
export const CUSTOMER_FIELDS = ['label', 'team', 'plan', 'firstDay', 'expires'] as const;
/** The fields of a team that an import can change. */
export const TEAM_FIELDS = ['label', 'plan', 'firstDay'] as const;

/** The new values of some fields. `null` removes a field, and a missing field is kept. */
export type CustomerFields = FieldChanges<Customer>;

/** The ways to name a customer. An entry needs one of them, and all that it has must agree. */
export interface CustomerNames {
  /** The literal API key. */
  readonly key?: string;
  /** The whole SHA-256 of the key, in hexadecimal or Base64. */
  readonly sha256?: string;
  readonly id?: string;
}

/** A customer to add or change. */
export type CustomerEntry = CustomerNames & CustomerFields;

/** A team to add or change. A missing field is kept. */
export interface TeamEntry {
  readonly name: string;
  readonly label?: string;
  readonly plan?: string;
  readonly firstDay?: number;
}

/** What an import does with one entry, or would do. */
export interface EntryResult {
  readonly result: 'added' | 'changed' | 'unchanged' | 'invalid';
  /** The ID of the customer or team. An invalid entry may have none. */
  readonly client?: string;
  /** For a changed entry, the fields that get another value, and the fields that are removed. */
  readonly set?: string[];
  readonly cleared?: string[];
  /** For an invalid entry, the cause, followed by the fix in parentheses. It contains no key. */
  readonly error?: string;
  /** For a valid entry, why it has no effect, or why its requests are denied. */
  readonly warnings?: string[];
  /** For a team whose new billing day begins later, its first month under each limit. */
  readonly firstMonths?: { limit: string; from: string; to: string }[];
}

/** The response to one request. The results have the order of the entries. */
export interface ImportResults {
  readonly teams: EntryResult[];
  readonly customers: EntryResult[];
  /** After a dry run, the bytes that this batch and the earlier batches would add, if any. */
  readonly addedBytes?: number;
  /** Present if the batch is stored, but could not be saved to the disk. */
  readonly warning?: string;
}
