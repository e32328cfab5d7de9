/**
 * Runs only the proxy, without a configuration file, an admin port or real limits. For a whole
 * instance, use `startInProcess`.
 */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import type { Clock } from '../../../src/base/clock.ts';
import { systemClock } from '../../../src/base/clock.ts';
import type { ErrorLog, Logger } from '../../../src/base/logger.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { seededRandom } from '../../../src/base/random.ts';
import type { RequestEvent, Telemetry } from '../../../src/base/vocabulary/telemetry.ts';
import { silentTelemetry } from '../../../src/base/vocabulary/telemetry.ts';
import type { ListenerTls, ServerConfig, UpstreamConfig } from '../../../src/config/config.ts';
import { defaultsOf } from '../../../src/config/reading/config-reader.ts';
import { serverSettings } from '../../../src/config/schema/server.ts';
import { upstreamSettings } from '../../../src/config/schema/upstreams.ts';
import type { LimitSet } from '../../../src/limiter/limit-set.ts';
import type { MemoryGauge } from '../../../src/overload/memory-gauge.ts';
import { Gateway } from '../../../src/proxy/gateway.ts';
import type { Route } from '../../../src/proxy/router.ts';
import type { ProxySnapshot } from '../../../src/proxy/routing-snapshot.ts';
import { trusting } from '../inputs/address-files.ts';
import { errorLogOf } from '../stand-ins/error-log.ts';
import { noLimits } from '../stand-ins/limit-set.ts';
import { eventually } from '../time/eventually.ts';
import { PATIENCE_MS } from '../time/patience.ts';

export const SERVER: ServerConfig = {
  ...defaultsOf(serverSettings.settings),
  headersTimeoutMs: 30_000,
  requestTimeoutMs: 60_000,
  keepAliveTimeoutMs: 5_000,
  maxConnectionAgeMs: 0,
  streamIdleTimeoutMs: 60_000,
  maxConnections: 1_000,
  maxConnectionsPerClient: 1_000,
};

export const UPSTREAM = {
  ...defaultsOf(upstreamSettings.settings),
  timeoutMs: 30_000,
  connectTimeoutMs: PATIENCE_MS,
  bodyTimeoutMs: 30_000,
};

export function route(
  options: Partial<Omit<Route, 'match'>> & { match?: Partial<Route['match']> } = {},
): Route {
  return {
    name: 'all',
    upstream: 'main',
    redirect: undefined,
    respond: undefined,
    usage: undefined,
    maxBodyBytes: undefined,
    requireCustomer: false,
    priority: undefined,
    replacePrefix: undefined,
    requestHeaders: undefined,
    responseHeaders: undefined,
    limits: noLimits,
    ...options,
    match: {
      host: undefined,
      path: undefined,
      methods: undefined,
      pathMode: 'loose',
      ...options.match,
    },
  };
}

export interface ProxyOptions {
  /** A port from `freePort`, for a test that needs the port to stay closed after a drain. */
  port?: number;
  servers?: readonly string[];
  routes?: readonly Route[];
  limits?: LimitSet;
  upstream?: Partial<UpstreamConfig>;
  server?: Partial<ServerConfig>;
  trustedProxies?: readonly string[];
  tls?: ListenerTls;
  telemetry?: Partial<Telemetry>;
  clock?: Clock;
  logger?: Logger;
  errors?: ErrorLog;
  connectionBytes?: number;
  gauge?: MemoryGauge;
}

export interface RunningProxy {
  readonly gateway: Gateway;
  readonly port: number;
  readonly events: RequestEvent[];
  snapshot(change: ProxyOptions): ProxySnapshot;
  /** The next event, or an earlier one by its number. */
  event(index: number): Promise<RequestEvent>;
}

export function snapshotOf(options: ProxyOptions): ProxySnapshot {
  return {
    routes: options.routes ?? [
      route(options.limits === undefined ? {} : { limits: options.limits }),
    ],
    upstreams: [
      {
        ...UPSTREAM,
        name: 'main',
        servers: options.servers ?? ['http://127.0.0.1:9'],
        ...options.upstream,
      },
    ],
    addressFiles: trusting(options.trustedProxies ?? []),
    ipv6Prefix: 56,
    tls: options.tls,
  };
}

/** A proxy on a free port. It is drained when the test ends. */
export async function startProxyOnly(t: TestContext, options: ProxyOptions): Promise<RunningProxy> {
  const events: RequestEvent[] = [];
  const gateway = new Gateway({
    clock: options.clock ?? systemClock,
    random: seededRandom(1),
    telemetry: {
      ...silentTelemetry,
      requestFinished: (event) => void events.push(event),
      ...options.telemetry,
    },
    logger: options.logger ?? silentLogger,
    errors: options.errors ?? errorLogOf(options.logger ?? silentLogger),
    server: { ...SERVER, ...options.server },
    snapshot: snapshotOf(options),
    connectionBytes: options.connectionBytes ?? 100_000_000,
    gauge: options.gauge,
  });
  const { port } = await gateway.listen({ host: '127.0.0.1', port: options.port ?? 0 });
  t.after(() => gateway.drain(0));
  return {
    gateway,
    port,
    events,
    snapshot: snapshotOf,
    event: async (index) => {
      await eventually(`event ${index}`, () => events.length > index);
      const event = events[index];
      assert.ok(event);
      return event;
    },
  };
}
