/** Which changes of records shut a client out, and which changes let it in again. */
import type { Clock } from '../../base/clock.ts';
import type { Listing, OverrideRecord, RecordId, RecordValue, Rotation } from './record.ts';

/**
 * Returns whether each record of a kind shuts its client out. A rotation does so even during its
 * grace period: if it were lost, the old key would stay valid permanently.
 */
export function shutsOut(kind: RecordId['kind'] | undefined): boolean {
  return kind === 'block' || kind === 'rotation';
}

/**
 * Returns whether a value is a revocation: a block, a rotation, an override that denies its key, or
 * the removal of any other record. An `expires` in the past also removes a record.
 */
export function isRevocation({ kind }: RecordId, value: RecordValue | null, clock: Clock): boolean {
  const isRemoved = value === null || endOf(value) <= clock.now();
  if (shutsOut(kind)) return !isRemoved;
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

/** Returns whether a value is an override that denies its key. */
export function denies(value: RecordValue | null | undefined): boolean {
  return (value as OverrideRecord | null | undefined)?.deny === true;
}

/** Returns whether a block ends later than another block. */
export function isLonger(block: Listing, other: Listing): boolean {
  return endOf(block) > endOf(other);
}

/** Returns whether a block ends later than another block, or a rotation earlier than another. */
export function isStricter(value: RecordValue, other: RecordValue): boolean {
  if (!isRotation(value) || !isRotation(other)) return isLonger(value, other);
  return Date.parse(value.endsAt) < Date.parse(other.endsAt);
}

function isRotation(value: RecordValue): value is Rotation {
  return 'endsAt' in value;
}

function endOf({ expires }: RecordValue): number {
  return expires === undefined ? Number.POSITIVE_INFINITY : Date.parse(expires);
}
