/**
 * The configuration from command-line flags: one upstream and one limit. It passes the same checks
 * as a file.
 */

import { readRateLimitEnv } from '../envoy/ratelimit-env.ts';
import type { Address, Config } from './config.ts';
import type { ConfigError } from './config-errors.ts';
import { formatConfigError } from './config-errors.ts';
import type { Env } from './env-references.ts';
import { loadConfigFile, validateConfig } from './load-config.ts';

/** Flags of the command line. Several values are a list, or separated by commas. */
export interface QuickFlags {
  /** Servers of the upstream. Default `SLUICE_DEMO_UPSTREAM`. */
  readonly upstream?: string | readonly string[] | undefined;
  /** Rates. Required with `upstream`; the demo has 10/10s. */
  readonly limit?: string | readonly string[] | undefined;
  /** Parts of the key. Default `ip`. */
  readonly key?: string | readonly string[] | undefined;
  /** Default `SLUICE_REDIS_URL`. If set, the limit is shared through Redis. */
  readonly redis?: string | undefined;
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
  /** Read the environment variables of envoyproxy/ratelimit instead of flags. */
  readonly ratelimit?: boolean | undefined;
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
    'set SLUICE_PEER_SECRET, the same on all instances, or use addresses such as 127.0.0.1:7946',
  'unsigned-peers': 'set SLUICE_PEER_SECRET, the same on all instances',
  'no-redis': 'use --redis redis://127.0.0.1:6379',
  'forgotten-quota': 'use --redis, or a configuration file with data: <directory>',
  'made-up-keys': 'use a configuration file, and add a limit with key: ip',
};

/** Creates the configuration. Never throws. */
export function quickConfig(flags: QuickFlags): QuickResult {
  const { env, envoyConfig } = flags;
  if (flags.ratelimit) return configFromEnv(env);
  const demo = flags.upstream === undefined ? env['SLUICE_DEMO_UPSTREAM'] : undefined;
  const servers = entries(flags.upstream ?? demo);
  const rates = entries(flags.limit ?? (demo === undefined ? undefined : DEMO_LIMIT));
  const missing: string[] = [];
  const isProxy = envoyConfig === undefined || servers.length + rates.length > 0;
  if (isProxy && servers.length === 0)
    missing.push('--upstream: missing (for example --upstream http://localhost:3000)');
  if (isProxy && rates.length === 0) missing.push('--limit: missing (for example --limit 100/1m)');
  const { tlsCert: cert, tlsKey: key } = flags;
  if (cert === undefined && key !== undefined)
    missing.push('--tls-cert: missing (the certificate of --tls-key)');
  if (key === undefined && cert !== undefined)
    missing.push('--tls-key: missing (the private key of --tls-cert)');
  if (missing.length > 0) return { errors: missing };

  const redis = flags.redis ?? (env['SLUICE_REDIS_URL'] || undefined);
  const token = env['SLUICE_ADMIN_TOKEN'] || undefined;
  const hosts = entries(flags.peers);
  const [first, second] = hosts;
  const isName = second === undefined && first?.includes(':') === false;
  const { accessLog } = flags;
  // Public services reject other hosts than their own.
  const preserveHost = !servers.some((server) => HTTPS_NAME.test(server));
  const file = {
    listen: flags.listen,
    tls: cert && key && { certificates: [{ cert, key }] },
    admin: { listen: flags.admin, token },
    trustedProxies: flags.trustedProxies && entries(flags.trustedProxies),
    redis: redis && { url: redis },
    peers: first && {
      secret: env['SLUICE_PEER_SECRET'] || undefined,
      ...(isName ? { discovery: { dns: first } } : { listen: first, discovery: { hosts } }),
    },
    log: { access: accessLog && /^[\d.]+$/.test(accessLog) ? Number(accessLog) : accessLog },
    rateLimitService: (envoyConfig ?? flags.rlsListen) && {
      listen: flags.rlsListen,
      config: envoyConfig,
    },
    ...(isProxy && {
      upstreams: { [QUICK_NAMES.upstream]: { servers, preserveHost } },
      routes: [
        { name: QUICK_NAMES.route, upstream: QUICK_NAMES.upstream, limits: [QUICK_NAMES.limit] },
      ],
      limits: { [QUICK_NAMES.limit]: { key: entries(flags.key ?? 'ip'), rate: rates } },
    }),
  };
  // The texts are literal, because the shell has already inserted variables.
  const result = validateConfig(file, 'flags');
  const lines = (found: readonly ConfigError[]): string[] =>
    found.map((error) => line(error, flags));
  if ('errors' in result) return { errors: lines(result.errors) };
  return { config: result.config, warnings: lines(result.warnings) };
}

/** For `/bin/ratelimit`. */
function configFromEnv(given: Env): QuickResult {
  const { file, env, errors, warnings } = readRateLimitEnv(given);
  if (errors.length > 0) return { errors };
  const result = validateConfig(file, 'environment', { env });
  const text = ({ message, hint }: ConfigError): string =>
    hint === undefined ? message : `${message} (${hint})`;
  if ('errors' in result) return { errors: result.errors.map(text) };
  return { config: result.config, warnings: [...warnings, ...result.warnings.map(text)] };
}

function entries(given: string | readonly string[] | undefined): string[] {
  const texts = given === undefined ? [] : typeof given === 'string' ? [given] : given;
  return texts.flatMap((text) => text.split(',')).map((text) => text.trim());
}

function line(error: ConfigError, flags: QuickFlags): string {
  const hint = FLAG_HINTS[error.code] ?? error.hint;
  return `${sourceOf(error.path, flags)}: ${error.message}${hint === undefined ? '' : ` (${hint})`}`;
}

/** The flag or variable of a setting. */
function sourceOf(path: string, flags: QuickFlags): string {
  if (path.startsWith('upstreams'))
    return flags.upstream === undefined ? 'SLUICE_DEMO_UPSTREAM' : '--upstream';
  if (path.startsWith('rateLimitService'))
    return path.endsWith('/listen') ? '--rls-listen' : '--envoy-config';
  if (path.startsWith('redis')) return flags.redis === undefined ? 'SLUICE_REDIS_URL' : '--redis';
  if (path === 'peers/secret') return 'SLUICE_PEER_SECRET';
  if (path.startsWith('peers')) return '--peers';
  if (path === 'admin/token') return 'SLUICE_ADMIN_TOKEN';
  if (path.startsWith('admin')) return flags.admin === undefined ? '--listen' : '--admin';
  if (path.startsWith('listen')) return '--listen';
  if (path.startsWith('log')) return '--access-log';
  if (path.startsWith('tls')) return path.endsWith('/key') ? '--tls-key' : '--tls-cert';
  if (path.startsWith('trustedProxies')) return '--trusted-proxies';
  return path.startsWith(`limits/${QUICK_NAMES.limit}/key`) ? '--key' : '--limit';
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
