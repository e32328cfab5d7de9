/**
 * The environment variables of envoyproxy/ratelimit, as a configuration file. `/bin/ratelimit`
 * reads them, so that its deployments only need another image.
 */

import { resolve } from 'node:path';
import type { ConfigError } from '../../config/config-errors.ts';
import type { Env } from '../../config/env-references.ts';
import { validateConfig } from '../../config/load-config.ts';
import type { QuickResult } from '../../config/quick-config.ts';
import { DOMAINS_EXTENSION } from './domains-extension.ts';

/** Without their effect, limits or access would differ. */
const UNSUPPORTED =
  `BACKEND_TYPE STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT RESPONSE_DYNAMIC_METADATA GRPC_CLIENT_TLS_SAN
  LIMIT_PER_UNIT_HEADERS_ENABLED LIMIT_REQUEST_HEADERS_ENABLED USE_CALENDAR_MONTH_RATE_LIMIT USE_CALENDAR_YEAR_RATE_LIMIT
  WEEK_RATE_LIMIT_RESET_DAY REDIS_AUTH_FILE REDIS_AWS_IAM_AUTH REDIS_TLS_SKIP_HOSTNAME_VERIFICATION
  CONFIG_GRPC_XDS_CLIENT_ADDITIONAL_HEADERS CONFIG_GRPC_XDS_NODE_METADATA LIMIT_LIMIT_HEADER LIMIT_REMAINING_HEADER
  LIMIT_RESET_HEADER NEAR_LIMIT_RATIO`.split(/\s+/);
const DEFAULT_REDIS_SOCKET = '/var/run/nutcracker/ratelimit.sock';
/** Values that change nothing. */
const DEFAULTS = /^(?:|0|f|false|redis|thursday|0\.8)$/i;
const LEVELS: Readonly<Record<string, string>> = {
  trace: 'debug',
  warning: 'warn',
  fatal: 'error',
  panic: 'error',
};

/** Creates the configuration from the variables. Errors and warnings have one line each. */
export function configFromEnv(given: Env): QuickResult {
  const { file, env, errors, warnings } = readRateLimitEnv(given);
  if (errors.length > 0) return { errors };

  const extensions = [DOMAINS_EXTENSION];
  const result = validateConfig(file, 'environment', { env, extensions });
  if ('errors' in result) return { errors: result.errors.map(lineOf) };
  return { config: result.config, warnings: [...warnings, ...result.warnings.map(lineOf)] };
}

function lineOf({ message, hint }: ConfigError): string {
  return hint === undefined ? message : `${message} (${hint})`;
}

/** The file refers to variables in the returned `env`, so errors name them. */
function readRateLimitEnv(given: Env) {
  const env: Record<string, string | undefined> = { ...given };
  /** Returns a reference, or undefined if the variable is not set. */
  const refer = (name: string, value = given[name]): string | undefined => {
    env[name] = value;
    return value ? `\${${name}}` : undefined;
  };
  const isOn = (name: string): boolean => isTrue(given[name]);
  const isUsed = (name: string): boolean => !DEFAULTS.test(given[name] ?? '');
  const ifOn = <T>(name: string, value: T): T | undefined => (isOn(name) ? value : undefined);
  const address = (prefix: string, port: string): string => {
    const host = given[`${prefix}HOST`] || '0.0.0.0';
    const name = refer(`${prefix}HOST`, host.includes(':') ? `[${host}]` : host);
    return `${name}:${refer(`${prefix}PORT`, given[`${prefix}PORT`] || port)}`;
  };
  const pair = (prefix: string) => ({ cert: refer(`${prefix}_CERT`), key: refer(`${prefix}_KEY`) });
  const user = (name: string) => {
    const [, username, password] = /^(?:([^:]*):)?(.*)$/s.exec(given[name] ?? '') ?? [];
    return { username: refer(`${name}_USER`, username), password: refer(name, password) };
  };

  const nodes = (given['REDIS_URL'] || DEFAULT_REDIS_SOCKET).split(',');
  const urls = nodes.map((node, i) => refer(`REDIS_URL${i || ''}`, redisUrlOf(node, given)));
  const servers = {
    single: { url: urls[0] },
    cluster: { cluster: urls },
    sentinel: {
      sentinel: { name: nodes[0], nodes: nodes.slice(1), ...user('REDIS_SENTINEL_AUTH') },
    },
  }[given['REDIS_TYPE']?.toLowerCase() || 'single'];
  const folders = [
    given['RUNTIME_ROOT'] || '/srv/runtime_data/current',
    given['RUNTIME_SUBDIRECTORY'] || '.',
  ];
  const config = [...folders, given['RUNTIME_APPDIRECTORY'] || 'config'].join('/');
  const isXds = given['CONFIG_TYPE'] === 'GRPC_XDS_SOTW';
  const xds = {
    server: refer('CONFIG_GRPC_XDS_SERVER_URL') ?? 'localhost:18000',
    node: refer('CONFIG_GRPC_XDS_NODE_ID'),
    tls: ifOn('CONFIG_GRPC_XDS_SERVER_USE_TLS', {
      ca: refer('CONFIG_GRPC_XDS_SERVER_TLS_CACERT'),
      ...pair('CONFIG_GRPC_XDS_CLIENT_TLS'),
      servername: refer('CONFIG_GRPC_XDS_SERVER_TLS_SAN'),
    }),
  };
  const clientCa = refer('GRPC_CLIENT_TLS_CACERT');
  const level = given['LOG_LEVEL']?.toLowerCase() || 'warn';
  const metrics = given['PROMETHEUS_ADDR'] || ifOn('USE_PROMETHEUS', ':9090');
  const file = {
    admin: {
      listen: refer('PROMETHEUS_ADDR', metrics?.replace(/^:/, '0.0.0.0:')),
      token: refer('SLUICE_ADMIN_TOKEN'),
    },
    log: { level: refer('LOG_LEVEL', LEVELS[level] ?? level) },
    redis: {
      ...servers,
      ...user('REDIS_AUTH'),
      tls: ifOn('REDIS_TLS', { ca: refer('REDIS_TLS_CACERT'), ...pair('REDIS_TLS_CLIENT') }),
    },
    rateLimitService: {
      listen: given['GRPC_UDS'] ? `unix:${refer('GRPC_UDS')}` : address('GRPC_', '8081'),
      http: [address('', '8080'), address('DEBUG_', '6070')],
      tls: ifOn('GRPC_SERVER_USE_TLS', { certificates: [pair('GRPC_SERVER_TLS')], clientCa }),
      ...(isXds ? { xds } : { config: refer('RUNTIME_ROOT', config) }),
      requireConfig:
        isOn('HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED') ||
        (isXds && !isOn('FORCE_START_WITHOUT_INITIAL_CONFIG')),
      mergeDomains: isOn('MERGE_DOMAIN_CONFIG'),
      counting: refer('SLUICE_COUNTING'),
      onFailure: refer('SLUICE_ON_FAILURE'),
      mode: isOn('SHADOW_MODE') ? 'shadow' : ifOn('QUOTA_MODE', 'quota'),
      keyPrefix: refer('CACHE_KEY_PREFIX'),
      headers: isOn('LIMIT_RESPONSE_HEADERS_ENABLED'),
      metricsPath: refer('PROMETHEUS_PATH'),
    },
  };
  return {
    file,
    env,
    errors: UNSUPPORTED.filter(isUsed).map(
      (name) => `${name}: not supported (see docs/envoy-rate-limit.md)`,
    ),
    warnings: telemetryWarnings(given),
  };
}

/** Whether a variable is true, as Go's strconv.ParseBool reads it. */
function isTrue(value: string | undefined): boolean {
  return value !== undefined && /^(?:1|t|true)$/i.test(value);
}

/**
 * Converts one address of `REDIS_URL`. The default of `REDIS_SOCKET_TYPE` is `unix`, but an address
 * with a port is always TCP.
 */
function redisUrlOf(address: string, given: Env): string {
  const type = given['REDIS_SOCKET_TYPE']?.toLowerCase();
  const isAbsoluteSocket = address.startsWith('/') && !type?.startsWith('tcp');
  const isRelativeSocket = type === 'unix' && !address.includes(':');
  if (isAbsoluteSocket || isRelativeSocket) return `unix:${resolve(address)}`;

  const scheme = isTrue(given['REDIS_TLS']) ? 'rediss://' : 'redis://';
  return address.replace(/^(?:redis:\/\/)?(?!rediss:)/, scheme);
}

/**
 * Returns a warning for each kind of telemetry that the reference would send, but Sluice does not.
 */
function telemetryWarnings(given: Env): readonly string[] {
  const isOn = (name: string): boolean => isTrue(given[name]);
  const hint = 'for metrics, set USE_PROMETHEUS=true';
  const enabled = ['USE_STATSD', 'USE_DOG_STATSD', 'TRACING_ENABLED'].filter(isOn);
  const warnings = enabled.map((name) => `${name}: no effect (${hint})`);

  const hasChosenMetrics = ['USE_PROMETHEUS', 'USE_DOG_STATSD', 'DISABLE_STATS'].some(isOn);
  if (!given['USE_STATSD'] && !hasChosenMetrics) {
    warnings.push(
      `USE_STATSD: true by default, but has no effect (${hint}; otherwise USE_STATSD=false)`,
    );
  }
  return warnings;
}
