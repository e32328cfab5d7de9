/**
 * The routes of the admin API behind `sluice team`. Their results depend on the existing records,
 * so they respond with a 503 until the instance has loaded them.
 */

import assert from 'node:assert/strict';
import type { FastifyRequest } from 'fastify';
import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { AdminDeps } from '../../admin/admin-deps.ts';
import type { AdminApp } from '../../admin/admin-server.ts';
import { hasScope } from '../../admin/guard.ts';
import { problems } from '../../admin/openapi-problems.ts';
import { invalid } from '../../admin/problems.ts';
import { plural } from '../../base/text/plural.ts';
import type { ClientRecordId, Team } from '../../customers/records/record.ts';
import { teamId } from '../../customers/records/team-id.ts';
import { ProblemError } from '../../http/problems/problem-error.ts';
import { clearable } from '../customers/customer-routes.ts';
import {
  boundedResponsesOf,
  Customer,
  changeResponsesOf,
  closed,
  Outcome,
  outdatedRecords,
  PAGE_SIZE,
  PageEnd,
  PageQuery,
  requireRecords,
  routeOptions,
} from '../record-api.ts';
import { checkAccents } from '../record-checks.ts';
import { teamsWithLabel } from '../search/team-search.ts';
import { confirmChanges, entityTagOf, storeChange } from '../writes/record-changes.ts';
import type { TeamChange } from './team-changes.ts';
import { checkTeamChange, teamRemoval, teamUpdates } from './team-changes.ts';
import { effectsOfTeam, TeamEffects } from './team-effects.ts';

const URL_OF_TEAM = '/v1/teams/:team';
const READERS = ['read', 'customers'] as const;

const { label, plan, firstDay } = Customer.properties;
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
export function teamRoutes(app: AdminApp, deps: AdminDeps): void {
  addReading(app, deps);
  addChanges(app, deps);
  addRemoval(app, deps);
}

function addReading(app: AdminApp, deps: AdminDeps): void {
  const { records } = deps;
  const listOptions = routeOptions('list teams', 'List the teams with a record', READERS, Page, {
    querystring: PageQuery,
  });
  app.get('/v1/teams', listOptions, async ({ query: { after = '' } }) => {
    requireRecords(deps);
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

  const options = routeOptions('get team', 'Show a team', READERS, Fields, { params });
  app.get(URL_OF_TEAM, options, async ({ params: { team: name } }, reply) => {
    requireRecords(deps);
    if (records.teams.named(name) === undefined) await records.catchUp();
    reply.header('etag', entityTagOf(idOf(name), deps));

    const team = records.teams.named(name);
    if (team === undefined) throw noSuchTeam(name, deps);
    return fieldsOf(team);
  });
}

function addChanges(app: AdminApp, deps: AdminDeps): void {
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
  change: TeamChange,
  deps: AdminDeps,
): Promise<Static<typeof Patched>> {
  requireRecords(deps);
  checkTeamChange(change, deps.config());
  // The response lists keys, which another instance may have added a moment ago.
  await deps.records.catchUp();
  refuseLabelAsName(change.name, deps);
  checkAccents({ team: change.name }, deps);

  const [update] = await teamUpdates([change], deps);
  assert.ok(update !== undefined, 'each change has an update');
  const updated = await storeChange(request, deps.recordRoom.bounded(update), deps);
  const { before, after } = updated;
  assert.ok(after !== null, 'an edit deletes no team');

  const warnings = lookAlikeWarnings(change.name, deps);
  const { outcome } = await confirmChanges(request, [updated], deps, warnings);
  return {
    ...(before !== undefined && !before.isRemoved && { before: fieldsOf(before) }),
    after: fieldsOf(after),
    ...(await effectsOfTeam(after, deps)),
    ...outcome,
  };
}

function addRemoval(app: AdminApp, deps: AdminDeps): void {
  const { records } = deps;
  const options = routeOptions('delete team', 'Remove a team', ['customers'], Changed, {
    params,
    response: { ...changeResponsesOf(Changed), ...problems(409) },
  });

  app.delete(URL_OF_TEAM, options, async (request) => {
    const { team: name } = request.params;
    requireRecords(deps);
    checkTeamChange({ name, fields: {} }, deps.config());
    // Another instance may just have added a key that inherits the plan.
    if (!(await records.catchUp())) throw outdatedRecords();

    const wasRemoved = records.isDeleted(idOf(name));
    const removal = await teamRemoval(name, (team) => refuseWhileInherited(team, deps), deps);
    const updated = await storeChange(request, removal, deps);
    const isBlocked = records.ofClient('block', teamId(name)) !== undefined;
    const showsBlock = isBlocked && hasScope(request, ['read', 'block']);
    const warnings = showsBlock ? ['the team stays blocked (sluice unblock ends that)'] : [];
    const { outcome, isReplicated } = await confirmChanges(request, [updated], deps, warnings);

    const { before, after } = updated;
    const effects = await effectsOfTeam(after ?? { name }, deps);
    if (before !== undefined && !before.isRemoved) {
      return { ...fieldsOf(before), ...effects, ...outcome };
    }
    // This is the repetition for which the 503 of an unconfirmed removal asks.
    if (wasRemoved && isReplicated) {
      return { ...effects, warning: 'the team was already removed, or has never existed' };
    }
    throw noSuchTeam(name, deps);
  });
}

/** @throws ProblemError 409 if the removal would take the plan away from a key */
function refuseWhileInherited(team: Team | undefined, { records }: AdminDeps): void {
  const heirs = team?.plan === undefined ? 0 : records.teams.heirsOf(team.name).length;
  if (heirs === 0) return;

  const keys = plural(heirs, 'key inherits', 'keys inherit');
  throw new ProblemError({
    status: 409,
    detail: `nothing was changed, because ${keys} the plan of this team`,
    hint:
      'first remove or move the keys, which sluice customer list --team shows, ' +
      'or clear the plan of the team',
  });
}

/** @throws ProblemError 400 if a change would create a team that is named like another's label */
function refuseLabelAsName(name: string, deps: AdminDeps): void {
  const { records } = deps;
  if (records.teams.named(name) !== undefined || records.teams.hasKeys(name)) return;

  const labeled = teamLabeled(name, deps);
  if (labeled === undefined) return;
  throw invalid(
    `this is the label of the team ${labeled.name}, and no team has this name`,
    'use the name of that team, or first add a key to the new team',
  );
}

/** A team without keys may be a misspelling of another team, which the change has then missed. */
function lookAlikeWarnings(name: string, { records }: AdminDeps): string[] {
  if (records.teams.hasKeys(name)) return [];

  const other = records.teams.lookAlikeOf(name);
  if (other === undefined) return [];
  return [
    `this team looks like the team ${other}, but is a separate team without keys ` +
      '(if you meant that team, repeat the change with its name, and remove this team)',
  ];
}

function teamLabeled(text: string, { records }: AdminDeps): Team | undefined {
  const [labeled] = teamsWithLabel(text, records);
  return labeled && records.ofClient('team', labeled.client);
}

function noSuchTeam(name: string, deps: AdminDeps): ProblemError {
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

function idOf(name: string): ClientRecordId {
  return { kind: 'team', client: teamId(name) };
}

/** Returns the fields of a team that operators set. */
function fieldsOf({ label, plan, firstDay }: Team): Static<typeof Fields> {
  return {
    ...(label !== undefined && { label }),
    ...(plan !== undefined && { plan }),
    ...(firstDay !== undefined && { firstDay }),
  };
}
