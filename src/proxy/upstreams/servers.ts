/**
 * The servers of an upstream. An entry of the setting `servers` follows its name in DNS, and has a
 * server for each address. The servers of an entry share its origin.
 */
import type { LookupAddress } from 'node:dns';
import { lookup as resolve, resolveSrv } from 'node:dns/promises';
import { isIP } from 'node:net';
import type { Clock } from '../../base/clock.ts';
import { LogThrottle } from '../../base/log-throttle.ts';
import type { Logger } from '../../base/logger.ts';
import { answerLookup } from '../../base/network/answer-lookup.ts';
import type { DnsNameOptions } from '../../base/network/dns-names.ts';
import { followName } from '../../base/network/dns-names.ts';
import { formatDuration } from '../../base/units.ts';
import type { ServerState } from '../../base/vocabulary/telemetry.ts';
import type { UpstreamConfig } from '../../config/config.ts';
import type { ServerAddress, UpstreamClient } from '../../http/upstream-client.ts';
import { lookUpAgain, srvAddresses } from './address-lookup.ts';
import { ConnectionPool } from './connection-pool.ts';
import type { ConnectionSharing } from './connection-sharing.ts';
import { SHARING_PAUSE_MS } from './connection-sharing.ts';
import { HealthCheck } from './health-check.ts';
import { Http2Pool } from './http2-pool.ts';
import { ServerHealth } from './server-health.ts';
import type { ServerQueues } from './server-queues.ts';
import type { UpstreamDeps } from './upstream-deps.ts';

/** The first position is random, so that instances do not all begin with the same server. */
const START_POSITIONS = 1_000;
/**
 * Connections are replaced after about a minute, because their address may lead to other servers
 * by then. The jitter keeps them from being replaced all at once.
 */
const MIN_CONNECTION_AGE_MS = 48_000;
const CONNECTION_AGE_JITTER_MS = 24_000;
/** The minimum time between two warnings that a server has reached `maxConnections`. */
const WARNING_INTERVAL_MS = 60_000;

/** What the servers of an entry need. Its upstream passes the state on across reloads. */
interface ServerDeps extends UpstreamDeps {
  readonly queues: ServerQueues;
  readonly sharing: ConnectionSharing;
}

/**
 * An entry of `servers`: one server, or all servers whose addresses a name has. They are used in
 * round-robin order.
 */
export class ServerEntry {
  /** The URL as configured, which is also the label in metrics. */
  readonly origin: string;
  /**
   * The servers, of which there is at least one. Until the first lookup, a single server stands for
   * the name.
   */
  servers: readonly UpstreamServer[];
  readonly sharing: ConnectionSharing;
  readonly #create: (address: ServerAddress | undefined) => UpstreamServer;
  /** Repeats the lookup of the name. An entry with an IP address or a Unix socket has none. */
  readonly #name: ReturnType<typeof followName> | undefined;
  /**
   * The addresses of the family (IPv4 or IPv6) that the system does not prefer. Often only one
   * family works, so connections try these addresses if their own does not respond.
   */
  #otherFamily: readonly LookupAddress[] = [];
  readonly #clock: Clock;
  /** The result of the last lookup. */
  #found: readonly ServerAddress[] = [];
  /** The error of the last lookup while the name is gone. New connections fail with it. */
  #goneError: Error | undefined;
  #position: number;

  constructor(origin: string, options: UpstreamConfig, deps: ServerDeps) {
    this.origin = origin;
    this.sharing = deps.sharing;
    this.#clock = deps.clock;
    this.#create = (address) => new UpstreamServer(this, address, options, deps);
    this.#position = deps.random.below(START_POSITIONS);

    const { hostname } = new URL(origin);
    if (hostname === '' || hostname.startsWith('[') || isIP(hostname) !== 0) {
      this.servers = [this.#create(undefined)];
      return;
    }

    const lookup = lookUpAgain(hostname, deps.clock, []);
    this.servers = [this.#create({ name: hostname, port: undefined, lookup })];
    const lookUp = hostname.startsWith('_')
      ? async () => srvAddresses(await resolveSrv(hostname), deps.clock)
      : async () => this.#ipAddresses(hostname, await resolve(hostname, { all: true }));
    const name = { name: hostname, user: `upstream ${options.name}`, ...deps };
    this.#name = followName<ServerAddress>(
      name,
      lookUp,
      (found) => this.#update(found),
      (error) => this.#forget(error, name),
    );
  }

  /** The next server in the round robin, among those for which `isUsable` is true. */
  next(isUsable: (server: UpstreamServer) => boolean): UpstreamServer | undefined {
    const count = this.servers.length;
    for (let i = 1; i <= count; i++) {
      const at = (this.#position + i) % count;
      const server = this.servers[at];
      if (server === undefined || !isUsable(server)) continue;
      this.#position = at;
      return server;
    }
    return undefined;
  }

  /**
   * Describes the entry for the admin API. It is unhealthy or ejected only if all its servers are.
   *
   * @param epoch the Unix time at which the monotonic clock was 0, in milliseconds
   */
  state(epoch: number): ServerState {
    const all = this.servers.map(({ health }) => health);
    // No time is known at which an unhealthy server returns.
    const ejectedUntil = Math.min(
      ...all.map((health) =>
        health.isUnhealthy ? Number.POSITIVE_INFINITY : (health.ejectedUntil ?? 0),
      ),
    );
    const errors = all.flatMap(({ lastError }) => lastError ?? []);
    return {
      origin: this.origin,
      failures: Math.max(...all.map(({ failures }) => failures)),
      isUnhealthy: all.every(({ isUnhealthy }) => isUnhealthy),
      ejectedUntil:
        ejectedUntil > 0 && Number.isFinite(ejectedUntil) ? ejectedUntil + epoch : undefined,
      lastError: errors.sort((a, b) => b.at - a.at)[0],
    };
  }

  /**
   * No connection to the server was established. It is removed now if the last lookup lacks its
   * address.
   */
  unreachable(server: UpstreamServer): void {
    if (this.#found.length === 0 || this.#found.some(({ name }) => name === server.address)) return;
    this.servers = this.servers.filter((other) => other !== server);
    server.close();
  }

  /** Stops the lookups, and closes the connections after their last requests. */
  close(): void {
    this.#name?.stop();
    for (const server of this.servers) server.close();
  }

  /** Addresses of the family that the system prefers. */
  #ipAddresses(hostname: string, records: readonly LookupAddress[]): ServerAddress[] {
    const isPreferred = ({ family }: LookupAddress): boolean => family === records[0]?.family;
    this.#otherFamily = records.filter((record) => !isPreferred(record));
    return records.filter(isPreferred).map((record) => {
      const known = [record, ...this.#otherFamily];
      const again = lookUpAgain(hostname, this.#clock, known);
      return {
        name: record.address,
        port: undefined,
        lookup: (host, options, callback) => {
          // A restarted container can have another address by now. A lookup of a silent name would
          // only delay the connection, and occupy a thread.
          if (this.servers.length === 1 && !this.#name?.history.isSilent)
            again(host, options, callback);
          else answerLookup(known, options, callback);
        },
      };
    });
  }

  /**
   * An address is removed when two lookups in a row lack it, because some name servers return a
   * part of them at a time.
   */
  #update(found: readonly ServerAddress[]): void {
    const addresses = new Map([...this.#found, ...found].map((address) => [address.name, address]));
    this.#found = found;
    this.#goneError = undefined;
    const known = new Map(this.servers.map((server) => [server.address, server]));
    // Sorted, because name servers change the order.
    this.servers = [...addresses]
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, address]) => known.get(name) ?? this.#create(this.#unlessGone(address)));
    for (const [name, server] of known)
      if (name === undefined || !addresses.has(name)) server.close();
  }

  /**
   * Stops new connections to the addresses of a name that is gone, because another application may
   * get these addresses. Open connections still lead to the right servers, and stay in use.
   */
  #forget(error: Error, { name, user, logger }: DnsNameOptions): void {
    if (this.#found.length > 0) {
      logger.warn(
        { reason: error.message, hint: 'start the servers, or restore their DNS records' },
        `${user}: ${name} no longer exists in DNS, opening no new connections to its addresses`,
      );
    }
    this.#found = [];
    this.#goneError = error;
  }

  /** Returns the address with a lookup that fails at once while the name is gone. */
  #unlessGone(address: ServerAddress): ServerAddress {
    return {
      ...address,
      lookup: (host, options, callback) => {
        if (this.#goneError === undefined) address.lookup(host, options, callback);
        else callback(this.#goneError, '');
      },
    };
  }
}

/** One address of an entry, with its connections, its health and its health check. */
export class UpstreamServer {
  readonly entry: ServerEntry;
  /** `host:port` as in a Host field. */
  readonly authority: string;
  /** The address from DNS, or the name until it resolves. Only entries with a name have one. */
  readonly address: string | undefined;
  readonly client: UpstreamClient;
  readonly health: ServerHealth;
  readonly #check: HealthCheck | undefined;

  constructor(
    entry: ServerEntry,
    address: ServerAddress | undefined,
    options: UpstreamConfig,
    deps: ServerDeps,
  ) {
    const { ejectAfter, ejectForMs, healthCheck } = options;
    const { origin } = entry;
    this.entry = entry;
    this.address = address?.name;
    this.authority = new URL(origin).host || 'localhost';
    const addresses = (): number => entry.servers.length;
    const maxAgeMs = (): number =>
      MIN_CONNECTION_AGE_MS + deps.random.below(CONNECTION_AGE_JITTER_MS);
    const clientOptions = { ...options, origin, address, addresses, maxAgeMs };
    const { clock, logger } = deps;
    const warnings = new LogThrottle(clock, { intervalMs: WARNING_INTERVAL_MS });
    const onFull = (): void => {
      if (warnings.tryAcquire(origin)) this.#warnOfLimit(options, logger);
    };
    const onSilentCloses = (): void => this.#logSilentCloses(options, logger);
    const onSharingPaused = (): void => this.#warnOfSurplus(options, logger);
    const poolDeps = { ...deps, onFull, onSilentCloses, onSharingPaused };
    this.client = options.http2
      ? new Http2Pool(clientOptions, poolDeps)
      : new ConnectionPool(clientOptions, poolDeps);
    this.health = new ServerHealth(ejectAfter, ejectForMs);
    this.#check = healthCheck && new HealthCheck(this, { ...options, ...healthCheck }, deps);
  }

  /** For logs: the origin, and its address if the name has several. */
  get label(): string {
    const isOnly = this.address === undefined || this.entry.servers.length === 1;
    return isOnly ? this.entry.origin : `${this.entry.origin} (${this.address})`;
  }

  /** Ends the health checks, and closes each connection after its last request. */
  close(): void {
    this.#check?.stop();
    this.client.close();
  }

  #logSilentCloses({ name }: UpstreamConfig, logger: Logger): void {
    const hint = 'make the server keep connections open, or send the header Connection: close';
    logger.info(
      { upstream: name, server: this.label, hint },
      'upstream server closes connections without notice: each POST gets a new connection',
    );
  }

  /** The bytes themselves are never logged, because they are meant for a client. */
  #warnOfSurplus({ name }: UpstreamConfig, logger: Logger): void {
    const hint =
      'a client may have received the response for another client; make the application send ' +
      'one response for each request, with a Content-Length that counts bytes; ' +
      `until then, set upstreams.${name}.keepAlive: false`;
    logger.warn(
      { upstream: name, server: this.label, duration: formatDuration(SHARING_PAUSE_MS), hint },
      'upstream server sent more than its response: each request gets a new connection',
    );
  }

  #warnOfLimit({ name, maxConnections }: UpstreamConfig, logger: Logger): void {
    const hint =
      `raise upstreams.${name}.maxConnections if the server can handle more; ` +
      'WebSockets and event streams count toward maxConnections, and by default ' +
      'one client can use half of the connections';
    logger.warn(
      { upstream: name, server: this.label, limit: maxConnections, hint },
      'upstream server has reached maxConnections: requests wait for a connection',
    );
  }
}
