/**
 * Reads the options of a limiter, or a configuration file, with the checks and defaults of the
 * gateway.
 */

import cluster from 'node:cluster';
import { readFileSync } from 'node:fs';
import { parse } from 'yaml';
import type { Config } from '../config/config.ts';
import { loadConfig } from '../config/load-config.ts';
import type { Env } from '../config/yaml-source.ts';
import { EnvMask } from '../config/yaml-source.ts';
import type { Logger } from '../core/logger.ts';
import { accessOfClient } from './redis-client.ts';
import type { LimiterOptions } from './types/index.d.ts';

export interface LibraryConfig {
  readonly config: Config;
  /** The limits that apply if a call names none. Empty: calls must name theirs. */
  readonly names: readonly string[];
  /**
   * Limiters with the same text share connections and counters; undefined: this one counts in
   * memory, on its own.
   */
  readonly shared: string | undefined;
  readonly logger: Logger;
}

/** The settings of a configuration file that applications use. The others belong to the gateway. */
const FILE_SETTINGS =
  'limits redis peers etcd trustedProxies clientIpHeader ipv6Prefix headers jwt customers block exempt'.split(
    ' ',
  );

/** Stands in for a client of Redis while the options are checked. The client's address follows. */
const CLIENT_PLACEHOLDER = { url: 'redis://client' };

const warn = (fields: object, message: string): void =>
  process.emitWarning(`${message} ${JSON.stringify(fields)}`, 'SluiceWarning');
const processWarnings: Logger = { debug() {}, info() {}, warn, error: warn };

/** @throws TypeError with all errors, one per line */
export function readOptions(options: LimiterOptions | string, env: Env): LibraryConfig {
  if (typeof options === 'string') return readFile(options, env);
  const { name = 'default', limits, redis, peers, logger = processWarnings, ...others } = options;
  const { trustedProxies, ipv6Prefix, headers, ...common } = others;
  checkCombinations(options);

  const written = limits ?? { [name]: {} };
  const isAlone = (redis ?? peers) === undefined;
  if (isAlone && ('redis' in options || cluster.isWorker)) {
    logger.warn({ limits: Object.keys(written) }, 'redis is not set: this process counts alone');
  }

  const withCommon = Object.entries(written).map(([limit, own]) => [
    limit,
    { key: 'ip', ...common, ...own },
  ]);
  const access = accessOfClient(redis);
  const settings = {
    redis: access === undefined ? redisBlockOf(redis) : CLIENT_PLACEHOLDER,
    peers,
    trustedProxies,
    ipv6Prefix,
    headers,
    limits: Object.fromEntries(withCommon),
  };
  const config = load(settings, escapeVariables, 'options', env);
  if (access === undefined || config.redis?.url === undefined) return complete(config, logger);
  return complete({ ...config, redis: { ...config.redis, ...access } }, logger);
}

/** @throws TypeError if options contradict each other or this process */
function checkCombinations({ name, limits, redis, peers }: LimiterOptions): void {
  const isShared = (redis ?? peers) !== undefined;
  if (isShared && (limits ?? name) === undefined) {
    const hint = 'everything with this name counts together, for example name: "api"';
    throw new TypeError(`name: missing (${hint})`);
  }
  if (limits !== undefined && name !== undefined) {
    throw new TypeError(
      'name: has no effect beside limits, which have names of their own (remove it)',
    );
  }
  if (peers !== undefined && cluster.isWorker) {
    throw new TypeError('peers: the workers of a cluster share their ports (use redis)');
  }
}

function redisBlockOf(redis: LimiterOptions['redis']): object | undefined {
  return typeof redis === 'string' ? { url: redis } : redis;
}

/** Options are values, so `${NAME}` in them does not refer to a variable, as it would in a file. */
function escapeVariables(text: string): string {
  return text.replaceAll('${', () => '$${');
}

function readFile(path: string, env: Env): LibraryConfig {
  const mask = new EnvMask(readFileSync(path, 'utf8'));
  const settings = Object.entries(
    parse(mask.masked, { merge: true, prettyErrors: false }) as object,
  );
  const used = Object.fromEntries(settings.filter(([name]) => FILE_SETTINGS.includes(name)));
  const config = load(used, (value) => mask.unmask(value), path, env);
  const read = complete(config, processWarnings);
  return read.names.length === 1 ? read : { ...read, names: [] };
}

/**
 * Reads settings like a file, with one route that has all limits.
 * @param textOf writes a text as in a file
 */
function load(
  settings: { limits?: object; redis?: object | undefined },
  textOf: (value: string) => string,
  path: string,
  env: Env,
): Config {
  const names = Object.keys(settings.limits ?? {});
  // The default of gateways, 50 ms, is too short for processes whose event loop is also busy with
  // other work.
  const redis = settings.redis && { timeout: '500ms', ...settings.redis };
  const text = JSON.stringify(
    { ...settings, redis, routes: [{ respond: {}, limits: names }] },
    (_, value: unknown) =>
      // Functions are written, so that they are reported as unknown settings.
      typeof value === 'string' ? textOf(value) : typeof value === 'function' ? 'function' : value,
  );
  const result = loadConfig(text, path, env);
  if ('config' in result) return result.config;
  const lines = result.errors.map(({ path, message, hint }) => {
    const place = (names.length === 1 ? path.replace(/^limits\/[^/]+\/?/, '') : path).replaceAll(
      '/',
      '.',
    );
    return `${place && `${place}: `}${message}${hint === undefined ? '' : ` (${hint})`}`;
  });
  throw new TypeError(lines.join('\n'));
}

function complete(config: Config, logger: Logger): LibraryConfig {
  const { redis, peers, etcd, limits } = config;
  const shared = redis || peers ? JSON.stringify([redis, peers, etcd]) : undefined;
  return { config, names: [...limits.keys()], shared, logger };
}
