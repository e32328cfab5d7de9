/**
 * The routes of the admin API that replace the key of a customer, and that undo this.
 *
 * A rotation writes several records, and can be interrupted between them. All checks come first,
 * because the first write starts the grace period. The order then makes a repetition safe:
 *
 * 1. The rotation fixes the new key and the end of the old key.
 * 2. The block and the overrides of the new key exist before that key can be used.
 * 3. The new customer marks the rotation as finished. From then on, a repetition writes nothing for
 *    the new key, so it cannot undo a later change, such as its removal.
 * 4. Without a grace period, the old key also gets an ordinary block. That block needs no clock,
 *    and versions of Sluice that know no rotations obey it.
 */

import assert from 'node:assert/strict';
import type { FastifyRequest } from 'fastify';
import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import type { AdminApp } from '../../admin/admin-server.ts';
import { requireScope } from '../../admin/guard.ts';
import { problems } from '../../admin/openapi-problems.ts';
import { invalid } from '../../admin/problems.ts';
import { DAY_MS, DURATION_HINT, parseDuration } from '../../base/units.ts';
import { writtenId } from '../../customers/client-id.ts';
import type {
  Listing,
  RecordChange,
  RecordId,
  RecordValue,
  Rotation,
} from '../../customers/records/record.ts';
import type { RecordUpdate, UpdatedRecord } from '../../customers/records/record-updates.ts';
import { isStricter } from '../../customers/records/revocation-rules.ts';
import {
  hasBeenRegistered,
  isReplaced,
  oldKeysOf,
  rotationStateOf,
} from '../../customers/rotations.ts';
import { blockedTeamOf } from '../../customers/team-blocks.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { whyBlockIsWide } from '../blocks/block-scope.ts';
import { idOfKey, NewKey, sourceNamed } from '../customers/customer-routes.ts';
import { customerWarnings, HOW_TO_UNROTATE } from '../customers/customer-warnings.ts';
import { refuseLabelAsKey } from '../customers/label-checks.ts';
import { literalKeyErrorOf } from '../customers/new-keys.ts';
import {
  Customer,
  catchUpIf,
  changeOptions,
  changeResponsesOf,
  closed,
  logAndSave,
  Outcome,
  outdatedRecords,
  requireRecords,
  routeOptions,
} from '../record-api.ts';
import { idOfClient, refuse } from '../record-checks.ts';
import {
  confirmChanges,
  entityTagOf,
  storeChange,
  storeChanges,
} from '../writes/record-changes.ts';
import type { Inheritance, KeyPair } from './rotation-inheritance.ts';
import { hasBlock, inheritanceOf, restartedLimits } from './rotation-inheritance.ts';
import { Rotation as RotationState } from './rotation-schema.ts';

const ROTATION_URL = '/v1/customers/:client/rotation';
/** A longer grace period is a mistake, and its end may not even be a date. */
const MAX_GRACE_DAYS = 3_650;
const BLOCK_OF_OLD_KEY: Listing = { reason: 'rotated without a grace period' };

const Params = Type.Object({ client: Type.String() });

const Request = Type.Object(
  {
    ...NewKey.properties,
    grace: Type.String({
      description: 'How long the old key still works, such as `7d`. Use `0s` for a leaked key.',
      maxLength: 20,
    }),
    block: Type.Optional(
      Type.Enum(['keep', 'lift'], {
        description: 'Whether the new key is blocked, too. Required if the old key is blocked.',
      }),
    ),
  },
  closed,
);

const Rotated = Type.Object({
  client: Type.String({ description: 'The ID of the new key.' }),
  ...Customer.properties,
  previous: Type.String({ description: 'The ID of the old key.' }),
  endsAt: RotationState.properties.endsAt,
  hasEnded: RotationState.properties.hasEnded,
  isRepeat: Type.Boolean({ description: 'Whether an earlier request had finished the rotation.' }),
  blocked: Type.Boolean({ description: 'Whether the new key or its team is blocked.' }),
  copiedOverrides: Type.Array(Type.String(), {
    description: 'The limits in which this request has copied an override to the new key.',
  }),
  restartedLimits: Type.Array(Type.String(), {
    description: 'The limits that count by key, and so give the new key a quota of its own.',
  }),
  ...Outcome.properties,
});

/** The response to a rotation. */
export type RotationResult = Static<typeof Rotated>;

/** A rotation that has passed all checks. */
interface CheckedRotation extends KeyPair {
  readonly graceMs: number;
  /** What the new key gets. It is undefined if an earlier request has registered that key. */
  readonly inheritance: Inheritance | undefined;
}

/** Adds the routes for the rotation of keys. */
export function rotationRoutes(app: AdminApp, deps: AdminDeps): void {
  addRotation(app, deps);
  addLookup(app, deps);
  addUndo(app, deps);
}

function addRotation(app: AdminApp, deps: AdminDeps): void {
  const summary = 'Replace the key of a customer; also needs the scope block';
  const options = routeOptions('rotate key', summary, ['customers'], Rotated, {
    params: Params,
    body: Request,
    response: { ...changeResponsesOf(Rotated), ...problems(409) },
  });

  app.post('/v1/customers/:client/rotate', options, async (request) => {
    const { records } = deps;
    const rotation = await checkRotation(request, request.params.client, request.body, deps);
    const { oldKey, newKey, inheritance } = rotation;
    const earlierKeys = oldKeysOf(oldKey, records);

    const stored = await storeRotation(request, rotation, deps);
    const state = rotationStateOf(oldKey, records);
    if (state === undefined) throw conflict('another request has just undone the rotation');

    const customer = records.ofClient('customer', newKey);
    const warnings = [...(inheritance?.warnings ?? [])];
    if (customer === undefined) warnings.push('the new key has since been removed, or has expired');
    if (!state.hasEnded && hasBlock(oldKey, deps)) warnings.push('the old key stays blocked');
    for (const earlierKey of earlierKeys) {
      warnings.push(
        `the earlier key ${writtenId(earlierKey)} was still in its grace period, and stops no ` +
          `later than the old key (${HOW_TO_UNROTATE})`,
      );
    }
    const { outcome } = await confirmChanges(request, stored, deps, warnings);

    const isTeamBlocked = blockedTeamOf(newKey, records, deps.config()) !== undefined;
    return {
      client: newKey,
      ...customer,
      previous: oldKey,
      endsAt: state.endsAt,
      hasEnded: state.hasEnded,
      isRepeat: inheritance === undefined,
      blocked: hasBlock(newKey, deps) || isTeamBlocked,
      copiedOverrides: [...new Set(inheritance?.overrides.map(({ id }) => id.limit))],
      restartedLimits: restartedLimits(newKey, deps),
      ...outcome,
    };
  });
}

/** @throws ProblemError if the rotation is refused. Nothing has been changed in that case. */
async function checkRotation(
  request: FastifyRequest,
  name: string,
  body: Static<typeof Request>,
  deps: AdminDeps,
): Promise<CheckedRotation> {
  const { records, logger } = deps;
  const client = rotatableClient(request, name, deps);
  if (request.headers['if-match'] !== undefined) {
    throw invalid('a rotation needs no If-Match, because it can be repeated', 'remove the header');
  }
  const graceMs = parseGrace(body.grace);
  const key = body.key.trim();
  const source = sourceNamed(body.source, deps.config());
  const newKey = idOfKey(source, key);

  // A block that this instance has not received yet would otherwise be lifted without a question.
  if (!(await records.catchUp())) throw outdatedRecords();

  // After a rotation, the label names the new key, so a repeated command arrives with that ID.
  const oldKey = client === newKey ? records.predecessorOf(newKey) : client;
  if (oldKey === undefined) throw invalid('the new key equals the old key', 'generate a new key');

  const keys = { oldKey, newKey };
  const begun = records.ofClient('rotation', oldKey);
  refuseOtherSuccessor(begun, newKey);
  if (isReplaced(oldKey, records)) {
    // A new version of the rotation would make the purged key look as if it were still to come.
    if (!hasBeenRegistered(newKey, records)) throw successorIsPurged();
    return { ...keys, graceMs, inheritance: undefined };
  }

  if (records.ofClient('customer', oldKey) === undefined) {
    throw new ProblemError({ status: 404, detail: 'there is no such customer' });
  }
  if (begun === undefined) {
    refuse(literalKeyErrorOf({ source, value: key }));
    refuseUsedKey(newKey, deps);
  }
  if (body.source === undefined) refuseLabelAsKey(key, source, deps);

  const inheritance = await inheritanceOf(keys, body.block, deps);
  if (inheritance.overrides.length > 0) {
    requireScope(request, ['all'], logger, 'the key has overrides, which a rotation copies');
  }
  return { ...keys, graceMs, inheritance };
}

/**
 * Returns the ID of the customer whose rotation a request changes.
 * @throws ProblemError 403 if the token may not block that customer, and 400 for an IP address
 */
function rotatableClient(request: FastifyRequest, name: string, deps: AdminDeps): string {
  const { client } = idOfClient('customer', name, undefined, deps);
  if (client.startsWith('ip=')) {
    throw invalid(
      'this customer is an IP address, which is not a key',
      'add the new address as a customer, and remove the old one',
    );
  }

  requireScope(request, ['block'], deps.logger, 'a rotation shuts out the old key');
  const reason = whyBlockIsWide(client, deps.config(), deps.addressFiles());
  if (reason !== undefined) requireScope(request, ['all'], deps.logger, reason);

  requireRecords(deps);
  return client;
}

/** @throws ProblemError 400 if the text is not a duration, or is too long */
function parseGrace(text: string): number {
  const ms = parseDuration(text);
  if (ms === undefined) throw invalid('the grace period is not a duration', DURATION_HINT);
  if (ms > MAX_GRACE_DAYS * DAY_MS) {
    throw invalid('the grace period is too long', `use at most ${MAX_GRACE_DAYS}d`);
  }
  return ms;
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
function refuseUsedKey(client: string, deps: AdminDeps): void {
  const { records } = deps;
  const refuseAs = (state: string): never => {
    throw conflict(`the new key ${state}, as ${client}`, 'generate a key that was never used');
  };
  if (records.ofClient('rotation', client) !== undefined) refuseAs('has been rotated before');
  if (records.ofClient('customer', client) !== undefined) refuseAs('is already registered');
  if (hasBeenRegistered(client, records)) refuseAs('has been removed or has expired');
  if (records.ofClient('block', client) !== undefined) refuseAs('is blocked');
  if (records.predecessorOf(client) !== undefined) refuseAs('already replaces another key');
}

function successorIsPurged(): ProblemError {
  return conflict(
    'the old key is refused, and the key that has replaced it is no longer registered',
    'register a new key with sluice customer add',
  );
}

function conflict(detail: string, hint?: string): ProblemError {
  return new ProblemError({ status: 409, detail, hint });
}

/**
 * Writes the records of a rotation. `confirmChanges` must follow.
 * @throws ProblemError that says when the old key ends, if only some records have been written
 */
async function storeRotation(
  request: FastifyRequest,
  rotation: CheckedRotation,
  deps: AdminDeps,
): Promise<UpdatedRecord<RecordValue>[]> {
  const requested: Rotation = {
    endsAt: new Date(deps.clock.now() + rotation.graceMs).toISOString(),
    successor: rotation.newKey,
  };
  const compute = (current: Rotation | undefined): Rotation => {
    refuseOtherSuccessor(current, rotation.newKey);
    return current === undefined || isStricter(requested, current) ? requested : current;
  };
  const id = { kind: 'rotation', client: rotation.oldKey } as const;
  const begun = await storeChange(request, { id, compute }, deps);
  assert.ok(begun.after !== null, 'a rotation deletes no record');

  const stored: UpdatedRecord<RecordValue>[] = [begun];
  try {
    for (const updates of laterStepsOf(rotation, deps)) {
      if (updates.length > 0) stored.push(...(await storeChanges(request, updates, deps)));
    }
    return stored;
  } catch (error) {
    const changes = stored.map(({ id, after }) => ({ ...id, value: after }) as RecordChange);
    await logAndSave(deps, request.by, changes);
    if (!(error instanceof ProblemError)) throw error;

    throw new ProblemError({
      status: 503,
      detail: `the rotation is unfinished, and the old key stops at ${begun.after.endsAt}`,
      hint: `repeat it with the same new key; it was interrupted because ${error.message}`,
    });
  }
}

/** Returns the steps 2 to 4 of a rotation. */
function laterStepsOf(
  { oldKey, newKey, graceMs, inheritance }: CheckedRotation,
  { records }: AdminDeps,
): RecordUpdate<RecordValue>[][] {
  // Another request may have written a record in the meantime, and then its value stays.
  const create = (id: RecordId, value: RecordValue | undefined): RecordUpdate<RecordValue>[] =>
    value === undefined ? [] : [{ id, compute: (current) => current ?? value }];

  const copies = [
    ...create({ kind: 'block', client: newKey }, inheritance?.block),
    ...(inheritance?.overrides ?? []).flatMap(({ id, value }) => create(id, value)),
  ];

  const customerId = { kind: 'customer', client: newKey } as const;
  const fields = records.customerEvenIfExpired(oldKey) ?? null;
  const registration: RecordUpdate<RecordValue> = {
    id: customerId,
    compute: (current) => current ?? (records.isDeleted(customerId) ? null : fields),
  };

  const block: RecordUpdate<RecordValue> = {
    id: { kind: 'block', client: oldKey },
    compute: (current) => (current && current.expires === undefined ? current : BLOCK_OF_OLD_KEY),
  };
  return [copies, inheritance ? [registration] : [], graceMs === 0 ? [block] : []];
}

function addLookup(app: AdminApp, deps: AdminDeps): void {
  const summary = 'Show the rotation that has replaced a key';
  const options = routeOptions('get rotation', summary, ['read', 'customers'], RotationState, {
    params: Params,
  });

  app.get(ROTATION_URL, options, ({ params }, reply) => {
    requireRecords(deps);
    const { client } = idOfClient('customer', params.client, undefined, deps);
    reply.header('etag', entityTagOf({ kind: 'rotation', client }, deps));

    const state = rotationStateOf(client, deps.records);
    if (state === undefined) throw notRotated();
    return state;
  });
}

function addUndo(app: AdminApp, deps: AdminDeps): void {
  const summary = 'Let a rotated key work again; also needs the scope block';
  const Undone = Type.Object({
    successor: RotationState.properties.successor,
    ...Outcome.properties,
  });
  const options = changeOptions('delete rotation', summary, ['customers'], Undone, {
    params: Params,
  });

  app.delete(ROTATION_URL, options, async (request) => {
    const { records } = deps;
    const client = rotatableClient(request, request.params.client, deps);
    await catchUpIf(() => records.ofClient('rotation', client) === undefined, deps);

    const compute = (current: Rotation | undefined): null => {
      if (current === undefined) throw notRotated();
      return null;
    };
    const updated = await storeChange(request, { id: { kind: 'rotation', client }, compute }, deps);
    assert.ok(updated.before !== undefined, 'only an existing rotation is deleted');

    const customer = records.ofClient('customer', client);
    const warnings = customer
      ? customerWarnings(client, undefined, customer, deps)
      : ['the key has no customer (sluice customer add registers it again)'];
    if (hasBlock(client, deps)) warnings.unshift('the key is still blocked (see sluice unblock)');

    const { outcome } = await confirmChanges(request, [updated], deps, warnings);
    return { successor: updated.before.successor, ...outcome };
  });
}

function notRotated(): ProblemError {
  return new ProblemError({
    status: 404,
    detail: 'this key has not been rotated',
    hint: 'name the old key by its ID, which sluice customer list shows',
  });
}
