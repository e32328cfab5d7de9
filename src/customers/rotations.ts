/**
 * Says what the rotation of a key means now.
 *
 * A rotation is a record of its own, and not a block with a start. Neither an unblock nor the
 * removal of the old customer can therefore let the old key in again.
 *
 * After a rotation, the label of the customer names only the new key. An old key therefore never
 * outlasts its successor. Otherwise, `sluice block ACME` would succeed and leave the old key valid.
 */
import type { Rotation } from './records/record.ts';
import type { Records } from './records/records.ts';

/** A rotation as operators see it. */
export interface RotationState extends Rotation {
  /** Whether the old key is refused. That can be earlier than `endsAt`. */
  readonly hasEnded: boolean;
}

/** Returns the rotation of a key, or `undefined` if the key has not been rotated. */
export function rotationStateOf(client: string, records: Records): RotationState | undefined {
  const rotation = records.ofClient('rotation', client);
  return rotation && { ...rotation, hasEnded: isRetired(client, records) };
}

/**
 * Returns whether a key has been rotated, and is refused for that reason: its grace period has
 * ended, or a key that has replaced it has been removed, has expired, or is retired itself.
 */
export function isRetired(client: string, records: Records): boolean {
  if (records.ofClient('rotation', client) === undefined) return false;

  const successors = successorsOf(client, records);
  const isOver = (each: string): boolean => {
    const rotation = records.ofClient('rotation', each);
    return rotation !== undefined && remainingGraceMs(rotation, records) <= 0;
  };
  const isGone = (each: string): boolean =>
    records.ofClient('customer', each) === undefined && hasBeenRegistered(each, records);
  return isOver(client) || successors.some((each) => isOver(each) || isGone(each));
}

/** Returns the time until `endsAt`. An end that cannot be read has passed. */
export function remainingGraceMs({ endsAt }: Rotation, records: Records): number {
  return records.endOf({ expires: endsAt })?.remainingMs ?? 0;
}

/** Returns the IDs of the key that has replaced a key, of the key that has replaced that, etc. */
export function successorsOf(client: string, records: Records): string[] {
  // Concurrent rotations among peers could form a cycle.
  const chain = new Set([client]);
  for (const each of chain) {
    const rotation = records.ofClient('rotation', each);
    if (rotation !== undefined) chain.add(rotation.successor);
  }
  return [...chain].slice(1);
}

/** Returns the ID of the key that a key has replaced. It searches all rotations. */
export function predecessorOf(client: string, records: Records): string | undefined {
  for (const each of records.clientsWith('rotation')) {
    if (records.ofClient('rotation', each)?.successor === client) return each;
  }
  return undefined;
}

/**
 * Returns whether a key has passed its label on to a new key. Until the new key is registered, the
 * label names the old key, so that an interrupted rotation can be repeated.
 */
export function hasPassedOnLabel(client: string, records: Records): boolean {
  const rotation = records.ofClient('rotation', client);
  return rotation !== undefined && hasBeenRegistered(rotation.successor, records);
}

/** Returns whether a key has the record of a customer, even an expired or a removed one. */
export function hasBeenRegistered(client: string, records: Records): boolean {
  const id = { kind: 'customer', client } as const;
  return records.has(id) || records.isDeleted(id);
}
