import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { ServerState } from '../core/telemetry.ts';
import { problems } from '../http/openapi-problems.ts';
import { ProblemError } from '../http/problem-error.ts';
import type { AdminDeps } from './admin-deps.ts';
import type { AdminApp } from './admin-server.ts';
import { Quantiles } from './problems.ts';
import { quantiles } from './rates.ts';

export function peerRoutes(app: AdminApp, deps: AdminDeps): void {
  app.get(
    '/v1/peers',
    {
      schema: {
        tags: ['peers'],
        operationId: 'listPeers',
        summary: 'Peers and leaders',
        response: { 200: PeersReport, ...problems(401) },
      },
    },
    () => peersReport(deps),
  );
}

export function upstreamRoutes(app: AdminApp, deps: AdminDeps): void {
  app.get(
    '/v1/upstreams',
    {
      schema: {
        tags: ['upstreams'],
        operationId: 'listUpstreams',
        summary: 'Health, errors and latency of upstreams',
        response: {
          200: Type.Object(
            { upstreams: Type.Array(UpstreamReport) },
            { description: 'In the order of the configuration.' },
          ),
          ...problems(401),
        },
      },
    },
    () => ({ upstreams: upstreamsReport(deps) }),
  );
}

export function reloadRoutes(app: AdminApp, deps: AdminDeps): void {
  app.post(
    '/v1/reload',
    {
      schema: {
        tags: ['configuration'],
        operationId: 'reload',
        summary: 'Reload the configuration',
        response: {
          200: Type.Object(
            {
              result: Type.Union([Type.Literal('success'), Type.Literal('unchanged')]),
              changes: Type.Array(Type.String(), { description: 'One line each.' }),
              inForceSince: Type.Optional(
                Type.String({
                  format: 'date-time',
                  description: 'With unchanged: when the settings of the file were applied.',
                }),
              ),
              pendingRestart: Type.Optional(
                Type.Array(Type.String(), {
                  description: 'With unchanged: settings that take effect only after a restart.',
                }),
              ),
            },
            { description: 'The file is in force. unchanged: it already was before this request.' },
          ),
          ...problems(400, 401, 413, 415, 422),
        },
      },
    },
    async ({ by }) => {
      deps.logger.info({ by }, 'reload requested');
      const { result, errors, changes, inForceSince, pendingRestart } = await deps.reload();
      if (result === 'failure') {
        throw new ProblemError({
          status: 422,
          detail: 'the new configuration has errors; the previous one stays active',
          errors: errors ?? [],
        });
      }
      return {
        result,
        changes: [...(changes ?? [])],
        ...some({
          inForceSince: inForceSince === undefined ? undefined : timeText(inForceSince),
          pendingRestart: pendingRestart && [...pendingRestart],
        }),
      };
    },
  );
}

const Address = Type.String({ description: 'host:port, as in its peers.advertise.' });
const Incarnation = Type.String({
  format: 'date-time',
  description: 'Start time of its process.',
});

const Peer = Type.Object({ address: Address, incarnation: Incarnation });

const Member = Type.Object({
  address: Address,
  incarnation: Incarnation,
  state: Type.Union(
    [Type.Literal('alive'), Type.Literal('suspect'), Type.Literal('dead'), Type.Literal('gone')],
    {
      description:
        'suspect: did not respond to a probe. dead: unreachable, but possibly running. gone: stopped.',
    },
  ),
  since: Type.String({ format: 'date-time', description: 'Start of this state.' }),
  clockAheadMs: Type.Optional(
    Type.Integer({
      description:
        'Milliseconds by which its clock is ahead of that of this instance. Left out: not yet known.',
    }),
  ),
});

const Leader = Type.Object({
  sharing: Type.Union([Type.Literal('leader'), Type.Literal('random-leaders')]),
  address: Address,
  partitions: Type.Integer({
    description: 'Number of partitions of the keys on which it decides, of 64.',
  }),
});

export const PeersReport = Type.Object(
  {
    self: Type.Optional(Peer),
    discovery: Type.Optional(
      Type.String({ description: 'How peers are discovered: file, dns, redis, etcd.' }),
    ),
    visibleShare: Type.Number({
      description:
        'Fraction of the known instances that is reachable, this one included. Below 1, onFailure applies.',
    }),
    peers: Type.Array(Member),
    leaders: Type.Array(Leader),
  },
  { description: 'As seen by this instance. Empty without a peers block.' },
);

export type PeersReport = Static<typeof PeersReport>;

export function peersReport(deps: AdminDeps): PeersReport {
  const report = deps.peers();
  if (report === undefined) return { visibleShare: 1, peers: [], leaders: [] };
  const { self, discovery, visibleShare, peers, leaders } = report;
  return {
    self: { address: self.address, incarnation: timeText(self.incarnation) },
    discovery,
    visibleShare,
    peers: peers.map(({ address, incarnation, state, since, clockAheadMs }) => ({
      address,
      incarnation: timeText(incarnation),
      state,
      since: timeText(since),
      ...some({ clockAheadMs }),
    })),
    leaders: [...leaders],
  };
}

const Count = Type.Integer({ minimum: 0 });

const ServerError = Type.Object(
  {
    at: Type.String({ format: 'date-time' }),
    cause: Type.String({ description: 'One line, such as connect ECONNREFUSED 10.0.0.1:3000.' }),
    hint: Type.Optional(Type.String({ description: 'How to fix it.' })),
  },
  { description: 'Kept when later requests succeed. Left out: there was none.' },
);

export const ServerReport = Type.Object({
  server: Type.String({ description: 'As in upstreams.<name>.servers.' }),
  state: Type.Union(
    [
      Type.Literal('healthy'),
      Type.Literal('failing'),
      Type.Literal('ejected'),
      Type.Literal('unhealthy'),
    ],
    {
      description:
        'failing: the last request failed. ejected: gets no requests until ejectedUntil, and then one as a trial. unhealthy: gets none until a health check succeeds.',
    },
  ),
  ejectedUntil: Type.Optional(Type.String({ format: 'date-time' })),
  failures: Type.Integer({
    minimum: 0,
    description: 'Consecutive failed requests and health checks.',
  }),
  lastError: Type.Optional(ServerError),
});

export type ServerReport = Static<typeof ServerReport>;

const UpstreamReport = Type.Object({
  name: Type.String(),
  requests: Type.Integer({
    minimum: 0,
    description: 'Since the process started, like all counts here.',
  }),
  errors: Type.Integer({
    minimum: 0,
    description: 'Responses with a status 5xx, and failed requests.',
  }),
  responses: Type.Object(
    { '2xx': Count, '3xx': Count, '4xx': Count, '5xx': Count, failed: Count },
    {
      description:
        'As in the metric sluice_upstream_responses_total. failed: no complete response.',
    },
  ),
  latency: Type.Optional(Quantiles),
  servers: Type.Array(ServerReport),
});

type UpstreamReport = Static<typeof UpstreamReport>;

function upstreamsReport(deps: AdminDeps): UpstreamReport[] {
  const { upstreams } = deps.metrics.totals();
  return deps.upstreams().map(({ name, servers }) => {
    const totals = upstreams.get(name);
    const responses = { '2xx': 0, '3xx': 0, '4xx': 0, '5xx': 0, failed: 0, ...totals?.responses };
    return {
      name,
      requests: Object.values(responses).reduce((sum, count) => sum + count, 0),
      errors: responses['5xx'] + responses.failed,
      responses,
      ...some({ latency: totals && quantiles(undefined, totals.seconds) }),
      servers: servers.map(serverReport),
    };
  });
}

export function serverReport({
  origin,
  failures,
  isUnhealthy,
  ejectedUntil,
  lastError,
}: ServerState): ServerReport {
  return {
    server: origin,
    state: isUnhealthy
      ? 'unhealthy'
      : ejectedUntil !== undefined
        ? 'ejected'
        : failures > 0
          ? 'failing'
          : 'healthy',
    failures,
    ...some({
      ejectedUntil: ejectedUntil === undefined ? undefined : timeText(ejectedUntil),
      lastError: lastError && {
        at: timeText(lastError.at),
        cause: lastError.error.cause,
        ...some({ hint: lastError.error.hint }),
      },
    }),
  };
}

/** Removes properties that are undefined. */
export function some<T extends object>(fields: T): { [K in keyof T]?: Exclude<T[K], undefined> } {
  const kept = Object.entries(fields).filter(([, value]) => value !== undefined);
  return Object.fromEntries(kept) as { [K in keyof T]?: Exclude<T[K], undefined> };
}

/**
 * Formats Unix milliseconds as ISO 8601. Times from peers may be out of range, and are replaced by
 * the epoch.
 */
export function timeText(ms: number): string {
  return new Date(Math.abs(ms) <= 8.64e15 ? ms : 0).toISOString();
}
