/** Which changes of records shut a client out, and which changes let it in again. */
import type { Clock } from '../../base/clock.ts';
import type { Listing, OverrideRecord, RecordId, RecordValue } from './record.ts';

/**
 * Returns whether a value is a revocation: a block, an override that denies its key, or the removal
 * of any record other than a block. An `expires` in the past also removes a record.
 */
export function isRevocation({ kind }: RecordId, value: RecordValue | null, clock: Clock): boolean {
  const isRemoved = value === null || endOf(value) <= clock.now();
  if (kind === 'block') return !isRemoved;
  return isRemoved || denies(value);
}

/** Returns whether a change shuts a client out. The removal of a denial lets it in instead. */
export function revokes(
  id: RecordId,
  before: RecordValue | undefined,
  after: RecordValue | null,
  clock: Clock,
): boolean {
  const endsDenial = denies(before) && (after === null || endOf(after) <= clock.now());
  return isRevocation(id, after, clock) && !endsDenial;
}

function denies(value: RecordValue | null | undefined): boolean {
  return (value as OverrideRecord | null | undefined)?.deny === true;
}

/** Returns whether a block ends later than another block. */
export function isLonger(block: Listing, other: Listing): boolean {
  return endOf(block) > endOf(other);
}

function endOf({ expires }: RecordValue): number {
  return expires === undefined ? Number.POSITIVE_INFINITY : Date.parse(expires);
}
