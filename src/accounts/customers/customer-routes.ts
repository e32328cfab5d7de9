/**
 * The routes of the admin API behind `sluice customer`: they register a key, find a customer's
 * record, and change some of its fields. Their results depend on the existing records, so they
 * respond with a 503 until the instance has loaded them.
 */

import assert from 'node:assert/strict';
import type { Static, TSchema } from 'typebox';
import { Type } from 'typebox';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import type { AdminApp } from '../../admin/admin-server.ts';
import { problems } from '../../admin/openapi-problems.ts';
import { invalid } from '../../admin/problems.ts';
import { canonicalIp } from '../../base/network/ip-address.ts';
import { HASHED } from '../../base/text/key-format.ts';
import type { Config } from '../../config/config.ts';
import type { KeySource } from '../../config/keys/key-sources.ts';
import { formatSource, identifiesClient, readSource } from '../../config/keys/key-sources.ts';
import { clientId, idOfValue, parseClient } from '../../customers/client-id.ts';
import { isKnownTeam } from '../../customers/known-clients.ts';
import { isSameLabel } from '../../customers/records/labels.ts';
import { hasExpired } from '../../customers/records/record-replica.ts';
import { teamId } from '../../customers/records/team-id.ts';
import { isReplaced, rotationStateOf } from '../../customers/rotations.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import {
  boundedResponsesOf,
  Customer,
  catchUpIf,
  changeOptions,
  closed,
  Outcome,
  PAGE_SIZE,
  requireRecords,
  routeOptions,
} from '../record-api.ts';
import {
  checkAccents,
  checkFields,
  idOfClient,
  refuse,
  refuseUnclearSource,
} from '../record-checks.ts';
import { RotationState } from '../rotation/rotation-schema.ts';
import { LabeledTeams, teamsWithLabel } from '../search/team-search.ts';
import { confirmChanges, storeChange } from '../writes/record-changes.ts';
import { customerWarnings } from './customer-warnings.ts';
import { InheritedPlan, inheritedPlanOf } from './inherited-plan.ts';
import { refuseLabelAsKey } from './label-checks.ts';
import { literalKeyErrorOf } from './new-keys.ts';

const MAX_KEY_LENGTH = 8_192;

const ClientId = Type.String({ description: 'The ID of the customer. Credentials are hashed.' });
const ListedCustomer = Type.Object({
  client: ClientId,
  ...Customer.properties,
  inheritedPlan: InheritedPlan,
  rotation: RotationState,
});

/** The fields with which a request gives a new key. */
export const NewKey = Type.Object({
  key: Type.String({
    description: 'The literal API key, without escapes. White space around it is ignored.',
    maxLength: MAX_KEY_LENGTH,
  }),
  source: Type.Optional(
    Type.String({ description: 'A source in the setting `customers`. Default: the first one.' }),
  ),
});

const Registration = Type.Object({ ...NewKey.properties, ...Customer.properties }, closed);
const Registered = Type.Object({ client: ClientId, ...Customer.properties, ...Outcome.properties });

const Search = Type.Object(
  {
    text: Type.String({
      description: 'An exact label, an ID or a full hash.',
      maxLength: MAX_KEY_LENGTH,
    }),
  },
  closed,
);
const Found = Type.Object({
  clients: Type.Array(ListedCustomer, { maxItems: PAGE_SIZE }),
  teams: Type.Optional(LabeledTeams),
  namedTeam: Type.Optional(
    Type.String({ description: 'If nothing else matches, the ID of the team with this name.' }),
  ),
});

/** Changes of some fields of a customer. */
export const Patch = Type.Object(
  {
    plan: clearable(Customer.properties.plan),
    label: clearable(Customer.properties.label),
    team: clearable(Customer.properties.team),
    firstDay: clearable(Customer.properties.firstDay),
    expires: clearable(Customer.properties.expires),
  },
  { ...closed, description: 'The fields to change. The value `null` removes a field.' },
);
const Patched = Type.Object({ before: Customer, after: Customer, ...Outcome.properties });

/** Returns the schema of a field in a PATCH, which `null` removes. */
export function clearable<Field extends TSchema>(field: Field) {
  return Type.Optional(Type.Union([field, Type.Null()]));
}

/** Adds the routes that only customers have. `recordRoutes` adds those of all records. */
export function customerRoutes(app: AdminApp, deps: AdminDeps): void {
  addRegistration(app, deps);
  addSearch(app, deps);
  addPatch(app, deps);
}

function addRegistration(app: AdminApp, deps: AdminDeps): void {
  const summary = 'Register the API key of a new customer';
  const options = routeOptions('add customer', summary, ['customers'], Registered, {
    body: Registration,
    response: { ...boundedResponsesOf(Registered), ...problems(409) },
  });

  app.post('/v1/customers', options, async (request) => {
    const { body } = request;
    requireRecords(deps);
    const { key: written, source: sourceName, ...value } = body;
    const key = written.trim();
    const source = sourceNamed(sourceName, deps.config());
    const client = idOfKey(source, key);
    checkNewFields(client, value, deps);
    const isRotated = (): boolean => deps.records.ofClient('rotation', client) !== undefined;
    await catchUpIf(() => isRegistered(client, deps) || isRotated(), deps);

    const register = (current: Static<typeof Customer> | undefined) => {
      if (isRotated()) throw alreadyRotated(client);
      if (current !== undefined) throw alreadyRegistered(client);
      refuse(literalKeyErrorOf({ source, value: key }));
      if (sourceName === undefined) refuseLabelAsKey(key, source, deps);
      return value;
    };
    const id = { kind: 'customer', client } as const;
    const update = deps.recordRoom.bounded({ id, compute: register });
    const updated = await storeChange(request, update, deps);
    const warnings = customerWarnings(client, undefined, value, deps);
    const { outcome } = await confirmChanges(request, [updated], deps, warnings);
    return { client, ...value, ...outcome };
  });
}

/** The search is a POST, because logs record URLs, and operators may send a key by mistake. */
function addSearch(app: AdminApp, deps: AdminDeps): void {
  const summary = 'Find customers by their exact label, ID or full hash';
  const options = routeOptions('search customers', summary, ['read', 'customers'], Found, {
    body: Search,
  });

  app.post('/v1/customers/search', options, async ({ body: { text } }) => {
    requireRecords(deps);
    const findTeams = () =>
      'value' in parseClient(text) ? [] : teamsWithLabel(text, deps.records);
    await catchUpIf(
      () => customersNamed(text, deps).length === 0 && findTeams().length === 0,
      deps,
    );

    const teams = findTeams();
    const clients = customersNamed(text, deps);
    if (teams.length > 0) return { clients, teams };

    const namedTeam = teamId(text);
    const isTeam = clients.length === 0 && isKnownTeam(namedTeam, deps.records);
    return isTeam ? { clients, namedTeam } : { clients };
  });
}

/**
 * Returns up to one page of the customers that have exactly this label, ID or hash. If more of them
 * share the label, the page has any of them, because sorting all would block the event loop.
 */
function customersNamed(text: string, deps: AdminDeps): Static<typeof ListedCustomer>[] {
  const { records } = deps;
  // An IP address or an ID wins over a label, even if no customer has it.
  const isId = 'value' in parseClient(text);
  const similar = isId ? [].values() : records.customersWithLabel(text);
  const labeled = similar
    .filter((client) => isSameLabel(records.ofClient('customer', client)?.label ?? '', text))
    .filter((client) => !isReplaced(client, records))
    .take(PAGE_SIZE)
    .toArray();
  const ids = new Set([...idsOf(text, deps.config()), ...labeled.sort()]);
  const clients = ids.values().flatMap((client) => {
    const value = records.ofClient('customer', client);
    if (value === undefined) return [];

    const rotation = rotationStateOf(client, records);
    const inherited = inheritedPlanOf(value, records);
    return [{ client, ...value, ...inherited, ...(rotation && { rotation }) }];
  });
  return clients.take(PAGE_SIZE).toArray();
}

function addPatch(app: AdminApp, deps: AdminDeps): void {
  const summary = 'Change some fields of an existing customer';
  const options = changeOptions('update customer', summary, ['customers'], Patched, {
    params: Type.Object({ client: Type.String() }),
    body: Patch,
    response: boundedResponsesOf(Patched),
  });

  app.patch('/v1/customers/:client', options, async (request) => {
    const { params, body } = request;
    requireRecords(deps);
    const { client } = idOfClient('customer', params.client, undefined, deps);
    // The other fields are not checked, so a plan that no limit has anymore prevents no change.
    checkNewFields(client, withoutNulls(body), deps);
    await catchUpIf(() => !isRegistered(client, deps), deps);

    const patch = (current: Static<typeof Customer> | undefined) => {
      if (current !== undefined) return withoutNulls({ ...current, ...body });
      throw new ProblemError({ status: 404, detail: 'there is no such customer' });
    };
    const id = { kind: 'customer', client } as const;
    const update = deps.recordRoom.bounded({ id, compute: patch, fields: Object.keys(body) });
    const updated = await storeChange(request, update, deps);
    const { before, after } = updated;
    assert.ok(after !== null, 'an edit deletes no customer');

    const warnings = customerWarnings(client, before, after, deps);
    const { outcome } = await confirmChanges(request, [updated], deps, warnings);
    return { before, after, ...outcome };
  });
}

function withoutNulls(fields: Static<typeof Patch>): Static<typeof Customer> {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== null));
}

function isRegistered(client: string, { records }: AdminDeps): boolean {
  return records.ofClient('customer', client) !== undefined;
}

function alreadyRegistered(client: string): ProblemError {
  return new ProblemError({
    status: 409,
    detail: `this key is already registered, as ${client}`,
    hint: 'change that customer instead',
  });
}

function alreadyRotated(client: string): ProblemError {
  return new ProblemError({
    status: 409,
    detail: `this key has been rotated, as ${client}`,
    hint: 'use a new key; if the old key must work again, run sluice customer unrotate with its ID',
  });
}

/** @throws ProblemError 400 if a field is invalid, or the record would disappear immediately */
export function checkNewFields(
  client: string,
  fields: Static<typeof Customer>,
  deps: AdminDeps,
): void {
  checkFields(client, fields, deps.config());
  checkAccents(fields, deps);
  if (hasExpired(fields, deps.clock)) {
    throw invalid('expires is in the past', 'use a time in the future, or remove the customer');
  }
}

/**
 * Returns the source in `customers` that has this name, or the first source without a name.
 * @throws ProblemError 400 if there is no such source by which a record can name a customer, or if
 *   the name is missing although an API key could be mistaken for a value of the first source
 */
export function sourceNamed(name: string | undefined, { customers = [] }: Config): KeySource {
  const sources = customers.filter((source) => source.kind === 'ip' || identifiesClient(source));
  const [first] = sources;
  if (first === undefined) {
    throw invalid(
      'the configuration does not say where requests have the key of a customer',
      'add a top-level setting such as customers: header:x-api-key',
    );
  }

  const names = sources.map(formatSource).join(' or ');
  if (name === undefined) {
    const hint = `set the source to ${names}; sluice customer add has --source for that`;
    refuseUnclearSource(sources, hint);
    return first;
  }

  const parsed = readSource(name);
  const wanted = typeof parsed === 'object' ? formatSource(parsed) : name;
  const found = sources.find((source) => formatSource(source) === wanted);
  if (found !== undefined) return found;

  throw invalid('the source is not in the customers setting', `use ${names}`);
}

/** @throws ProblemError 400 if no request can have this key. The error does not contain the key. */
export function idOfKey(source: KeySource, key: string): string {
  if (key === '') throw invalid('the key is empty');
  if (source.kind !== 'ip') return idOfValue(source, key);

  const address = canonicalIp(key);
  if (address !== undefined) return clientId({ source, value: address });
  throw invalid(
    'the key is not an IP address, although its source is ip',
    'for API keys, use a setting such as customers: header:x-api-key',
  );
}

/** Returns the IDs that a text can stand for, if it is an ID or a hash. */
function idsOf(text: string, { customers = [] }: Config): string[] {
  const hash = [text, `sha256=${text}`].find((each) => HASHED.test(each));
  const sources = ['credential', ...customers.map(formatSource)];
  const names = hash === undefined ? [text] : sources.map((source) => `${source}=${hash}`);
  return names.map(parseClient).flatMap((id) => ('value' in id ? [id.value] : []));
}
