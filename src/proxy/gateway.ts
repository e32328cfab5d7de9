import type { Buffer } from 'node:buffer';
import { randomBytes } from 'node:crypto';
import type { Server } from 'node:net';
import { createServer } from 'node:net';
import { isDeepStrictEqual } from 'node:util';
import type { Address, ListenerTls, ServerConfig } from '../config/config.ts';
import type { Clock, Timer } from '../core/clock.ts';
import type { Logger } from '../core/logger.ts';
import { ErrorLog } from '../core/logger.ts';
import type { Random } from '../core/random.ts';
import type { Telemetry, Tracer, UpstreamState } from '../core/telemetry.ts';
import { readingLimits, timeoutCheckIntervalMs } from '../http/arrival-timer.ts';
import type { ConnectionOwner, RequestCarrier } from '../http/client-connection.ts';
import { ClientConnection } from '../http/client-connection.ts';
import type { OpenConnection } from '../http/connection-limits.ts';
import { ConnectionLimits, ConnectionMemory } from '../http/connection-limits.ts';
import { HeldWrites } from '../http/held-writes.ts';
import type { HttpError } from '../http/http-errors.ts';
import type { ClientRequest, ClientResponse } from '../http/http-message.ts';
import { Http1ServerConnection } from '../http/http1/http1-server-connection.ts';
import { Http2ServerConnection } from '../http/http2/http2-server-connection.ts';
import { listen } from '../http/listener.ts';
import { ProxyProtocol } from '../http/proxy-protocol.ts';
import { TlsAcceptor } from '../http/tls-acceptor.ts';
import { countedAddress } from '../request/key.ts';
import { loggedPath } from '../request/normalized-request.ts';
import { UntrustedProxies } from '../request/untrusted-proxies.ts';
import type { ExchangeContext } from './exchange.ts';
import { ActiveList, Exchange } from './exchange.ts';
import type { Router } from './router.ts';
import type { Service, ServiceOptions } from './service.ts';
import { serveWith } from './service.ts';
import type { ProxySnapshot } from './snapshot.ts';
import { Snapshot } from './snapshot.ts';
import { StepQueue } from './step-queue.ts';

/** The number of connections over the limit that get a 503. Further ones are closed immediately. */
const OVER_LIMIT_CONNECTIONS = 64;

export interface GatewayDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  /** undefined: requests are not traced. */
  readonly tracer?: Tracer | undefined;
  readonly logger: Logger;
  readonly server: ServerConfig;
  readonly snapshot: ProxySnapshot;
  /** Maximum memory of all client connections together. */
  readonly connectionBytes: number;
  /**
   * 48 random bytes. Listeners with the same ones can resume each other's TLS sessions. Default:
   * new ones.
   */
  readonly ticketKeys?: Buffer | undefined;
}

/** The data plane: receives requests, applies limits, and forwards or denies them. */
export class Gateway {
  readonly #deps: GatewayDeps;
  readonly #server: Server;
  readonly #active = new ActiveList();
  readonly #connections = new Set<ClientConnection>();
  readonly #memory: ConnectionMemory;
  readonly #limits: ConnectionLimits;
  readonly #untrustedProxies: UntrustedProxies;
  readonly #context: ExchangeContext & ConnectionOwner;
  #snapshot: Snapshot;
  /** undefined: clients use plain HTTP. */
  #tls: TlsAcceptor | undefined;
  /** The listener for plain HTTP next to that for HTTPS. */
  #redirects: { readonly address: Address; readonly server: Server } | undefined;
  /** See {@link serveAt}. */
  readonly #services: Server[] = [];
  /** Kept when certificates change, so that clients can resume their sessions. */
  readonly #ticketKeys: Buffer;
  /**
   * For all timeouts, which is cheaper than one for each request. Those of requests are accurate to
   * one period.
   */
  #timer: Timer | undefined;
  #periodMs: number;
  /** Time of the last tick. */
  #now: number;
  /**
   * Planned time since the last check of the connections. A pause of this process is not the fault
   * of a client.
   */
  #uncheckedMs = 0;
  #draining = false;
  #drained: Promise<boolean> | undefined;

  constructor(deps: GatewayDeps) {
    this.#deps = deps;
    this.#ticketKeys = deps.ticketKeys ?? randomBytes(48);
    this.#snapshot = new Snapshot(deps.snapshot, deps, undefined);
    this.#tls = this.#acceptorFor(deps.snapshot.tls);
    this.#periodMs = tickPeriod(deps.server, deps.snapshot);
    this.#now = deps.clock.monotonic();
    this.#untrustedProxies = new UntrustedProxies(deps.clock, deps.logger);
    this.#memory = new ConnectionMemory(deps.connectionBytes, this.#connections, deps.telemetry);
    this.#context = this.#makeContext();
    const { clock, logger, telemetry, server } = deps;
    const { maxConnections, maxConnectionsPerClient } = server;
    this.#limits = new ConnectionLimits({
      listener: 'gateway',
      maxConnections,
      maxConnectionsPerClient,
      clientHint:
        'if this is a proxy, add it to trustedProxies; otherwise see server.maxConnectionsPerClient',
      clock,
      logger,
      closed: (reason) => telemetry.connectionClosed(reason),
    });
    this.#server = this.#createServer(this.#context, this.#accept);
  }

  /** @throws SluiceError with code SLUICE_LISTEN */
  listen(address: Address): Promise<Address> {
    return this.#open(this.#server, address, 'listen');
  }

  /**
   * Redirects the requests that arrive at a second address to HTTPS. Replaces the previous address.
   *
   * @throws SluiceError with code SLUICE_LISTEN; the previous address stays active
   */
  async redirectFrom(address: Address | undefined): Promise<void> {
    const previous = this.#redirects?.address;
    if (isDeepStrictEqual(address, previous)) return;
    this.#redirects?.server.close();
    this.#redirects = undefined;
    if (address === undefined) return;
    const server = this.#createServer(this.#context, (client) =>
      this.#accept(Object.assign(client, { isRedirected: true })),
    );
    try {
      await this.#open(server, address, 'tls.redirect');
    } catch (error) {
      await this.redirectFrom(previous);
      throw error;
    }
    this.#redirects = { address, server };
  }

  /**
   * Lets `service` answer the requests to another address, instead of the proxy. They are neither
   * logged nor counted.
   *
   * @param setting where the address is set
   * @throws SluiceError with code SLUICE_LISTEN
   */
  serveAt(
    address: Address,
    service: Service,
    setting: string,
    { tls, headerBytes = 0 }: ServiceOptions = {},
  ) {
    const { limits } = this.#context;
    const context = this.#makeContext({
      serve: serveWith(service, this.#memory),
      register: ({ socket }) => this.#limits.add(undefined, () => socket.destroy()),
      invalidRequest: () => {},
      // A request may not have the time for a new connection.
      limits: { ...limits, idleMs: 0, maxHeadBytes: Math.max(limits.maxHeadBytes, headerBytes) },
    });
    let options: ListenerTls | undefined;
    let acceptor: TlsAcceptor | undefined;
    const server = this.#createServer(context, (client) => {
      // Load balancers forget idle connections.
      client.socket.setKeepAlive(true, 15_000);
      const current = tls?.();
      if (current !== options) acceptor = this.#acceptorFor(current);
      options = current;
      startTls(client, context, acceptor);
    });
    this.#services.push(server);
    return this.#open(server, address, setting);
  }

  /**
   * Applies new routes and upstreams to all further requests. Unchanged servers keep their
   * connections and health; connections to removed servers are closed after their last exchange.
   */
  apply(snapshot: ProxySnapshot): void {
    const old = this.#snapshot;
    const tls = this.#acceptorFor(snapshot.tls);
    this.#snapshot = new Snapshot(snapshot, this.#deps, old);
    this.#tls = tls;
    const periodMs = tickPeriod(this.#deps.server, snapshot);
    if (periodMs !== this.#periodMs) this.#startTimer(periodMs);
    old.close(this.#snapshot);
    this.#untrustedProxies.trust(this.#snapshot.router.trustedProxies);
  }

  /** Addresses of possible load balancers that are missing in `trustedProxies`. */
  get untrustedProxies(): readonly string[] {
    return this.#untrustedProxies.found;
  }

  /** The router of the active snapshot. */
  get router(): Router {
    return this.#snapshot.router;
  }

  /** Number of requests in flight. */
  get inFlight(): number {
    return this.#active.size;
  }

  /** The active upstreams, in the order of the configuration. */
  upstreams(): readonly UpstreamState[] {
    const { clock } = this.#deps;
    const epoch = clock.now() - clock.monotonic();
    return Array.from(this.#snapshot.upstreams.values(), (upstream) => upstream.state(epoch));
  }

  /** Number of client connections, including idle ones. */
  get connections(): number {
    return this.#connections.size;
  }

  /**
   * Shuts down gracefully. From now on, every response has `Connection: close`. After `delayMs`, in
   * which load balancers remove this instance, it stops accepting connections, finishes the
   * requests in flight, and closes idle connections.
   *
   * @param timeoutMs maximum time after the delay; then the remaining requests are aborted
   * @returns whether all requests finished in time. Further calls return the result of the first
   *   one
   */
  drain(timeoutMs: number, delayMs = 0): Promise<boolean> {
    this.#drained ??= this.#drain(timeoutMs, delayMs);
    return this.#drained;
  }

  async #drain(timeoutMs: number, delayMs: number): Promise<boolean> {
    this.#draining = true;
    const { clock } = this.#deps;
    if (delayMs > 0) await new Promise<void>((resume) => clock.after(delayMs, resume));
    this.#redirects?.server.close();
    for (const service of this.#services) service.close();
    const clean = await shutDown(this.#server, clock, this.#connections, this.#active, timeoutMs);
    this.#timer?.cancel();
    this.#snapshot.close(undefined);
    return clean;
  }

  #startTimer(periodMs: number): void {
    this.#timer?.cancel();
    this.#periodMs = periodMs;
    this.#timer = this.#deps.clock.every(periodMs, () => this.#tick());
  }

  /** Checks the timeouts of requests, and less often those of connections, and their memory. */
  #tick(): void {
    const now = this.#deps.clock.monotonic();
    this.#now = now;
    this.#active.each((exchange) => exchange.tick(now));
    this.#uncheckedMs += this.#periodMs;
    if (this.#uncheckedMs < timeoutCheckIntervalMs(this.#context.limits)) return;
    for (const { protocol } of this.#connections) protocol?.checkTimeouts(now, this.#uncheckedMs);
    this.#uncheckedMs = 0;
    this.#memory.check();
  }

  #makeContext(changes?: Partial<ConnectionOwner>): ExchangeContext & ConnectionOwner {
    const { clock, telemetry, tracer, logger, server } = this.#deps;
    const gateway = this;
    const date = new HttpDate();
    const properties: ExchangeContext & ConnectionOwner = {
      clock,
      telemetry,
      tracer,
      logger,
      errors: new ErrorLog(clock, logger),
      server,
      keepAliveFields: keepAliveFields(server.keepAliveTimeoutMs),
      limits: readingLimits(server),
      memory: this.#memory,
      heldWrites: new HeldWrites(clock),
      bodySteps: new StepQueue(clock),
      register: (client) => this.#register(client),
      httpDate: () => date.text(clock.now()),
      serve: (carrier, request, response) => this.#serve(carrier, request, response),
      startHttp2: (client, input) => {
        client.protocol = new Http2ServerConnection(client, context, input);
      },
      invalidRequest: (client, error, start) => this.#invalidRequest(client, error, start),
      get coarseNow(): number {
        return gateway.#now;
      },
      get tickMs(): number {
        return gateway.#periodMs;
      },
      get draining(): boolean {
        return gateway.#draining;
      },
      get snapshot(): Snapshot {
        return gateway.#snapshot;
      },
      ...changes,
    };
    // V8 reads the properties of an object with accessors slowly, unless it is a prototype.
    const context: typeof properties = Object.create(properties);
    return context;
  }

  /** @param start begins to read a new connection */
  #createServer(owner: ConnectionOwner, start: (client: ClientConnection) => void): Server {
    const { server: options, logger } = this.#deps;
    // Half-open, because an upgraded connection may stay open in one direction.
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (socket) => {
      const client = new ClientConnection(socket, owner);
      this.#connections.add(client);
      socket.on('close', () => this.#connections.delete(client));
      start(client);
    });
    server.maxConnections = options.maxConnections + OVER_LIMIT_CONNECTIONS;
    server.on('drop', () =>
      logger.warn({}, 'connection limit far exceeded, closing new connections immediately'),
    );
    return server;
  }

  async #open(server: Server, address: Address, setting: string): Promise<Address> {
    const bound = await listen(server, address, setting);
    server.on('error', (error) =>
      this.#deps.logger.error({ reason: error.message }, 'listener failed'),
    );
    if (this.#timer === undefined) this.#startTimer(this.#periodMs);
    return bound;
  }

  #acceptorFor(tls: ListenerTls | undefined): TlsAcceptor | undefined {
    return tls && new TlsAcceptor(tls, this.#ticketKeys);
  }

  readonly #accept = (client: ClientConnection): void => {
    const next = (): void =>
      startTls(client, this.#context, client.isRedirected ? undefined : this.#tls);
    const hasProxyHeader =
      this.#deps.server.proxyProtocol && client.trustedBy(this.router.trustedProxies);
    if (hasProxyHeader) client.protocol = new ProxyProtocol(client, this.#context, next);
    else next();
  };

  /**
   * Trusted proxies have no connection limit of their own, because they forward the requests of
   * many clients.
   */
  #register(connection: ClientConnection): OpenConnection {
    const { router, ipv6Prefix } = this.#snapshot;
    const client = connection.trustedBy(router.trustedProxies)
      ? undefined
      : countedAddress(connection.peer, ipv6Prefix);
    return this.#limits.add(client, () => connection.socket.destroy());
  }

  #serve(carrier: RequestCarrier, request: ClientRequest, response: ClientResponse): void {
    const exchange = new Exchange(this.#context, this.#active, carrier, request, response);
    const { clientIp } = exchange.request;
    const { trustedProxies } = this.#snapshot.router;
    if (trustedProxies.contains(clientIp))
      this.#untrustedProxies.observeUnnamed(clientIp, trustedProxies.header);
    else this.#untrustedProxies.observe(clientIp, request.head.forwardedFor);
    exchange.start();
  }

  /** Counts a request that could not be parsed. */
  #invalidRequest(client: ClientConnection, error: HttpError, start: string): void {
    const [, method = '', target = ''] = /^\s*([!-~]{1,32}) (\S*)/.exec(start) ?? [];
    const { telemetry } = this.#deps;
    telemetry.requestFinished({
      route: '',
      outcome: 'error',
      status: error.status,
      method,
      path: loggedPath(target),
      clientIp: client.peer,
      violated: [],
      upstream: undefined,
      durationMs: 0,
      decisionMs: 0,
      upstreamMs: undefined,
      bytesIn: 0,
      bytesOut: error.body.length,
      error: error.code,
      upstreamError: undefined,
      traceId: undefined,
    });
  }
}

/** @param acceptor undefined: the client uses plain HTTP */
function startTls(
  client: ClientConnection,
  owner: ConnectionOwner,
  acceptor: TlsAcceptor | undefined,
): void {
  const startHttp = (): void => {
    client.protocol = new Http1ServerConnection(client, owner);
  };
  if (acceptor === undefined) startHttp();
  else acceptor.accept(client, owner, startHttp);
}

/** The same fields as in the responses of Node.js. */
function keepAliveFields(timeoutMs: number): string {
  const hint = timeoutMs > 0 ? `Keep-Alive: timeout=${Math.floor(timeoutMs / 1_000)}\r\n` : '';
  return `Connection: keep-alive\r\n${hint}\r\n`;
}

const POLL_MS = 20;
/** Maximum time that idle connections stay open during a shutdown. */
const MAX_GRACE_MS = 2_000;

/**
 * Closes the listening socket immediately, and idle connections after a short grace period. A load
 * balancer may be sending a request on one of them, and closing it would cause a 502 (HAProxy issue
 * 1506).
 *
 * @returns whether all requests finished within `timeoutMs`; the others are aborted
 */
function shutDown(
  server: Server,
  clock: Clock,
  connections: ReadonlySet<ClientConnection>,
  active: ActiveList,
  timeoutMs: number,
): Promise<boolean> {
  server.close();
  const start = clock.monotonic();
  const graceMs = Math.min(MAX_GRACE_MS, timeoutMs / 4);
  return new Promise((resolve) => {
    const check = (): boolean => {
      const waited = clock.monotonic() - start;
      if (waited >= graceMs) {
        for (const connection of connections) if (connection.idle) connection.protocol?.close();
      }
      const late = waited >= timeoutMs;
      if (connections.size > 0 && !late) return false;
      resolve(active.size === 0);
      active.each((exchange) => exchange.abort());
      for (const connection of connections) connection.socket.destroy();
      return true;
    };
    if (check()) return;
    const timer = clock.every(POLL_MS, () => {
      if (check()) timer.cancel();
    });
  });
}

const MIN_PERIOD_MS = 10;
const MAX_PERIOD_MS = 500;

/** The period for the configured timeouts. */
function tickPeriod(server: ServerConfig, snapshot: ProxySnapshot): number {
  const timeouts = Array.from(snapshot.upstreams, ({ timeoutMs, bodyTimeoutMs }) => [
    timeoutMs,
    bodyTimeoutMs,
  ]).flat();
  const shortest = Math.min(...[server.streamIdleTimeoutMs, ...timeouts].filter((ms) => ms > 0));
  const period = Math.min(MAX_PERIOD_MS, Math.max(MIN_PERIOD_MS, Math.floor(shortest / 8)));
  return Math.min(period, timeoutCheckIntervalMs(readingLimits(server)));
}

/** The value of the Date field, formatted once per second. */
class HttpDate {
  #second = -1;
  #text = '';

  /** @param now Unix milliseconds */
  text(now: number): string {
    const second = Math.floor(now / 1_000);
    if (second !== this.#second) {
      this.#second = second;
      this.#text = new Date(now).toUTCString();
    }
    return this.#text;
  }
}
