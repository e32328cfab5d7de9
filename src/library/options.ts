/**
 * Reads the options of a limiter, or a configuration file. Both pass the validation of the
 * gateway, so that settings, defaults and error messages cannot differ from the gateway's.
 */

import cluster from 'node:cluster';
import { inspect } from 'node:util';
import { systemClock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import { ErrorLog } from '../base/logger.ts';
import type { Config } from '../config/config.ts';
import { customersOf } from '../config/config.ts';
import type { ConfigError } from '../config/config-errors.ts';
import { withHint } from '../config/config-errors.ts';
import { validateConfig } from '../config/load-config.ts';
import type { Env } from '../config/reading/env-references.ts';
import { DEFAULT_ABANDON_TIMEOUT_MS } from '../config/schema/upstreams.ts';
import { HIDDEN_OVERRIDES_CHECK } from '../limiter/plans/hidden-overrides.ts';
import { checkedAbandonTimeout } from './call-options.ts';
import { readConfigFile } from './config-file.ts';
import { REDIS_DEFAULTS, routeWithLimits } from './implied-settings.ts';
import { accessOfClient, withClient } from './redis-client.ts';
import type { LimiterOptions, LimitOptions } from './types/index.d.ts';

/** The validated settings of one limiter. */
export interface LibraryConfig {
  readonly config: Config;
  /** The limits that apply if a call names none. If the list is empty, calls must name theirs. */
  readonly names: readonly string[];
  /**
   * Identifies the Redis or the peers. Limiters with equal texts share connections and counters.
   * It is undefined if the limiter counts on its own, in memory.
   */
  readonly shared: string | undefined;
  /** How long a handler may take to respond after its client has left, if a limit needs that. */
  readonly abandonTimeoutMs: number;
  readonly logger: Logger;
  readonly errors: ErrorLog;
}

/** Settings with the names of a configuration file, before their validation. */
interface WrittenSettings {
  readonly limits?: object;
  readonly customers?: string;
  readonly redis?: object | undefined;
}

/** Stands in for a client of Redis during validation. The client's address replaces it later. */
const CLIENT_PLACEHOLDER = { url: 'redis://client' };

/** Stands in for the setting `customers` during validation. */
const CUSTOMERS_PLACEHOLDER = 'header:x-sluice-customer';

/** The default logger turns warnings and errors into warnings of the process. */
const PROCESS_WARNINGS: Logger = { debug() {}, info() {}, warn: emitWarning, error: emitWarning };

function emitWarning(fields: object, message: string): void {
  process.emitWarning(`${message} ${JSON.stringify(fields)}`, 'SluiceWarning');
}

/**
 * Validates the options of `createLimiter`, or reads the configuration file at a path. Only a file
 * can refer to the variables of `env`; in options, `${NAME}` is literal text.
 *
 * @throws TypeError with all errors, one per line
 */
export function readOptions(options: LimiterOptions | string, env: Env): LibraryConfig {
  return typeof options === 'string' ? readFile(options, env) : readObject(options);
}

function readObject(options: LimiterOptions): LibraryConfig {
  const {
    name = 'default',
    limits,
    redis,
    peers,
    trustedProxies,
    geoip,
    ipv6Prefix,
    headers,
    abandonTimeout,
    logger = PROCESS_WARNINGS,
    ...common
  } = options;
  checkCombinations(options);
  checkConditionFields(common, '');
  for (const [limitName, own] of Object.entries(limits ?? {})) {
    checkConditionFields(own, `limits.${limitName}.`);
  }

  // `redis: process.env.REDIS_URL` with an unset variable would otherwise go unnoticed.
  const ownSettings = limits ?? { [name]: {} };
  const shouldShare = 'redis' in options || cluster.isWorker;
  if (shouldShare && !isShared(options)) {
    const fields = { limits: Object.keys(ownSettings) };
    logger.warn(fields, 'redis is not set: this process does not share its counters');
  }

  const access = accessOfClient(redis);
  const settings = {
    redis: access === undefined ? redisBlockOf(redis) : CLIENT_PLACEHOLDER,
    peers,
    trustedProxies,
    geoip,
    ipv6Prefix,
    headers,
    limits: withCommonSettings(ownSettings, common),
  };
  const config = validateOptions(settings);

  if (access === undefined || config.redis?.url === undefined) {
    return complete(config, logger, abandonTimeout);
  }
  const withAccess = { ...config, redis: withClient(config.redis, access, logger) };
  return complete(withAccess, logger, abandonTimeout);
}

/**
 * The gateway requires `customers` for a limit with plans, unless its key identifies a customer. An
 * application names the plan itself, so a placeholder passes that check and is dropped afterwards.
 */
function validateOptions(settings: WrittenSettings): Config {
  const config = validate({ ...settings, customers: CUSTOMERS_PLACEHOLDER });
  const hasOwnCustomers =
    customersOf({ limits: config.limits, customers: undefined }) !== undefined;
  return hasOwnCustomers ? validate(settings) : { ...config, customers: undefined };
}

function isShared({ redis, peers }: LimiterOptions): boolean {
  return (redis ?? peers) !== undefined;
}

/** @throws TypeError if options contradict each other or this process */
function checkCombinations(options: LimiterOptions): void {
  const { name, limits, peers } = options;
  if (isShared(options) && (limits ?? name) === undefined) {
    const hint =
      'set a name, such as name: "api"; limiters with the same name share their counters';
    throw new TypeError(`name: missing (${hint})`);
  }
  if (limits !== undefined && name !== undefined) {
    throw new TypeError(
      'name: has no effect together with limits, where each limit has its own name (remove it)',
    );
  }
  if (peers !== undefined && cluster.isWorker) {
    throw new TypeError(
      'peers: cannot be used in node:cluster workers, because they share their ports (use redis)',
    );
  }
}

/**
 * An undefined option counts as missing. A condition without one of its fields would hold for more
 * requests, so an unset variable could exempt all of them.
 *
 * @throws TypeError if a field of `match` or `except` is undefined
 */
function checkConditionFields(limit: LimitOptions | undefined, prefix: string): void {
  for (const setting of ['match', 'except'] as const) {
    const fields = [limit?.[setting]].flat().flatMap((map) => Object.entries(map ?? {}));
    const [field] = fields.find(([, patterns]) => patterns === undefined) ?? [];
    if (field === undefined) continue;

    const hint = 'set a pattern, or leave out the whole condition';
    throw new TypeError(`${prefix}${setting}.${field}: is undefined (${hint})`);
  }
}

function redisBlockOf(redis: LimiterOptions['redis']): object | undefined {
  return typeof redis === 'string' ? { url: redis } : redis;
}

/** Gives each limit the settings from the top level of the options, unless it has its own. */
function withCommonSettings(limits: Record<string, LimitOptions>, common: LimitOptions): object {
  const entries = Object.entries(limits);
  return Object.fromEntries(entries.map(([name, own]) => [name, { key: 'ip', ...common, ...own }]));
}

function readFile(path: string, env: Env): LibraryConfig {
  const settings = complete(readConfigFile(path, env), PROCESS_WARNINGS);

  // The limits of a file belong to different routes, so they do not all apply by default.
  return settings.names.length === 1 ? settings : { ...settings, names: [] };
}

/**
 * Validates settings as those of a gateway with one route that has all limits.
 *
 * @throws TypeError with all errors, one per line
 */
function validate(settings: WrittenSettings): Config {
  const { limits = {}, redis } = settings;
  const names = Object.keys(limits);
  const gateway = {
    ...settings,
    redis: redis && { ...REDIS_DEFAULTS, ...redis },
    routes: [routeWithLimits(names, inspect(limits, { depth: null, maxArrayLength: null }))],
  };

  const result = validateConfig(gateway, 'options', { extensions: [HIDDEN_OVERRIDES_CHECK] });
  if ('config' in result) return result.config;

  const lines = result.errors.map((error) => describeError(error, names.length === 1));
  throw new TypeError(lines.join('\n'));
}

/** Names the option as a property path. The settings of a single limit are top-level options. */
function describeError(error: ConfigError, hasSingleLimit: boolean): string {
  const path = hasSingleLimit ? error.path.replace(/^limits\/[^/]+\/?/, '') : error.path;
  const text = withHint(error.message, error.hint);
  return path === '' ? text : `${path.replaceAll('/', '.')}: ${text}`;
}

function complete(
  config: Config,
  logger: Logger,
  abandonTimeout: string | number = DEFAULT_ABANDON_TIMEOUT_MS,
): LibraryConfig {
  const abandonTimeoutMs = checkedAbandonTimeout(abandonTimeout);
  const { redis, peers, etcd, limits } = config;
  const shared = redis || peers ? JSON.stringify([redis, peers, etcd]) : undefined;
  // The library has no metrics in which to count bugs.
  const errors = new ErrorLog(systemClock, logger, () => {});
  return { config, names: [...limits.keys()], shared, abandonTimeoutMs, logger, errors };
}
