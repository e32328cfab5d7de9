/**
 * The rules for replacing the key of a customer, and for undoing that.
 *
 * A rotation writes several records, and can be interrupted between them. All checks come first,
 * because the first write starts the grace period. The order then makes a repetition safe:
 *
 * 1. The rotation fixes the new key and the end of the old key.
 * 2. The block and the overrides of the new key exist before that key can be used.
 * 3. The new customer marks the rotation as finished. From then on, a repetition writes nothing for
 *    the new key, so it cannot undo a later change, such as its removal.
 * 4. Without a grace period, the old key also gets an ordinary block. Otherwise, an instance whose
 *    clock is behind would accept the leaked key until it reaches the end of the grace period.
 */

import { conflict, invalid } from '../../admin/problems.ts';
import { DAY_MS, DURATION_HINT, parseDuration } from '../../base/units.ts';
import { writtenId } from '../../customers/client-id.ts';
import { hasBeenRegistered } from '../../customers/known-clients.ts';
import type { Listing, RecordId, RecordValue, Rotation } from '../../customers/records/record.ts';
import { isStricter } from '../../customers/records/revocation-rules.ts';
import { isReplaced, isRetired, oldKeysOf } from '../../customers/rotations.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import type { AccountState, Operator } from '../account-state.ts';
import { requireScopeForBlock } from '../blocks/block-rules.ts';
import { checkNewName } from '../customers/customer-rules.ts';
import { customerWarnings, HOW_TO_UNROTATE } from '../customers/customer-warnings.ts';
import type { ClientName } from '../names/client-name.ts';
import type { Change, WritePlan } from '../writes/change.ts';
import type { BlockChoice, Inheritance, KeyPair } from './rotation-inheritance.ts';
import { hasBlock, inheritanceOf } from './rotation-inheritance.ts';

/** A longer grace period is a mistake, and its end may not even be a date. */
const MAX_GRACE_DAYS = 3_650;
const BLOCK_OF_OLD_KEY: Listing = { reason: 'rotated without a grace period' };

/** What an entrance has parsed. */
export interface RotationRequest {
  readonly customer: ClientName;
  /** The new key. */
  readonly name: ClientName;
  readonly graceMs: number;
  readonly block: BlockChoice | undefined;
  readonly operator: Operator;
}

/** A rotation that has passed all checks. */
export interface RotationPlan extends WritePlan, KeyPair {
  /** What the new key gets. It is undefined if an earlier request has registered that key. */
  readonly inheritance: Inheritance | undefined;
  /** The keys that the old key has replaced, and whose grace periods this rotation may shorten. */
  readonly earlierKeys: readonly string[];
}

/** @throws ProblemError 400 if the text is not a duration, or is too long */
export function parseGrace(text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw invalid('the grace period is not a duration', DURATION_HINT);
  if (ms > MAX_GRACE_DAYS * DAY_MS) {
    throw invalid('the grace period is too long', `use at most ${MAX_GRACE_DAYS}d`);
  }
  return ms;
}

/** @throws ProblemError 403 if the token may not block a customer, and 400 for an IP address */
export function checkRotatable(client: string, operator: Operator, state: AccountState): void {
  if (client.startsWith('ip=')) {
    throw invalid(
      'this customer is an IP address, which is not a key',
      'add the new address as a customer, and remove the old one',
    );
  }
  operator.requireScope('block', 'a rotation shuts out the old key');
  requireScopeForBlock(client, operator, state);
}

/** @throws ProblemError if the rotation is refused */
export async function planRotation(
  request: RotationRequest,
  state: AccountState,
): Promise<RotationPlan> {
  const { records } = state;
  const { customer, name, graceMs } = request;

  // After a rotation, the label names the new key, so a repeated command arrives with that ID.
  const oldKey = customer.id === name.id ? records.predecessorOf(name.id) : customer.id;
  if (oldKey === undefined) throw invalid('the new key equals the old key', 'generate a new key');

  const keys = { oldKey, newKey: name.id };
  const inheritance = await checkRotation(keys, request, state);
  return {
    ...keys,
    inheritance,
    earlierKeys: oldKeysOf(oldKey, records),
    steps: stepsOf(keys, graceMs, inheritance, state),
    interruptedBy(cause) {
      const endsAt = records.ofClient('rotation', oldKey)?.endsAt;
      return new ProblemError({
        status: 503,
        detail: `the rotation is unfinished, and the old key stops at ${endsAt}`,
        hint: `repeat it with the same new key; it was interrupted because ${cause.message}`,
      });
    },
  };
}

/** Resolves with what the new key gets, or with undefined if the rotation is a repetition. */
async function checkRotation(
  keys: KeyPair,
  { customer, name, block, operator }: RotationRequest,
  state: AccountState,
): Promise<Inheritance | undefined> {
  const { records } = state;
  const { oldKey, newKey } = keys;
  const begun = records.ofClient('rotation', oldKey);
  refuseOtherSuccessor(begun, newKey);

  if (isReplaced(oldKey, records)) {
    if (hasBeenRegistered(newKey, records)) return undefined;
    // A new version of the rotation would make the purged key look as if it were still to come.
    throw conflict(
      'the old key is refused, and the key that has replaced it is no longer registered',
      'register a new key with sluice customer add',
    );
  }
  if (records.ofClient('customer', oldKey) === undefined) {
    throw new ProblemError({ status: 404, detail: 'there is no such customer' });
  }
  if (begun === undefined) {
    checkNewName({ name, mode: 'rotation' }, state);
    for (const id of name.possibleIds) refuseUsedKey(id, state);
  }

  const otherOldIds = customer.id === oldKey ? customer.possibleIds : [];
  const inheritance = await inheritanceOf({ ...keys, otherOldIds }, block, state);
  if (inheritance.overrides.length > 0) {
    operator.requireScope('all', 'the key has overrides, which a rotation copies');
  }
  return inheritance;
}

/** @throws ProblemError 409 if the old key has been rotated to another key */
function refuseOtherSuccessor(rotation: Rotation | undefined, newKey: string): void {
  if (rotation === undefined || rotation.successor === newKey) return;

  throw conflict(
    `this key has already been rotated to ${rotation.successor}`,
    'give that key again to finish the rotation, or rotate that key; ' +
      'if the old key has leaked, block it by its ID',
  );
}

/**
 * A key with a history may have leaked, or may belong to another customer.
 * @throws ProblemError 409 if any record says that the key is not new
 */
function refuseUsedKey(client: string, state: AccountState): void {
  const { records } = state;
  const refuseAs = (state: string): never => {
    throw conflict(`the new key ${state}, as ${client}`, 'generate a key that was never used');
  };
  if (records.ofClient('rotation', client) !== undefined) refuseAs('has been rotated before');
  if (records.ofClient('customer', client) !== undefined) refuseAs('is already registered');
  if (hasBeenRegistered(client, records)) refuseAs('has been removed or has expired');
  if (records.ofClient('block', client) !== undefined) refuseAs('is blocked');
  if (records.predecessorOf(client) !== undefined) refuseAs('already replaces another key');
}

/** Returns the four steps that the top of this file describes. */
function stepsOf(
  { oldKey, newKey }: KeyPair,
  graceMs: number,
  inheritance: Inheritance | undefined,
  { records, clock }: AccountState,
): Change<RecordValue>[][] {
  const requested: Rotation = {
    endsAt: new Date(clock.now() + graceMs).toISOString(),
    successor: newKey,
  };
  const rotation: Change<Rotation> = {
    id: { kind: 'rotation', client: oldKey },
    compute(current) {
      refuseOtherSuccessor(current, newKey);
      return current === undefined || isStricter(requested, current) ? requested : current;
    },
  };

  // Another request may have written a record in the meantime, and then its value stays.
  const create = (id: RecordId, value: RecordValue | undefined): Change<RecordValue>[] =>
    value === undefined ? [] : [{ id, compute: (current) => current ?? value }];

  const copies = [
    ...create({ kind: 'block', client: newKey }, inheritance?.block),
    ...(inheritance?.overrides ?? []).flatMap(({ id, value }) => create(id, value)),
  ];

  const customerId = { kind: 'customer', client: newKey } as const;
  const registration: Change<RecordValue> = {
    id: customerId,
    compute: (current) =>
      current ??
      (records.isDeleted(customerId) ? null : (records.customerEvenIfExpired(oldKey) ?? null)),
  };

  const block: Change<RecordValue> = {
    id: { kind: 'block', client: oldKey },
    compute: (current) => (current && current.expires === undefined ? current : BLOCK_OF_OLD_KEY),
  };
  return [[rotation], copies, inheritance ? [registration] : [], graceMs === 0 ? [block] : []];
}

/** Returns the warnings about a rotation that has been stored. */
export function rotationWarnings(plan: RotationPlan, state: AccountState): string[] {
  const { records } = state;
  const { oldKey, newKey, inheritance, earlierKeys } = plan;

  const warnings = [...(inheritance?.warnings ?? [])];
  if (records.ofClient('customer', newKey) === undefined) {
    warnings.push('the new key has since been removed, or has expired');
  }
  if (!isRetired(oldKey, records) && hasBlock(oldKey, state)) {
    warnings.push('the old key stays blocked');
  }
  for (const earlierKey of earlierKeys) {
    warnings.push(
      `the earlier key ${writtenId(earlierKey)} was still in its grace period, and stops no ` +
        `later than the old key (${HOW_TO_UNROTATE})`,
    );
  }
  return warnings;
}

/** Returns the change that lets a rotated key work again. `compute` throws a 404 for other keys. */
export function unrotation(client: string, state: AccountState): Change<Rotation> {
  return {
    id: { kind: 'rotation', client },
    compute(current) {
      if (current === undefined) throw notRotated();
      return null;
    },
    effects() {
      const customer = state.records.ofClient('customer', client);
      const warnings = customer
        ? customerWarnings(client, undefined, customer, state)
        : ['the key has no customer (sluice customer add registers it again)'];
      const blocked = hasBlock(client, state)
        ? ['the key is still blocked (see sluice unblock)']
        : [];
      return [...blocked, ...warnings];
    },
  };
}

/** Creates the error for a key without a rotation. */
export function notRotated(): ProblemError {
  return new ProblemError({
    status: 404,
    detail: 'this key has not been rotated',
    hint: 'name the old key by its ID, which sluice customer list shows',
  });
}
