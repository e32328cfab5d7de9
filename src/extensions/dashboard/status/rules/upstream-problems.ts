/** Reports upstreams that fail or are much slower than usual. */
import {
  ago,
  causeOf,
  clientName,
  count,
  listed,
  percent,
  secondsText,
  unansweredText,
} from '../../presentation/format.js';
import { SCRAPERS_RECIPE, TENANT_RECIPE } from '../../presentation/recipes.js';
import type { SnapshotData } from '../../snapshot/snapshot-schema.ts';
import type { Problem } from '../verdict-schema.ts';
import { bad, warn } from './problem.ts';

type Upstream = SnapshotData['upstreams'][number];
type Server = Upstream['servers'][number];

/** An upstream that fails at least this share of its requests is a problem. */
const MAX_FAILED = 0.05;

/** How long an error is the likely cause of failed requests. */
const RECENT_MS = 60_000;

/** Fewer failures in a row may be single requests that have timed out or crashed a handler. */
const FAILURES_OF_OUTAGE = 5;
/** After an outage, an upstream has recovered once this many requests have succeeded in a row. */
const SUCCESSES_AFTER_OUTAGE = 5;
/** With 5% random failures, this many successes in a row have a probability of 0.6%. */
const SUCCESSES_AFTER_SCATTERED_FAILURES = 100;

/**
 * Describes the present state of an upstream. The failed share is an average of the last minute, so
 * it is stated only if the upstream is neither down nor has recovered.
 */
export function upstreamProblems(upstream: Upstream, { at, limits }: SnapshotData): Problem[] {
  const { name, servers, serversLeftOut, failedShare = 0, routes, routesLeftOut } = upstream;
  const failing = failingServers(upstream);
  const cause = likelyCause(upstream, at);
  const affected = `Affected routes: ${listed(routes, routesLeftOut)}`;
  // The snapshot lists only the worst servers of a large upstream.
  const areAllListedFailing = failing.length > 0 && failing.length === servers.length;
  if (areAllListedFailing && isDown(upstream)) return [bad(`${name} is down`, affected, cause)];

  const failed = `failed ${Math.round(failedShare * 100)}% of its requests in the last minute`;
  if (hasHighErrorRate(upstream)) return [bad(`${name} ${failed}`, affected, cause)];

  const some = `${failing.length} of ${servers.length + serversLeftOut} servers of ${name}`;
  if (areAllListedFailing) {
    const title = serversLeftOut === 0 ? `${name} is failing` : `At least ${some} are failing`;
    return [bad(title, affected, cause)];
  }
  if (failing.length > 0) return [warn(`${some} are failing`, cause)];
  if (hangsBehindLimit(upstream, limits)) return [bad(`${name} is failing`, affected, cause)];
  if (failedShare < MAX_FAILED) return [];

  const streak = `The last ${count(upstream.successStreak)} requests have succeeded`;
  return [warn(`${name} has recovered`, `It ${failed}. ${streak}`)];
}

/**
 * Returns whether all recent requests to an upstream have failed, while a `concurrency` limit
 * denies the others. Requests that hang keep their permits, so too few reach the upstream to
 * compute a failed share.
 */
function hangsBehindLimit(upstream: Upstream, limits: SnapshotData['limits']): boolean {
  const { failedShare, requestsPerSecond, routes } = upstream;
  if (failedShare !== undefined || requestsPerSecond === 0 || !isDown(upstream)) return false;

  const denying = limits.filter(
    ({ algorithm, deniedPerSecond }) => algorithm === 'concurrency' && deniedPerSecond > 0,
  );
  return denying.some((limit) => limit.routes.some((route) => routes.includes(route)));
}

/**
 * Returns whether many requests have failed in the last minute, and the upstream has not recovered.
 */
export function hasHighErrorRate({
  failedShare = 0,
  successStreak,
  lastFailureStreak,
}: Upstream): boolean {
  const wasOutage = lastFailureStreak >= FAILURES_OF_OUTAGE;
  const needed = wasOutage ? SUCCESSES_AFTER_OUTAGE : SUCCESSES_AFTER_SCATTERED_FAILURES;
  return failedShare >= MAX_FAILED && successStreak < needed;
}

/**
 * Returns the servers that do not work. A worker reports a server as failing until that worker
 * sends it another request, even if the requests of other workers succeed.
 */
function failingServers({ servers, serversLeftOut, successStreak }: Upstream): Server[] {
  const isEachFailing = serversLeftOut === 0 && servers.every(({ state }) => state === 'failing');
  const isOutdated = isEachFailing && successStreak > 0;
  return isOutdated ? [] : servers.filter(({ state }) => state !== 'healthy');
}

/**
 * Returns whether an upstream whose listed servers are all failing has an outage. Without traffic,
 * only health checks can show that.
 */
function isDown({
  servers,
  serversLeftOut,
  requestsPerSecond,
  successStreak,
  lastFailureStreak,
}: Upstream): boolean {
  if (successStreak === 0 && lastFailureStreak >= FAILURES_OF_OUTAGE) return true;
  if (requestsPerSecond > 0 || serversLeftOut > 0) return false;
  return servers.every(({ failures }) => failures >= FAILURES_OF_OUTAGE);
}

/**
 * Describes the newest error of the servers. The error of a server that works again counts only if
 * it is recent, and has no advice, such as to start the server.
 * @param at the time of the snapshot
 */
function likelyCause(upstream: Upstream, at: string): string {
  const current = newestError(failingServers(upstream));
  if (current !== undefined) return causeOf(current);

  const past = newestError(upstream.servers);
  if (past !== undefined && Date.parse(at) - Date.parse(past.at) < RECENT_MS) {
    return `Last error, ${ago(past.at, at)}: ${past.cause}`;
  }
  return 'It responds with errors (5xx), too late for its clients, or not at all: see its log';
}

function newestError(servers: Upstream['servers']): Server['lastError'] {
  const errors = servers.flatMap(({ lastError }) => lastError ?? []);
  return errors.toSorted((a, b) => b.at.localeCompare(a.at))[0];
}

/**
 * Returns the problem of an upstream that is much slower than usual. Its title has no numbers,
 * because screen readers announce each change of a title.
 */
export function slownessProblems({ name, slow }: Upstream, { crowd }: SnapshotData): Problem[] {
  if (slow === undefined) return [];

  const { seconds, usualSeconds, since, unanswered, routes, routesLeftOut, client } = slow;
  const times = `${secondsText(seconds)} instead of ${secondsText(usualSeconds)}`;
  const waiting = unanswered > 0 ? `; ${unansweredText(unanswered)}` : '';
  // A limit for each client does not help against a crowd.
  const suspectsCrowd = client === undefined && crowd.surge !== undefined;
  const problem = bad(
    `${name} is much slower than usual`,
    `Requests wait ${times}, since ${since}${waiting}`,
    client && clientText(client),
    suspectsCrowd ? 'A sudden crowd of clients may be the cause' : undefined,
    routes.length > 0 ? `Affected routes: ${listed(routes, routesLeftOut)}` : undefined,
  );
  return [{ ...problem, isSlowness: true, link: suspectsCrowd ? SCRAPERS_RECIPE : TENANT_RECIPE }];
}

/** Silence is only a warning, because a long poll that never answers looks the same. */
export function silenceProblems({ name, silentRoutes }: Upstream): Problem[] {
  if (silentRoutes === undefined) return [];

  return [
    warn(
      `${name} does not respond on some routes`,
      `Affected routes: ${listed(silentRoutes)}`,
      'In the last minute, these routes answered no request, and clients gave up or timed out',
      'See the log of the upstream. If the requests are long polls, this may be normal',
    ),
  ];
}

function clientText(client: NonNullable<NonNullable<Upstream['slow']>['client']>): string {
  const limit = client.limit === undefined ? '' : ` (limit ${client.limit})`;
  const share = percent(client.share);
  return `Client ${clientName(client)}${limit} uses ${share} of the upstream's time`;
}
