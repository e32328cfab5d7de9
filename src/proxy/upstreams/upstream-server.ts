/** Bundles what belongs to one address of an upstream: connections, health and health check. */
import type { UpstreamConfig } from '../../config/config.ts';
import type { ServerAddress, UpstreamClient } from '../../http/upstream-client.ts';
import { ConnectionPool } from './connection-pool.ts';
import { HealthCheck } from './health-check.ts';
import { Http2Pool } from './http2-pool.ts';
import type { ServerEntry } from './server-entry.ts';
import { ServerHealth } from './server-health.ts';
import type { UpstreamDeps } from './upstream.ts';

/**
 * Connections are replaced after about a minute, because their address may lead to other servers
 * by then. The jitter keeps them from being replaced all at once.
 */
const MIN_CONNECTION_AGE_MS = 48_000;
const CONNECTION_AGE_JITTER_MS = 24_000;

/** One server of an upstream. */
export class UpstreamServer {
  readonly entry: ServerEntry;
  /** `host:port` as in a Host field. */
  readonly authority: string;
  /** The address that DNS has returned. It is undefined if the host of the origin is used. */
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
    const maxAgeMs = (): number =>
      MIN_CONNECTION_AGE_MS + deps.random.below(CONNECTION_AGE_JITTER_MS);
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
