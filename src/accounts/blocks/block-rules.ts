/** The rules for a block, and what the operator learns about its effect. */

import { conflict, invalid } from '../../admin/problems.ts';
import type { Config } from '../../config/config.ts';
import { isReadFrom, writtenId } from '../../customers/client-id.ts';
import { hasBeenRegistered } from '../../customers/known-clients.ts';
import type { Listing } from '../../customers/records/record.ts';
import { isLonger } from '../../customers/records/revocation-rules.ts';
import { TEAM_TAG, teamId } from '../../customers/records/team-id.ts';
import { isSecret } from '../../request/keys/key.ts';
import type { AccountState, Operator } from '../account-state.ts';
import { CUSTOMER_READERS } from '../account-state.ts';
import { refusedOldKeyWarnings } from '../customers/customer-warnings.ts';
import { teamLabeled } from '../teams/team-rules.ts';
import type { Change } from '../writes/change.ts';
import { whyBlockIsWide, whyBlockNeedsConfirmation } from './block-scope.ts';
import type { ListingRequest } from './listing-rules.ts';
import { checkListing } from './listing-rules.ts';

/**
 * Returns the change that blocks a client. A longer block stays, but is stored again, so that this
 * request, too, gets a new version and a replica.
 *
 * @param isConfirmed whether the operator accepts that the block may lock out all clients
 * @throws ProblemError 400 if the block is invalid, 403 if it is too wide for the token, and 409 if
 *   it needs a confirmation
 */
export async function blockChange(
  request: ListingRequest,
  isConfirmed: boolean,
  state: AccountState,
): Promise<Change<Listing>> {
  const { name, value, operator } = request;
  const { records } = state;
  requireEnforcement('blocks', state.config());
  await checkListing('block', request, state);
  refuseTrustedProxy(name.id, state);
  requireScopeForBlock(name.id, operator, state);

  const danger = isConfirmed ? undefined : whyBlockNeedsConfirmation(name.id, state.addressFiles());
  if (danger !== undefined) {
    throw conflict(
      `this block may lock out all clients, because ${danger}`,
      'block a smaller network, or add ?confirmed=true',
    );
  }

  return {
    id: { kind: 'block', client: name.id },
    compute: (current) => (current !== undefined && isLonger(current, value) ? current : value),
    isUnconditional: value.expires === undefined,
    effects: () => [
      ...emptyTeamWarnings(name.id, operator, state),
      ...unknownKeyWarnings(name.id, operator, state),
      ...(operator.may(CUSTOMER_READERS) ? refusedOldKeyWarnings(name.id, 'block', records) : []),
    ],
  };
}

/** @throws ProblemError 400 if the instance would store a revocation, and then ignore it */
export function requireEnforcement(what: 'blocks' | 'rotations', config: Config): void {
  if (config.rateLimitService === undefined || config.routes.length > 0) return;

  throw invalid(
    `this instance only serves Envoy's rate limit service, which ignores ${what}`,
    'refuse the client in Envoy, or send the change to an instance with routes',
  );
}

/** @throws ProblemError 403 if the scope `block` does not cover the block of this client */
export function requireScopeForBlock(
  client: string,
  operator: Operator,
  state: AccountState,
): void {
  const reason = whyBlockIsWide(client, state.config(), state.addressFiles());
  if (reason !== undefined) operator.requireScope('all', reason);
}

/** A network with trusted proxies can be blocked, by the rules in `block-scope.ts`. */
function refuseTrustedProxy(client: string, { addressFiles }: AccountState): void {
  const [, address] = /^ip=([^/]+)$/.exec(client) ?? [];
  if (address === undefined || !addressFiles().proxies.contains(address)) return;

  throw invalid(
    'this is a trusted proxy, and blocking it would make its health checks fail',
    'block the address of the client instead',
  );
}

/** A leaked key that was copied incorrectly keeps working, and only this warning shows that. */
function unknownKeyWarnings(
  client: string,
  operator: Operator,
  { records, config }: AccountState,
): string[] {
  if (!operator.may(CUSTOMER_READERS) || records.awaitsFirstSync) return [];

  const { customers = [] } = config();
  const isApiKey = customers.some((source) => isSecret(source) && isReadFrom(client, source));
  if (!isApiKey || hasBeenRegistered(client, records) || !records.hasCustomers()) return [];

  return [
    'no customer is registered with this API key or hash (check that it is complete, and that ' +
      'a request with the key now gets a 403)',
  ];
}

/** The name of a team without keys may be misspelled, or may be a label. */
function emptyTeamWarnings(client: string, operator: Operator, state: AccountState): string[] {
  const { teams, awaitsFirstSync } = state.records;
  if (!client.startsWith(TEAM_TAG) || awaitsFirstSync) return [];

  const key = client.slice(TEAM_TAG.length);
  if (teams.plansOf(key).length > 0) return [];

  const name = operator.may(CUSTOMER_READERS) ? teams.nameOf(key) : undefined;
  const labeled = name === undefined ? undefined : teamLabeled(name, state);
  const hint =
    labeled === undefined || labeled.name === name
      ? 'check the spelling and the case of its name'
      : `this is the label of ${writtenId(teamId(labeled.name))}, which this block does not name`;
  return [`the team has no keys, so the block only applies to later ones (${hint})`];
}
