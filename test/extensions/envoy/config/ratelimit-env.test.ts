/** The environment variables of envoyproxy/ratelimit, which `/bin/ratelimit` reads. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: ${NAME} is a reference
import assert from 'node:assert/strict';
import { resolve } from 'node:path';
import { test } from 'node:test';
import type { Config } from '../../../../src/config/config.ts';
import { configFromEnv } from '../../../../src/extensions/envoy/config/ratelimit-env.ts';

/** Limits come from an xDS server, so that no files are needed. */
const BASE = {
  CONFIG_TYPE: 'GRPC_XDS_SOTW',
  REDIS_URL: 'redis:6379',
  SLUICE_ADMIN_TOKEN: 'generated-at-the-start',
};

function load(env: Record<string, string>, machine = { hasIpv6: true }): Config {
  const result = configFromEnv({ ...BASE, ...env }, machine.hasIpv6);
  if ('errors' in result) throw new Error(result.errors.join('\n'));
  return result.config;
}

function errorsOf(env: Record<string, string>): readonly string[] {
  const result = configFromEnv({ ...BASE, ...env });
  return 'errors' in result ? result.errors : [];
}

test('the defaults are those of envoyproxy/ratelimit', () => {
  const { rateLimitService: service, redis, log, routes, admin } = load({});
  assert.deepEqual(service?.listen, { host: '::', port: 8081 });
  assert.deepEqual(service?.http, [
    { host: '::', port: 8080 },
    { host: '::', port: 6070 },
  ]);
  assert.deepEqual(service?.xds, {
    server: { host: 'localhost', port: 18_000 },
    node: 'default',
    tls: undefined,
  });
  assert.deepEqual(
    [service?.requireConfig, service?.mode, service?.headers],
    [true, 'enforce', false],
  );
  assert.deepEqual(redis?.url?.address, { host: 'redis', port: 6379 });
  assert.deepEqual(admin.listen, { host: '127.0.0.1', port: 9088 });
  assert.deepEqual([log.level, routes], ['warn', []]);
});

test('USE_PROMETHEUS serves metrics on port 9090, as envoyproxy/ratelimit does', () => {
  assert.deepEqual(load({ USE_PROMETHEUS: 'true' }).admin.listen, { host: '::', port: 9090 });
});

test('an empty variable counts as unset, and an IPv6 address needs no brackets', () => {
  const { rateLimitService: service } = load({
    GRPC_HOST: '::1',
    GRPC_PORT: '',
    HOST: '',
    LOG_LEVEL: '',
  });
  assert.deepEqual(service?.listen, { host: '::1', port: 8081 });
  assert.deepEqual(service?.http[0], { host: '::', port: 8080 });
});

test('each wildcard address covers the IP versions that the machine has', () => {
  const hostsOf = (host: string, hasIpv6: boolean): Set<string | undefined> => {
    const metrics = host.includes(':') ? `[${host}]:9090` : `${host}:9090`;
    const env = { HOST: host, GRPC_HOST: host, DEBUG_HOST: host, PROMETHEUS_ADDR: metrics };
    const { rateLimitService: service, admin } = load(env, { hasIpv6 });
    const addresses = [service?.listen, ...(service?.http ?? []), admin.listen];
    return new Set(addresses.map((address) => address?.host));
  };
  for (const wildcard of ['', '0.0.0.0', '::']) {
    assert.deepEqual(hostsOf(wildcard, true), new Set(['::']), wildcard);
    assert.deepEqual(hostsOf(wildcard, false), new Set(['0.0.0.0']), wildcard);
  }
  assert.deepEqual(hostsOf('127.0.0.1', true), new Set(['127.0.0.1']));
});

test('Redis may be one server, a cluster or behind sentinels, with credentials and TLS', () => {
  const of = (env: Record<string, string>) => load(env).redis;
  const single = of({ REDIS_URL: 'redis://r:1', REDIS_AUTH: 'pass${word}', REDIS_TLS: 'true' });
  assert.deepEqual(
    [single?.url?.address, single?.username, single?.password],
    [{ host: 'r', port: 1 }, undefined, 'pass${word}'],
  );
  assert.notEqual(single?.tls, undefined);
  const cluster = of({ REDIS_TYPE: 'CLUSTER', REDIS_URL: 'a:1,b:2', REDIS_AUTH: 'user:a:b' });
  assert.deepEqual(
    cluster?.cluster?.map(({ address }) => address.host),
    ['a', 'b'],
  );
  assert.deepEqual([cluster?.username, cluster?.password], ['user', 'a:b']);
  const sentinel = of({
    REDIS_TYPE: 'sentinel',
    REDIS_URL: 'primary,a:1,b:2',
    REDIS_SENTINEL_AUTH: 'secret',
  });
  assert.deepEqual(sentinel?.sentinel, {
    name: 'primary',
    nodes: [
      { host: 'a', port: 1 },
      { host: 'b', port: 2 },
    ],
    username: undefined,
    password: 'secret',
  });
});

test('settings of decisions apply', () => {
  const service = load({
    SHADOW_MODE: 'true',
    CACHE_KEY_PREFIX: 'compare_',
    NEAR_LIMIT_RATIO: '0.8',
    LOCAL_CACHE_SIZE_IN_BYTES: '1000',
    LIMIT_RESPONSE_HEADERS_ENABLED: 'TRUE',
    FORCE_START_WITHOUT_INITIAL_CONFIG: 'true',
    SLUICE_COUNTING: 'exact',
    SLUICE_ON_FAILURE: 'deny',
  }).rateLimitService;
  assert.deepEqual(service, {
    ...service,
    mode: 'shadow',
    keyPrefix: 'compare_',
    headers: true,
    requireConfig: false,
    counting: 'exact',
    onFailure: 'deny',
  });
});

test('variables that would change limits or access, but are not supported, end the start', () => {
  assert.deepEqual(
    errorsOf({
      BACKEND_TYPE: 'memcache',
      REDIS_AWS_IAM_AUTH: 'true',
      GRPC_CLIENT_TLS_SAN: 'envoy',
    }),
    [
      'BACKEND_TYPE: not supported (see docs/guides/replace-envoys-rate-limit-service.md)',
      'GRPC_CLIENT_TLS_SAN: not supported (see docs/guides/replace-envoys-rate-limit-service.md)',
      'REDIS_AWS_IAM_AUTH: not supported (see docs/guides/replace-envoys-rate-limit-service.md)',
    ],
  );
  assert.deepEqual(
    errorsOf({
      BACKEND_TYPE: 'redis',
      REDIS_AWS_IAM_AUTH: 'false',
      WEEK_RATE_LIMIT_RESET_DAY: 'Thursday',
    }),
    [],
  );
});

test('errors name the variable, not its value', () => {
  assert.deepEqual(
    errorsOf({ PORT: 'http', REDIS_SOCKET_TYPE: 'tcp', REDIS_URL: '/var/run/redis.sock' }),
    [
      '"${REDIS_URL}" has an invalid value: the Redis URL has no host ' +
        '(use redis://host:6379, or rediss://host:6379 for TLS)',
      '"${HOST}:${PORT}" has an invalid value, expected an address ' +
        '(use 127.0.0.1:8080 for this machine only, or 0.0.0.0:8080 for all interfaces)',
    ],
  );
  assert.deepEqual(errorsOf({ SLUICE_COUNTING: 'exactly' }), [
    '"${SLUICE_COUNTING}" has an invalid value, expected one of the allowed values ' +
      '(use one of compatible, exact)',
  ]);
  const tls = { GRPC_SERVER_USE_TLS: 'true', GRPC_SERVER_TLS_CERT: '/none' };
  assert.match(errorsOf(tls).join(), /has no key/);
  assert.deepEqual(errorsOf({ ...tls, GRPC_SERVER_TLS_KEY: '/none' }), [
    '"${GRPC_SERVER_TLS_CERT}" cannot be read: the file does not exist',
    '"${GRPC_SERVER_TLS_KEY}" cannot be read: the file does not exist',
  ]);
});

test('telemetry that is not supported causes a warning', () => {
  const result = configFromEnv({ ...BASE, USE_STATSD: 'true' });
  assert.deepEqual('warnings' in result && result.warnings, [
    'USE_STATSD: no effect (for metrics, set USE_PROMETHEUS=true)',
  ]);
});

test('each variable that is set and ignored causes a warning, without its value', () => {
  const result = configFromEnv({
    ...BASE,
    USE_STATSD: 'false',
    GRPC_MAX_CONNECTION_AGE: '5m',
    REDIS_PERSECOND_AUTH: 'secret',
    // Sluice already does what these variables ask for.
    REDIS_PERSECOND: 'false',
    REDIS_POOL_SIZE: '',
    RUNTIME_IGNOREDOTFILES: 'true',
    // Kubernetes sets this variable for a Service with the name `redis`.
    REDIS_SERVICE_HOST: '10.0.0.1',
  });
  const hint = 'remove it; see docs/guides/replace-envoys-rate-limit-service.md#differences';
  assert.deepEqual('warnings' in result && result.warnings, [
    `GRPC_MAX_CONNECTION_AGE: no effect (${hint})`,
    `REDIS_PERSECOND_AUTH: no effect (${hint})`,
  ]);
});

test('StatsD causes a warning by default, unless the deployment has chosen something else', () => {
  const warningsOf = (env: Record<string, string>): string => {
    const result = configFromEnv({ ...BASE, ...env });
    assert.ok('warnings' in result);
    return result.warnings.join();
  };
  assert.match(warningsOf({}), /^USE_STATSD: .*USE_PROMETHEUS=true/);
  assert.match(warningsOf({ USE_STATSD: '' }), /^USE_STATSD: /);
  for (const env of [
    { USE_STATSD: 'false' },
    { USE_PROMETHEUS: 'true' },
    { DISABLE_STATS: 'true' },
  ]) {
    assert.equal(warningsOf(env), '');
  }
});

test('Redis is on a Unix socket by default, unless its address has a port', () => {
  const hostOf = (env: Record<string, string>) => load(env).redis?.url?.address.host;
  assert.equal(hostOf({ REDIS_URL: '' }), 'unix:/var/run/nutcracker/ratelimit.sock');
  assert.equal(hostOf({ REDIS_URL: '/run/r.sock' }), 'unix:/run/r.sock');
  assert.equal(
    hostOf({ REDIS_SOCKET_TYPE: 'unix', REDIS_URL: 'r.sock' }),
    `unix:${resolve('r.sock')}`,
  );
  assert.equal(hostOf({ REDIS_SOCKET_TYPE: 'unix', REDIS_URL: 'redis:6379' }), 'redis');
  assert.equal(hostOf({ REDIS_URL: 'redis' }), 'redis');
});

test('PROMETHEUS_PATH cannot hide the admin API or a probe', () => {
  assert.equal(
    load({ PROMETHEUS_PATH: '/stats/prometheus' }).rateLimitService?.metricsPath,
    '/stats/prometheus',
  );
  for (const path of ['/v1/limits', '/readyz', 'stats']) {
    assert.match(errorsOf({ PROMETHEUS_PATH: path }).join(), /PROMETHEUS_PATH/);
  }
});
