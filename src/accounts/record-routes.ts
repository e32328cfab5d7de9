/**
 * The routes of the admin API for records, which are what operators change at run time: customers,
 * overrides of a limit for one key, and blocked and exempt clients. A `Resource` describes each
 * kind, so that all kinds share the code that gets, sets and deletes one record.
 */
import type { FastifyRequest, FastifySchemaValidationError } from 'fastify';
import type { Static, TObject } from 'typebox';
import { Type } from 'typebox';
import type { AdminDeps } from '../admin/admin-deps.ts';
import type { AdminApp } from '../admin/admin-server.ts';
import { withStoredRatesCanonical } from '../admin/ambiguous-counts.ts';
import { hasScope, requireScope } from '../admin/guard.ts';
import { problems } from '../admin/openapi-problems.ts';
import { invalid, orUnavailable } from '../admin/problems.ts';
import { unknownLimit } from '../admin/routes/limit-routes.ts';
import { schemaProblemOf } from '../admin/schema-errors.ts';
import { Expires, Override } from '../admin/schemas.ts';
import type { AdminScope } from '../base/vocabulary/admin-scopes.ts';
import { withoutFinalLineBreaks } from '../config/secrets/secrets.ts';
import { blockId, clientId, networksAround, shownId, writtenId } from '../customers/client-id.ts';
import { labelOf } from '../customers/known-clients.ts';
import type {
  Listing,
  OverrideId,
  OverrideRecord,
  RecordId,
  RecordValue,
} from '../customers/records/record.ts';
import { isLonger } from '../customers/records/revocation-rules.ts';
import { TEAM_TAG } from '../customers/records/team-id.ts';
import { clientsBlockedWith, isRetired, rotationStateOf } from '../customers/rotations.ts';
import type { Problem } from '../http/problems/problem-error.ts';
import { ProblemError } from '../http/problems/problem-error.ts';
import { whyBlockIsWide, whyBlockNeedsConfirmation } from './blocks/block-scope.ts';
import {
  customerWarnings,
  refusedOldKeyWarnings,
  STILL_ROTATED,
} from './customers/customer-warnings.ts';
import { InheritedPlan, inheritedPlanOf } from './customers/inherited-plan.ts';
import {
  refuseLabelAsCustomer,
  refuseLabelAsOverride,
  requireLabels,
} from './customers/label-checks.ts';
import type { ImportChecks } from './import/json-import.ts';
import { checkImport, IMPORT_SIZE } from './import/json-import.ts';
import type { CompletedOverride } from './overrides/override-burst.ts';
import { withKeptBurst } from './overrides/override-burst.ts';
import { refuseKnownKey } from './overrides/override-keys.ts';
import { addOverrideList } from './overrides/override-list.ts';
import { checkNotDenied, overrideWarnings } from './overrides/override-warnings.ts';
import {
  boundedResponsesOf,
  Customer,
  changeOptions,
  changeResponsesOf,
  closed,
  Outcome,
  outdatedRecords,
  PAGE_SIZE,
  PageEnd,
  PageQuery,
  requireClientsAfter,
  routeOptions,
  Text,
} from './record-api.ts';
import type { WrittenKind } from './record-checks.ts';
import { checkOverride, idOfClient, refuseHashOfWholeKey } from './record-checks.ts';
import { RotationState } from './rotation/rotation-schema.ts';
import type { TopKeySearch } from './search/client-search.ts';
import { teamsWithLabel } from './search/team-search.ts';
import { requireScopeToLeaveTeam } from './writes/blocked-teams.ts';
import { confirmChanges, entityTagOf, storeChange, storeChanges } from './writes/record-changes.ts';

const Listed = Type.Object({ reason: Text, expires: Expires }, closed);

const Wide = Type.Optional(
  Type.Literal(true, {
    description:
      'To change this block, a token needs the scope `all`. The scope `block` is not enough.',
  }),
);

const EndedBans = Type.Optional(
  Type.Array(Type.String(), {
    description: 'The limits that had banned the IP address. This request has ended their bans.',
  }),
);

const StillBlockedBy = Type.Optional(
  Type.String({ description: 'Another block that still covers this IP address, network or key.' }),
);

const BlockQuery = Type.Object({
  confirmed: Type.Optional(
    Type.Enum(['true', 'false'], {
      description:
        'Must be `true` to block a network that may contain all clients. Otherwise, the response ' +
        'is a 409.',
    }),
  ),
  dryRun: Type.Optional(
    Type.Enum(['true', 'false'], {
      description:
        'If `true`, Sluice checks whether it would refuse the block, but stores nothing.',
    }),
  ),
});

const CustomersQuery = Type.Object(
  {
    ...PageQuery.properties,
    team: Type.Optional(
      Type.String({ description: 'Lists only the keys of the team with this name.', minLength: 1 }),
    ),
  },
  closed,
);

const Replaced = Type.Optional(
  Type.Object(Listed.properties, { description: 'The block that this request has replaced.' }),
);

const Label = Type.Optional(
  Type.String({
    description: 'The label of the customer or team, if the token may read customers.',
  }),
);

/** The parameters in the path of a record: a limit and a key, or a client. */
type Params = Readonly<Partial<Record<'limit' | 'key' | 'client', string>>>;

/** One kind of record, as the routes that get, set and delete a single record see it. */
interface Resource {
  readonly url: string;
  /** The word for the record in messages and in the OpenAPI document. */
  readonly name: string;
  /** What one record is, for the summaries of the routes. */
  readonly subject: string;
  readonly body: TObject;
  /** The scope that a token needs to change such a record. */
  readonly scope: AdminScope;
  /** @throws ProblemError if the ID or the new value of the record is invalid */
  idOf(params: Params, value?: RecordValue): RecordId;
  /** @throws ProblemError if the traffic shows that a record with this ID would have no effect */
  checkEffect?(id: RecordId, request: FastifyRequest): Promise<void>;
}

/** A kind of record that belongs to a client, with the last segment of the path of its list. */
interface ClientList {
  readonly kind: WrittenKind;
  readonly path: string;
  /** What one record is, and what the list contains, for the summaries of the routes. */
  readonly subject: string;
  readonly contents: string;
  readonly body: TObject;
  /** The scope that a token needs to change such a record. */
  readonly scope: AdminScope;
}

const CLIENT_LISTS: readonly ClientList[] = [
  {
    kind: 'customer',
    path: 'customers',
    subject: 'the record of a customer',
    contents: 'customers',
    body: Customer,
    scope: 'customers',
  },
  {
    kind: 'block',
    path: 'blocked',
    subject: 'the block of a client',
    contents: 'blocked clients',
    body: Listed,
    scope: 'block',
  },
  {
    kind: 'exemption',
    path: 'exempt',
    subject: 'the exemption of a client from all limits',
    contents: 'exempt clients',
    body: Listed,
    scope: 'all',
  },
];

/** Adds the routes that list, set and remove each kind of record. */
export function recordRoutes(app: AdminApp, deps: AdminDeps, topKeys: TopKeySearch): void {
  addResource(app, deps, {
    url: '/v1/limits/:limit/overrides/:key',
    name: 'override',
    subject: 'the override of one key',
    body: Override,
    scope: 'all',
    idOf(params, value) {
      const { limit = '' } = params;
      const key = overrideKeyIn(params);
      const id = deps.recordId(limit, key);
      const config = deps.config().limits.get(limit);
      if (id === undefined || config === undefined) {
        throw new ProblemError(unknownLimit(limit, deps));
      }
      if (value === undefined) return id;

      // A label with a space would otherwise be reported as several keys.
      refuseLabelAsOverride(key, id, deps);
      checkOverride(config, key, withStoredRatesCanonical(value, deps.records.read(id)));
      return id;
    },
  });
  addOverrideList(app, deps);

  for (const list of CLIENT_LISTS) {
    addResource(app, deps, {
      url: `/v1/${list.path}/:client`,
      name: list.kind,
      subject: list.subject,
      body: list.body,
      scope: list.scope,
      idOf({ client = '' }, value) {
        const id = idOfClient(list.kind, client, value, deps);
        const setsCustomer = id.kind === 'customer' && value !== undefined;
        if (!setsCustomer) return id;

        if (!deps.records.has(id)) requireLabels(client, deps);
        refuseLabelAsCustomer(client, id.client, deps);
        return id;
      },
      checkEffect(id, request) {
        const isTopKey = (limit: string, key: string) => topKeys.shownAs(key, limit).includes(key);
        return refuseHashOfWholeKey(
          id,
          { isTopKey, namesLimit: hasScope(request, ['read']) },
          deps,
        );
      },
    });
    addList(app, deps, list);
  }

  addImport(app, deps);
}

/** Drops a final line break, as the configuration file and the parser of clients do. */
function overrideKeyIn({ key = '' }: Params): string {
  return withoutFinalLineBreaks(key);
}

/** Adds GET, PUT and DELETE for a single record. Each responds with the value of the record. */
function addResource(app: AdminApp, deps: AdminDeps, resource: Resource): void {
  const { url, name, subject, body, scope, idOf } = resource;
  const options = routeOptions(`get ${name}`, `Show ${subject}`, readers(scope), body, {});
  app.get(url, options, ({ params }, reply) => {
    const id = idOf(params as Params);
    reply.header('etag', entityTagOf(id, deps));

    const value = deps.records.read(id);
    if (value === undefined) throw noSuchRecord(resource);
    return value;
  });

  if (name === 'block') {
    addBlocking(app, deps, resource);
    addUnblocking(app, deps, resource);
  } else {
    addChanges(app, deps, resource);
  }
}

/** Adds PUT and DELETE for a record that is not a block. */
function addChanges(app: AdminApp, deps: AdminDeps, resource: Resource): void {
  const { url, name, subject, body, scope, idOf } = resource;
  const Changed = Type.Object({ ...body.properties, ...Outcome.properties }, closed);

  app.put(
    url,
    changeOptions(`set ${name}`, `Create or replace ${subject}`, [scope], Changed, {
      body,
      response: boundedResponsesOf(Changed),
    }),
    async (request) => {
      const params = request.params as Params;
      const id = idOf(params, request.body);
      await resource.checkEffect?.(id, request);
      const { value, warnings: ofValue } =
        id.kind === 'override'
          ? await checkedOverride(id, overrideKeyIn(params), request.body, deps)
          : { value: request.body, warnings: [] };

      const update = deps.recordRoom.bounded({ id, compute: () => value });
      const updated = await storeChange(request, update, deps);
      const warnings = [...ofValue, ...warningsOfChange(id, updated.before, value, deps)];
      const { outcome } = await confirmChanges(request, [updated], deps, warnings);
      return { ...value, ...outcome };
    },
  );
  app.delete(
    url,
    changeOptions(`delete ${name}`, `Remove ${subject}`, [scope], Changed, {}),
    (request) => remove(request, resource, deps),
  );
}

/**
 * Returns the override to store, and the warnings that need its key as the operator has written it.
 *
 * @throws ProblemError 400 if the key is an API key without its source, or the file denies it
 */
async function checkedOverride(
  id: OverrideId,
  key: string,
  requested: OverrideRecord,
  deps: AdminDeps,
): Promise<CompletedOverride> {
  await refuseKnownKey(id, key, deps);
  const ofFile = checkNotDenied(id.limit, key, requested, deps);
  const { value, warnings } = withKeptBurst(id, key, requested, deps);
  return { value, warnings: [...ofFile, ...warnings] };
}

/**
 * Removes a record that is not a block. The removal is stored even if the record is unknown,
 * because Redis may have lost the record, and another instance may be about to write it back.
 *
 * @throws ProblemError 404 if there was no such record, and 503 if the instance cannot know that
 */
async function remove(request: FastifyRequest, resource: Resource, deps: AdminDeps) {
  const { records } = deps;
  const id = resource.idOf(request.params as Params);
  // Another instance may just have created the record.
  const isUpToDate = records.read(id) !== undefined || (await records.catchUp());
  const mayLackRecord = !isUpToDate || records.awaitsFirstSync;

  const wasRemoved = records.isDeleted(id);
  const removal = { id, compute: () => null, isUnconditional: true };
  const updated = await storeChange(request, removal, deps);
  const warnings = id.kind === 'customer' ? refusedOldKeyWarnings(id.client, 'removal', deps) : [];
  const { outcome, isReplicated } = await confirmChanges(request, [updated], deps, warnings);
  if (updated.before !== undefined) return { ...updated.before, ...outcome };

  // This is the repetition for which the 503 of an unconfirmed removal asks.
  if (wasRemoved && isReplicated) {
    return {
      warning: `the ${resource.name} was already removed, or has never existed`,
      ...outcome,
    };
  }
  if (mayLackRecord && !wasRemoved) {
    throw outdatedRecords('the removal is stored, but the record may not exist');
  }
  throw noSuchRecord(resource);
}

/** Returns the warnings that depend on other records, and on the value that was replaced. */
function warningsOfChange(
  id: RecordId,
  before: RecordValue | undefined,
  after: RecordValue,
  deps: AdminDeps,
): string[] {
  if (id.kind === 'override') return overrideWarnings(id, before, after, deps);
  return id.kind === 'customer' ? customerWarnings(id.client, before, after, deps) : [];
}

/** Adds PUT for a block, which may need a wider scope or a confirmation. */
function addBlocking(app: AdminApp, deps: AdminDeps, resource: Resource): void {
  const { url, subject, body, scope, idOf } = resource;
  const fields = { ...body.properties, ...Outcome.properties, replaced: Replaced };
  const Blocked = Type.Object(fields, closed);
  const options = routeOptions('set block', `Create or extend ${subject}`, [scope], Blocked, {
    body,
    querystring: BlockQuery,
    response: { ...changeResponsesOf(Blocked), ...problems(409) },
  });
  const config = { ...options.config, acceptsAnyEncoding: true as const };

  app.put(url, { ...options, config }, async (request) => {
    const { params, query, body: value } = request;
    const id = idOf(params as Params, value);
    requireAllForWideBlock(request, id, deps);
    requireConfirmation(request, id, deps);
    await resource.checkEffect?.(id, request);

    const known = deps.records.read(id);
    if (query.dryRun === 'true') return blockResponse(known, value, {});
    // A peer may just have lifted the longer block, in order to shorten it.
    if (known !== undefined && isLonger(known, value)) await deps.records.catchUp();

    // A longer block is stored again, so that this request, too, gets a new version and a replica.
    const compute = (current: Listing | undefined): Listing =>
      current !== undefined && isLonger(current, value) ? current : value;
    const isUnconditional = (value as Listing).expires === undefined;
    const updated = await storeChange(request, { id, compute, isUnconditional }, deps);
    const warnings = [
      ...warningsOfTeamBlock(request, id, deps),
      ...(id.kind === 'block' ? refusedOldKeyWarnings(id.client, 'block', deps) : []),
    ];
    const { outcome } = await confirmChanges(request, [updated], deps, warnings);
    return blockResponse(updated.before, value, outcome);
  });
}

/** Warns of the block of a team without keys, whose name may be misspelled or may be a label. */
function warningsOfTeamBlock(request: FastifyRequest, id: RecordId, deps: AdminDeps): string[] {
  const { records } = deps;
  if (id.kind !== 'block' || !id.client.startsWith(TEAM_TAG) || records.awaitsFirstSync) return [];

  const key = id.client.slice(TEAM_TAG.length);
  if (records.teams.plansOf(key).length > 0) return [];

  const name = hasScope(request, readers('customers')) ? records.teams.nameOf(key) : undefined;
  const teams = name === undefined ? [] : teamsWithLabel(name, records);
  const labeled = teams.find(({ client }) => client !== id.client);
  const hint = labeled
    ? `this is the label of ${writtenId(labeled.client)}, which this block does not name`
    : 'check the spelling and the case of its name';
  return [`the team has no keys, so the block only applies to later ones (${hint})`];
}

/** Returns the block that applies after a request, and what has become of the earlier block. */
function blockResponse(
  before: Listing | undefined,
  requested: Listing,
  outcome: Static<typeof Outcome>,
) {
  if (before === undefined || !isLonger(before, requested)) {
    return { ...requested, ...outcome, replaced: before };
  }

  const longer = before.expires ? `longer block until ${before.expires}` : 'permanent block';
  const stays = `the ${longer} stays; to shorten it, unblock the client first`;
  return { ...before, warning: outcome.warning ? `${stays}; ${outcome.warning}` : stays };
}

/** Adds DELETE for a block, which also ends the bans of an IP address. */
function addUnblocking(app: AdminApp, deps: AdminDeps, resource: Resource): void {
  const { url, subject, body, scope, idOf } = resource;
  const effects = { endedBans: EndedBans, stillBlockedBy: StillBlockedBy };
  const Removed = Type.Object({ ...body.properties, ...Outcome.properties, ...effects }, closed);
  const options = changeOptions('delete block', `Remove ${subject}`, [scope], Removed, {});

  app.delete(url, options, async (request) => {
    const { params, by } = request;
    const id = idOf(params as Params);
    requireAllForWideBlock(request, id, deps);

    // Another instance may just have created the block. Bans end even if that stays unknown.
    let isUpToDate = true;
    if (deps.records.read(id) === undefined) isUpToDate = await deps.records.catchUp();

    const value = deps.records.read(id);
    const updated = value && (await storeChange(request, { id, compute: () => null }, deps));
    // A rotation without a grace period also blocks the old key, so operators try to unblock it.
    const isRotated = id.kind === 'block' && isRetired(id.client, deps.records);
    const warnings = isRotated ? [STILL_ROTATED] : [];
    const confirmed = updated && (await confirmChanges(request, [updated], deps, warnings));
    const endedBans = await endBansOf(id, { by, isRemoved: value !== undefined }, deps);
    const hasEndedBans = endedBans.length > 0;
    if (value === undefined && !isUpToDate) {
      const partialOutcome = 'the bans have ended, but a block may remain';
      throw outdatedRecords(hasEndedBans ? partialOutcome : undefined);
    }

    const removed = { ...value, ...confirmed?.outcome, stillBlockedBy: remainingBlockOf(id, deps) };
    if (hasEndedBans) return { ...removed, endedBans };
    if (value !== undefined) return removed;
    if (isRotated) throw noSuchRecord(resource, STILL_ROTATED);
    throw coveredBy(removed.stillBlockedBy, deps) ?? noSuchRecord(resource);
  });
}

function noSuchRecord(
  { name }: Resource,
  hint = 'entries of the configuration file can only be changed there',
): ProblemError {
  return new ProblemError({ status: 404, detail: `there is no such ${name}`, hint });
}

/** Returns a block, of the records or the configuration, that covers a client. */
function remainingBlockOf(id: RecordId, deps: AdminDeps): string | undefined {
  if (id.kind !== 'block') return undefined;

  const { records, config } = deps;
  const inFile = new Set(config().block.map(blockId));
  const isBlocked = (each: string): boolean =>
    inFile.has(each) || records.ofClient('block', each) !== undefined;
  if (id.client.startsWith(TEAM_TAG)) return inFile.has(id.client) ? id.client : undefined;

  const [, ...teamsAndSuccessors] = clientsBlockedWith(id.client, records);
  const other = teamsAndSuccessors.find(isBlocked);
  if (other !== undefined || !id.client.startsWith('ip=')) return other;

  const file = deps.addressFiles().blockingFile(id.client.slice('ip='.length).replace(/\/.*/, ''));
  if (file !== undefined) return `file:${file}`;

  const covering = [...networksAround(id.client.slice('ip='.length)), id.client];
  return covering.find(isBlocked);
}

/** Returns the 404 for a client that has no block of its own, if another block covers it. */
function coveredBy(block: string | undefined, { records }: AdminDeps): ProblemError | undefined {
  if (block === undefined) return undefined;

  const isRecord = records.ofClient('block', block) !== undefined;
  const file = block.startsWith('file:') ? 'that file' : 'the configuration file';
  const [member, group] = wordsForBlockOf(block);
  return new ProblemError({
    status: 404,
    detail: `there is no such block to remove, but the ${member} is blocked by ${block}`,
    hint: isRecord ? `unblock that ${group} instead` : `remove the entry from ${file}`,
  });
}

/** Returns the words for a covered client, and for the client whose block covers it. */
function wordsForBlockOf(block: string): readonly [string, string] {
  if (block.startsWith(TEAM_TAG)) return ['client', 'team'];
  return /^(ip=|file:)/.test(block) ? ['address', 'network'] : ['old key', 'new key'];
}

/**
 * Ends the bans of an address that is unblocked. Returns the names of the limits that had one.
 * @throws ProblemError 503 if the store is unreachable
 */
async function endBansOf(
  id: RecordId,
  { by, isRemoved }: { readonly by: string | undefined; readonly isRemoved: boolean },
  { keys, logger }: AdminDeps,
): Promise<readonly string[]> {
  if (id.kind !== 'block' || !id.client.startsWith('ip=')) return [];

  const outcome = isRemoved ? 'the block is removed, but bans may remain' : 'bans may remain';
  const limits = await orUnavailable(keys().endBans(id.client.slice('ip='.length)), outcome);
  if (limits.length > 0) logger.info({ by, client: id.client, limits }, 'bans ended');
  return limits;
}

/** Returns the scopes that can read a record: `read`, and the scope that can change it. */
function readers(scope: AdminScope): readonly AdminScope[] {
  return scope === 'all' ? ['read'] : ['read', scope];
}

/** @throws ProblemError 403 if the record is a block that the scope `block` does not cover */
function requireAllForWideBlock(request: FastifyRequest, id: RecordId, deps: AdminDeps): void {
  const reason =
    id.kind === 'block' ? whyBlockIsWide(id.client, deps.config(), deps.addressFiles()) : undefined;
  if (reason !== undefined) requireScope(request, ['all'], deps.logger, reason);
}

/** @throws ProblemError 409 if a block without `confirmed=true` may lock out all clients */
function requireConfirmation({ query }: FastifyRequest, id: RecordId, deps: AdminDeps): void {
  const { confirmed } = query as Static<typeof BlockQuery>;
  if (id.kind !== 'block' || confirmed === 'true') return;

  const reason = whyBlockNeedsConfirmation(id.client, deps.addressFiles());
  if (reason === undefined) return;
  throw new ProblemError({
    status: 409,
    detail: `this block may lock out all clients, because ${reason}`,
    hint: 'block a smaller network, or add ?confirmed=true',
  });
}

/** Adds a list in pages. The first page also has the clients from the configuration file. */
function addList(app: AdminApp, deps: AdminDeps, list: ClientList): void {
  const { kind, path, contents, body, scope } = list;
  const Client = Type.Object({
    client: Type.String(),
    source: Type.Optional(Type.Literal('file')),
    ...(kind === 'block' && { wide: Wide }),
    ...(kind !== 'customer' && { label: Label }),
    ...(kind === 'customer' && { rotation: RotationState }),
    ...body.properties,
    ...(kind === 'customer' && { inheritedPlan: InheritedPlan }),
  });
  const Page = Type.Object({ clients: Type.Array(Client), ...PageEnd.properties });
  const options = routeOptions(`list ${path}`, `List the ${contents}`, readers(scope), Page, {
    querystring: kind === 'customer' ? CustomersQuery : PageQuery,
  });

  app.get(`/v1/${path}`, options, async (request) => {
    const { after = '', team } = request.query as Static<typeof CustomersQuery>;
    requireClientsAfter(after, deps);
    const page = await (team === undefined
      ? deps.records.list(kind, after, PAGE_SIZE)
      : deps.records.listTeam(team, after, PAGE_SIZE));
    const config = deps.config();
    const isWide = (client: string) =>
      kind === 'block' && whyBlockIsWide(client, config, deps.addressFiles()) !== undefined;
    const showsLabels = kind !== 'customer' && hasScope(request, readers('customers'));
    const labelFor = (client: string) => showsLabels && { label: labelOf(client, deps.records) };
    const namesOf = (files: readonly string[]) => files.map((file) => `file:${file}`);
    const configured = {
      customer: [],
      block: [...config.block.map(blockId).map(shownId), ...namesOf(config.addressFiles.block)],
      exemption: [
        ...config.exempt.map(clientId).map(shownId),
        ...namesOf(config.addressFiles.exempt),
      ],
    };
    const inFile = after === '' ? configured[kind] : [];
    return {
      clients: [
        ...inFile.map((client) => ({ client, source: 'file', ...labelFor(client) })),
        ...page.map(({ client, value }) => ({
          client: shownId(client),
          ...value,
          ...labelFor(client),
          ...(isWide(client) && { wide: true }),
          ...(kind === 'customer' && inheritedPlanOf(value, deps.records)),
          ...(kind === 'customer' && { rotation: rotationStateOf(client, deps.records) }),
        })),
      ],
      next: page.length === PAGE_SIZE ? page.at(-1)?.client : undefined,
    };
  });
}

/** Adds the import of many customers. All of them are checked before the first is stored. */
function addImport(app: AdminApp, deps: AdminDeps): void {
  // The pattern of `Type.Record` does not match a name with a line break, so its value would pass.
  const customers = Type.Record(Type.String(), Customer, {
    maxProperties: IMPORT_SIZE,
    additionalProperties: Customer,
  });
  const Imported = Type.Object({ imported: Type.Integer(), ...Outcome.properties });
  const summary = `Import up to ${IMPORT_SIZE} customers`;
  const options = changeOptions('import customers', summary, ['customers'], Imported, {
    body: Type.Object({ customers }, closed),
    response: boundedResponsesOf(Imported),
  });

  // The schema stops at the first invalid entry, and its error contains the key of that entry.
  app.put('/v1/customers', { ...options, attachValidation: true }, async (request) => {
    const { validationError, headers, bodyJson = '' } = request;
    const [{ instancePath = '' } = {}] = validationError?.validation ?? [];
    const isInEntry = instancePath.startsWith('/customers/');
    if (validationError !== undefined && !isInEntry) throw validationError;
    if (headers['if-match'] !== undefined) {
      throw invalid('an import has no ETag', 'remove If-Match, or change each customer by itself');
    }

    const hasSchema = request.compileValidationSchema(Customer);
    const checks: ImportChecks = {
      whyMalformed: (value) => (hasSchema(value) ? undefined : entryProblemOf(hasSchema.errors)),
      checkScope: (client, value) => requireScopeToLeaveTeam(request, client, value, deps),
    };
    const { updates, growth } = await checkImport(bodyJson, checks, deps);
    const store = () => storeChanges(request, updates, deps);
    const updated = await deps.recordRoom.runImport(growth, store);
    const { outcome } = await confirmChanges(request, updated, deps);
    return { imported: updates.length, ...outcome };
  });
}

/** Describes why the value of an entry does not have the schema of a customer. */
function entryProblemOf(
  errors: readonly FastifySchemaValidationError[] | null | undefined,
): Problem {
  const [error] = errors ?? [];
  const subject = error?.instancePath.slice(1) || 'the value';
  const detail = `${subject} ${error?.message ?? 'is invalid'}`;
  return (error && schemaProblemOf(error, subject)) ?? { status: 400, detail };
}
