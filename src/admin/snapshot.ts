/** The state of an instance in one response, `GET /v1/snapshot`, which the dashboard polls. */
import type { Static } from 'typebox';
import { Type } from 'typebox';
import { SHARING_NAMES } from '../core/sharings.ts';
import type { ServerState, UpstreamState } from '../core/telemetry.ts';
import type { Totals } from '../telemetry/metrics.ts';
import type { AdminDeps } from './admin-deps.ts';
import type { FleetState } from './fleet-view.ts';
import { MAX_TOPS } from './fleet-view.ts';
import type { History } from './history.ts';
import { STEP_SECONDS } from './history.ts';
import { definedFields, timeText } from './json-values.ts';
import { PeersReport, peersReport } from './peer-routes.ts';
import type { Rates } from './rates.ts';
import { LimitSummarySchema, Quantiles } from './schemas.ts';
import { TopSchema, topReport } from './top-routes.ts';
import { ServerReport, serverReport } from './upstream-routes.ts';

/** Limits the size of snapshots, because every open dashboard gets one every few seconds. */
const MAX_LIMITS = 200;
const MAX_KEYS = 6;
const MAX_PEERS = 256;
const WORST = ['dead', 'suspect', 'alive', 'gone'];
const MAX_LINES = 50;
const MAX_LINE_LENGTH = 400;

type Peer = Snapshot['peers']['peers'][number];

/**
 * Returns everything that the dashboard shows.
 *
 * @param fleet if undefined, the snapshot has only the busiest keys of this instance
 */
export function snapshot(
  deps: AdminDeps,
  history: History,
  fleet: FleetState | undefined,
): Snapshot {
  const { totals, rates } = history.read();
  const { ready, reasons } = deps.readiness();
  const peers = peersReport(deps);
  const shown = peers.peers.toSorted(worstFirst).slice(0, MAX_PEERS);
  return {
    version: deps.version,
    instance: deps.instance,
    at: timeText(deps.clock.now()),
    ready,
    reasons: lines(reasons),
    untrustedProxies: [...deps.untrustedProxies()],
    requests: definedFields({ latency: rates.requestSeconds }),
    history: { stepSeconds: STEP_SECONDS, ...history.requests },
    decisions: decisionsOf(deps, rates),
    ...definedFields({ store: storeOf(deps, totals, rates), reload: reloadOf(deps) }),
    records: deps.records.digest,
    ...snapshotUpstreams(deps, rates),
    ...snapshotLimits(deps, totals, rates, fleet),
    ...definedFields({ fleet: fleet && fleetOf(deps, fleet) }),
    fleetTop: deps.fleetTop !== undefined,
    peers: { ...peers, peers: shown, leaders: peers.leaders.slice(0, MAX_PEERS) },
    peersLeftOut: Math.max(0, peers.peers.length - MAX_PEERS),
  };
}

function worstFirst(a: Peer, b: Peer): number {
  return WORST.indexOf(a.state) - WORST.indexOf(b.state);
}

function decisionsOf(deps: AdminDeps, rates: Rates): Snapshot['decisions'] {
  const configured = new Set(deps.limits().map(({ sharing }) => sharing));
  const bySharing = SHARING_NAMES.flatMap((sharing) => {
    const { perSecond, seconds } = rates.decisions(sharing);
    const isInUse = configured.has(sharing) || perSecond > 0;
    return isInUse ? [{ sharing, perSecond, ...definedFields({ latency: seconds }) }] : [];
  });
  return {
    fallbackPerSecond: rates.fallbacks,
    ...definedFields({ latency: rates.decisionSeconds }),
    bySharing,
  };
}

function fleetOf(deps: AdminDeps, fleet: FleetState): Snapshot['fleet'] {
  const { tops, denyingLimits, instances, missing, error } = fleet;
  const shadowLimits = deps.limits().filter(({ mode }) => mode === 'shadow');
  const shadowNames = new Set(shadowLimits.map(({ name }) => name));
  const others = denyingLimits.filter((name) => !tops.has(name) && !shadowNames.has(name));
  return { instances, missing, ...definedFields({ error }), otherThrottlingLimits: others };
}

function storeOf(deps: AdminDeps, totals: Totals, rates: Rates): Snapshot['store'] {
  const store = deps.store();
  if (store === undefined) return undefined;
  return {
    ...store,
    circuit: totals.storeCircuit,
    callsPerSecond: rates.storeCalls,
    errorsPerSecond: rates.storeErrors,
    errors: Object.fromEntries(totals.storeErrors),
    ...definedFields({ latency: rates.storeSeconds }),
  };
}

function reloadOf(deps: AdminDeps): Snapshot['reload'] {
  const reload = deps.lastReload();
  if (reload === undefined) return undefined;
  const { at, result, changes, errors } = reload;
  return { at: timeText(at), result, changes: lines(changes ?? []), errors: lines(errors ?? []) };
}

/**
 * In the order of the configuration. Limits that deny requests have priority, so that every
 * throttled client is included.
 */
function snapshotLimits(
  deps: AdminDeps,
  totals: Totals,
  rates: Rates,
  fleet: FleetState | undefined,
): Pick<Snapshot, 'limits' | 'limitsLeftOut'> {
  const limits = deps.limits().map((limit) => {
    const { allowed = 0, denied = 0, shadowDenied = 0 } = totals.limits.get(limit.name) ?? {};
    const now = rates.limit(limit.name);
    return {
      limit,
      now,
      hasFleetTop: fleet?.tops.has(limit.name) === true,
      denies: now.denied + now.shadowDenied > 0,
      decisions: allowed + denied + shadowDenied,
    };
  });

  const first = limits.toSorted(
    (a, b) =>
      Number(b.hasFleetTop) - Number(a.hasFleetTop) ||
      Number(b.denies) - Number(a.denies) ||
      b.decisions - a.decisions,
  );
  const topOf = (name: string) => fleet?.tops.get(name) ?? deps.top(name);
  const shown = new Set(first.slice(0, MAX_LIMITS));
  const withTop = new Set(first.slice(0, MAX_TOPS));
  const report = (each: (typeof limits)[number]): SnapshotLimit => {
    const { limit, now } = each;
    const top = withTop.has(each) ? topOf(limit.name) : undefined;
    return {
      ...limit,
      routes: lines(limit.routes),
      allowedPerSecond: now.allowed,
      deniedPerSecond: now.denied,
      shadowDeniedPerSecond: now.shadowDenied,
      ...definedFields({ top: top && topReport(limit.name, top, MAX_KEYS, deps) }),
    };
  };
  return {
    limits: limits.filter((each) => shown.has(each)).map(report),
    limitsLeftOut: limits.length - shown.size,
  };
}

function lines(texts: readonly string[]): string[] {
  const shown = texts.slice(0, MAX_LINES).map((text) => text.slice(0, MAX_LINE_LENGTH));
  return texts.length > MAX_LINES ? [...shown, `and ${texts.length - MAX_LINES} more`] : shown;
}

const PerSecond = Type.Number({ minimum: 0, description: 'Per second.' });

const Limit = Type.Object({
  ...LimitSummarySchema.properties,
  allowedPerSecond: PerSecond,
  deniedPerSecond: PerSecond,
  shadowDeniedPerSecond: PerSecond,
  top: Type.Optional(
    Type.Object(TopSchema.properties, {
      description:
        'Busiest keys on the instances in `fleet`, or else on this instance. ' +
        'Left out if other limits are busier: use GET /v1/top.',
    }),
  ),
});

const Upstream = Type.Object({
  name: Type.String(),
  routes: Type.Array(Type.String(), { description: 'Routes that use it.' }),
  requestsPerSecond: PerSecond,
  failedShare: Type.Optional(
    Type.Number({
      description:
        'Fraction of its requests that failed or got a 5xx. Left out below 10 requests per minute.',
    }),
  ),
  latency: Type.Optional(Quantiles),
  servers: Type.Array(ServerReport),
  serversLeftOut: Type.Integer({ description: 'Servers beyond those listed.' }),
});

const SharingDecisions = Type.Object({
  sharing: Type.String({ description: 'The sharing strategy.' }),
  perSecond: PerSecond,
  latency: Type.Optional(Quantiles),
});

const Fleet = Type.Object(
  {
    instances: Type.Integer({ description: 'Instances whose keys are included, with this one.' }),
    missing: Type.Integer({ description: 'Known instances whose keys are not included.' }),
    error: Type.Optional(Type.String({ description: 'Why other instances could not be asked.' })),
    otherThrottlingLimits: Type.Array(Type.String(), {
      description: 'Limits that throttle on some instance, and whose keys are not included.',
    }),
  },
  { description: 'What `top` of each limit covers. Left out: no other instance was asked.' },
);

/** The schema of the response to `GET /v1/snapshot`. */
export const Snapshot = Type.Object(
  {
    version: Type.String(),
    instance: Type.String({ description: 'This instance, unique among those that share a store.' }),
    at: Type.String({ format: 'date-time' }),
    ready: Type.Boolean(),
    reasons: Type.Array(Type.String(), { description: 'Why it is not ready.' }),
    untrustedProxies: Type.Array(Type.String(), {
      description: 'Addresses that send requests of many clients and are not in trustedProxies.',
    }),
    requests: Type.Object({ latency: Type.Optional(Quantiles) }),
    history: Type.Object(
      {
        stepSeconds: Type.Integer(),
        successful: Type.Array(PerSecond, {
          description: 'All others, also those with a status 4xx.',
        }),
        throttled: Type.Array(PerSecond, {
          description: 'Denied by a limit, or because the client is blocked.',
        }),
        failed: Type.Array(PerSecond, { description: 'Responses with a status 5xx.' }),
      },
      { description: 'Requests per second in the last 15 minutes, the oldest first.' },
    ),
    decisions: Type.Object({
      fallbackPerSecond: PerSecond,
      latency: Type.Optional(Quantiles),
      bySharing: Type.Array(SharingDecisions, {
        description: 'The latency that each sharing strategy in use adds, without cached denials.',
      }),
    }),
    store: Type.Optional(
      Type.Object({
        kind: Type.Union([
          Type.Literal('single'),
          Type.Literal('cluster'),
          Type.Literal('sentinel'),
        ]),
        circuit: Type.Union([
          Type.Literal('closed'),
          Type.Literal('open'),
          Type.Literal('half_open'),
        ]),
        instances: Type.Integer({ description: 'Live instances that share it.' }),
        callsPerSecond: PerSecond,
        errorsPerSecond: PerSecond,
        errors: Type.Record(Type.String(), Type.Integer(), {
          description: 'By kind, since the process started.',
        }),
        latency: Type.Optional(Quantiles),
      }),
    ),
    records: Type.Integer({
      description: 'Differs after customers, overrides, or blocked or exempt clients change.',
    }),
    upstreams: Type.Array(Upstream, {
      description: 'Those with the most failures, if some are left out.',
    }),
    upstreamsLeftOut: Type.Integer({ description: 'Upstreams beyond those listed.' }),
    limits: Type.Array(Limit),
    fleet: Type.Optional(Fleet),
    fleetTop: Type.Boolean({ description: 'Whether GET /v1/top?fleet=true is available.' }),
    limitsLeftOut: Type.Integer({ description: 'Limits beyond those listed.' }),
    peers: PeersReport,
    peersLeftOut: Type.Integer({ description: 'Peers beyond those listed.' }),
    reload: Type.Optional(
      Type.Object(
        {
          at: Type.String({ format: 'date-time' }),
          result: Type.Union([
            Type.Literal('success'),
            Type.Literal('unchanged'),
            Type.Literal('failure'),
          ]),
          changes: Type.Array(Type.String()),
          errors: Type.Array(Type.String()),
        },
        { description: 'The last one. Left out: there was none.' },
      ),
    ),
  },
  {
    description:
      'State of one instance, with the busiest keys of all instances. ' +
      'Rates and latency are those of the last minute.',
  },
);

/** The state of an instance. The scripts of the dashboard are checked against this type. */
export type Snapshot = Static<typeof Snapshot>;
/** One limit in a snapshot. */
export type SnapshotLimit = Static<typeof Limit>;

const MAX_UPSTREAMS = 50;
const MAX_SERVERS = 16;

/** All upstreams, or those with the most failures if there are too many. */
function snapshotUpstreams(
  deps: AdminDeps,
  rates: Rates,
): Pick<Snapshot, 'upstreams' | 'upstreamsLeftOut'> {
  const upstreams = deps.upstreams();
  const routes = Map.groupBy(deps.config().routes, ({ upstream }) => upstream);
  const worst = ({ name, servers }: UpstreamState): number =>
    (rates.upstream(name).failedShare ?? 0) + Math.max(...servers.map(failures));
  const shown = mostFailing(upstreams, MAX_UPSTREAMS, worst).map(({ name, servers }) => {
    const { requests, failedShare, seconds } = rates.upstream(name);
    return {
      name,
      routes: lines((routes.get(name) ?? []).map((route) => route.name)),
      requestsPerSecond: requests,
      ...definedFields({ failedShare, latency: seconds }),
      servers: mostFailing(servers, MAX_SERVERS, failures).map(serverReport),
      serversLeftOut: Math.max(0, servers.length - MAX_SERVERS),
    };
  });
  return { upstreams: shown, upstreamsLeftOut: Math.max(0, upstreams.length - MAX_UPSTREAMS) };
}

function failures(server: ServerState): number {
  return server.failures;
}

/**
 * The items with the most failures. If there are at most `max` items, returns all in their order.
 */
function mostFailing<T>(
  all: readonly T[],
  max: number,
  failuresOf: (one: T) => number,
): readonly T[] {
  return all.length <= max
    ? all
    : all.toSorted((a, b) => failuresOf(b) - failuresOf(a)).slice(0, max);
}
