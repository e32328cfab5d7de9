/** Runs Sluice with all of its listeners, and the servers to which it connects. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { createServer as createHttpServer } from 'node:http';
import type { ListenOptions, Server, Socket } from 'node:net';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import type { Duplex } from 'node:stream';
import type { Identity } from '../../support/clients/hostile-link.ts';
import { Link } from '../../support/clients/hostile-link.ts';
import { request } from '../../support/clients/http.ts';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import { bytes, requestHead } from '../../support/inputs/wire.ts';
import type { Gateway } from '../../support/instances/gateway-process.ts';
import { startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { unixSocketsOf } from '../../support/machine/proc.ts';
import { startRedis } from '../../support/servers/redis.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE } from '../../support/time/patience.ts';

interface Features {
  readonly hasTls?: boolean;
  readonly hasClientCa?: boolean;
  readonly hasProxyProtocol?: boolean;
  readonly hasHostileRedis?: boolean;
  readonly hasHostilePeer?: boolean;
  readonly hasUnixListener?: boolean;
}

/** These configurations exclude each other, so each needs a process of its own. */
const SETUPS = {
  plain: {},
  TLS: { hasTls: true },
  'client certificates': { hasTls: true, hasClientCa: true },
  PROXY: { hasProxyProtocol: true },
  'PROXY and TLS': { hasProxyProtocol: true, hasTls: true },
  'hostile Redis': { hasHostileRedis: true },
  'hostile peer': { hasHostilePeer: true },
  'Unix socket': { hasUnixListener: true },
} satisfies Record<string, Features>;

export type Setup = keyof typeof SETUPS;

const LISTENERS = ['proxy', 'auth', 'envoy', 'admin', 'peers', 'redirect'] as const;
const SERVERS = ['app', 'hostileUpstream', 'redis', 'hostileRedis'] as const;

type Listener = (typeof LISTENERS)[number];
type HostileServer = 'upstream' | 'redis' | 'peer';
type Ports = Readonly<Record<Listener | (typeof SERVERS)[number], number>>;

/** The names of the Unix sockets, which are in the directory of the certificates. */
const PROXY_SOCKET = 'proxy.sock';
const UPSTREAM_SOCKET = 'upstream.sock';
/** The file in the same directory that lists the address of the hostile peer. */
const PEERS_FILE = 'peers.txt';

/** A greeting begins with a preface, and with the head of a frame that ends in its length. */
const GREETING_HEAD_BYTES = 8;

/** Sluice logs this message for an exception that it has caught, but did not expect. */
const BUG_MESSAGE = 'unexpected error';

/** The heap of the chart's pod, which has 512 MiB. Sluice sets the growth of the heap itself. */
const HEAP_FLAGS = '--max-old-space-size=256 --max-semi-space-size=8';

/** Makes a Sluice process smaller than usual. */
export interface Capacity {
  /** The program and its first arguments, as for `startAsChildProcess`. */
  readonly program: readonly string[];
  /** Additional settings in the section `server`. */
  readonly server: object;
}

export class StageFixture implements AsyncDisposable {
  readonly ports: Ports;
  readonly identity: Identity;
  readonly hasTls: boolean;
  /** The Unix socket on which the proxy listens instead of its port, if the setup has one. */
  readonly proxyPath: string | undefined;
  /** If this is set, `dial` always connects from this IP address. */
  clientAddress: string | undefined;
  readonly #peersFile: string;
  readonly #resources: AsyncDisposableStack;
  /** A hostile server passes its next connection to this function, if a cell waits for one. */
  readonly #awaited = new Map<HostileServer, (link: Link) => void>();
  /** The latest connection of Sluice to the hostile Redis that a real Redis serves. */
  #relayed: Socket | undefined;
  /** The connection on which the honest upstream has received a request since the last `dial`. */
  #forwardedOn: Duplex | undefined;
  /** The Unix sockets that Sluice had before the connection that is being opened. */
  #earlierUnixSockets = new Set<string>();
  #clients = 0;
  #pid = 0;

  private constructor(
    ports: Ports,
    identity: Identity,
    hasTls: boolean,
    proxyPath: string | undefined,
    peersFile: string,
    resources: AsyncDisposableStack,
  ) {
    this.ports = ports;
    this.identity = identity;
    this.hasTls = hasTls;
    this.proxyPath = proxyPath;
    this.#peersFile = peersFile;
    this.#resources = resources;
  }

  /** Starts everything. `timeout` replaces each timeout of Sluice for clients and upstreams. */
  static async start(setup: Setup, timeout = PATIENCE, capacity?: Capacity): Promise<StageFixture> {
    const features: Features = SETUPS[setup];
    const certificates = await createCertificates();
    const identity = {
      cert: readFileSync(certificates.cert, 'utf8'),
      key: readFileSync(certificates.key, 'utf8'),
    };
    const resources = new AsyncDisposableStack();
    resources.defer(certificates.remove);

    const hasTls = features.hasTls ?? false;
    const proxyPath = features.hasUnixListener ? join(certificates.dir, PROXY_SOCKET) : undefined;
    const peersFile = join(certificates.dir, PEERS_FILE);
    const fixture = new StageFixture(
      await freePorts(),
      identity,
      hasTls,
      proxyPath,
      peersFile,
      resources,
    );
    try {
      fixture.#listPeers(fixture.ports.peers);
      await fixture.#startServers(join(certificates.dir, UPSTREAM_SOCKET));
      const config = configure(features, fixture.ports, certificates, timeout, capacity);
      const gateway = await startAsChildProcess({
        config,
        ...(capacity && { program: capacity.program }),
        env: { NODE_OPTIONS: HEAP_FLAGS },
      });
      // A graceful shutdown would wait for the hostile connections.
      resources.use(gateway);
      resources.defer(gateway.kill9);
      resources.defer(() => expectNoBug(gateway));
      fixture.#pid = gateway.pid;
      return fixture;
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
    this.#forwardedOn = undefined;
    const client = this.#clients++;
    const address = this.clientAddress ?? `127.1.${client >> 7}.${1 + (client & 127)}`;
    const link =
      listener === 'proxy' && this.proxyPath !== undefined
        ? await this.#dialUnix(this.proxyPath)
        : await Link.dial(this.ports[listener], address);
    this.#resources.defer(() => link.close());
    return link;
  }

  /** Makes Sluice connect to the hostile upstream, for a client that reads nothing. */
  async acceptAsUpstream(upstream: 'plain' | 'tls' | 'h2' | 'unix'): Promise<Link> {
    const client = await this.dial('proxy');
    this.#earlierUnixSockets = unixSocketsOf(this.#pid);
    client.tcp.pause().write(requestHead(`GET /${upstream}`));
    const link = await this.#accept('upstream');
    link.tcp.once('close', () => client.close());
    return link;
  }

  /**
   * Makes Sluice connect to the hostile Redis again. While this process is busy building a flood,
   * Sluice's attempts to connect time out, and stay in the accept queue. Sluice makes one attempt
   * at a time, so a completed handshake shows that the queue has none of them left.
   */
  async acceptAsRedis(): Promise<Link> {
    const isConnected = (): boolean => this.#relayed?.readable === true;
    await eventually('Sluice is connected to the real Redis', isConnected, { every: 2 });
    this.#relayed?.destroy();
    return await this.#accept('redis');
  }

  /**
   * Makes Sluice connect to a program that does not have the secret of the peers. Each call lists a
   * new address, because Sluice waits for seconds before it tries an address again.
   */
  async acceptAsPeer(): Promise<Link> {
    const port = await freePort();
    const server = createServer({ allowHalfOpen: true }, (socket) => {
      server.close();
      this.#awaited.get('peer')?.(new Link(socket));
    });
    await this.#listen(server, onLoopback(port));
    this.#listPeers(this.ports.peers, port);
    return await this.#accept('peer');
  }

  /** Connects to the peer port, and sends a greeting that Sluice has sent to the hostile peer. */
  async dialWithReplayedGreeting(): Promise<Link> {
    const listed = await this.acceptAsPeer();
    const greeting = await eventually('Sluice sends its greeting', () => greetingIn(listed.text));
    listed.close();

    const link = await this.dial('peers');
    await link.say(greeting);
    return link;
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

  /** Makes the honest upstream close the connection that carries the latest link's request. */
  async breakOffUpstream(): Promise<void> {
    const isForwarded = (): Duplex | undefined => this.#forwardedOn;
    const socket = await eventually('the upstream gets the request', isForwarded, { every: 2 });
    socket.destroy();
  }

  /**
   * Waits until Sluice has had enough iterations of its event loop to see what has happened on its
   * other connections.
   */
  async catchUp(): Promise<void> {
    await request({ port: this.ports.admin, path: '/healthz' });
  }

  /** Stops everything. Rejects if Sluice has logged a bug at any time. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  #listPeers(...ports: readonly number[]): void {
    writeFileSync(this.#peersFile, ports.map((port) => `127.0.0.1:${port}\n`).join(''));
  }

  async #dialUnix(path: string): Promise<Link> {
    this.#earlierUnixSockets = unixSocketsOf(this.#pid);
    const socket = connect({ path, allowHalfOpen: true });
    await once(socket, 'connect');
    const farEnd = await eventually('Sluice accepts', () => this.#newUnixSocket(), { every: 2 });
    return new Link(socket, undefined, farEnd);
  }

  /** Returns Sluice's end of the Unix connection that is being opened, if it has one yet. */
  #newUnixSocket(): string | undefined {
    return [...unixSocketsOf(this.#pid)].find((name) => !this.#earlierUnixSockets.has(name));
  }

  async #accept(server: HostileServer): Promise<Link> {
    let accepted: Link | undefined;
    this.#awaited.set(server, (link) => {
      this.#awaited.delete(server);
      accepted = link;
    });
    return await eventually(`Sluice connects to the ${server}`, () => accepted, { every: 2 });
  }

  async #startServers(upstreamPath: string): Promise<void> {
    const { ports } = this;
    this.#resources.use(await startRedis({ port: ports.redis }));

    const app = createHttpServer({ requestTimeout: 0 }, serveApp).on('upgrade', serveUpgrade);
    const onForwarded = ({ socket }: IncomingMessage): void => {
      this.#forwardedOn = socket;
    };
    app.on('request', onForwarded).on('upgrade', onForwarded);
    await this.#listen(app, onLoopback(ports.app));

    const upstream = createServer({ allowHalfOpen: true }, (socket) => {
      const take = this.#awaited.get('upstream') ?? ((link) => link.close());
      take(new Link(socket, this.identity));
    });
    await this.#listen(upstream, onLoopback(ports.hostileUpstream));

    const unixUpstream = createServer({ allowHalfOpen: true }, (socket) => {
      const take = this.#awaited.get('upstream');
      if (take === undefined) socket.destroy();
      else take(new Link(socket, this.identity, this.#newUnixSocket()));
    });
    await this.#listen(unixUpstream, { path: upstreamPath });

    const redis = createServer({ allowHalfOpen: true }, (socket) => {
      const take = this.#awaited.get('redis') ?? ((link) => this.#serveAsRedis(link));
      take(new Link(socket, this.identity));
    });
    await this.#listen(redis, onLoopback(ports.hostileRedis));
  }

  /** Between two cells, the hostile Redis behaves well. */
  #serveAsRedis(link: Link): void {
    link.encrypt({ version: 'TLSv1.3' }).then(
      () => {
        this.#relayed = link.tcp;
        this.relayToRedis(link);
      },
      () => link.close(),
    );
  }

  async #listen(server: Server, address: ListenOptions): Promise<void> {
    const sockets: Socket[] = [];
    server.on('connection', (socket) => sockets.push(socket));
    await once(server.listen(address), 'listening');
    this.#resources.defer(() => {
      server.close();
      for (const socket of sockets) socket.destroy();
    });
  }
}

/**
 * Sluice survives a bug by closing the connection, which looks like a defense from outside. Only
 * the log shows the difference. The log is buffered, so this function begins a shutdown, and waits
 * for the line that announces it.
 */
async function expectNoBug(gateway: Gateway): Promise<void> {
  gateway.signal('SIGTERM');
  const isComplete = (): boolean =>
    gateway.stdout().includes('shutting down') || gateway.exit() !== undefined;
  await eventually('Sluice has written its log', isComplete);

  const lines = gateway.stdout().split('\n');
  const bugs = lines.filter((line) => line.includes(BUG_MESSAGE));
  assert.ok(bugs.length === 0, `Sluice has logged a bug:\n${bugs.join('\n')}`);
}

/** Returns the greeting at the start of a connection between peers, once it is complete. */
function greetingIn(text: string): Buffer | undefined {
  const received = bytes(text);
  if (received.length < GREETING_HEAD_BYTES) return undefined;
  const end = GREETING_HEAD_BYTES + received.readUInt16BE(GREETING_HEAD_BYTES - 2);
  return received.length < end ? undefined : received.subarray(0, end);
}

function onLoopback(port: number): ListenOptions {
  return { host: '127.0.0.1', port };
}

async function freePorts(): Promise<Ports> {
  const entries = [];
  for (const name of [...LISTENERS, ...SERVERS]) entries.push([name, await freePort()]);
  return Object.fromEntries(entries);
}

const BLOCK = Buffer.alloc(65_536, 'x');

/**
 * The honest upstream answers `/sink` after the body, `/endless` forever, and `/hang` never. For
 * `/stream`, it sends the start of a body that has no length, and then pauses.
 */
function serveApp(incoming: IncomingMessage, response: ServerResponse): void {
  if (incoming.url === '/sink') incoming.resume().on('end', () => response.end('ok'));
  if (incoming.url === '/stream') response.write('start of the stream');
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
  capacity: Capacity | undefined,
): object {
  const { ca, cert, key, dir } = certificates;
  const at = (name: keyof Ports): string => `127.0.0.1:${ports[name]}`;
  const tls = { certificates: [{ cert, key }], ...(features.hasClientCa && { clientCa: ca }) };
  const upstream = (url: string): object => {
    return { servers: [url], retries: 0, ejectAfter: 1_000, timeout, bodyTimeout: timeout };
  };
  const secureUpstream = { ...upstream(`https://${at('hostileUpstream')}`), tls: { ca } };

  return {
    listen: features.hasUnixListener ? `unix:${join(dir, PROXY_SOCKET)}` : at('proxy'),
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
      discovery: features.hasHostilePeer
        ? { file: join(dir, PEERS_FILE) }
        : { hosts: [at('peers')] },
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
      ...capacity?.server,
    },
    upstreams: {
      app: upstream(`http://${at('app')}`),
      plain: upstream(`http://${at('hostileUpstream')}`),
      unix: upstream(`unix:${join(dir, UPSTREAM_SOCKET)}`),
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
      { match: { path: '/unix' }, upstream: 'unix' },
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
