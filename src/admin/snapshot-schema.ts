/**
 * The schema of `GET /v1/snapshot`: the contract between an instance and its dashboard. A snapshot
 * is all that the dashboard shows at one moment. `snapshot.ts` builds it.
 *
 * The constants are TypeBox schemas of its parts, from which both the OpenAPI document and the
 * static types follow. `fleet` stands for all instances together, and `top` for the busiest keys.
 */
import type { Static } from 'typebox';
import { Type } from 'typebox';
import { ADMIN_SCOPES } from '../core/vocabulary/admin-scopes.ts';
import { CrowdGroup, CrowdSchema } from './routes/crowd-routes.ts';
import { PeersReport } from './routes/peer-routes.ts';
import { NoisyNeighborSchema, TopWithBansSchema } from './routes/top-routes.ts';
import { ServerReport } from './routes/upstream-routes.ts';
import { LimitSummarySchema, Quantiles } from './schemas.ts';
import {
  FleetTrafficSchema,
  LimitTrafficSchema,
  PerSecond,
  SharingDecisions,
} from './traffic-schema.ts';

const Queue = Type.Object(
  {
    length: Type.Integer({ description: 'Requests that wait now.' }),
    waited: Type.Optional(Quantiles),
  },
  { description: 'On this instance. Left out if no request has waited in the last minute.' },
);

const RoutesLeftOut = Type.Integer({ description: 'Routes beyond those listed.' });

const Limit = Type.Object({
  ...LimitSummarySchema.properties,
  routesLeftOut: RoutesLeftOut,
  allowedPerSecond: PerSecond,
  deniedPerSecond: PerSecond,
  shadowDeniedPerSecond: PerSecond,
  traffic: Type.Optional(LimitTrafficSchema),
  queue: Type.Optional(Queue),
  totals: Type.Optional(
    Type.Object(
      { requested: Type.Integer(), denied: Type.Integer() },
      { description: 'Requests of all keys, in the time and on the instances that `top` covers.' },
    ),
  ),
  top: Type.Optional(
    Type.Object(TopWithBansSchema.properties, {
      description:
        'Busiest keys on the instances in `fleet`, or else on this instance. ' +
        'Left out if other limits are busier: use GET /v1/top.',
    }),
  ),
});

const Slowness = Type.Object(
  {
    since: Type.String({ format: 'date-time' }),
    routes: Type.Array(Type.String(), { description: 'The routes on which it is slow.' }),
    routesLeftOut: RoutesLeftOut,
    seconds: Type.Number({
      description: 'Median wait of the late requests, on the route that has slowed down most.',
    }),
    usualSeconds: Type.Number({ description: 'The usual median wait on that route.' }),
    unanswered: Type.Integer({ description: 'Requests that wait for a response header now.' }),
    client: Type.Optional(NoisyNeighborSchema),
  },
  { description: 'Only while the upstream is much slower than usual.' },
);

const SecondsOfSteps = Type.Array(Type.Union([Type.Number(), Type.Null()]));

const Upstream = Type.Object({
  name: Type.String(),
  routes: Type.Array(Type.String(), { description: 'Routes that use it.' }),
  routesLeftOut: RoutesLeftOut,
  requestsPerSecond: PerSecond,
  failedShare: Type.Optional(
    Type.Number({
      description:
        'Fraction of its requests that failed, were abandoned or got a 5xx. ' +
        'Left out below 10 requests per minute.',
    }),
  ),
  latency: Type.Optional(Quantiles),
  slow: Type.Optional(Slowness),
  servers: Type.Array(ServerReport),
  serversLeftOut: Type.Integer({ description: 'Servers beyond those listed.' }),
});

const Surge = Type.Object(
  {
    since: Type.String({ format: 'date-time' }),
    usualAddresses: Type.Integer({ description: 'Addresses in a minute before it began.' }),
  },
  { description: 'Only while this instance has a sudden multiple of its usual addresses.' },
);

const Group = Type.Object({
  ...CrowdGroup.properties,
  blocked: Type.Optional(
    Type.Literal(true, { description: 'A record blocks exactly this network or user agent.' }),
  ),
});

const Crowd = Type.Object(
  {
    ...CrowdSchema.properties,
    networks: Type.Array(Group, { description: 'As in `/v1/crowd`.' }),
    userAgents: Type.Array(Group, { description: 'As in `/v1/crowd`.' }),
    history: Type.Array(Type.Integer(), {
      description: 'For each step of `history`: addresses of this instance in the minute before.',
    }),
    surge: Type.Optional(Surge),
  },
  { description: 'Clients of the instances in `fleet`, or else of this instance.' },
);

const SlowCalls = Type.Boolean({ description: 'Whether the median call takes more than 20 ms.' });

const StoreNode = Type.Object({
  node: Type.String({ description: 'Its address. With Sentinel, the name of the primary.' }),
  state: Type.Enum(['up', 'recovering', 'waiting', 'unreachable']),
  cause: Type.Optional(Type.String({ description: 'Why it is unreachable or waiting.' })),
  callsPerSecond: PerSecond,
  latency: Type.Optional(Quantiles),
  slow: SlowCalls,
});

const Fleet = Type.Object(
  {
    instances: Type.Integer({ description: 'Instances whose keys are included, with this one.' }),
    missing: Type.Integer({
      description: 'Known instances whose keys are not included. Of a sample, if there is one.',
    }),
    unresponsive: Type.Integer({
      description: 'The part of `missing` that neither a rollout nor a sample explains.',
    }),
    sampledFrom: Type.Optional(
      Type.Integer({ description: 'Only if a sample was asked: the number of all instances.' }),
    ),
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
    version: Type.String({ description: 'The version of Sluice.' }),
    instance: Type.String({ description: 'This instance, unique among those that share a store.' }),
    at: Type.String({ format: 'date-time' }),
    ready: Type.Boolean(),
    notReadyReasons: Type.Array(Type.String(), { description: 'Why this instance is not ready.' }),
    untrustedProxies: Type.Array(Type.String(), {
      description: 'Addresses that send requests of many clients and are not in trustedProxies.',
    }),
    unsavedFiles: Type.Array(Type.Object({ file: Type.String(), reason: Type.String() }), {
      description: 'Files in the data directory whose latest save has failed.',
    }),
    requests: Type.Object({ latency: Type.Optional(Quantiles) }),
    history: Type.Object(
      {
        stepSeconds: Type.Integer(),
        successful: Type.Array(PerSecond, {
          description: 'Requests that were neither throttled nor failed, even with a status 4xx.',
        }),
        throttled: Type.Array(PerSecond, {
          description: 'Denied by a limit, or because the client is blocked.',
        }),
        failed: Type.Array(PerSecond, {
          description: 'Responses with a status 5xx, and abandoned requests.',
        }),
        latency: Type.Object(
          { p50: SecondsOfSteps, p99: SecondsOfSteps },
          { description: 'Seconds until the response headers of upstreams. null: no responses.' },
        ),
        addedLatency: Type.Object(
          { p50: SecondsOfSteps, p99: SecondsOfSteps },
          {
            description: 'Seconds that the strategy `decisions.slowest` took. null: no decisions.',
          },
        ),
        hasFallbacks: Type.Array(Type.Boolean(), {
          description: 'Whether the onFailure policy of any limit has decided.',
        }),
      },
      { description: 'The last 15 minutes of this instance, the oldest step first.' },
    ),
    traffic: FleetTrafficSchema,
    crowd: Crowd,
    decisions: Type.Object({
      fallbackPerSecond: Type.Number({
        minimum: 0,
        description: 'Decisions that limits with the strategy redis have made without Redis.',
      }),
      slowest: Type.Optional(
        Type.String({ description: 'The strategy with the highest median. `latency` is its own.' }),
      ),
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
        keyPrefix: Type.String({ description: 'The `redis.keyPrefix` that is in use.' }),
        recordsNode: Type.Optional(
          Type.String({
            description: 'The one of `nodes` that stores customers, blocks and usage, if known.',
          }),
        ),
        circuit: Type.Union([
          Type.Literal('closed'),
          Type.Literal('open'),
          Type.Literal('half_open'),
        ]),
        instances: Type.Integer({ description: 'Live instances that share it.' }),
        hasWorkers: Type.Optional(
          Type.Boolean({
            description: 'This instance has workers, and each is one of `instances`.',
          }),
        ),
        callsPerSecond: PerSecond,
        errorsPerSecond: PerSecond,
        errors: Type.Record(Type.String(), Type.Integer(), {
          description: 'By kind, since the process started.',
        }),
        evictionsPerSecond: PerSecond,
        evictions: Type.Integer({
          description: 'Counters that this instance has found evicted, since the process started.',
        }),
        latency: Type.Optional(Quantiles),
        slow: SlowCalls,
        nodes: Type.Array(StoreNode, {
          description: 'The server, or the primary of each shard of a Redis Cluster.',
        }),
      }),
    ),
    scopes: Type.Array(Type.Enum(ADMIN_SCOPES), {
      description: 'The scopes of the token of this request.',
    }),
    recordsDigest: Type.Integer({
      description:
        'A hash of all customers, overrides, and blocked and exempt clients. It changes with them.',
    }),
    upstreams: Type.Array(Upstream, {
      description: 'The upstreams. If some are left out, these have the most failures.',
    }),
    upstreamsLeftOut: Type.Integer({ description: 'Upstreams beyond those listed.' }),
    limits: Type.Array(Limit),
    fleet: Type.Optional(Fleet),
    hasFleetTop: Type.Boolean({ description: 'Whether GET /v1/top?fleet=true is available.' }),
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
        { description: 'The last reload of the configuration. Left out if there was none.' },
      ),
    ),
  },
  {
    description:
      'State of one instance, with the traffic and the busiest keys of all instances. ' +
      'Rates and latency are those of the last minute.',
  },
);

/** The state of an instance. The scripts of the dashboard are checked against this type. */
export type Snapshot = Static<typeof Snapshot>;
/** One limit in a snapshot. */
export type SnapshotLimit = Static<typeof Limit>;
