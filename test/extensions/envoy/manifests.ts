/**
 * How Istio, Contour and Envoy Gateway start `envoyproxy/ratelimit`: the program `/bin/ratelimit`
 * without arguments, with these environment variables and files. Probes request `/healthcheck` on
 * port 8080.
 */
import type { Files } from '../../support/servers/rate-limit-service.ts';

export interface ServiceManifest {
  readonly env: Readonly<Record<string, string>>;
  readonly mounts: Readonly<Record<string, Files>>;
}

const RUNTIME = {
  RUNTIME_ROOT: '/data',
  RUNTIME_SUBDIRECTORY: 'ratelimit',
  RUNTIME_WATCH_ROOT: 'false',
  RUNTIME_IGNOREDOTFILES: 'true',
};

/** `samples/ratelimit/rate-limit-service.yaml` */
export const ISTIO: ServiceManifest = {
  env: {
    ...RUNTIME,
    LOG_LEVEL: 'debug',
    REDIS_SOCKET_TYPE: 'tcp',
    REDIS_URL: 'redis:6379',
    USE_STATSD: 'false',
    HOST: '::',
    GRPC_HOST: '::',
  },
  mounts: {
    '/data/ratelimit/config': {
      'config.yaml': `domain: ratelimit
descriptors:
  - key: PATH
    value: "/productpage"
    rate_limit:
      unit: minute
      requests_per_unit: 1
  - key: PATH
    rate_limit:
      unit: minute
      requests_per_unit: 100
`,
    },
  },
};

/** `examples/ratelimit/02-ratelimit.yaml` */
export const CONTOUR: ServiceManifest = {
  env: {
    ...RUNTIME,
    USE_STATSD: 'false',
    LOG_LEVEL: 'debug',
    REDIS_SOCKET_TYPE: 'tcp',
    REDIS_URL: 'localhost:6379',
  },
  mounts: {
    '/data/ratelimit/config': {
      'ratelimit-config.yaml': `domain: contour
descriptors:
  - key: generic_key
    value: foo
    rate_limit:
      unit: minute
      requests_per_unit: 1
  - key: remote_address
    rate_limit:
      unit: minute
      requests_per_unit: 3
`,
    },
  },
};

/**
 * The deployment that Envoy Gateway creates. It mounts certificates at `/certs`, and limits arrive
 * through xDS.
 */
export const ENVOY_GATEWAY: ServiceManifest = {
  env: {
    ...RUNTIME,
    LOG_LEVEL: 'info',
    USE_STATSD: 'false',
    CONFIG_TYPE: 'GRPC_XDS_SOTW',
    CONFIG_GRPC_XDS_SERVER_URL: 'envoy-gateway:18001',
    CONFIG_GRPC_XDS_NODE_ID: 'envoy-ratelimit',
    GRPC_SERVER_USE_TLS: 'true',
    GRPC_SERVER_TLS_CERT: '/certs/tls.crt',
    GRPC_SERVER_TLS_KEY: '/certs/tls.key',
    GRPC_SERVER_TLS_CA_CERT: '/certs/ca.crt',
    CONFIG_GRPC_XDS_SERVER_USE_TLS: 'true',
    CONFIG_GRPC_XDS_CLIENT_TLS_CERT: '/certs/tls.crt',
    CONFIG_GRPC_XDS_CLIENT_TLS_KEY: '/certs/tls.key',
    CONFIG_GRPC_XDS_SERVER_TLS_CACERT: '/certs/ca.crt',
    FORCE_START_WITHOUT_INITIAL_CONFIG: 'true',
    REDIS_SOCKET_TYPE: 'tcp',
    REDIS_URL: 'redis.redis.svc:6379',
    USE_PROMETHEUS: 'true',
    PROMETHEUS_ADDR: ':19001',
    PROMETHEUS_MAPPER_YAML: '/etc/statsd-exporter/conf.yaml',
  },
  mounts: {
    '/etc/statsd-exporter': {
      'conf.yaml': `mappings:
  - match: "ratelimit.service.rate_limit.*.*.total_hits"
    name: "ratelimit_service_rate_limit_total_hits"
    timer_type: "histogram"
    labels: { domain: "$1", key1: "$2" }
`,
    },
  },
};
