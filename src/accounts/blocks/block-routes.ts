/** The routes that block and unblock a client. */

import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { AdminApp } from '../../admin/admin-server.ts';
import { problems } from '../../admin/openapi-problems.ts';
import { orUnavailable } from '../../admin/problems.ts';
import type { Listing } from '../../customers/records/record.ts';
import { isLonger } from '../../customers/records/revocation-rules.ts';
import { isRetired } from '../../customers/rotations.ts';
import { CUSTOMER_READERS } from '../account-state.ts';
import type { AccountsDeps } from '../accounts-deps.ts';
import { operatorOf } from '../accounts-deps.ts';
import { CustomerSchema } from '../customers/customer-schema.ts';
import { STILL_ROTATED } from '../customers/customer-warnings.ts';
import { readName, recordIdOf } from '../names/client-name.ts';
import { noSuchRecord } from '../record-responses.ts';
import type { Outcome } from '../route-options.ts';
import {
  ClientParams,
  changeOptions,
  changeResponsesOf,
  routeOptions,
  withOutcome,
} from '../route-options.ts';
import type { TopKeySearch } from '../search/client-search.ts';
import { outdatedRecords } from '../writes/latest-records.ts';
import { outcomeOf } from '../writes/outcome.ts';
import { write, writeRecord } from '../writes/write.ts';
import { blockChange, requireScopeForBlock } from './block-rules.ts';
import { coveredBy, coveringBlockOf } from './covering-blocks.ts';
import { addReading, ListingSchema, listingRequestOf } from './listing-routes.ts';

const URL = '/v1/blocked/:client';
const SUBJECT = 'the block of a client';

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

const Blocked = withOutcome({
  ...ListingSchema.properties,
  replaced: Type.Optional(
    Type.Object(ListingSchema.properties, {
      description: 'The block that this request has replaced.',
    }),
  ),
  customer: Type.Optional(
    Type.Object(CustomerSchema.properties, {
      description: 'The customer that is blocked, if the token may read customers.',
    }),
  ),
});

const EndedBans = Type.Optional(
  Type.Array(Type.String(), {
    description: 'The limits that had banned the IP address. This request has ended their bans.',
  }),
);

const StillBlockedBy = Type.Optional(
  Type.String({ description: 'Another block that still covers this IP address, network or key.' }),
);
const Unblocked = withOutcome({
  ...ListingSchema.properties,
  endedBans: EndedBans,
  stillBlockedBy: StillBlockedBy,
});

/** Adds the routes that list, show, set and remove blocks. */
export function blockRoutes(app: AdminApp, deps: AccountsDeps, topKeys: TopKeySearch): void {
  addReading(app, 'block', deps);
  addBlocking(app, deps, topKeys);
  addUnblocking(app, deps);
}

function addBlocking(app: AdminApp, deps: AccountsDeps, topKeys: TopKeySearch): void {
  const { records } = deps;
  const options = routeOptions('set block', `Create or extend ${SUBJECT}`, ['block'], Blocked, {
    params: ClientParams,
    body: ListingSchema,
    querystring: BlockQuery,
    response: { ...changeResponsesOf(Blocked), ...problems(409) },
  });
  const config = { ...options.config, acceptsAnyEncoding: true as const };

  app.put(URL, { ...options, config }, async (request) => {
    const { params, query, body } = request;
    const name = readName('block', params.client, deps);
    const listing = listingRequestOf(request, name, topKeys, deps);
    // The rules run first, because no newer record could change the 409 that asks to confirm.
    const change = await blockChange(listing, query.confirmed === 'true', deps);
    if (query.dryRun === 'true') return blockResponse(records.read(change.id), body, {});

    const { before, outcome } = await writeRecord(request, 'block', () => change, deps);
    const mayRead = listing.operator.may(CUSTOMER_READERS);
    const customer = mayRead ? records.customerEvenIfExpired(name.id) : undefined;
    return { ...blockResponse(before, body, outcome), customer };
  });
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
function addUnblocking(app: AdminApp, deps: AccountsDeps): void {
  const { records } = deps;
  const options = changeOptions('delete block', `Remove ${SUBJECT}`, ['block'], Unblocked, {
    params: ClientParams,
  });

  app.delete(URL, options, async (request) => {
    const name = readName('block', request.params.client, deps);
    requireScopeForBlock(name.id, operatorOf(request, deps), deps);

    // Without a block, nothing is stored, because a removal could undo a block that is on its way.
    const prepare = () => {
      const id = recordIdOf('block', name, records);
      return { id, steps: records.read(id) === undefined ? [] : [[{ id, compute: () => null }]] };
    };
    const written = await write(request, 'block', prepare, deps);
    const [removed] = written.updated;
    // A rotation without a grace period also blocks the old key, so operators try to unblock it.
    const rotated = isRetired(name.id, records) ? [STILL_ROTATED] : [];
    const outcome = removed && (await outcomeOf(written, deps, rotated));

    // Bans end even if it stays unknown whether the address has a block.
    const endedBans = await endBansOf(name.id, request.by, removed !== undefined, deps);
    const hasEndedBans = endedBans.length > 0;
    if (removed === undefined && written.mayBeOutdated) {
      throw outdatedRecords(
        hasEndedBans ? 'the bans have ended, but a block may remain' : undefined,
      );
    }

    const stillBlockedBy = coveringBlockOf(name, deps);
    const response = { ...removed?.before, ...outcome, stillBlockedBy };
    if (hasEndedBans) return { ...response, endedBans };
    if (removed !== undefined) return response;

    const covered = rotated.length === 0 ? coveredBy(stillBlockedBy, deps) : undefined;
    throw covered ?? noSuchRecord(written.plan.id, rotated[0]);
  });
}

/**
 * Ends the bans of an address that is unblocked. Returns the names of the limits that had one.
 * @throws ProblemError 503 if the store is unreachable
 */
async function endBansOf(
  client: string,
  by: string | undefined,
  isRemoved: boolean,
  { keys, logger }: AccountsDeps,
): Promise<readonly string[]> {
  if (!client.startsWith('ip=')) return [];

  const outcome = isRemoved ? 'the block is removed, but bans may remain' : 'bans may remain';
  const limits = await orUnavailable(keys().endBans(client.slice('ip='.length)), outcome);
  if (limits.length > 0) logger.info({ by, client, limits }, 'bans ended');
  return limits;
}
