/** Runs Sluice with all of its listeners, and the servers to which it connects. */
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer as createHttpServer } from 'node:http';
import type { Server, Socket } from 'node:net';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import { request } from '../../support/clients/http.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { startGateway } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';
import type { Identity } from './link.ts';
import { Link } from './link.ts';
import { bytes, requestHead } from './wire.ts';

interface Features {
  readonly hasTls?: boolean;
  readonly hasClientCa?: boolean;
  readonly hasProxyProtocol?: boolean;
  readonly hasHostileRedis?: boolean;
}

/** These configurations exclude each other, so each needs a process of its own. */
const SETUPS = {
  plain: {},
  TLS: { hasTls: true },
  'client certificates': { hasTls: true, hasClientCa: true },
  PROXY: { hasProxyProtocol: true },
  'PROXY and TLS': { hasProxyProtocol: true, hasTls: true },
  'hostile Redis': { hasHostileRedis: true },
} satisfies Record<string, Features>;

export type Setup = keyof typeof SETUPS;

const LISTENERS = ['proxy', 'auth', 'envoy', 'admin', 'peers', 'redirect'] as const;
const SERVERS = ['app', 'hostileUpstream', 'redis', 'hostileRedis'] as const;

type Listener = (typeof LISTENERS)[number];
type Ports = Readonly<Record<Listener | (typeof SERVERS)[number], number>>;

/** The chart sets these flags for 512 MiB. A small young generation keeps little garbage. */
const HEAP_FLAGS = '--max-old-space-size=256 --max-semi-space-size=1';

export class Scene implements AsyncDisposable {
  readonly ports: Ports;
  readonly identity: Identity;
  readonly hasTls: boolean;
  readonly #resources: AsyncDisposableStack;
  /** The connections of Sluice to the hostile Redis that a real Redis serves. */
  readonly #relayed = new Set<Socket>();
  /** A hostile server passes its next connection to this function, if a cell waits for one. */
  readonly #awaited = new Map<'upstream' | 'redis', (link: Link) => void>();
  #clients = 0;
  #pid = 0;

  private constructor(
    ports: Ports,
    identity: Identity,
    hasTls: boolean,
    resources: AsyncDisposableStack,
  ) {
    this.ports = ports;
    this.identity = identity;
    this.hasTls = hasTls;
    this.#resources = resources;
  }

  /** Starts everything. `timeout` replaces each timeout of Sluice for clients and upstreams. */
  static async start(setup: Setup, timeout = PATIENCE): Promise<Scene> {
    const features: Features = SETUPS[setup];
    const certificates = await createCertificates();
    const identity = {
      cert: readFileSync(certificates.cert, 'utf8'),
      key: readFileSync(certificates.key, 'utf8'),
    };
    const resources = new AsyncDisposableStack();
    resources.defer(certificates.remove);

    const scene = new Scene(await freePorts(), identity, features.hasTls ?? false, resources);
    try {
      await scene.#startServers();
      const config = configure(features, scene.ports, certificates, timeout);
      const gateway = await startGateway({ config, env: { NODE_OPTIONS: HEAP_FLAGS } });
      // A graceful shutdown would wait for the hostile connections.
      resources.use(gateway);
      resources.defer(gateway.kill9);
      scene.#pid = gateway.pid;
      return scene;
    } catch (error) {
      await resources.disposeAsync();
      throw error;
    }
  }

  /** The process ID of Sluice. */
  get pid(): number {
    return this.#pid;
  }

  /** Connects from a new IP address, so that no cell suffers for an earlier one. */
  async dial(listener: Listener): Promise<Link> {
    const client = this.#clients++;
    const address = `127.1.${client >> 7}.${1 + (client & 127)}`;
    const link = await Link.dial(this.ports[listener], address);
    this.#resources.defer(() => link.close());
    return link;
  }

  /** Makes Sluice connect to the hostile upstream, for a client that reads nothing. */
  async acceptAsUpstream(upstream: 'plain' | 'tls' | 'h2'): Promise<Link> {
    const client = await this.dial('proxy');
    client.tcp.pause().write(requestHead(`GET /${upstream}`));
    const link = await this.#accept('upstream');
    link.tcp.once('close', () => client.close());
    return link;
  }

  /** Makes Sluice connect to the hostile Redis again. */
  acceptAsRedis(): Promise<Link> {
    for (const socket of this.#relayed) socket.destroy();
    return this.#accept('redis');
  }

  /** Lets the real Redis answer on a link, until the returned socket is destroyed. */
  relayToRedis(link: Link): Socket {
    const redis = connect(this.ports.redis, '127.0.0.1').on('error', () => {});
    redis.write(bytes(link.text));
    redis.on('data', (reply) => link.stream.write(reply));
    link.stream.on('data', (command) => redis.write(command));
    link.tcp.once('close', () => redis.destroy());
    return redis;
  }

  /** Waits until Sluice has had turns to see what has happened on its other connections. */
  async catchUp(): Promise<void> {
    await request({ port: this.ports.admin, path: '/healthz' });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  async #accept(server: 'upstream' | 'redis'): Promise<Link> {
    let accepted: Link | undefined;
    this.#awaited.set(server, (link) => {
      this.#awaited.delete(server);
      accepted = link;
    });
    return await eventually(`Sluice connects to the ${server}`, () => accepted, { every: 2 });
  }

  async #startServers(): Promise<void> {
    const { ports } = this;
    this.#resources.use(await startRedis({ port: ports.redis }));

    const app = createHttpServer({ requestTimeout: 0 }, serveApp).on('upgrade', serveUpgrade);
    await this.#listen(app, ports.app);

    const upstream = createServer({ allowHalfOpen: true }, (socket) => {
      const take = this.#awaited.get('upstream') ?? ((link) => link.close());
      take(new Link(socket, this.identity));
    });
    await this.#listen(upstream, ports.hostileUpstream);

    const redis = createServer({ allowHalfOpen: true }, (socket) => {
      const take = this.#awaited.get('redis') ?? ((link) => this.#serveAsRedis(link));
      take(new Link(socket, this.identity));
    });
    await this.#listen(redis, ports.hostileRedis);
  }

  /** Between two cells, the hostile Redis behaves well. */
  #serveAsRedis(link: Link): void {
    this.#relayed.add(link.tcp);
    link.encrypt({ version: 'TLSv1.3' }).then(
      () => this.relayToRedis(link),
      () => link.close(),
    );
  }

  async #listen(server: Server, port: number): Promise<void> {
    const sockets: Socket[] = [];
    server.on('connection', (socket) => sockets.push(socket));
    await once(server.listen(port, '127.0.0.1'), 'listening');
    this.#resources.defer(() => {
      server.close();
      for (const socket of sockets) socket.destroy();
    });
  }
}

async function freePorts(): Promise<Ports> {
  const entries = [];
  for (const name of [...LISTENERS, ...SERVERS]) entries.push([name, await freePort()]);
  return Object.fromEntries(entries);
}

const BLOCK = Buffer.alloc(65_536, 'x');

/** The honest upstream answers `/sink` after the body, `/endless` forever, and `/hang` never. */
function serveApp(incoming: IncomingMessage, response: ServerResponse): void {
  if (incoming.url === '/sink') incoming.resume().on('end', () => response.end('ok'));
  if (incoming.url === '/endless') response.on('drain', () => response.write(BLOCK)).write(BLOCK);
}

function serveUpgrade(incoming: IncomingMessage, socket: Duplex): void {
  socket.on('error', () => {});
  if (incoming.url !== '/echo') return;

  socket.write('HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
  socket.pipe(socket);
}

function configure(
  features: Features,
  ports: Ports,
  certificates: Certificates,
  timeout: string,
): object {
  const { ca, cert, key, dir } = certificates;
  const at = (name: keyof Ports): string => `127.0.0.1:${ports[name]}`;
  const tls = { certificates: [{ cert, key }], ...(features.hasClientCa && { clientCa: ca }) };
  const upstream = (url: string): object => {
    return { servers: [url], retries: 0, ejectAfter: 1_000, timeout, bodyTimeout: timeout };
  };
  const secureUpstream = { ...upstream(`https://${at('hostileUpstream')}`), tls: { ca } };

  return {
    listen: at('proxy'),
    ...(features.hasTls && { tls: { ...tls, redirect: at('redirect') } }),
    admin: { listen: at('admin') },
    forwardAuth: { listen: at('auth') },
    rateLimitService: {
      listen: at('envoy'),
      config: writeEnvoyLimits(dir),
      ...(features.hasTls && { tls }),
    },
    peers: {
      listen: at('peers'),
      secret: 'a-secret-for-this-test',
      discovery: { hosts: [at('peers')] },
    },
    redis: features.hasHostileRedis
      ? { url: `rediss://${at('hostileRedis')}`, tls: { ca } }
      : { url: `redis://${at('redis')}` },
    workers: 1,
    log: { access: 'off' },
    // The visitor has another address, and so sends no PROXY header.
    ...(features.hasProxyProtocol && { trustedProxies: ['127.1.0.0/16'] }),
    server: {
      proxyProtocol: features.hasProxyProtocol ?? false,
      headersTimeout: timeout,
      keepAliveTimeout: timeout,
      streamIdleTimeout: timeout,
      requestTimeout: timeout,
    },
    upstreams: {
      app: upstream(`http://${at('app')}`),
      plain: upstream(`http://${at('hostileUpstream')}`),
      tls: secureUpstream,
      h2: { ...secureUpstream, http2: true },
    },
    limits: {
      local: { key: 'ip', rate: '1000000/1s', sharing: 'local' },
      mesh: { key: 'ip', rate: '100/1m', sharing: 'mesh' },
      redis: { key: 'ip', rate: '100/1m', sharing: 'redis' },
    },
    routes: [
      { match: { path: '/visit' }, respond: { status: 200, body: 'ok' } },
      {
        match: { path: '/large' },
        respond: { status: 200, body: 'x'.repeat(4_000) },
        limits: ['local'],
      },
      // This route only makes Sluice use its peers and Redis.
      { match: { path: '/shared' }, respond: { status: 200 }, limits: ['mesh', 'redis'] },
      { match: { path: '/plain' }, upstream: 'plain' },
      { match: { path: '/tls' }, upstream: 'tls' },
      { match: { path: '/h2' }, upstream: 'h2' },
      { upstream: 'app', limits: ['local'] },
    ],
  };
}

/** Writes a directory of limits in Envoy's format, and returns its path. */
function writeEnvoyLimits(parent: string): string {
  const directory = join(parent, 'limits');
  const descriptor = { key: 'a', rate_limit: { unit: 'second', requests_per_unit: 1 } };
  mkdirSync(directory);
  writeFileSync(
    join(directory, 'a.yaml'),
    JSON.stringify({ domain: 'a', descriptors: [descriptor] }),
  );
  return directory;
}
