/** Starts a Sluice process, with or without the preloaded module, and the upstreams behind it. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import { join } from 'node:path';
import { json, text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import type { Certificates } from '../../support/inputs/certificates.ts';
import { createCertificates } from '../../support/inputs/certificates.ts';
import type { ChildProcessOptions, Gateway } from '../../support/instances/gateway-process.ts';
import { FROM_SOURCES, startAsChildProcess } from '../../support/instances/gateway-process.ts';
import { freePort } from '../../support/machine/free-port.ts';
import { temporaryFolder } from '../../support/machine/temporary-folder.ts';
import { eventually } from '../../support/time/eventually.ts';
import { PATIENCE_MS } from '../../support/time/patience.ts';
import type { ListenAddress } from './connection-names.ts';
import { ConnectionNames, machineTime } from './connection-names.ts';
import type { Command, Report } from './preload.ts';
import { RecordingUpstream } from './upstream.ts';

/** How clients reach Sluice, and how Sluice reaches its upstreams. */
export type Transport = 'TCP' | 'TLS' | 'Unix sockets';
export type Listener = 'proxy' | 'forward auth' | 'admin';

/** The first segment of a path, which selects a route of {@link tightConfigOf}. */
export type RouteName = 'http1' | 'http2' | 'permits' | 'paced' | 'roomy' | 'impatient';

/** A connection of a client to Sluice. */
export interface ClientLink {
  readonly name: string;
  readonly socket: Socket;
  readonly openedAt: number;
}

/** The maximum of client connections, of streams, of permits, and of HTTP/2 requests upstream. */
export const CAPACITY = 100;
const CONNECTIONS_PER_CLIENT = 12;
/** These two limits are so small that requests often wait for each other. */
export const HTTP1_CONNECTIONS = 4;
export const QUEUED_PERMITS = 2;

/** This timeout exceeds the patience of the test, so it cannot make a hang look like a failure. */
const LONG = `${(2 * PATIENCE_MS) / 1_000}s`;
/** Connections may hold half of this size before Sluice evicts some. */
const OLD_SPACE_MIB = 128;

interface Parts {
  readonly transport: Transport;
  readonly dir: string;
  readonly certificates: Certificates | undefined;
  readonly upstreams: Readonly<Record<'http1' | 'http2' | 'roomy', RecordingUpstream>>;
  readonly forwardAuthPort: number;
  readonly loggedBugs: string[];
}

export class FaultFixture implements AsyncDisposable {
  readonly gateway: Gateway;
  readonly #parts: Parts;
  readonly #resources: AsyncDisposableStack;
  readonly #names = new ConnectionNames();

  private constructor(gateway: Gateway, parts: Parts, resources: AsyncDisposableStack) {
    this.gateway = gateway;
    this.#parts = parts;
    this.#resources = resources;
  }

  /** Starts Sluice with the preloaded module, and with limits that a test reaches quickly. */
  static withFaults(transport: Transport, seed: number): Promise<FaultFixture> {
    return FaultFixture.#start(transport, (parts) => ({
      config: tightConfigOf(parts),
      // The preloaded module recognizes the code of Sluice by the names of its files.
      program: FROM_SOURCES,
      env: {
        NODE_OPTIONS: [
          `--import ${new URL('preload.ts', import.meta.url)}`,
          `--max-old-space-size=${OLD_SPACE_MIB}`,
          // Without this option, Sluice would restart itself, and load the module twice.
          '--max-semi-space-size=16',
        ].join(' '),
        FAULTS_SEED: String(seed),
        FAULTS_CONTROL: join(parts.dir, 'control'),
      },
    }));
  }

  /** Starts Sluice as users run it: without faults, and with the defaults of its defenses. */
  static ordinary(transport: Transport): Promise<FaultFixture> {
    return FaultFixture.#start(transport, (parts) => ({ config: ordinaryConfigOf(parts) }));
  }

  static async #start(
    transport: Transport,
    optionsOf: (parts: Parts) => ChildProcessOptions,
  ): Promise<FaultFixture> {
    await using resources = new AsyncDisposableStack();
    const dir = temporaryFolder('faults');
    const certificates = transport === 'TLS' ? await createCertificates() : undefined;
    resources.defer(() => certificates?.remove());

    const startRecorder = (name: string, protocol: 'http/1.1' | 'h2') =>
      resources
        .use(new RecordingUpstream(protocol, certificates))
        .listen(transport === 'Unix sockets' ? join(dir, name) : undefined);
    const upstreams = {
      http1: await startRecorder('http1', 'http/1.1'),
      http2: await startRecorder('http2', 'h2'),
      roomy: await startRecorder('roomy', 'http/1.1'),
    };
    const forwardAuthPort = await freePort();
    const loggedBugs: string[] = [];
    const parts = { transport, dir, certificates, upstreams, forwardAuthPort, loggedBugs };

    const gateway = await startAsChildProcess({
      ...optionsOf(parts),
      onLogLine: (line) => {
        if (line.includes('"msg":"unexpected error')) loggedBugs.push(line);
      },
    });
    resources.use(gateway);
    resources.defer(() => gateway.kill9());
    return new FaultFixture(gateway, parts, resources.move());
  }

  get upstreams(): Parts['upstreams'] {
    return this.#parts.upstreams;
  }

  /** The lines of the log that report a bug. */
  get loggedBugs(): readonly string[] {
    return this.#parts.loggedBugs;
  }

  upstreamOf(route: RouteName): RecordingUpstream {
    if (route === 'http2') return this.upstreams.http2;
    return route === 'roomy' || route === 'impatient' ? this.upstreams.roomy : this.upstreams.http1;
  }

  /** Sends a command to the preloaded module. */
  async command(command: Command): Promise<Report> {
    const socketPath = join(this.#parts.dir, 'control');
    const request = get({ socketPath, path: `/${command}`, agent: false });
    const [response] = await once(request, 'response');
    return (await json(response)) as Report;
  }

  /** Sums up the matching metrics. Unlike `fetch`, it leaves no connection open. */
  async metric(pattern: RegExp): Promise<number> {
    const request = get(`${this.gateway.adminUrl}/metrics`, { agent: false });
    const [response] = await once(request, 'response');
    const lines = (await text(response)).split('\n').filter((line) => pattern.test(line));
    return lines.reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
  }

  /** Changes a setting of each upstream, and waits until Sluice has applied the change. */
  async reload(): Promise<void> {
    const { configFile } = this.gateway;
    assert.ok(configFile !== undefined);
    const reloads = () => this.metric(/^sluice_config_reloads_total.*"success"/);
    const before = await reloads();

    const config = JSON.parse(readFileSync(configFile, 'utf8'));
    for (const upstream of Object.values<{ connectTimeout: string }>(config.upstreams))
      upstream.connectTimeout = `${2 * PATIENCE_MS + before + 1}ms`;
    writeFileSync(`${configFile}.new`, JSON.stringify(config));
    renameSync(`${configFile}.new`, configFile);
    this.gateway.signal('SIGHUP');
    // If the test fails meanwhile, it kills Sluice, and this wait must not keep the test alive.
    const isOver = async () => this.gateway.exit() !== undefined || (await reloads()) > before;
    await eventually('Sluice has reloaded', isOver, { every: 200 });
  }

  /** Opens a connection, and sends nothing. */
  async connect(listener: Listener): Promise<ClientLink> {
    const endpoint = this.#endpointOf(listener);
    const openedAt = machineTime();
    const isUnix = typeof endpoint === 'string';
    const socket = isUnix ? connect(endpoint) : connect(endpoint, '127.0.0.1').setNoDelay();
    const numbered = isUnix ? this.#names.next(endpoint, undefined) : undefined;
    socket.on('error', () => {});
    await once(socket, 'connect');
    return { name: numbered ?? this.#names.next(endpoint, socket.localPort), socket, openedAt };
  }

  /**
   * Opens a connection to the proxy. A laptop has only one loopback address, so the PROXY protocol
   * tells Sluice the address of the client.
   */
  async connectFrom(
    address: string,
    protocol: 'http/1.1' | 'h2' = 'http/1.1',
  ): Promise<ClientLink> {
    const link = await this.connect('proxy');
    const { socket } = link;
    const header = `PROXY TCP4 ${address} 192.0.2.1 50000 443\r\n`;
    await new Promise((resolve) => socket.write(header, resolve));
    if (this.#parts.certificates === undefined || socket.destroyed) return link;

    const secure = connectTls({ socket, ALPNProtocols: [protocol], rejectUnauthorized: false });
    return { ...link, socket: secure.on('error', () => secure.destroy()) };
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync();
  }

  #endpointOf(listener: Listener): ListenAddress {
    const { transport, dir, forwardAuthPort } = this.#parts;
    if (listener === 'admin') return this.gateway.adminPort;
    if (listener === 'forward auth') return forwardAuthPort;
    return transport === 'Unix sockets' ? join(dir, 'proxy') : this.gateway.port;
  }
}

function listenersOf({ transport, dir, certificates }: Parts): object {
  return {
    ...(transport === 'Unix sockets' && { listen: `unix:${join(dir, 'proxy')}` }),
    ...(certificates && {
      tls: { certificates: [{ cert: certificates.cert, key: certificates.key }] },
    }),
    trustedProxies: transport === 'Unix sockets' ? ['unix'] : ['127.0.0.1/32'],
  };
}

function upstreamConfigOf(
  { certificates }: Parts,
  { url }: RecordingUpstream,
  settings: object,
): object {
  return {
    servers: [url],
    connectTimeout: LONG,
    ...(certificates && { tls: { ca: certificates.ca } }),
    ...settings,
  };
}

function route(name: RouteName, upstream: string, ...limits: string[]): object {
  return { match: { path: `/${name}/*` }, upstream, limits };
}

function ordinaryConfigOf(parts: Parts): object {
  const { http1, http2, roomy } = parts.upstreams;
  return {
    ...listenersOf(parts),
    server: { proxyProtocol: true },
    shutdownTimeout: LONG,
    upstreams: {
      http1: upstreamConfigOf(parts, http1, {}),
      http2: upstreamConfigOf(parts, http2, { http2: true }),
      roomy: upstreamConfigOf(parts, roomy, { requestBufferBytes: '32MiB' }),
    },
    limits: { all: { key: 'global', algorithm: 'concurrency', max: CAPACITY } },
    routes: [route('http1', 'http1'), route('http2', 'http2'), route('roomy', 'roomy', 'all')],
  };
}

function tightConfigOf(parts: Parts): object {
  const { upstreams, forwardAuthPort } = parts;
  const upstream = (server: RecordingUpstream, settings: object) =>
    upstreamConfigOf(parts, server, settings);
  const healthCheck = { path: '/health', interval: '250ms', timeout: '10s' };

  return {
    ...listenersOf(parts),
    forwardAuth: { listen: `127.0.0.1:${forwardAuthPort}` },
    server: {
      proxyProtocol: true,
      headersTimeout: LONG,
      keepAliveTimeout: LONG,
      maxConnections: CAPACITY,
      maxConnectionsPerClient: CONNECTIONS_PER_CLIENT,
      maxStreams: CAPACITY,
      maxStreamsPerClient: CAPACITY,
    },
    upstreams: {
      http1: upstream(upstreams.http1, { maxConnections: HTTP1_CONNECTIONS, healthCheck }),
      // Sluice sends 100 requests at a time on one HTTP/2 connection.
      http2: upstream(upstreams.http2, { http2: true, maxConnections: 1, healthCheck }),
      roomy: upstream(upstreams.roomy, { requestBufferBytes: '32MiB' }),
      impatient: upstream(upstreams.roomy, { timeout: '100ms', bodyTimeout: '100ms' }),
    },
    limits: {
      all: { key: 'global', algorithm: 'concurrency', max: CAPACITY },
      queued: { key: 'global', algorithm: 'concurrency', max: QUEUED_PERMITS, wait: LONG },
      paced: { key: 'global', algorithm: 'token-bucket', rate: '50/1s', burst: 1, wait: LONG },
    },
    routes: [
      route('http1', 'http1', 'all'),
      route('http2', 'http2', 'all'),
      route('permits', 'http1', 'queued'),
      route('paced', 'http1', 'paced'),
      route('roomy', 'roomy', 'all'),
      route('impatient', 'impatient', 'all'),
    ],
  };
}
