/** Starts Envoy with its rate limit filter, or as a proxy for Redis. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { HttpConnection } from '../clients/http.ts';
import { end, hasEnded, spawnOwned } from '../machine/child.ts';
import { freePort } from '../machine/free-port.ts';
import { temporaryFolder } from '../machine/temporary-folder.ts';
import { eventually } from '../time/eventually.ts';
import { PATIENCE } from '../time/patience.ts';
import { requireServer } from './servers.ts';

export interface EnvoyOptions {
  readonly upstreamPort: number;
  /** gRPC ports of the rate limit services. Each gets its own listener. */
  readonly services: readonly number[];
  readonly domain: string;
  /** Messages of the type `envoy.config.route.v3.RateLimit`, as JSON. */
  readonly rateLimits: readonly object[];
  /** Dynamic metadata of each request, by namespace. */
  readonly metadata?: Readonly<Record<string, object>>;
  /** HTTP filters in front of the others. The cluster of the second service is `limiter-1`. */
  readonly filters?: readonly object[];
}

export interface Envoy extends AsyncDisposable {
  /** One for each service. */
  readonly ports: readonly number[];
}

const TYPES = 'type.googleapis.com/envoy.extensions';

export async function startEnvoy(options: EnvoyOptions): Promise<Envoy> {
  const ports: number[] = [];
  for (const _ of options.services) ports.push(await freePort());
  return launch(bootstrap(options, ports), ports);
}

export interface RedisProxyOptions {
  readonly port: number;
  /** The ports of the Redis servers over which the keys are distributed. */
  readonly shards: readonly number[];
  readonly followsHashTags: boolean;
}

/** Starts Envoy with its filter `redis_proxy`. */
export function startRedisProxy(options: RedisProxyOptions): Promise<Envoy> {
  const proxy = {
    '@type': `${TYPES}.filters.network.redis_proxy.v3.RedisProxy`,
    stat_prefix: 'redis',
    settings: { op_timeout: PATIENCE, enable_hashtagging: options.followsHashTags },
    prefix_routes: { catch_all_route: { cluster: 'redis' } },
  };
  const listener = {
    address: address(options.port),
    filter_chains: [{ filters: [{ name: 'redis', typed_config: proxy }] }],
  };

  const endpoints = options.shards.map((port) => ({ endpoint: { address: address(port) } }));
  const shards = {
    name: 'redis',
    lb_policy: 'MAGLEV',
    load_assignment: { cluster_name: 'redis', endpoints: [{ lb_endpoints: endpoints }] },
  };
  return launch({ static_resources: { listeners: [listener], clusters: [shards] } }, [
    options.port,
  ]);
}

/** Starts Envoy, and waits until it listens on all `ports`. */
async function launch(config: object, ports: readonly number[]): Promise<Envoy> {
  const dir = temporaryFolder('envoy');
  const file = join(dir, 'envoy.json');
  writeFileSync(file, JSON.stringify(config));
  const args = ['-c', file, '--concurrency', '1', '--use-dynamic-base-id', '--log-level', 'error'];
  const child = spawnOwned(requireServer('envoy'), args, { stdio: ['ignore', 'ignore', 'pipe'] });
  let log = '';
  child.stderr?.setEncoding('utf8').on('data', (text: string) => {
    log += text;
  });
  const stop = async (): Promise<void> => {
    await end(child, 'SIGKILL');
    rmSync(dir, { recursive: true, force: true });
  };
  try {
    await eventually('Envoy accepts connections', async () => {
      if (hasEnded(child)) return true;
      for (const port of ports) await (await HttpConnection.open(port))[Symbol.asyncDispose]();
      return true;
    });
    if (hasEnded(child)) throw new Error('Envoy exited');
  } catch (error) {
    await stop();
    throw new Error(
      `${error instanceof Error ? error.message : String(error)}\n${log.slice(-4_000)}`,
    );
  }
  return { ports, [Symbol.asyncDispose]: stop };
}

function bootstrap({ services, ...options }: EnvoyOptions, ports: readonly number[]): object {
  return {
    static_resources: {
      listeners: services.map((_, i) => ({
        address: address(ports[i] ?? 0),
        filter_chains: [
          { filters: [{ name: 'http', typed_config: connectionManager(options, `limiter-${i}`) }] },
        ],
      })),
      clusters: [
        cluster('upstream', options.upstreamPort, { http_protocol_options: {} }),
        ...services.map((port, i) => cluster(`limiter-${i}`, port, { http2_protocol_options: {} })),
      ],
    },
  };
}

function connectionManager(options: Omit<EnvoyOptions, 'services'>, limiter: string): object {
  const filters = {
    metadata: {
      '@type': `${TYPES}.filters.http.set_metadata.v3.Config`,
      metadata: Object.entries(options.metadata ?? {}).map(([namespace, value]) => ({
        metadata_namespace: namespace,
        value,
      })),
    },
    ratelimit: {
      '@type': `${TYPES}.filters.http.ratelimit.v3.RateLimit`,
      domain: options.domain,
      // A busy machine would exceed Envoy's default of 20 ms.
      timeout: PATIENCE,
      failure_mode_deny: true,
      enable_x_ratelimit_headers: 'DRAFT_VERSION_03',
      // Unlike those of a route, these can have `hits_addend`.
      rate_limits: options.rateLimits,
      rate_limit_service: {
        transport_api_version: 'V3',
        grpc_service: { envoy_grpc: { cluster_name: limiter } },
      },
    },
    router: { '@type': `${TYPES}.filters.http.router.v3.Router` },
  };
  const route = { match: { prefix: '/' }, route: { cluster: 'upstream' } };
  return {
    '@type': `${TYPES}.filters.network.http_connection_manager.v3.HttpConnectionManager`,
    stat_prefix: 'in',
    http_filters: [
      ...(options.filters ?? []),
      ...Object.entries(filters).map(([name, typed_config]) => ({ name, typed_config })),
    ],
    route_config: { virtual_hosts: [{ name: 'all', domains: ['*'], routes: [route] }] },
  };
}

function address(port: number): object {
  return { socket_address: { address: '127.0.0.1', port_value: port } };
}

function cluster(name: string, port: number, protocol: object): object {
  const type = 'envoy.extensions.upstreams.http.v3.HttpProtocolOptions';
  return {
    name,
    load_assignment: {
      cluster_name: name,
      endpoints: [{ lb_endpoints: [{ endpoint: { address: address(port) } }] }],
    },
    typed_extension_protocol_options: {
      [type]: { '@type': `type.googleapis.com/${type}`, explicit_http_config: protocol },
    },
  };
}
