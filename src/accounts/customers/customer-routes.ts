/** The routes that show, register, replace, edit and remove one customer. */
import type { FastifyRequest } from 'fastify';
import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { problems } from '../../admin/openapi-problems.ts';
import type { Customer } from '../../customers/records/record.ts';
import { CUSTOMER_READERS } from '../account-state.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import type { ClientName } from '../names/client-name.ts';
import { readKey, readName } from '../names/client-name.ts';
import { removeRecord, showRecord } from '../record-responses.ts';
import {
  boundedResponsesOf,
  ClientParams,
  changeOptions,
  closed,
  routeOptions,
  withOutcome,
} from '../route-options.ts';
import type { FieldChanges } from '../writes/change.ts';
import type { Mode } from '../writes/modes.ts';
import { writeRecord } from '../writes/write.ts';
import { customerChange } from './customer-rules.ts';
import { ClientId, CustomerPatch, CustomerSchema, NewKey } from './customer-schema.ts';

const URL = '/v1/customers/:client';
const SUBJECT = 'the record of a customer';
const SCOPES = ['customers'] as const;

const Registration = Type.Object({ ...NewKey.properties, ...CustomerSchema.properties }, closed);
const Registered = withOutcome({ client: ClientId, ...CustomerSchema.properties });
const Changed = withOutcome(CustomerSchema.properties);
const Patched = withOutcome({ before: CustomerSchema, after: CustomerSchema });

/** Adds the routes for one customer. */
export function customerRoutes(app: AdminApp, deps: AccountsDeps): void {
  const params = ClientParams;
  const idOf = (text: string) =>
    ({ kind: 'customer', client: readName('customer', text, deps).id }) as const;

  app.get(
    URL,
    routeOptions('get customer', `Show ${SUBJECT}`, CUSTOMER_READERS, CustomerSchema, { params }),
    (request, reply) => showRecord(idOf(request.params.client), reply, deps.records),
  );

  app.post(
    '/v1/customers',
    routeOptions('add customer', 'Register the API key of a new customer', SCOPES, Registered, {
      body: Registration,
      response: { ...boundedResponsesOf(Registered), ...problems(409) },
    }),
    async (request) => {
      const { key, source, ...fields } = request.body;
      const name = () => readKey(key, source, deps);
      const { change, after, outcome } = await writeCustomer(request, 'signup', name, fields, deps);
      return { client: change.id.client, ...after, ...outcome };
    },
  );

  app.put(
    URL,
    changeOptions('set customer', `Create or replace ${SUBJECT}`, SCOPES, Changed, {
      params,
      body: CustomerSchema,
      response: boundedResponsesOf(Changed),
    }),
    async (request) => {
      const name = () => readName('customer', request.params.client, deps);
      const written = await writeCustomer(request, 'replacement', name, request.body, deps);
      return { ...written.after, ...written.outcome };
    },
  );

  app.patch(
    URL,
    changeOptions(
      'update customer',
      'Change some fields of a customer, or renew it',
      SCOPES,
      Patched,
      {
        params,
        body: CustomerPatch,
        response: boundedResponsesOf(Patched),
      },
    ),
    async (request) => {
      const { body } = request;
      const mode = body.expires === undefined ? 'edit' : 'renewal';
      const name = () => readName('customer', request.params.client, deps);
      const { change, before, after, outcome } = await writeCustomer(
        request,
        mode,
        name,
        body,
        deps,
      );
      return { before: before ?? change.kept ?? {}, after, ...outcome };
    },
  );

  app.delete(
    URL,
    changeOptions('delete customer', `Remove ${SUBJECT}`, SCOPES, Changed, { params }),
    (request) => removeRecord(request, () => idOf(request.params.client), deps),
  );
}

/** @param name reads the name, whose ID can depend on the latest records */
function writeCustomer(
  request: FastifyRequest,
  mode: Mode,
  name: () => ClientName,
  fields: FieldChanges<Customer>,
  deps: AccountsDeps,
) {
  const prepare = () => customerChange({ name: name(), fields, mode }, deps);
  return writeRecord(request, mode, prepare, deps);
}
