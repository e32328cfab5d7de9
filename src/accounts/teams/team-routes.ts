/** The routes of the admin API behind `sluice team`. */
import assert from 'node:assert/strict';
import type { FastifyRequest } from 'fastify';
import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { problems } from '../../admin/openapi-problems.ts';
import type { Team } from '../../customers/records/record.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { CUSTOMER_READERS } from '../account-state.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { operatorOf } from '../accounts-deps.ts';
import { CustomerSchema } from '../customers/customer-schema.ts';
import {
  boundedResponsesOf,
  changeResponsesOf,
  clearable,
  closed,
  Outcome,
  PAGE_SIZE,
  PageEnd,
  PageQuery,
  routeOptions,
} from '../route-options.ts';
import { onLatestRecords, requireRecords } from '../writes/latest-records.ts';
import { entityTagOf } from '../writes/preconditions.ts';
import { writeRecord } from '../writes/write.ts';
import { effectsOfTeam, TeamEffects } from './team-effects.ts';
import type { TeamRequest } from './team-rules.ts';
import { teamChange, teamLabeled, teamRecordId, teamRemoval } from './team-rules.ts';

const URL_OF_TEAM = '/v1/teams/:team';

const { label, plan, firstDay } = CustomerSchema.properties;
const Fields = Type.Object({ label, plan, firstDay }, closed);
const Patch = Type.Object(
  { label: clearable(label), plan: clearable(plan), firstDay: clearable(firstDay) },
  { ...closed, description: 'The fields to change. The value `null` removes a field.' },
);
const params = Type.Object({
  team: Type.String({ description: 'The name of the team, as the records of its keys have it.' }),
});

const Listed = Type.Object({
  client: Type.String({ description: 'The ID of the team, as a block names it.' }),
  name: Type.String(),
  ...Fields.properties,
  keys: Type.Integer({ description: 'The number of customers in the team.' }),
});
const Page = Type.Object({ clients: Type.Array(Listed), ...PageEnd.properties });

const Changed = Type.Object({
  ...Fields.properties,
  ...TeamEffects.properties,
  ...Outcome.properties,
});
const Patched = Type.Object({
  before: Type.Optional(Type.Object(Fields.properties, { description: 'Missing for a new team.' })),
  after: Fields,
  ...TeamEffects.properties,
  ...Outcome.properties,
});

/** Adds the routes that list, show, change and remove teams. */
export function teamRoutes(app: AdminApp, deps: AccountsDeps): void {
  addReading(app, deps);
  addChanges(app, deps);
  addRemoval(app, deps);
}

function addReading(app: AdminApp, deps: AccountsDeps): void {
  const { records } = deps;
  const listOptions = routeOptions(
    'list teams',
    'List the teams with a record',
    CUSTOMER_READERS,
    Page,
    {
      querystring: PageQuery,
    },
  );
  app.get('/v1/teams', listOptions, async ({ query: { after = '' } }) => {
    requireRecords(records);
    const page = await records.list('team', after, PAGE_SIZE);
    const clients = page.map(({ client, value }) => {
      const team = value as Team;
      return { client, name: team.name, ...fieldsOf(team), keys: 0 };
    });
    const byName = new Map(clients.map((listed) => [listed.name, listed]));
    await records.teams.visitKeys([...byName.keys()], (_client, { team = '' }) => {
      const listed = byName.get(team);
      if (listed !== undefined) listed.keys++;
    });

    const last = page[PAGE_SIZE - 1];
    return { clients, ...(last && { next: last.client }) };
  });

  const options = routeOptions('get team', 'Show a team', CUSTOMER_READERS, Fields, { params });
  app.get(URL_OF_TEAM, options, async ({ params: { team: name } }, reply) => {
    requireRecords(records);
    const show = () => {
      reply.header('etag', entityTagOf(teamRecordId(name), records));
      const team = records.teams.named(name);
      if (team === undefined) throw noSuchTeam(name, deps);
      return fieldsOf(team);
    };
    return (await onLatestRecords(records, 'ifRefused', show)).result;
  });
}

function addChanges(app: AdminApp, deps: AccountsDeps): void {
  const putOptions = routeOptions('set team', 'Create or replace a team', ['customers'], Changed, {
    params,
    body: Fields,
    response: { ...boundedResponsesOf(Changed), ...problems(409) },
  });
  app.put(URL_OF_TEAM, putOptions, async (request) => {
    const fields = { label: null, plan: null, firstDay: null, ...request.body };
    const change = { name: request.params.team, fields };
    const { before: _, after, ...effects } = await changeTeam(request, change, deps);
    return { ...after, ...effects };
  });

  const summary = 'Change some fields of a team, or create it';
  const patchOptions = routeOptions('update team', summary, ['customers'], Patched, {
    params,
    body: Patch,
    response: { ...boundedResponsesOf(Patched), ...problems(409) },
  });
  app.patch(URL_OF_TEAM, patchOptions, (request) =>
    changeTeam(request, { name: request.params.team, fields: request.body }, deps),
  );
}

async function changeTeam(
  request: FastifyRequest,
  change: TeamRequest,
  deps: AccountsDeps,
): Promise<Static<typeof Patched>> {
  const mode = change.fields.firstDay === undefined ? 'teamEdit' : 'billingDay';
  const prepare = () => teamChange(change, deps);
  const { before, after, outcome } = await writeRecord(request, mode, prepare, deps);
  assert.ok(after !== null, 'an edit deletes no team');

  return {
    ...(before !== undefined && !before.isRemoved && { before: fieldsOf(before) }),
    after: fieldsOf(after),
    ...(await effectsOfTeam(after, deps)),
    ...outcome,
  };
}

function addRemoval(app: AdminApp, deps: AccountsDeps): void {
  const { records } = deps;
  const options = routeOptions('delete team', 'Remove a team', ['customers'], Changed, {
    params,
    response: { ...changeResponsesOf(Changed), ...problems(409) },
  });

  app.delete(URL_OF_TEAM, options, async (request) => {
    const { team: name } = request.params;
    const prepare = async () => ({
      ...(await teamRemoval(name, operatorOf(request, deps), deps)),
      wasRemoved: records.isDeleted(teamRecordId(name)),
    });
    const written = await writeRecord(request, 'teamRemoval', prepare, deps);
    const { before, after, outcome } = written;

    const effects = await effectsOfTeam(after ?? { name }, deps);
    if (before !== undefined && !before.isRemoved) {
      return { ...fieldsOf(before), ...effects, ...outcome };
    }
    // This is the repetition for which the 503 of an unconfirmed removal asks.
    if (written.change.wasRemoved && written.isReplicated) {
      return { ...effects, warning: 'the team was already removed, or has never existed' };
    }
    throw noSuchTeam(name, deps);
  });
}

function noSuchTeam(name: string, deps: AccountsDeps): ProblemError {
  const labeled = teamLabeled(name, deps);
  return new ProblemError({
    status: 404,
    detail: 'no team with this name has a record',
    hint:
      labeled === undefined
        ? 'sluice team list shows all names, which are case-sensitive'
        : `this is the label of the team ${labeled.name}, so use that name`,
  });
}

/** Returns the fields of a team that operators set. */
function fieldsOf({ label, plan, firstDay }: Team): Static<typeof Fields> {
  return {
    ...(label !== undefined && { label }),
    ...(plan !== undefined && { plan }),
    ...(firstDay !== undefined && { firstDay }),
  };
}
