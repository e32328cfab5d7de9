/** The routes of the admin API that replace the key of a customer, and that undo this. */

import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { problems } from '../../admin/openapi-problems.ts';
import { conflict } from '../../admin/problems.ts';
import { rotationStateOf } from '../../customers/rotations.ts';
import { blockedTeamOf } from '../../customers/team-blocks.ts';
import { CUSTOMER_READERS } from '../account-state.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { operatorOf } from '../accounts-deps.ts';
import { requireEnforcement } from '../blocks/block-rules.ts';
import { CustomerSchema, NewKey } from '../customers/customer-schema.ts';
import { readKey, readName } from '../names/client-name.ts';
import {
  ClientParams,
  changeOptions,
  changeResponsesOf,
  closed,
  Outcome,
  routeOptions,
} from '../route-options.ts';
import { requireRecords } from '../writes/latest-records.ts';
import { outcomeOf } from '../writes/outcome.ts';
import { entityTagOf } from '../writes/preconditions.ts';
import { write, writeRecord } from '../writes/write.ts';
import { hasBlock, restartedLimits } from './rotation-inheritance.ts';
import {
  checkRotatable,
  notRotated,
  parseGrace,
  planRotation,
  rotationWarnings,
  unrotation,
} from './rotation-rules.ts';
import { RotationSchema } from './rotation-schema.ts';

const ROTATION_URL = '/v1/customers/:client/rotation';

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
  ...CustomerSchema.properties,
  previous: Type.String({ description: 'The ID of the old key.' }),
  endsAt: RotationSchema.properties.endsAt,
  hasEnded: RotationSchema.properties.hasEnded,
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

/** Adds the routes for the rotation of keys. */
export function rotationRoutes(app: AdminApp, deps: AccountsDeps): void {
  addRotation(app, deps);
  addLookup(app, deps);
  addUndo(app, deps);
}

function addRotation(app: AdminApp, deps: AccountsDeps): void {
  const summary = 'Replace the key of a customer; also needs the scope block';
  const options = routeOptions('rotate key', summary, ['customers'], Rotated, {
    params: ClientParams,
    body: Request,
    response: { ...changeResponsesOf(Rotated), ...problems(409) },
  });

  app.post('/v1/customers/:client/rotate', options, async (request) => {
    const { records } = deps;
    const { key, source, grace, block } = request.body;
    const operator = operatorOf(request, deps);
    const readCustomer = () => readName('customer', request.params.client, deps);
    requireEnforcement('rotations', deps.config());
    checkRotatable(readCustomer().id, operator, deps);
    const graceMs = parseGrace(grace);

    const prepare = () => {
      const name = readKey(key, source, deps);
      return planRotation({ customer: readCustomer(), name, graceMs, block, operator }, deps);
    };
    const written = await write(request, 'rotation', prepare, deps);
    const { oldKey, newKey, inheritance } = written.plan;
    const state = rotationStateOf(oldKey, records);
    if (state === undefined) throw conflict('another request has just undone the rotation');

    const outcome = await outcomeOf(written, deps, rotationWarnings(written.plan, deps));
    const isTeamBlocked = blockedTeamOf(newKey, records, deps.config()) !== undefined;
    return {
      client: newKey,
      ...records.ofClient('customer', newKey),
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

function addLookup(app: AdminApp, deps: AccountsDeps): void {
  const summary = 'Show the rotation that has replaced a key';
  const options = routeOptions('get rotation', summary, CUSTOMER_READERS, RotationSchema, {
    params: ClientParams,
  });

  app.get(ROTATION_URL, options, ({ params }, reply) => {
    requireRecords(deps.records);
    const client = readName('customer', params.client, deps).id;
    reply.header('etag', entityTagOf({ kind: 'rotation', client }, deps.records));

    const state = rotationStateOf(client, deps.records);
    if (state === undefined) throw notRotated();
    return state;
  });
}

function addUndo(app: AdminApp, deps: AccountsDeps): void {
  const summary = 'Let a rotated key work again; also needs the scope block';
  const Undone = Type.Object({
    successor: RotationSchema.properties.successor,
    ...Outcome.properties,
  });
  const options = changeOptions('delete rotation', summary, ['customers'], Undone, {
    params: ClientParams,
  });

  app.delete(ROTATION_URL, options, async (request) => {
    const client = readName('customer', request.params.client, deps).id;
    checkRotatable(client, operatorOf(request, deps), deps);

    const prepare = () => unrotation(client, deps);
    const { before, outcome } = await writeRecord(request, 'unrotation', prepare, deps);
    return { successor: before?.successor, ...outcome };
  });
}
