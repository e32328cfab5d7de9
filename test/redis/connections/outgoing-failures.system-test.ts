/**
 * No failure of an outgoing connection ends the process. Each dependency is a real server behind a
 * TLS front, which fails at each step of connecting. The instances run in this process, so an error
 * without a listener fails the test.
 *
 * @ownProcess It replaces the trusted certificate authorities.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer as createHttp2Server } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { after, describe, it } from 'node:test';
import { setDefaultCACertificates } from 'node:tls';
import { request } from '../../support/clients/http.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { RunningApp } from '../../support/instances/app.ts';
import { startInProcess } from '../../support/instances/app.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startEtcd } from '../../support/servers/etcd.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { startClusterNode } from '../../support/servers/redis-cluster.ts';
import { startSentinel } from '../../support/servers/redis-sentinel.ts';
import { startIssuer } from '../../support/stand-ins/issuer.ts';
import { startCollector } from '../../support/stand-ins/otlp-collector.ts';
import type { ConnectionStep, Fault, TlsFront } from '../../support/stand-ins/tls-front.ts';
import { startTlsFront } from '../../support/stand-ins/tls-front.ts';
import { startUpstream } from '../../support/stand-ins/upstream.ts';
import { eventually } from '../../support/time/eventually.ts';

const certificates = await createCertificates();
// JWKS and tracing have no setting for an authority.
setDefaultCACertificates([readFileSync(certificates.ca, 'utf8')]);
const otherHost = await certificates.issue('other', 'DNS:other.test');

const redis = await startRedis();
const sentinel = await startSentinel(redis, 60_000);
const clusterNode = await startClusterNode();
const etcd = await startEtcd();
const issuer = await startIssuer();
const collector = await startCollector();
const upstream = await startUpstream();
const http2Upstream = createHttp2Server((_request, response) => response.end('ok'));
await once(http2Upstream.listen(0, '127.0.0.1'), 'listening');
const http2Port = (http2Upstream.address() as AddressInfo).port;

after(async () => {
  http2Upstream.close();
  await sentinel.stop();
  await upstream.close();
  for (const server of [redis, clusterNode, etcd, issuer, collector])
    await server[Symbol.asyncDispose]();
  certificates.remove();
});

const portOf = (url: string): number => Number(new URL(url).port);

/** Starts a front for a port. `announced` replaces a port in the replies by that of a front. */
type OpenFront = (
  target: number,
  options?: { protocol?: 'h2'; announced?: () => readonly [from: number, to: number] },
) => Promise<TlsFront>;

interface Dependency {
  readonly name: string;
  /** Returns the settings of an instance, and the front that fails. */
  connect(open: OpenFront): Promise<{ readonly front: TlsFront; readonly config: object }>;
  /** Whether its handshake has several replies. */
  readonly hasSecondReply?: boolean;
  /** How many connections must fail, so that each kind of connection does. Default 1. */
  readonly connections?: number;
  /** The statuses of requests during the failure. Default: only 200. */
  readonly statuses?: readonly number[];
  /** Returns the headers of a request that needs the dependency. */
  headers?(): Promise<Record<string, string>>;
}

const REDIS = { hasSecondReply: true, statuses: [200, 503] };
const UPSTREAM = { statuses: [200, 502, 503, 504] };
const TIMEOUTS = { timeout: '2s', connectTimeout: '2s' };

/** Each instance has keys of its own, because a large fleet would reconnect more slowly. */
function withRedis(server: object, { port }: TlsFront): object {
  return {
    redis: { ...server, timeout: '500ms', keyPrefix: `test-${port}` },
    limits: { l: { key: 'ip', rate: '100000/1h', onFailure: 'deny' } },
  };
}

async function sentinelFronts(open: OpenFront) {
  const primary = await open(redis.port);
  const first = await open(sentinel.port, { announced: () => [redis.port, primary.port] });
  const nodes = [`127.0.0.1:${first.port}`];
  const name = sentinel.primaryName;
  const config = withRedis({ sentinel: { name, nodes }, tls: {} }, first);
  return { primary, first, config };
}

const DEPENDENCIES: readonly Dependency[] = [
  {
    ...REDIS,
    name: 'a Redis server',
    connect: async (open) => {
      const front = await open(redis.port);
      const url = `rediss://127.0.0.1:${front.port}`;
      return { front, config: withRedis({ url }, front) };
    },
  },
  {
    ...REDIS,
    name: 'a sentinel',
    // One connection asks for the primary, and another waits for failovers.
    connections: 3,
    connect: async (open) => {
      const { first, config } = await sentinelFronts(open);
      return { front: first, config };
    },
  },
  {
    ...REDIS,
    name: 'the primary that a sentinel names',
    connect: async (open) => {
      const { primary, config } = await sentinelFronts(open);
      return { front: primary, config };
    },
  },
  {
    ...REDIS,
    name: 'a Redis Cluster',
    // One connection reads the slot map, and another runs scripts.
    connections: 3,
    connect: async (open) => {
      const front: TlsFront = await open(clusterNode.port, {
        announced: () => [clusterNode.port, front.port],
      });
      const cluster = [`rediss://127.0.0.1:${front.port}`];
      return { front, config: withRedis({ cluster }, front) };
    },
  },
  {
    name: 'etcd',
    connect: async (open) => {
      const front = await open(etcd.port);
      const config = {
        etcd: { endpoints: [`https://127.0.0.1:${front.port}`], keyPrefix: `test-${front.port}` },
        peers: { listen: `127.0.0.1:${await freePort()}`, discovery: { registry: 'etcd' } },
      };
      return { front, config };
    },
  },
  {
    name: 'the keys of an issuer (JWKS)',
    statuses: [200, 401],
    // A token with an unknown key causes a download.
    headers: async () => ({ authorization: `Bearer ${await issuer.sign({}, issuer.key, 'new')}` }),
    connect: async (open) => {
      const front = await open(portOf(issuer.jwt.jwks));
      const config = {
        jwt: { ...issuer.jwt, jwks: `https://127.0.0.1:${front.port}/jwks.json` },
        limits: { l: { key: 'jwt:sub', rate: '100000/1h' } },
      };
      return { front, config };
    },
  },
  {
    name: 'a collector of traces',
    connect: async (open) => {
      const front = await open(portOf(collector.url));
      const tracing = { endpoint: `https://127.0.0.1:${front.port}`, timeout: '2s' };
      return { front, config: { tracing } };
    },
  },
  {
    name: 'an xDS server',
    connect: async (open) => {
      // Any server of HTTP/2 will do, because the client connects again after each response.
      const front = await open(http2Port, { protocol: 'h2' });
      const xds = { server: `127.0.0.1:${front.port}`, tls: {} };
      const rateLimitService = { listen: '127.0.0.1:0', xds };
      return { front, config: { rateLimitService, redis: { url: redis.url } } };
    },
  },
  {
    ...UPSTREAM,
    name: 'an upstream with HTTP/1.1',
    connect: async (open) => {
      const front = await open(portOf(upstream.url));
      const app = { servers: [`https://127.0.0.1:${front.port}`], ...TIMEOUTS };
      return { front, config: { upstreams: { app } } };
    },
  },
  {
    ...UPSTREAM,
    name: 'an upstream with HTTP/2',
    connect: async (open) => {
      const front = await open(http2Port, { protocol: 'h2' });
      const app = { servers: [`https://127.0.0.1:${front.port}`], http2: true, ...TIMEOUTS };
      return { front, config: { upstreams: { app } } };
    },
  },
];

/** Returns all faults by their names. Certificates are only examined during the TLS handshake. */
function faultsOf({ hasSecondReply }: Dependency): ReadonlyMap<string, Fault> {
  const faults = new Map<string, Fault>();
  const steps: ConnectionStep[] = ['accept', 'handshake', 'first reply'];
  if (hasSecondReply) steps.push('second reply');

  for (const action of ['stall', 'delay', 'reset', 'alert'] as const) {
    for (const step of steps) faults.set(`${action} at ${step}`, { step, action });
  }
  for (const action of ['none', 'delay', 'alert'] as const) {
    const fault = { step: 'handshake', action } as const;
    const suffix = action === 'none' ? '' : ` with ${action}`;
    faults.set(`rejected server certificate${suffix}`, { ...fault, certificate: otherHost });
    faults.set(`rejected client certificate${suffix}`, { ...fault, rejectsClients: true });
  }
  return faults;
}

async function statusOf(app: RunningApp, dependency: Dependency): Promise<number> {
  const headers = (await dependency.headers?.()) ?? {};
  return (await request({ port: app.port, headers })).status;
}

/** Sends a request, and returns whether the instance uses the dependency. */
async function isWorking(app: RunningApp, dependency: Dependency, front: TlsFront) {
  return (await statusOf(app, dependency)) < 500 && front.replies() > 0;
}

/** An instance that works meets the fault, keeps responding, and recovers. */
async function assertSurvives(dependency: Dependency, fault: Fault): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const fronts: TlsFront[] = [];
  const { front, config } = await dependency.connect(async (target, options = {}) => {
    const { protocol, announced } = options;
    const rewrite = (reply: string): string => {
      if (announced === undefined) return reply;
      const [from, to] = announced();
      return reply
        .replaceAll(`$${`${from}`.length}\r\n${from}\r\n`, `$${`${to}`.length}\r\n${to}\r\n`)
        .replaceAll(`:${from}\r\n`, `:${to}\r\n`);
    };
    const opened = await startTlsFront({ target, certificate: certificates, protocol, rewrite });
    fronts.push(stack.use(opened));
    return opened;
  });
  await using app = await startInProcess({
    log: { access: 'off' },
    upstreams: { app: { servers: [upstream.url] } },
    routes: [{ upstream: 'app', limits: ['l'] }],
    limits: { l: { key: 'ip', rate: '100000/1h' } },
    ...config,
  });
  const slowly = { every: 250 };
  await eventually('it works', () => isWorking(app, dependency, front), slowly);

  const { connections = 1, statuses = [200] } = dependency;
  const seen = new Set<number>();
  for (const each of fronts) each.restart(each === front ? fault : undefined);
  const hasFailed = async (): Promise<boolean> => {
    seen.add(await statusOf(app, dependency));
    // A connection may outlive a delay, and then no others follow.
    return front.failures() >= (fault.action === 'delay' ? 1 : connections);
  };
  await eventually('connections have failed', hasFailed, slowly);
  const unexpected = [...seen].filter((status) => !statuses.includes(status));
  assert.deepEqual(unexpected, []);

  front.restart();
  await eventually('it works again', () => isWorking(app, dependency, front), slowly);
  assert.doesNotMatch(app.stdout(), /"stack"|bug in Sluice/);
}

for (const dependency of DEPENDENCIES) {
  describe(`an instance outlives failures of ${dependency.name}`, { concurrency: 8 }, () => {
    for (const [name, fault] of faultsOf(dependency))
      it(name, () => assertSurvives(dependency, fault));
  });
}
