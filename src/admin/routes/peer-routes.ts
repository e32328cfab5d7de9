/** `GET /v1/peers`: the other instances and the leaders, as this instance sees them. */
import type { Static } from 'typebox';
import { Type } from 'typebox';
import type { AdminDeps } from '../admin-deps.ts';
import type { AdminApp } from '../admin-server.ts';
import { definedFields, timeText } from '../json-values.ts';
import { problems } from '../openapi-problems.ts';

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
        'suspect: did not respond to a probe. ' +
        'dead: unreachable, but possibly running. gone: stopped.',
    },
  ),
  since: Type.String({ format: 'date-time', description: 'Start of this state.' }),
  clockAheadMs: Type.Optional(
    Type.Integer({
      description:
        'Milliseconds by which its clock is ahead of that of this instance. ' +
        'Left out: not yet known.',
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

/** The schema of the response, which is also a part of a snapshot. */
export const PeersReport = Type.Object(
  {
    self: Type.Optional(Peer),
    discovery: Type.Optional(
      Type.String({ description: 'How peers are discovered: file, dns, redis, etcd.' }),
    ),
    visibleShare: Type.Number({
      description:
        'Fraction of the known instances that is reachable, this one included. ' +
        'Below 1, onFailure applies.',
    }),
    peers: Type.Array(Member),
    leaders: Type.Array(Leader),
  },
  { description: 'As seen by this instance. Empty without a peers block.' },
);

/** The peers and the leaders, with times in ISO 8601. */
export type PeersReport = Static<typeof PeersReport>;

/** Describes the peers. An instance without peers sees the whole fleet, which is itself. */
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
      ...definedFields({ clockAheadMs }),
    })),
    leaders: [...leaders],
  };
}

/** Adds `GET /v1/peers`. */
export function peerRoutes(app: AdminApp, deps: AdminDeps): void {
  app.get(
    '/v1/peers',
    {
      config: { scopes: ['read'] },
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
