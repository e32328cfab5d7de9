/**
 * Envoy's rate limit service, as one process of Sluice runs it. The service replaces
 * envoyproxy/ratelimit: it has the same protocol (protocol/), configuration files and environment
 * variables (config/), counters in Redis (counting/) and metrics.
 *
 * The protobuf library and the Redis client are imported on demand, so that a gateway without the
 * service does not load them.
 */

import type { Clock } from '../../base/clock.ts';
import type { ErrorLog, Logger } from '../../base/logger.ts';
import type { Address, Config, RateLimitSettings } from '../../config/config.ts';
import type { Gateway } from '../../proxy/gateway.ts';
import type { RedisSharing } from '../../sharing/redis/redis-sharing.ts';
import { comparableLimits } from './config/comparable-limits.ts';
import { domainsOf, withDomains } from './config/domains-extension.ts';
import type { DomainConfig } from './config/limit-tree.ts';
import type { ApplyResult } from './config/xds-client.ts';
import type { HitCounter } from './counting/hit-counters.ts';
import { grpcService } from './protocol/grpc-service.ts';
import type { RateLimitService } from './rate-limit-service.ts';
import { ServiceMetrics } from './service-metrics.ts';

/** Replaces the counters during the warm-up, which has no Redis. */
const UNCOUNTED: HitCounter = {
  add: async (hits) => hits.map(() => ({ count: 1, resetMs: 1_000 })),
};

interface EnvoyServiceDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly errors: ErrorLog;
}

/** Changes the running configuration of all processes of the instance, as a reload does. */
type AmendConfig = (
  description: string,
  amend: (running: Config) => Config,
) => Promise<ApplyResult>;

/** Starts, reloads and stops the service. A supervisor has one, too, but does not listen. */
export class EnvoyService {
  readonly metrics = new ServiceMetrics();
  readonly #deps: EnvoyServiceDeps;
  readonly #closing = new AbortController();
  #settings: RateLimitSettings;
  #domains: readonly DomainConfig[] | undefined;
  /** Exists once this process listens. */
  #service: RateLimitService | undefined;

  /** Returns the service, or undefined if the configuration has no `rateLimitService`. */
  static create(config: Config, deps: EnvoyServiceDeps): EnvoyService | undefined {
    const settings = config.rateLimitService;
    return settings && new EnvoyService(settings, domainsOf(config), deps);
  }

  private constructor(
    settings: RateLimitSettings,
    domains: readonly DomainConfig[] | undefined,
    deps: EnvoyServiceDeps,
  ) {
    this.#settings = settings;
    this.#domains = domains;
    this.#deps = deps;
  }

  /**
   * Accepts calls on all addresses of the service, and returns the address for gRPC.
   *
   * @throws SluiceError SLUICE_LISTEN
   */
  async listen(gateway: Gateway, redis: RedisSharing | undefined): Promise<Address> {
    const { RateLimitService } = await import('./rate-limit-service.ts');
    const counters = redis === undefined ? UNCOUNTED : await this.#createCounters(redis);
    const deps = { ...this.#deps, metrics: this.metrics };
    const service = new RateLimitService(counters, deps);
    service.use(this.#domains, this.#settings);
    this.#service = service;

    const handler = grpcService(service.methods, service.endpoints, service.errorHandlers);
    for (const address of this.#settings.http) {
      await gateway.serveAt(address, handler, 'rateLimitService.http');
    }

    // A reload can replace the certificates.
    const tls = () => this.#settings.tls;
    return gateway.serveAt(this.#settings.listen, handler, 'rateLimitService.listen', { tls });
  }

  /**
   * Counts the limits of the files as loaded. The limits of an xDS server count when they arrive.
   * Only one process of an instance may call this.
   */
  countInitialLimits(): void {
    if (this.#domains !== undefined) this.metrics.configLoaded(true);
  }

  /** Loads the code for {@link followXdsServer} ahead of time, which can take over 100 ms. */
  async loadXdsClient(): Promise<void> {
    if (this.#settings.xds !== undefined) await import('./config/xds-client.ts');
  }

  /**
   * Connects to the xDS server, if there is one, and applies its limits until {@link close}. Only
   * one process of an instance may call this.
   */
  async followXdsServer(amendConfig: AmendConfig): Promise<void> {
    const initialXds = this.#settings.xds;
    if (initialXds === undefined) return;

    const { runXdsClient } = await import('./config/xds-client.ts');
    const settings = () => this.#settings.xds ?? initialXds;
    const apply = (domains: readonly DomainConfig[]) =>
      amendConfig('limits of the xDS server', (running) => withDomains(running, domains));
    void runXdsClient(settings, apply, { ...this.#deps, signal: this.#closing.signal });
  }

  /**
   * Applies the settings and limits of a reload.
   *
   * @throws SluiceError if limits of an xDS server are invalid. Nothing has changed then.
   */
  apply(config: Config): void {
    const settings = config.rateLimitService;
    if (settings === undefined) return;

    const domains = domainsOf(config);
    this.#service?.use(domains, settings);
    this.#settings = settings;
    this.#domains = domains;
  }

  /** Lists the limits of the service in a configuration, for its fingerprint. */
  comparableLimits(config: Config): Iterable<unknown> {
    return comparableLimits(domainsOf(config) ?? []);
  }

  /** Lets health checks fail, so that Envoy turns to other instances. Calls still get answers. */
  drain(): void {
    if (this.#service !== undefined) this.#service.isServing = false;
  }

  /** Disconnects from the xDS server. The counters stop together with the connection to Redis. */
  close(): void {
    this.#closing.abort();
  }

  async #createCounters(redis: RedisSharing): Promise<HitCounter> {
    const { HitCounters } = await import('./counting/hit-counters.ts');
    const { ExactCounters } = await import('./counting/exact-counters.ts');

    const Counters = this.#settings.counting === 'exact' ? ExactCounters : HitCounters;
    const counters = new Counters(this.#settings, redis.access);
    redis.onStop(() => counters.close());
    return counters;
  }
}
