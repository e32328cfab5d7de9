/**
 * Estimates the memory that records take, from their content alone. All instances therefore get
 * the same number, whatever else is in their heap.
 *
 * Only the ID and the fields whose length an operator chooses count. A change of a plan, a billing
 * day, an expiry or the numbers in a rate never changes the size of a record.
 */
import type { Customer, Listing, OverrideRecord, RecordValue, Team } from './record.ts';
import { parseRecordId } from './record-format.ts';
import { denies, shutsOut } from './revocation-rules.ts';

/** The objects of a record, and its entries in the maps of the replica and of `Records`. */
const RECORD_BYTES = 320;
/**
 * Edits are never refused, and add up to 300 bytes for their basis and for new fields. With this
 * reserve for each record, the heap still has room for requests after all records were edited.
 */
const EDIT_RESERVE_BYTES = 100;
/** The entry of a customer in the index of teams. */
const MEMBER_BYTES = 100;
/** One rate of an override, with the policy that is compiled for it. */
const RATE_BYTES = 1_000;
/** V8 needs two bytes for each character of a string that has such a character. */
const BEYOND_LATIN_1 = /[\u0100-\uffff]/;

/** The fields of all kinds of records. */
type AnyFields = Partial<Customer & Team & Listing & OverrideRecord>;

/** Returns the estimated bytes of a record. The value `null` stands for its tombstone. */
export function bytesOfRecord(storedId: string, value: RecordValue | null): number {
  const { label, team, name, reason, rate = [] }: AnyFields = value ?? {};
  // The indexes have a second copy of labels and of the names of teams.
  const indexed = bytesOfString(label) + bytesOfString(team) + bytesOfString(name);
  let bytes = RECORD_BYTES + storedId.length + 2 * indexed + bytesOfString(reason);
  if (value !== null) bytes += EDIT_RESERVE_BYTES;
  if (team !== undefined) bytes += MEMBER_BYTES;
  for (const each of [rate].flat()) bytes += Math.max(RATE_BYTES, bytesOfString(each));
  return bytes;
}

/**
 * Returns the bytes of a record that serves a client: a customer, a team, an exemption or an
 * override. Returns 0 for a tombstone, and for a record that shuts a client out.
 */
export function grantedBytesOf(storedId: string, value: RecordValue | null): number {
  if (value === null || denies(value) || (value as AnyFields).isRemoved) return 0;
  return shutsOut(parseRecordId(storedId)?.kind) ? 0 : bytesOfRecord(storedId, value);
}

/** Stored values are not validated, so a field can have any type. */
function bytesOfString(text: unknown): number {
  if (typeof text !== 'string') return 0;
  return BEYOND_LATIN_1.test(text) ? 2 * text.length : text.length;
}
