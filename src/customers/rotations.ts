/**
 * Says what the rotation of a key means now.
 *
 * A rotation is a record of its own, and not a block with a start. Neither an unblock nor the
 * removal of the old customer can therefore let the old key in again.
 *
 * After a rotation, the label of the customer names only the new key. An old key therefore never
 * outlasts its successor. Otherwise, `sluice block ACME` would succeed and leave the old key valid.
 */
import { hasBeenRegistered } from './known-clients.ts';
import type { Rotation } from './records/record.ts';
import type { Records } from './records/records.ts';
import { isStricter } from './records/revocation-rules.ts';
import { teamIdOf } from './team-blocks.ts';

/** A rotation as operators see it. A rotation of the new key can make `endsAt` earlier. */
export interface RotationState extends Rotation {
  /** Whether the old key is refused. That can be earlier than `endsAt`. */
  readonly hasEnded: boolean;
}

/** Returns the rotation of a key, or `undefined` if the key has not been rotated. */
export function rotationStateOf(client: string, records: Records): RotationState | undefined {
  const rotation = records.ofClient('rotation', client);
  if (rotation === undefined) return undefined;

  // This is the fast path for an old key with a long line of successors.
  if (!isInGrace(client, records)) return { ...rotation, hasEnded: true };

  const rotated = lineFrom(client, records).filter((each) => records.ofClient('rotation', each));
  const hasEnded = rotated.some(
    (each) => !isInGrace(each, records) || hasLostSuccessor(each, records),
  );
  const { endsAt } = rotated
    .flatMap((each) => records.ofClient('rotation', each) ?? [])
    .reduce((earliest, each) => (isStricter(each, earliest) ? each : earliest));
  return { ...rotation, endsAt, hasEnded };
}

/**
 * Returns whether a key has been rotated, and is refused for that reason: its grace period has
 * ended, or a key that has replaced it has been removed, has expired, or is retired itself.
 */
export function isRetired(client: string, records: Records): boolean {
  return rotationStateOf(client, records)?.hasEnded === true;
}

/**
 * Returns whether a key has been rotated, and its new key has been registered. Until then, the
 * label names the old key, so that an interrupted rotation can be repeated.
 */
export function isReplaced(client: string, records: Records): boolean {
  const rotation = records.ofClient('rotation', client);
  if (rotation === undefined) return false;
  if (hasBeenRegistered(rotation.successor, records)) return true;

  // An expired customer is purged without a trace, which must not let its old key in again.
  return !records.awaitsFirstSync && records.predatesPurges({ kind: 'rotation', client });
}

/** Returns the IDs whose blocks shut out a key: itself, its successors, and their teams. */
export function clientsBlockedWith(client: string, records: Records): string[] {
  return lineFrom(client, records).flatMap((each) => {
    const team = teamIdOf(each, records);
    return team === undefined ? [each] : [each, team];
  });
}

/** Returns the IDs of the keys that a key has replaced, as long as their grace periods run. */
export function oldKeysOf(client: string, records: Records): string[] {
  const line = new Set([client]);
  for (const each of line) {
    const predecessor = records.predecessorOf(each);
    if (predecessor !== undefined && isInGrace(predecessor, records)) line.add(predecessor);
  }
  return [...line].slice(1);
}

/** An end that cannot be read has passed. */
function isInGrace(client: string, records: Records): boolean {
  const rotation = records.ofClient('rotation', client);
  const end = rotation && records.endOf({ expires: rotation.endsAt });
  return end !== undefined && end.remainingMs > 0;
}

function hasLostSuccessor(client: string, records: Records): boolean {
  const rotation = records.ofClient('rotation', client);
  const successor = rotation && records.ofClient('customer', rotation.successor);
  return successor === undefined && isReplaced(client, records);
}

/** Returns the IDs of a key, of the key that has replaced it, and so on. */
function lineFrom(client: string, records: Records): string[] {
  // Concurrent rotations among peers could form a cycle.
  const line = new Set([client]);
  for (const each of line) {
    const rotation = records.ofClient('rotation', each);
    if (rotation !== undefined) line.add(rotation.successor);
  }
  return [...line];
}
