/** The routes for exemptions, and those that blocks share with them: the list, and the GET. */

import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import type { ScopedRequest } from '../../admin/guard.ts';
import { hasScope } from '../../admin/guard.ts';
import { Expires } from '../../admin/schemas.ts';
import { blockId, clientId, shownId } from '../../customers/client-id.ts';
import { labelOf } from '../../customers/known-clients.ts';
import type { Listing } from '../../customers/records/record.ts';
import { CUSTOMER_READERS } from '../account-state.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { operatorOf } from '../accounts-deps.ts';
import type { ClientName } from '../names/client-name.ts';
import { readName, recordIdOf } from '../names/client-name.ts';
import { removeRecord, showRecord } from '../record-responses.ts';
import {
  boundedResponsesOf,
  ClientParams,
  changeOptions,
  closed,
  PAGE_SIZE,
  PageEnd,
  PageQuery,
  routeOptions,
  Text,
  withOutcome,
} from '../route-options.ts';
import type { TopKeySearch } from '../search/client-search.ts';
import { requireClientsAfter } from '../writes/latest-records.ts';
import { writeRecord } from '../writes/write.ts';
import { whyBlockIsWide } from './block-scope.ts';
import { blocksOf } from './covering-blocks.ts';
import type { ListingRequest } from './listing-rules.ts';
import { checkListing } from './listing-rules.ts';

/** The value of a block or an exemption. */
export const ListingSchema = Type.Object({ reason: Text, expires: Expires }, closed);

const Wide = Type.Optional(
  Type.Literal(true, {
    description:
      'To change this block, a token needs the scope `all`. The scope `block` is not enough.',
  }),
);
const Label = Type.Optional(
  Type.String({
    description: 'The label of the customer or team, if the token may read customers.',
  }),
);

const BLOCK_STAYS =
  'the client is blocked, and the block stays (to serve the client, also remove the block)';

const LISTS = {
  block: {
    path: 'blocked',
    subject: 'the block of a client',
    setting: 'block',
    readers: ['read', 'block'],
  },
  exemption: {
    path: 'exempt',
    subject: 'the exemption of a client from all limits',
    setting: 'exempt',
    readers: ['read'],
  },
} as const;

/** Adds the GET of one listing, and their list. Its first page includes the configuration file. */
export function addReading(app: AdminApp, kind: keyof typeof LISTS, deps: AccountsDeps): void {
  const { records } = deps;
  const { path, subject, setting, readers } = LISTS[kind];

  app.get(
    `/v1/${path}/:client`,
    routeOptions(`get ${kind}`, `Show ${subject}`, readers, ListingSchema, {
      params: ClientParams,
    }),
    ({ params }, reply) => {
      const id = recordIdOf(kind, readName(kind, params.client, deps), records);
      return showRecord(id, reply, records);
    },
  );

  const Client = Type.Object({
    client: Type.String(),
    source: Type.Optional(Type.Literal('file')),
    ...(kind === 'block' && { wide: Wide }),
    label: Label,
    ...ListingSchema.properties,
  });
  const Page = Type.Object({ clients: Type.Array(Client), ...PageEnd.properties });
  const options = routeOptions(`list ${path}`, `List the ${path} clients`, readers, Page, {
    querystring: PageQuery,
  });

  app.get(`/v1/${path}`, options, async (request) => {
    const { after = '' } = request.query;
    requireClientsAfter(after, records);
    const page = await records.list(kind, after, PAGE_SIZE);

    const config = deps.config();
    const showsLabels = hasScope(request, CUSTOMER_READERS);
    const labelFor = (client: string) => showsLabels && { label: labelOf(client, records) };
    const isWide = (client: string) =>
      kind === 'block' && whyBlockIsWide(client, config, deps.addressFiles()) !== undefined;

    const inFile = [
      ...config[setting].map(kind === 'block' ? blockId : clientId).map(shownId),
      ...config.addressFiles[setting].map((file) => `file:${file}`),
    ];
    const configured = inFile.map((client) => ({ client, source: 'file', ...labelFor(client) }));
    const stored = page.map(({ client, value }) => ({
      client: shownId(client),
      ...value,
      ...labelFor(client),
      ...(isWide(client) && { wide: true }),
    }));
    return {
      clients: after === '' ? [...configured, ...stored] : stored,
      next: page[PAGE_SIZE - 1]?.client,
    };
  });
}

/** Returns what the rules need to know about a PUT. */
export function listingRequestOf(
  request: ScopedRequest & { readonly body: Listing },
  name: ClientName,
  topKeys: TopKeySearch,
  deps: AccountsDeps,
): ListingRequest {
  return {
    name,
    value: request.body,
    operator: operatorOf(request, deps),
    isTopKey: (limit, key) => topKeys.shownAs(key, limit).includes(key),
  };
}

/** Adds the routes that list, show, set and remove exemptions. */
export function exemptionRoutes(app: AdminApp, deps: AccountsDeps, topKeys: TopKeySearch): void {
  const url = '/v1/exempt/:client';
  const params = ClientParams;
  const { subject } = LISTS.exemption;
  const Changed = withOutcome(ListingSchema.properties);
  addReading(app, 'exemption', deps);

  app.put(
    url,
    changeOptions('set exemption', `Create or replace ${subject}`, ['all'], Changed, {
      params,
      body: ListingSchema,
      response: boundedResponsesOf(Changed),
    }),
    async (request) => {
      const prepare = async () => {
        const name = readName('exemption', request.params.client, deps);
        await checkListing('exemption', listingRequestOf(request, name, topKeys, deps), deps);
        return {
          id: { kind: 'exemption', client: name.id } as const,
          compute: () => request.body,
          effects: () => (blocksOf(name.id, deps).length > 0 ? [BLOCK_STAYS] : []),
        };
      };
      const { after, outcome } = await writeRecord(request, 'replacement', prepare, deps);
      return { ...after, ...outcome };
    },
  );

  app.delete(
    url,
    changeOptions('delete exemption', `Remove ${subject}`, ['all'], Changed, { params }),
    (request) => {
      const name = readName('exemption', request.params.client, deps);
      return removeRecord(request, () => recordIdOf('exemption', name, deps.records), deps);
    },
  );
}
