/**
 * The configuration from command-line flags: one upstream and one limit. It passes the same checks
 * as a file.
 */

import type { Address, Config } from './config.ts';
import type { ConfigError } from './config-errors.ts';
import { formatConfigError, withHint } from './config-errors.ts';
import { dataDefaultsOf } from './data-defaults.ts';
import type { ConfigExtension } from './extension.ts';
import { loadConfigFile, validateConfig } from './load-config.ts';
import type { Env } from './reading/env-references.ts';

/** Flags of the command line. Several values are a list, or separated by commas. */
export interface QuickFlags {
  /** Servers of the upstream. Default `SLUICE_DEMO_UPSTREAM`. */
  readonly upstream?: string | readonly string[] | undefined;
  /** Rates. Required with `upstream`; the demo has 10/10s. */
  readonly limit?: string | readonly string[] | undefined;
  /** Parts of the key. Default `ip`. */
  readonly key?: string | readonly string[] | undefined;
  /** Sources in the key whose values the lists of busiest keys show instead of hashes. */
  readonly showKey?: string | readonly string[] | undefined;
  /** Default `SLUICE_REDIS_URL`. If set, the limit is shared through Redis. */
  readonly redis?: string | undefined;
  /** URLs of some nodes of a Redis Cluster. Instead of `redis`; overrides `SLUICE_REDIS_URL`. */
  readonly redisCluster?: string | readonly string[] | undefined;
  /** The prefix of all keys in Redis. Requires Redis. */
  readonly keyPrefix?: string | undefined;
  /**
   * Addresses of instances that share the limit, this one first, or a DNS name that resolves to all
   * of them. The secret is `SLUICE_PEER_SECRET`.
   */
  readonly peers?: string | readonly string[] | undefined;
  /** Addresses and address blocks. */
  readonly trustedProxies?: string | readonly string[] | undefined;
  readonly listen?: string | undefined;
  /** Directory with limits of envoyproxy/ratelimit. Instead of `upstream`, or in addition. */
  readonly envoyConfig?: string | undefined;
  readonly rlsListen?: string | undefined;
  /** PEM files. Require each other. */
  readonly tlsCert?: string | undefined;
  readonly tlsKey?: string | undefined;
  /** The token is `SLUICE_ADMIN_TOKEN`. */
  readonly admin?: string | undefined;
  /** `off`, or the fraction of allowed requests to log. */
  readonly accessLog?: string | undefined;
  readonly env: Env;
}

/**
 * Errors and warnings have one line each, which starts with the flag: `--limit: "100" is not a rate
 * (…)`.
 */
export type QuickResult =
  | { readonly config: Config; readonly warnings: readonly string[] }
  | { readonly errors: readonly string[] };

const QUICK_NAMES = { upstream: 'upstream', route: 'default', limit: 'per-client' } as const;
const DEMO_LIMIT = '10/10s';
/** `https://` with a name, not an address. */
const HTTPS_NAME = /^https:\/\/(?![\d.]+(?:[:/]|$)|\[)/i;
/** Replace hints that apply only to files. */
const FLAG_HINTS: Readonly<Record<string, string>> = {
  'open-admin': 'set SLUICE_ADMIN_TOKEN, or listen on 127.0.0.1',
  'open-peers':
    'set SLUICE_PEER_SECRET to the same value on all instances, or use addresses such as ' +
    '127.0.0.1:7946',
  'unsigned-peers': 'set SLUICE_PEER_SECRET to the same value on all instances',
  'no-redis': 'use --redis redis://127.0.0.1:6379',
  'forgotten-quota': 'use --redis, or a configuration file',
  'large-fleet':
    'use --redis instead of --peers; see docs/guides/size-a-fleet.md#maximum-fleet-size',
  'made-up-keys': 'use a configuration file, and add a limit with key: ip',
};

/** Creates the configuration. Never throws. */
export function quickConfig(
  flags: QuickFlags,
  extensions: readonly ConfigExtension[] = [],
): QuickResult {
  if (flags.redis !== undefined && flags.redisCluster !== undefined) {
    return { errors: ['--redis-cluster: cannot be combined with --redis (remove one of them)'] };
  }
  if (flags.keyPrefix !== undefined && redisSettings(flags) === undefined) {
    return { errors: ['--key-prefix: requires Redis (add --redis or --redis-cluster)'] };
  }

  const proxy = proxyOf(flags);
  const missing = missingFlags(flags, proxy);
  if (missing.length > 0) return { errors: missing };

  const file = { ...instanceSettings(flags), ...(proxy && proxySettings(proxy)) };
  // The texts are literal, because the shell has already inserted variables.
  const dataDefaults = dataDefaultsOf(flags.env);
  const result = validateConfig(file, 'flags', { extensions, dataDefaults });
  const lines = (found: readonly ConfigError[]): string[] =>
    found.map((error) => line(error, flags));
  if ('errors' in result) return { errors: lines(result.errors) };
  return { config: result.config, warnings: lines(result.warnings) };
}

/** What the flags say about the only upstream and its limit. */
interface QuickProxy {
  readonly servers: readonly string[];
  readonly rates: readonly string[];
  readonly key: readonly string[];
  readonly showKey: readonly string[] | undefined;
}

/** Returns undefined if the instance only serves Envoy. */
function proxyOf(flags: QuickFlags): QuickProxy | undefined {
  const demoServer = flags.upstream === undefined ? flags.env['SLUICE_DEMO_UPSTREAM'] : undefined;
  const defaultLimit = demoServer === undefined ? undefined : DEMO_LIMIT;
  const servers = entries(flags.upstream ?? demoServer);
  const rates = entries(flags.limit ?? defaultLimit);

  const hasProxyFlags = servers.length > 0 || rates.length > 0;
  if (flags.envoyConfig !== undefined && !hasProxyFlags) return undefined;

  const showKey = flags.showKey === undefined ? undefined : entries(flags.showKey);
  return { servers, rates, key: entries(flags.key ?? 'ip'), showKey };
}

function missingFlags({ tlsCert, tlsKey }: QuickFlags, proxy: QuickProxy | undefined): string[] {
  const errors: string[] = [];
  if (proxy?.servers.length === 0) {
    errors.push('--upstream: missing (for example --upstream http://localhost:3000)');
  }
  if (proxy?.rates.length === 0) {
    errors.push('--limit: missing (for example --limit 100/1m)');
  }
  if (tlsCert === undefined && tlsKey !== undefined) {
    errors.push('--tls-cert: missing (the certificate of --tls-key)');
  }
  if (tlsKey === undefined && tlsCert !== undefined) {
    errors.push('--tls-key: missing (the private key of --tls-cert)');
  }
  return errors;
}

/** Returns the settings besides upstreams, routes and limits. Empty variables count as unset. */
function instanceSettings(flags: QuickFlags): object {
  const { env, tlsCert: cert, tlsKey: key, accessLog, envoyConfig, rlsListen } = flags;
  const logsFraction = accessLog !== undefined && /^[\d.]+$/.test(accessLog);

  return {
    listen: flags.listen,
    tls: cert && key && { certificates: [{ cert, key }] },
    admin: { listen: flags.admin, token: env['SLUICE_ADMIN_TOKEN'] || undefined },
    trustedProxies: flags.trustedProxies && entries(flags.trustedProxies),
    redis: redisSettings(flags),
    peers: peersSettings(flags),
    log: { access: logsFraction ? Number(accessLog) : accessLog },
    rateLimitService: (envoyConfig ?? rlsListen) && { listen: rlsListen, config: envoyConfig },
  };
}

function redisSettings({ redis, redisCluster, keyPrefix, env }: QuickFlags): unknown {
  if (redisCluster !== undefined) return { cluster: entries(redisCluster), keyPrefix };

  const url = redis ?? (env['SLUICE_REDIS_URL'] || undefined);
  return url && { url, keyPrefix };
}

function peersSettings({ peers, env }: QuickFlags): unknown {
  const hosts = entries(peers);
  const [first] = hosts;
  // An empty flag stays in the settings, so that the validation reports it.
  if (!first) return first;

  const signing = env['SLUICE_PEER_SECRET'] || undefined;
  const second = env['SLUICE_SECOND_PEER_SECRET'];
  // Without the first secret, the validation reports an empty entry.
  const secret = second ? [signing ?? '', second] : signing;
  const isDnsName = hosts.length === 1 && !first.includes(':');
  if (isDnsName) return { secret, discovery: { dns: first } };
  return { secret, listen: first, discovery: { hosts } };
}

function proxySettings({ servers, rates, key, showKey }: QuickProxy): object {
  const { upstream, route, limit } = QUICK_NAMES;
  // Public services reject other hosts than their own.
  const preserveHost = !servers.some((server) => HTTPS_NAME.test(server));

  return {
    upstreams: { [upstream]: { servers, preserveHost } },
    routes: [{ name: route, upstream, limits: [limit] }],
    limits: { [limit]: { key, showKey, rate: rates } },
  };
}

/** Returns the values of a flag, which may be repeated or contain commas. */
function entries(given: string | readonly string[] = []): string[] {
  const texts = typeof given === 'string' ? [given] : given;
  return texts.flatMap((text) => text.split(',')).map((text) => text.trim());
}

function line(error: ConfigError, flags: QuickFlags): string {
  const hint = FLAG_HINTS[error.code] ?? error.hint;
  return `${sourceOf(error.path, flags)}: ${withHint(error.message, hint)}`;
}

function sourceOfRedis(path: string, flags: QuickFlags): string {
  if (path === 'redis/keyPrefix') return '--key-prefix';
  if (flags.redisCluster !== undefined) return '--redis-cluster';
  return flags.redis === undefined ? 'SLUICE_REDIS_URL' : '--redis';
}

function sourceOfPeers(path: string): string {
  if (path === 'peers/secret/1') return 'SLUICE_SECOND_PEER_SECRET';
  return path.startsWith('peers/secret') ? 'SLUICE_PEER_SECRET' : '--peers';
}

/** Returns the flag or the variable that the setting at `path` comes from. */
function sourceOf(path: string, flags: QuickFlags): string {
  const [section] = path.split('/');
  switch (section) {
    case 'upstreams':
      return flags.upstream === undefined ? 'SLUICE_DEMO_UPSTREAM' : '--upstream';
    case 'rateLimitService':
      return path.endsWith('/listen') ? '--rls-listen' : '--envoy-config';
    case 'redis':
      return sourceOfRedis(path, flags);
    case 'peers':
      return sourceOfPeers(path);
    case 'admin':
      if (path === 'admin/token') return 'SLUICE_ADMIN_TOKEN';
      return flags.admin === undefined ? '--listen' : '--admin';
    case 'listen':
      return '--listen';
    case 'log':
      return '--access-log';
    case 'tls':
      return path.endsWith('/key') ? '--tls-key' : '--tls-cert';
    case 'trustedProxies':
      return '--trusted-proxies';
    default:
      if (path.startsWith(`limits/${QUICK_NAMES.limit}/showKey`)) return '--show-key';
      return path.startsWith(`limits/${QUICK_NAMES.limit}/key`) ? '--key' : '--limit';
  }
}

/** The address of the admin listener, or a one-line error. */
export type AdminAddress = { readonly address: Address } | { readonly error: string };

/**
 * Reads the address of the admin listener from a configuration file. Ignores errors in other
 * settings: a running instance keeps its old configuration then, and is still healthy. Never
 * throws. Synchronous.
 */
export function adminAddressOf(file: string, env: Env): AdminAddress {
  const result = loadConfigFile(file, env);
  if ('config' in result) return { address: result.config.admin.listen };
  const { adminListen: address, errors } = result;
  return address === undefined ? { error: describe(errors, file) } : { address };
}

function describe(errors: readonly ConfigError[], file: string): string {
  const error = errors.find(({ path }) => path.startsWith('admin')) ?? errors[0];
  return error === undefined ? `${file}: admin.listen cannot be read` : formatConfigError(error);
}
