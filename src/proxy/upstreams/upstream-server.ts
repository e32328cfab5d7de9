/** Bundles what belongs to one address of an upstream: connections, health and health check. */
import type { UpstreamConfig } from '../../config/config.ts';
import { LogThrottle } from '../../core/log-throttle.ts';
import type { Logger } from '../../core/logger.ts';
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
/** The minimum time between two warnings that a server has reached `maxConnections`. */
const WARNING_INTERVAL_MS = 60_000;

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
    const { clock, streams, logger } = deps;
    const warnings = new LogThrottle(clock, { intervalMs: WARNING_INTERVAL_MS });
    const onFull = (): void => {
      if (warnings.tryAcquire(origin)) this.#warnOfLimit(options, logger);
    };
    this.client = options.http2
      ? new Http2Pool(clientOptions, { clock, streams, onFull })
      : new ConnectionPool(clientOptions, { clock, streams, onFull });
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

  #warnOfLimit({ name, maxConnections }: UpstreamConfig, logger: Logger): void {
    const hint =
      `raise upstreams.${name}.maxConnections if the server can handle more; ` +
      'it includes WebSockets and event streams, and one client gets half of it by default';
    logger.warn(
      { upstream: name, server: this.label, limit: maxConnections, hint },
      'upstream server has reached maxConnections: requests wait for a connection',
    );
  }
}
