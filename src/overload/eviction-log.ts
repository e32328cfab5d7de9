/** Logs that the largest client loses connections or streams to other clients. */
import type { Clock } from '../base/clock.ts';
import { LogThrottle } from '../base/log-throttle.ts';
import type { Logger } from '../base/logger.ts';

/** The minimum time between two warnings about the same resource. */
const LOG_INTERVAL_MS = 10_000;

const HINT =
  'if this client is a proxy, add it to trustedProxies; if it is legitimate, raise ' +
  'server.maxConnections, and server.maxStreams if it is set';

/** Warns of evictions, without a line for each of them. */
export class EvictionLog {
  readonly #logger: Logger;
  readonly #throttle: LogThrottle;

  constructor(clock: Clock, logger: Logger) {
    this.#logger = logger;
    this.#throttle = new LogThrottle(clock, { intervalMs: LOG_INTERVAL_MS });
  }

  /** Reports that a client has lost a connection or a stream. */
  evicted(resource: 'connections' | 'streams', client: string): void {
    if (!this.#throttle.tryAcquire(resource)) return;

    const message = `all ${resource} are in use: closing ${resource} of the largest client`;
    this.#logger.warn({ client, hint: HINT }, message);
  }
}
