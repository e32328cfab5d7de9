/** The routes that list customers, and that find them by their exact name. */

import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { blockId } from '../../customers/client-id.ts';
import { isKnownTeam } from '../../customers/known-clients.ts';
import { isSameLabel } from '../../customers/records/labels.ts';
import type { Customer } from '../../customers/records/record.ts';
import type { Records } from '../../customers/records/records.ts';
import { teamId } from '../../customers/records/team-id.ts';
import { rotationStateOf } from '../../customers/rotations.ts';
import type { AccountState } from '../account-state.ts';
import { CUSTOMER_READERS } from '../account-state.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { blocksOf } from '../blocks/covering-blocks.ts';
import type { LabelOptions } from '../names/resolve-name.ts';
import { resolveName } from '../names/resolve-name.ts';
import { RotationState } from '../rotation/rotation-schema.ts';
import { closed, PAGE_SIZE, PageEnd, PageQuery, routeOptions } from '../route-options.ts';
import type { Need } from '../writes/latest-records.ts';
import { onLatestRecords, requireClientsAfter, requireRecords } from '../writes/latest-records.ts';
import { ClientId, CustomerSchema, MAX_KEY_LENGTH } from './customer-schema.ts';
import { LastUseSchema } from './last-use-schema.ts';

const ListedCustomer = Type.Object({
  client: ClientId,
  rotation: RotationState,
  ...CustomerSchema.properties,
  inheritedPlan: Type.Optional(
    Type.String({ description: "The plan of the customer's team, if the customer names no plan." }),
  ),
});
type ListedCustomer = Static<typeof ListedCustomer>;

const CustomersQuery = Type.Object(
  {
    ...PageQuery.properties,
    team: Type.Optional(
      Type.String({ description: 'Lists only the keys of the team with this name.', minLength: 1 }),
    ),
  },
  closed,
);
const Page = Type.Object({
  clients: Type.Array(
    Type.Object({
      ...ListedCustomer.properties,
      ...LastUseSchema.properties,
      blocked: Type.Optional(Type.Literal(true, { description: 'A block shuts the key out.' })),
    }),
  ),
  ...PageEnd.properties,
});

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
  teams: Type.Optional(
    Type.Array(
      Type.Object({
        client: Type.String({ description: 'The ID by which a block names the team.' }),
        label: Type.String(),
      }),
      { description: 'The teams that have exactly this label.' },
    ),
  ),
  expired: Type.Optional(
    Type.Array(ListedCustomer, {
      description: 'If `clients` is empty, the customers that match, but have expired.',
      maxItems: PAGE_SIZE,
    }),
  ),
  namedTeam: Type.Optional(
    Type.String({ description: 'If nothing else matches, the ID of the team with this name.' }),
  ),
  truncated: Type.Optional(
    Type.Literal(true, {
      description: `More than ${PAGE_SIZE} records have the label, and any of them are listed.`,
    }),
  ),
});
type Found = Static<typeof Found>;

/** Adds `GET /v1/customers` and `POST /v1/customers/search`. */
export function customerListRoutes(app: AdminApp, deps: AccountsDeps): void {
  const { records } = deps;

  app.get(
    '/v1/customers',
    routeOptions('list customers', 'List the customers', CUSTOMER_READERS, Page, {
      querystring: CustomersQuery,
    }),
    async ({ query: { after = '', team } }) => {
      requireClientsAfter(after, records);
      const page = await (team === undefined
        ? records.list('customer', after, PAGE_SIZE)
        : records.listTeam(team, after, PAGE_SIZE));
      const uses = await deps.lastUses?.read(page.map(({ client }) => client));
      const inFile = new Set(deps.config().block.map(blockId));
      const clients = page.map(({ client, value }) => ({
        ...listed(client, value, records),
        ...uses?.get(client),
        ...(blocksOf(client, deps, inFile).length > 0 && { blocked: true as const }),
      }));
      return { clients, next: page[PAGE_SIZE - 1]?.client };
    },
  );

  // The search is a POST, because logs record URLs, and operators may send a key by mistake.
  const summary = 'Find customers by their exact label, ID or full hash';
  app.post(
    '/v1/customers/search',
    routeOptions('search customers', summary, CUSTOMER_READERS, Found, { body: Search }),
    async ({ body: { text } }) => {
      requireRecords(records);
      const needOf = ({ clients, teams }: Found): Need =>
        clients.length === 0 && teams === undefined ? 'always' : 'ifRefused';
      const { result } = await onLatestRecords(
        records,
        'ifRefused',
        () => find(text, deps),
        needOf,
      );
      return result;
    },
  );
}

function find(text: string, state: AccountState): Found {
  const { records } = state;
  const current = idsNamed(text, 'current', state);
  const customersOf = (ids: readonly string[], hasExpired: boolean): ListedCustomer[] =>
    ids.flatMap((id) => {
      const value = records.customerEvenIfExpired(id);
      const isExpired = records.ofClient('customer', id) === undefined;
      return value === undefined || isExpired !== hasExpired ? [] : listed(id, value, records);
    });

  const clients = customersOf(current.ids, false);
  const teams = current.ids.flatMap((client) => {
    const label = records.ofClient('team', client)?.label;
    return label === undefined || !isSameLabel(label, text) ? [] : { client, label };
  });
  const lapsed = clients.length === 0 ? idsNamed(text, 'expired', state) : undefined;
  const expired = customersOf(lapsed?.ids ?? [], true);
  const isTeamName = clients.length + teams.length === 0 && isKnownTeam(teamId(text), records);

  return {
    clients,
    ...(teams.length > 0 && { teams }),
    ...(expired.length > 0 && { expired }),
    ...(isTeamName && { namedTeam: teamId(text) }),
    ...((current.isCut || lapsed?.isCut) && { truncated: true }),
  };
}

/**
 * An IP address or an ID wins over a label, even if no customer has that ID. An API key without its
 * source names no customer here.
 */
function idsNamed(text: string, among: LabelOptions['among'], state: AccountState) {
  const options = { precision: 'exact', among, max: PAGE_SIZE } as const;
  const { named, byValue, byLabel, isCut } = resolveName(text, options, state);
  if (named !== undefined) return { ids: [named.id], isCut: false };

  const byHash = byValue.filter(({ matchedBy }) => matchedBy === 'hash').map(({ id }) => id);
  const ids = new Set([...byHash, ...byLabel.map(({ id }) => id).sort()]);
  return { ids: [...ids], isCut };
}

function listed(client: string, customer: Customer, records: Records): ListedCustomer {
  const { plan } = records.teams.withInheritedPlan(customer);
  const rotation = rotationStateOf(client, records);
  return {
    client,
    ...customer,
    ...(plan !== undefined && customer.plan === undefined && { inheritedPlan: plan }),
    ...(rotation && { rotation }),
  };
}
