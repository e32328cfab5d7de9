import type { LookupAddress, LookupOptions, SrvRecord } from 'node:dns';
import { lookup as resolve, resolveSrv } from 'node:dns/promises';
import type { LookupFunction } from 'node:net';
import { isIP } from 'node:net';
import type { UpstreamConfig } from '../../config/config.ts';
import type { Clock } from '../../core/clock.ts';
import { followName } from '../../core/dns-names.ts';
import type { ServerState } from '../../core/telemetry.ts';
import type { ServerAddress, UpstreamClient } from '../../http/upstream-client.ts';
import { ConnectionPool } from './connection-pool.ts';
import { HealthCheck } from './health-check.ts';
import { Http2Pool } from './http2-pool.ts';
import { ServerHealth } from './server-health.ts';
import type { UpstreamDeps } from './upstream.ts';

/** A new connection waits this long for DNS, much less than `connectTimeout`. */
const MAX_LOOKUP_MS = 250;

/**
 * An entry of `servers`: one server, or all servers whose addresses a name has. They take turns.
 */
export class ServerEntry {
  /** As configured, also for metrics. */
  readonly origin: string;
  /** At least one. Until the first lookup, one stands for the name. */
  servers: readonly UpstreamServer[];
  readonly #create: (address: ServerAddress | undefined) => UpstreamServer;
  /** undefined: the entry has an IP address or is a Unix socket. */
  readonly #name: ReturnType<typeof followName> | undefined;
  /**
   * Often, only one address family works. Connections try these if their own address does not
   * respond.
   */
  #others: readonly LookupAddress[] = [];
  readonly #clock: Clock;
  /** The result of the last lookup. */
  #found: readonly ServerAddress[] = [];
  #turn: number;

  constructor(origin: string, options: UpstreamConfig, deps: UpstreamDeps) {
    this.origin = origin;
    this.#clock = deps.clock;
    this.#create = (address) => new UpstreamServer(this, address, options, deps);
    this.servers = [this.#create(undefined)];
    // Instances should not all send their first requests to the same server.
    this.#turn = deps.random.below(1_000);
    const { hostname } = new URL(origin);
    if (hostname === '' || hostname.startsWith('[') || isIP(hostname) !== 0) return;
    const lookUp = hostname.startsWith('_')
      ? async () => srvAddresses(await resolveSrv(hostname), deps.clock)
      : async () => this.#ipAddresses(hostname, await resolve(hostname, { all: true }));
    const name = { name: hostname, user: `upstream ${options.name}`, ...deps };
    this.#name = followName<ServerAddress>(name, lookUp, (found) => this.#update(found));
  }

  /** The server whose turn it is, among those for which `isUsable` is true. */
  next(isUsable: (server: UpstreamServer) => boolean): UpstreamServer | undefined {
    const count = this.servers.length;
    for (let i = 1; i <= count; i++) {
      const at = (this.#turn + i) % count;
      const server = this.servers[at];
      if (server === undefined || !isUsable(server)) continue;
      this.#turn = at;
      return server;
    }
    return undefined;
  }

  /**
   * Unhealthy or ejected only if all its servers are.
   * @param epoch as for `Upstream.state`
   */
  state(epoch: number): ServerState {
    const all = this.servers.map(({ health }) => health);
    const ejectedUntil = Math.min(...all.map((health) => health.ejectedUntil ?? 0));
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

  close(): void {
    this.#name?.stop();
    for (const server of this.servers) server.close();
  }

  /** Addresses of the family that the system prefers. */
  #ipAddresses(hostname: string, records: readonly LookupAddress[]): ServerAddress[] {
    const isPreferred = ({ family }: LookupAddress): boolean => family === records[0]?.family;
    this.#others = records.filter((record) => !isPreferred(record));
    return records.filter(isPreferred).map((record) => {
      const known = [record, ...this.#others];
      const again = lookUpAgain(hostname, this.#clock, known);
      return {
        name: record.address,
        port: undefined,
        lookup: (host, options, callback) => {
          // A restarted container can have another address by now.
          if (this.servers.length === 1) again(host, options, callback);
          else respond(known, options, callback);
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
    const known = new Map(this.servers.map((server) => [server.address, server]));
    // Sorted, because name servers change the order.
    this.servers = [...addresses.keys()]
      .sort()
      .map((name) => known.get(name) ?? this.#create(addresses.get(name)));
    for (const [name, server] of known)
      if (name === undefined || !addresses.has(name)) server.close();
  }
}

/** One server of an upstream. */
export class UpstreamServer {
  readonly entry: ServerEntry;
  /** `host:port` as in a Host field. */
  readonly authority: string;
  /** Name of its address; undefined: that in `origin`. */
  readonly address: string | undefined;
  readonly client: UpstreamClient;
  readonly health: ServerHealth;
  readonly #check: HealthCheck | undefined;

  constructor(
    entry: ServerEntry,
    address: ServerAddress | undefined,
    options: UpstreamConfig,
    deps: UpstreamDeps,
  ) {
    const { ejectAfter, ejectForMs, healthCheck } = options;
    const { origin } = entry;
    this.entry = entry;
    this.address = address?.name;
    this.authority = new URL(origin).host || 'localhost';
    const addresses = (): number => entry.servers.length;
    const maxAgeMs = (): number => 48_000 + deps.random.below(24_000);
    const clientOptions = { ...options, origin, address, addresses, maxAgeMs };
    this.client = options.http2
      ? new Http2Pool(clientOptions, deps.clock)
      : new ConnectionPool(clientOptions, deps.clock);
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
}

/** Targets of the records with the lowest priority, with equal weights. */
function srvAddresses(records: readonly SrvRecord[], clock: Clock): ServerAddress[] {
  const first = Math.min(...records.map(({ priority }) => priority));
  return records
    .filter(({ priority }) => priority === first)
    .map(({ name, port }) => ({
      name: `${name}:${port}`,
      port,
      lookup: lookUpAgain(name, clock, []),
    }));
}

/**
 * Looks up a name for each new connection. Without a timely answer of DNS, the last addresses stay.
 */
function lookUpAgain(name: string, clock: Clock, known: readonly LookupAddress[]): LookupFunction {
  let last = known;
  let pending: Promise<void> | undefined;
  const lookUp = async (): Promise<void> => {
    try {
      last = await resolve(name, { all: true });
    } catch (error) {
      if (last.length === 0) throw error;
    } finally {
      pending = undefined;
    }
  };
  return (_host, options, callback) => {
    // Connections share a lookup, because each occupies a thread.
    pending ??= lookUp();
    const late = new Promise<void>((resume) => void clock.after(MAX_LOOKUP_MS, resume));
    const enough = last.length === 0 ? pending : Promise.race([pending, late]);
    enough.then(
      () => respond(last, options, callback),
      (error: NodeJS.ErrnoException) => callback(error, ''),
    );
  };
}

function respond(
  found: readonly LookupAddress[],
  { all }: LookupOptions,
  callback: Parameters<LookupFunction>[2],
) {
  if (all === true) callback(null, [...found]);
  else callback(null, found[0]?.address ?? '', found[0]?.family);
}
