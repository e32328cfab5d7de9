/**
 * Lists every socket from which Sluice reads. A cell of the matrix is one socket in one of its
 * stages, with one behavior. For a new listener, add a row here and its setting to `fixture.ts`.
 */

import type { Link } from '../../support/clients/hostile-link.ts';
import type { Setup, StageFixture } from './fixture.ts';
import type { Flood } from './floods.ts';
import { JUNK } from './floods.ts';
import type { Stage } from './stages.ts';
import {
  afterProxyHeader,
  bothTlsVersions,
  encrypted,
  forwarded,
  forwardedHttp2,
  forwardedHttp10,
  HTTP1_UPSTREAM,
  HTTP2_UPSTREAM,
  handshake,
  http1,
  http2,
  http10,
  LISTED_PEER,
  only,
  PEER,
  PROXY_HEADER,
  REDIS,
  REPLAYING_PEER,
} from './stages.ts';

export interface SocketRow {
  readonly name: string;
  readonly setup: Setup;
  readonly connect: (fixture: StageFixture) => Promise<Link>;
  readonly stages: readonly Stage[];
  /**
   * Whether the other end may take Sluice's CPU time. The operator chooses upstreams and Redis,
   * which can harm visitors more directly.
   */
  readonly mayStall?: boolean;
}

const PROXY_PATHS = { get: '/large', post: '/sink' };
const AUTH_PATHS = { get: '/', post: '/' };
const ENVOY_PATHS = { get: '/healthcheck', post: '/json' };
const ADMIN_PATHS = { get: '/healthz', post: '/v1/explain' };

const PROXY = [
  ...http1(PROXY_PATHS),
  ...forwarded(PROXY_PATHS),
  ...http10(PROXY_PATHS),
  ...forwardedHttp10(PROXY_PATHS),
  ...http2(PROXY_PATHS),
  ...forwardedHttp2(),
];
const AUTH = [
  ...http1(AUTH_PATHS),
  ...http10(AUTH_PATHS),
  ...http2(AUTH_PATHS, { mayStreamIdle: true }),
];
const ENVOY = [
  ...http1(ENVOY_PATHS),
  ...http10(ENVOY_PATHS),
  ...http2(ENVOY_PATHS, { mayStreamIdle: true }),
];

/** A socket that shares its parsers with an earlier row gets only these stages. */
const MAIN = ['before a request', 'after a request', 'h2 after the preface'];

const SOCKETS: readonly SocketRow[] = [
  { name: 'proxy', setup: 'plain', connect: (fixture) => fixture.dial('proxy'), stages: PROXY },
  {
    name: 'forward auth',
    setup: 'plain',
    connect: (fixture) => fixture.dial('auth'),
    stages: AUTH,
  },
  { name: 'envoy', setup: 'plain', connect: (fixture) => fixture.dial('envoy'), stages: ENVOY },
  {
    name: 'admin',
    setup: 'plain',
    connect: (fixture) => fixture.dial('admin'),
    stages: [...http1(ADMIN_PATHS), ...http10(ADMIN_PATHS)],
  },
  { name: 'peers', setup: 'plain', connect: (fixture) => fixture.dial('peers'), stages: PEER },
  {
    name: 'upstream',
    setup: 'plain',
    connect: (fixture) => fixture.acceptAsUpstream('plain'),
    stages: HTTP1_UPSTREAM,
    mayStall: true,
  },
  {
    name: 'upstream on a Unix socket',
    setup: 'plain',
    connect: (fixture) => fixture.acceptAsUpstream('unix'),
    stages: HTTP1_UPSTREAM,
    mayStall: true,
  },
  {
    name: 'upstream with TLS',
    setup: 'plain',
    connect: (fixture) => fixture.acceptAsUpstream('tls'),
    stages: [...handshake('ServerHello'), ...bothTlsVersions(HTTP1_UPSTREAM, 'in a response')],
    mayStall: true,
  },
  {
    name: 'upstream with HTTP/2',
    setup: 'plain',
    connect: (fixture) => fixture.acceptAsUpstream('h2'),
    stages: encrypted('TLSv1.3', HTTP2_UPSTREAM),
    mayStall: true,
  },
  {
    name: 'proxy with TLS',
    setup: 'TLS',
    connect: (fixture) => fixture.dial('proxy'),
    stages: [
      ...handshake('ClientHello'),
      ...bothTlsVersions(PROXY, 'after a request'),
      ...encrypted('TLSv1.2', only(PROXY, 'h2 after the preface')),
    ],
  },
  {
    name: 'redirect',
    setup: 'TLS',
    connect: (fixture) => fixture.dial('redirect'),
    stages: only(PROXY, ...MAIN),
  },
  {
    name: 'envoy with TLS',
    setup: 'TLS',
    connect: (fixture) => fixture.dial('envoy'),
    stages: [
      ...handshake('ClientHello'),
      ...bothTlsVersions(only(ENVOY, ...MAIN, 'h2 in a body'), 'after a request'),
      ...encrypted('TLSv1.2', only(ENVOY, 'h2 after the preface')),
    ],
  },
  {
    name: 'proxy without the client certificate',
    setup: 'client certificates',
    connect: (fixture) => fixture.dial('proxy'),
    stages: encrypted('TLSv1.3', only(PROXY, ...MAIN)),
  },
  {
    name: 'envoy without the client certificate',
    setup: 'client certificates',
    connect: (fixture) => fixture.dial('envoy'),
    stages: encrypted('TLSv1.3', only(ENVOY, ...MAIN)),
  },
  {
    name: 'proxy with PROXY',
    setup: 'PROXY',
    connect: (fixture) => fixture.dial('proxy'),
    stages: [...PROXY_HEADER, ...afterProxyHeader(only(PROXY, ...MAIN))],
  },
  {
    name: 'proxy with PROXY and TLS',
    setup: 'PROXY and TLS',
    connect: (fixture) => fixture.dial('proxy'),
    stages: afterProxyHeader([
      ...only(handshake('ClientHello'), 'before TLS'),
      ...encrypted('TLSv1.3', only(PROXY, 'after a request')),
    ]),
  },
  {
    name: 'proxy on a Unix socket',
    setup: 'Unix socket',
    connect: (fixture) => fixture.dial('proxy'),
    stages: PROXY,
  },
  {
    name: 'peers with a replayed greeting',
    setup: 'hostile peer',
    connect: (fixture) => fixture.dialWithReplayedGreeting(),
    stages: REPLAYING_PEER,
  },
  {
    name: 'peers at a listed address',
    setup: 'hostile peer',
    connect: (fixture) => fixture.acceptAsPeer(),
    stages: LISTED_PEER,
  },
  {
    name: 'Redis with TLS',
    setup: 'hostile Redis',
    connect: (fixture) => fixture.acceptAsRedis(),
    stages: [...handshake('ServerHello'), ...bothTlsVersions(REDIS, 'after the login')],
    mayStall: true,
  },
];

export interface Cell {
  /** The name has the form "socket / stage / behavior". */
  readonly name: string;
  readonly socket: SocketRow;
  readonly stage: Stage;
}

export interface FloodCell extends Cell {
  readonly flood: Flood;
}

/** The hostile end sends and reads nothing more, but never closes its socket. */
export interface DeadCell extends Cell {
  readonly behavior: 'silence' | 'half-close';
}

const STAGES = SOCKETS.flatMap((socket) => socket.stages.map((stage) => ({ socket, stage })));

export const FLOOD_CELLS: readonly FloodCell[] = STAGES.flatMap(({ socket, stage }) =>
  Object.entries({ junk: JUNK, ...stage.floods }).map(([behavior, flood]) => {
    return { name: `${socket.name} / ${stage.name} / ${behavior}`, socket, stage, flood };
  }),
);

/** The first floods of a stage are junk and ordinary input. The others vary the type of input. */
const FLOODS_BEFORE_RESET = 3;

/** In these cells, the start of a flood arrives together with a reset. */
export const RESET_CELLS: readonly FloodCell[] = STAGES.flatMap(({ socket, stage }) =>
  FLOOD_CELLS.filter((cell) => cell.socket === socket && cell.stage === stage)
    .slice(0, FLOODS_BEFORE_RESET)
    .map((cell) => ({ ...cell, name: `${cell.name} and a reset` })),
);

export const DEAD_CELLS: readonly DeadCell[] = STAGES.flatMap(({ socket, stage }) => {
  const behaviors: DeadCell['behavior'][] = stage.mayIdle
    ? ['half-close']
    : ['half-close', 'silence'];
  return behaviors.map((behavior) => {
    return { name: `${socket.name} / ${stage.name} / ${behavior}`, socket, stage, behavior };
  });
});

/** In these cells, the client behaves well, and the upstream closes its connection too early. */
export const BREAK_OFF_CELLS: readonly Cell[] = STAGES.filter(
  ({ stage }) => stage.afterBreakOff !== undefined,
).map(({ socket, stage }) => {
  return { name: `${socket.name} / ${stage.name} / the upstream breaks off`, socket, stage };
});

/** Returns a new link in the stage of a cell. */
export async function enter(fixture: StageFixture, { socket, stage }: Cell): Promise<Link> {
  const link = await socket.connect(fixture);
  for (const step of stage.steps) await step(link, fixture);
  return link;
}
