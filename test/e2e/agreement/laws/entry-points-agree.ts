/** Forward auth, the middleware and `replay` give the answers of the proxy. */
import { MALFORMED_PATH } from '../drawn-requests.ts';
import { playForwardAuth } from '../entry-points/forward-auth.ts';
import { playMiddleware } from '../entry-points/middleware.ts';
import { fateOf, playReplay } from '../entry-points/replay.ts';
import { enforcedLimitsOf, hasTwoStores, hasWait, needsResponse } from '../settings.ts';
import type { Law } from './law.ts';
import { assertSameAnswers } from './law.ts';

export const forwardAuthAgrees: Law = async ({ settings, observations }) => {
  const limits = enforcedLimitsOf(settings);
  // Exception: forward auth never waits.
  if (hasWait(settings)) return 0;
  // Exception: it skips the limits that need the response, including their bans.
  if (limits.some(needsResponse)) return 0;

  const requests = observations.map(({ request }) => request);
  const expected = observations.map(({ answer }) => answer);
  return assertSameAnswers(requests, await playForwardAuth(settings, requests), expected);
};

export const middlewareAgrees: Law = async ({ settings, observations }) => {
  // Exception: `otherwise` belongs to a route, and the middleware has no routes.
  if (settings.uses.some(({ otherwise }) => otherwise !== undefined)) return 0;
  // Exception: the application handles a malformed path, unless a limit reads the path.
  const wellFormed = observations.filter(({ request }) => request.path !== MALFORMED_PATH);

  const requests = wellFormed.map(({ request }) => request);
  const expected = wellFormed.map(({ answer }) => answer);
  return assertSameAnswers(requests, await playMiddleware(settings, requests), expected);
};

export const replayAgrees: Law = async ({ settings, observations }) => {
  const limits = enforcedLimitsOf(settings);
  // Exception: a log does not contain the cost of a response.
  if (limits.some(({ cost }) => cost?.response !== undefined)) return 0;
  // Exception: it applies `charge` to the logged status even if an alternative route responds
  // itself. The proxy charges only for the responses of an upstream.
  const reroutes = settings.uses.some(({ otherwise }) => otherwise !== undefined);
  if (reroutes && limits.some(needsResponse)) return 0;
  // Exception: a replay has one store. With two, a denial in memory hides that of Redis, which
  // changes whether a request waits, takes `otherwise` or counts for a ban.
  if (hasTwoStores(settings)) return 0;
  // Exception: a replay counts in memory, so it agrees only until the first outage.
  const usesRedis = limits.some(({ sharing }) => sharing === 'redis');
  const outage = observations.findIndex(({ request }) => usesRedis && request.isRedisDown);
  const compared = outage === -1 ? observations : observations.slice(0, outage);

  const requests = compared.map(({ request }) => request);
  const expected = compared.map(({ answer }) => fateOf(answer));
  return assertSameAnswers(requests, await playReplay(settings, requests), expected);
};
