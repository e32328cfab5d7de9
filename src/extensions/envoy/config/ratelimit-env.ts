/**
 * The environment variables of envoyproxy/ratelimit, as a configuration file. `/bin/ratelimit`
 * reads them, so that its deployments only need another image.
 */

import { networkInterfaces } from 'node:os';
import { resolve } from 'node:path';
import type { ConfigError } from '../../../config/config-errors.ts';
import { validateConfig } from '../../../config/load-config.ts';
import type { QuickResult } from '../../../config/quick-config.ts';
import type { Env } from '../../../config/reading/env-references.ts';
import { DOMAINS_EXTENSION } from './domains-extension.ts';
import { ignoredVariables } from './ignored-variables.ts';
import { isTrue, metricsAddressOf, WILDCARD_HOST } from './metrics-address.ts';

/** These variables are errors, because ignoring them would change limits or access. */
const UNSUPPORTED = [
  'BACKEND_TYPE',
  'STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT',
  'RESPONSE_DYNAMIC_METADATA',
  'GRPC_CLIENT_TLS_SAN',
  'LIMIT_PER_UNIT_HEADERS_ENABLED',
  'LIMIT_REQUEST_HEADERS_ENABLED',
  'USE_CALENDAR_MONTH_RATE_LIMIT',
  'USE_CALENDAR_YEAR_RATE_LIMIT',
  'WEEK_RATE_LIMIT_RESET_DAY',
  'REDIS_AUTH_FILE',
  'REDIS_AWS_IAM_AUTH',
  'REDIS_TLS_SKIP_HOSTNAME_VERIFICATION',
  'CONFIG_GRPC_XDS_CLIENT_ADDITIONAL_HEADERS',
  'CONFIG_GRPC_XDS_NODE_METADATA',
  'LIMIT_LIMIT_HEADER',
  'LIMIT_REMAINING_HEADER',
  'LIMIT_RESET_HEADER',
  'NEAR_LIMIT_RATIO',
];
const DEFAULT_REDIS_SOCKET = '/var/run/nutcracker/ratelimit.sock';
/** The default values of the unsupported variables, which are harmless. */
const DEFAULTS = /^(?:|0|f|false|redis|thursday|0\.8)$/i;
/** The log levels of envoyproxy/ratelimit that have another name in Sluice. */
const LEVELS: Readonly<Record<string, string>> = {
  trace: 'debug',
  warning: 'warn',
  fatal: 'error',
  panic: 'error',
};

/**
 * Creates the configuration from the variables. Errors and warnings have one line each.
 *
 * @param hasIpv6 whether listeners on all interfaces accept IPv6 in addition to IPv4
 */
export function configFromEnv(given: Env, hasIpv6 = hasIpv6Address()): QuickResult {
  const errors = UNSUPPORTED.filter((name) => !DEFAULTS.test(given[name] ?? '')).map(
    (name) => `${name}: not supported (see docs/guides/replace-envoys-rate-limit-service.md)`,
  );
  if (errors.length > 0) return { errors };

  const variables = new Variables(given, hasIpv6);
  const file = settingsOf(variables);
  const env = variables.referenced;
  const extensions = [DOMAINS_EXTENSION];
  const result = validateConfig(file, 'environment', { env, extensions });
  if ('errors' in result) return { errors: result.errors.map(lineOf) };

  const ignored = ignoredVariables(given).map(
    (name) =>
      `${name}: no effect (remove it; ` +
      'see docs/guides/replace-envoys-rate-limit-service.md#differences)',
  );
  return {
    config: result.config,
    warnings: [...telemetryWarnings(given), ...ignored, ...result.warnings.map(lineOf)],
  };
}

/** Whether the machine has IPv6. Without it, a listener at `::` may fail to start. */
function hasIpv6Address(): boolean {
  const addresses = Object.values(networkInterfaces()).flat();
  return addresses.some((address) => address?.family === 'IPv6');
}

function lineOf({ message, hint }: ConfigError): string {
  return hint === undefined ? message : `${message} (${hint})`;
}

/** Turns variables into references, `${NAME}`, so that an error in a setting names its variable. */
class Variables {
  readonly given: Env;
  /** The values that the references stand for, converted to the notation of Sluice. */
  readonly referenced: Record<string, string | undefined>;
  readonly #allInterfaces: string;

  constructor(given: Env, hasIpv6: boolean) {
    this.given = given;
    this.referenced = { ...given };
    this.#allInterfaces = hasIpv6 ? '[::]' : '0.0.0.0';
  }

  /** Returns a reference that stands for `value`, or undefined if the value is empty. */
  refer(name: string, value = this.given[name]): string | undefined {
    this.referenced[name] = value;
    return value ? `\${${name}}` : undefined;
  }

  isOn(name: string): boolean {
    return isTrue(this.given[name]);
  }

  /** Returns `value` if the variable is true. */
  ifOn<Value>(name: string, value: Value): Value | undefined {
    return this.isOn(name) ? value : undefined;
  }

  /**
   * Returns a host, with or without a port, as Go listens on it. There, an empty host, `0.0.0.0`
   * and `[::]` all cover each IP version that the machine has.
   */
  listener(address: string): string {
    return address.replace(WILDCARD_HOST, this.#allInterfaces);
  }

  /** Joins the variables that end in `HOST` and `PORT`. */
  address(prefix: string, defaultPort: string): string {
    const host = this.given[`${prefix}HOST`] ?? '';
    const port = this.given[`${prefix}PORT`] || defaultPort;
    const bracketed = this.listener(host.includes(':') ? `[${host}]` : host);
    return `${this.refer(`${prefix}HOST`, bracketed)}:${this.refer(`${prefix}PORT`, port)}`;
  }

  certificate(prefix: string): object {
    return { cert: this.refer(`${prefix}_CERT`), key: this.refer(`${prefix}_KEY`) };
  }

  /** Splits a variable that contains `password` or `username:password`. */
  credentials(name: string): object {
    const [, username, password] = /^(?:([^:]*):)?(.*)$/s.exec(this.given[name] ?? '') ?? [];
    return { username: this.refer(`${name}_USER`, username), password: this.refer(name, password) };
  }
}

/** Returns the content of the equivalent configuration file. */
function settingsOf(variables: Variables): object {
  const { given } = variables;
  const level = given['LOG_LEVEL']?.toLowerCase() || 'warn';
  const metricsAddress = metricsAddressOf(given);

  return {
    admin: {
      listen: variables.refer(
        'PROMETHEUS_ADDR',
        metricsAddress && variables.listener(metricsAddress),
      ),
      token: variables.refer('SLUICE_ADMIN_TOKEN'),
    },
    log: { level: variables.refer('LOG_LEVEL', LEVELS[level] ?? level) },
    redis: {
      ...redisServersOf(variables),
      ...variables.credentials('REDIS_AUTH'),
      tls: variables.ifOn('REDIS_TLS', {
        ca: variables.refer('REDIS_TLS_CACERT'),
        ...variables.certificate('REDIS_TLS_CLIENT'),
      }),
    },
    rateLimitService: serviceSettingsOf(variables),
  };
}

/** Returns undefined for an unknown `REDIS_TYPE`, so that the validation misses the servers. */
function redisServersOf(variables: Variables): object | undefined {
  const { given } = variables;
  const nodes = (given['REDIS_URL'] || DEFAULT_REDIS_SOCKET).split(',');
  const urls = nodes.map((node, i) => {
    const name = i === 0 ? 'REDIS_URL' : `REDIS_URL${i}`;
    return variables.refer(name, redisUrlOf(node, given));
  });

  switch (given['REDIS_TYPE']?.toLowerCase() || 'single') {
    case 'single':
      return { url: urls[0] };
    case 'cluster':
      return { cluster: urls };
    case 'sentinel': {
      const [name, ...sentinels] = nodes;
      const credentials = variables.credentials('REDIS_SENTINEL_AUTH');
      return { sentinel: { name, nodes: sentinels, ...credentials } };
    }
    default:
      return undefined;
  }
}

function serviceSettingsOf(variables: Variables): object {
  const socket = variables.refer('GRPC_UDS');
  const isXds = variables.given['CONFIG_TYPE'] === 'GRPC_XDS_SOTW';
  const waitsForXds = isXds && !variables.isOn('FORCE_START_WITHOUT_INITIAL_CONFIG');

  return {
    listen: socket ? `unix:${socket}` : variables.address('GRPC_', '8081'),
    http: [variables.address('', '8080'), variables.address('DEBUG_', '6070')],
    tls: variables.ifOn('GRPC_SERVER_USE_TLS', {
      certificates: [variables.certificate('GRPC_SERVER_TLS')],
      clientCa: variables.refer('GRPC_CLIENT_TLS_CACERT'),
    }),
    xds: isXds ? xdsSettingsOf(variables) : undefined,
    config: isXds ? undefined : variables.refer('RUNTIME_ROOT', limitsFolderOf(variables.given)),
    requireConfig: variables.isOn('HEALTHY_WITH_AT_LEAST_ONE_CONFIG_LOADED') || waitsForXds,
    mergeDomains: variables.isOn('MERGE_DOMAIN_CONFIG'),
    counting: variables.refer('SLUICE_COUNTING'),
    onFailure: variables.refer('SLUICE_ON_FAILURE'),
    mode: variables.ifOn('SHADOW_MODE', 'shadow') ?? variables.ifOn('QUOTA_MODE', 'quota'),
    keyPrefix: variables.refer('CACHE_KEY_PREFIX'),
    headers: variables.isOn('LIMIT_RESPONSE_HEADERS_ENABLED'),
    metricsPath: variables.refer('PROMETHEUS_PATH'),
  };
}

function xdsSettingsOf(variables: Variables): object {
  return {
    server: variables.refer('CONFIG_GRPC_XDS_SERVER_URL') ?? 'localhost:18000',
    node: variables.refer('CONFIG_GRPC_XDS_NODE_ID'),
    tls: variables.ifOn('CONFIG_GRPC_XDS_SERVER_USE_TLS', {
      ca: variables.refer('CONFIG_GRPC_XDS_SERVER_TLS_CACERT'),
      ...variables.certificate('CONFIG_GRPC_XDS_CLIENT_TLS'),
      servername: variables.refer('CONFIG_GRPC_XDS_SERVER_TLS_SAN'),
    }),
  };
}

function limitsFolderOf(given: Env): string {
  const root = given['RUNTIME_ROOT'] || '/srv/runtime_data/current';
  const subdirectory = given['RUNTIME_SUBDIRECTORY'] || '.';
  const appDirectory = given['RUNTIME_APPDIRECTORY'] || 'config';
  return `${root}/${subdirectory}/${appDirectory}`;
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
