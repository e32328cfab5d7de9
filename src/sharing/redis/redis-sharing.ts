/** The connection of an instance to Redis, and the parts that share limits through it. */
import { hostname } from 'node:os';
import type { ConnectionOptions as TlsOptions } from 'node:tls';
import type { RedisConfig } from '../../config/config.ts';
import type { Clock } from '../../core/clock.ts';
import { withDeadline } from '../../core/clock.ts';
import { StoreError } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import { silentLogger } from '../../core/logger.ts';
import { PROBE_NUMBERS } from '../../core/probe-numbers.ts';
import type { Random } from '../../core/random.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { Login, ServerAccess } from '../../redis/connections/ioredis-client.ts';
import { defined } from '../../redis/connections/ioredis-client.ts';
import { RedisClusterConnection } from '../../redis/connections/redis-cluster-connection.ts';
import { RedisConnection } from '../../redis/connections/redis-connection.ts';
import { RedisCredentials } from '../../redis/connections/redis-credentials.ts';
import { RedisEndpoint } from '../../redis/connections/redis-endpoint.ts';
import { Evictions } from '../../redis/evictions.ts';
import { Heartbeat } from '../../redis/heartbeat.ts';
import type { ScriptRunner } from '../../redis/lua-script.ts';
import { loadScript } from '../../redis/lua-script.ts';
import { PeerRegistry } from '../../redis/peer-registry.ts';
import { SEE_REDIS_GUIDE } from '../../redis/redis-errors.ts';
import type { RedisKeys } from '../../redis/redis-keys.ts';
import { redisKeys } from '../../redis/redis-keys.ts';
import { ResetLog } from '../../redis/reset-log.ts';
import { TimedRunner } from '../../redis/timed-runner.ts';
import type { TopSummary } from '../../diagnosis/top-keys/top-summary.ts';
import type { CounterMemory } from '../counter-map.ts';
import type { RedisAccess } from './redis-access.ts';
import { RedisStore } from './redis-store.ts';
import { RedisStrategy } from './redis-strategy.ts';
import { RedisTopKeys } from './redis-top-keys.ts';

/** What {@link RedisSharing} needs from its instance. */
export interface RedisSharingOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  readonly logger: Logger;
  /** Name of this instance, unique among those that share the prefix. */
  readonly instance: string;
  /** Number of instances that share limits, including this one. */
  readonly liveInstances: () => number;
  readonly maxKeys: number;
  readonly memory: CounterMemory;
  /** Returns the busiest keys of a limit on this instance, if the limit exists here. */
  readonly top: (limit: string) => TopSummary | undefined;
  /**
   * Credentials that work in the supervisor. A worker starts with them, so that it can replace a
   * crashed worker while the configured credentials are rejected.
   */
  readonly inheritedCredentials?: RedisConfig | undefined;
  /** Replaces the connection to Redis, for simulations. */
  readonly connect?: ((config: RedisConfig) => Connection) | undefined;
}

/** All components that use Redis, created from the `redis` section of the configuration. */
export class RedisSharing {
  readonly strategy: RedisStrategy;
  /** Must be started by the caller, as soon as this instance can serve requests. */
  readonly heartbeat: Heartbeat;
  readonly registry: PeerRegistry;
  readonly fleetTop: RedisTopKeys;
  /** Runs scripts for the other users of Redis, such as records and usage, with a deadline. */
  readonly runner: ScriptRunner;
  readonly keys: RedisKeys;
  /** Lets a service keep counters of its own. See also {@link onStop}. */
  readonly access: RedisAccess;
  readonly credentials: RedisCredentials;
  readonly #inheritedCredentials: RedisConfig | undefined;
  readonly #connection: Connection;
  readonly #evictions: Evictions;
  readonly #stopListeners: (() => void)[] = [];

  constructor(config: RedisConfig, options: RedisSharingOptions) {
    const { clock, instance, top } = options;
    const { timeoutMs } = config;
    const onFailure = (): void => this.credentials.connectionFailed();
    // Counters use the connection itself: they have their own deadlines, and need late replies.
    const connection = options.connect?.(config) ?? connect(config, options, onFailure);
    const runner = new TimedRunner(connection, clock, timeoutMs);
    const keys = redisKeys(config.keyPrefix);
    this.#evictions = new Evictions({ ...options, runner, keys });
    const strategy = new RedisStrategy({
      ...options,
      store: new RedisStore(connection, keys),
      timeoutMs,
      onMissing: (counter) => {
        // The counter was evicted, or its shard has lost data.
        this.#evictions.addMissing(counter);
        this.strategy.marks.suspect(keys.counters + counter);
      },
    });

    this.#connection = connection;
    this.runner = runner;
    this.keys = keys;
    this.strategy = strategy;
    this.access = { ...options, runner: connection, strategy, timeoutMs };

    this.#inheritedCredentials = options.inheritedCredentials;
    this.credentials = new RedisCredentials(config, {
      clock,
      logger: options.logger,
      tryOut: (offered) => tryOut(offered, options),
      use: (working) => connection.useCredentials?.(accessOf(working), working.sentinel),
    });

    this.registry = new PeerRegistry(runner, keys);
    this.fleetTop = new RedisTopKeys({
      clock,
      runner,
      keys,
      instance,
      host: hostname(),
      own: top,
      liveInstances: () => this.heartbeat.live,
    });
    this.heartbeat = new Heartbeat({
      clock,
      random: options.random,
      runner,
      keys,
      instance,
      assumed: config.instances,
      resetLog: new ResetLog(options.logger, (reset) => strategy.forget(reset)),
      marks: strategy.marks,
      onTopWanted: (limits) => this.fleetTop.publish(limits),
    });
  }

  /**
   * Connects. Resolves even if Redis is unreachable.
   * @throws StoreError SLUICE_STORE_REFUSED if credentials, permissions or the database are wrong
   */
  async start(): Promise<void> {
    const fileError = this.credentials.start(this.#inheritedCredentials);
    await this.#connection.start();
    if (fileError !== undefined) throw accessError(`${fileError}; write it before Sluice starts`);

    await checkAccess(this.runner, this.keys);
    await this.strategy.start();
  }

  /** Calls `listener` during {@link stop}, while the strategy and the connection still work. */
  onStop(listener: () => void): void {
    this.#stopListeners.push(listener);
  }

  /** Sends what is left, and closes the strategy. The connection stays open. */
  async stop(): Promise<void> {
    await this.heartbeat.stop();
    for (const listener of this.#stopListeners) listener();
    await this.strategy.close();
  }

  /** Closes the connection. Call it after {@link stop}, when its other users have finished. */
  disconnect(): void {
    this.#evictions.close();
    this.credentials.close();
    this.#connection.close();
  }
}

/** A connection that reconnects on its own. */
export type Connection = ScriptRunner & {
  start(): Promise<void>;
  close(): void;
  /** Replaces the credentials without closing a connection. A simulated Redis has none. */
  useCredentials?(access: ServerAccess, sentinelLogin?: Login): void;
};

/** No request waits for a trial of credentials, so it may take longer than `redis.timeout`. */
const TRIAL_TIMEOUT_MS = 3_000;

/**
 * Repeats the startup check with other credentials, on connections of its own.
 * @throws StoreError if a node refuses them, or if no node accepts them
 */
async function tryOut(config: RedisConfig, options: RedisSharingOptions): Promise<void> {
  const connection = connect(
    { ...config, timeoutMs: TRIAL_TIMEOUT_MS },
    { ...options, logger: silentLogger, instance: `${options.instance}-trial` },
  );
  const late = (): Error => new StoreError('SLUICE_STORE_TIMEOUT', 'redis: no reply');
  try {
    await connection.start();
    const checked = checkAccess(connection, redisKeys(config.keyPrefix));
    const failure = await withDeadline(options.clock, TRIAL_TIMEOUT_MS, checked, late);
    if (failure !== undefined) throw failure;
  } finally {
    connection.close();
  }
}

function accessOf({ username, password, tls }: RedisConfig): ServerAccess {
  return { username, password, tls: tls && tlsOptionsOf(tls) };
}

/** Creates the connection to a cluster, to the primary of Sentinel, or to a single address. */
function connect(
  config: RedisConfig,
  { clock, logger, random, instance, liveInstances }: RedisSharingOptions,
  onFailure = (): void => {},
): Connection {
  const { url, cluster, timeoutMs } = config;
  const common = {
    access: accessOf(config),
    onFailure,
    timeoutMs,
    clientName: `sluice-${instance}`,
    clock,
    logger,
    fleet: { random, liveInstances },
  };

  if (cluster !== undefined) {
    const nodes = cluster.map(({ address }) => address);
    return new RedisClusterConnection({ ...common, nodes });
  }
  if (url === undefined)
    return new RedisConnection({ ...common, address: { sentinel: config.sentinel } });

  const address = { ...url.address, database: url.database ?? 0 };
  const connection = new RedisConnection({ ...common, address });
  return new RedisEndpoint({
    connection,
    keys: redisKeys(config.keyPrefix),
    timeoutMs,
    clock,
    logger,
    random,
  });
}

/**
 * Verifies on each node that the user has all permissions for the scripts. Ignores unreachable
 * nodes.
 * @returns the error of the first node if no node could be checked
 * @throws StoreError SLUICE_STORE_REFUSED with the fix
 */
export async function checkAccess(runner: ScriptRunner, keys: RedisKeys): Promise<unknown> {
  const nodes = keyOnEachNode(runner, keys);
  const script = loadScript('permissions');
  const results = await Promise.allSettled(
    Array.from(nodes.values(), async (key) =>
      requirePermissions(await runner.run(script, [key], []), keys),
    ),
  );

  for (const [i, node] of [...nodes.keys()].entries()) {
    const result = results[i];
    if (result?.status !== 'rejected' || !isAccessError(result.reason)) continue;

    const text = result.reason.message.replace(/^redis: /, '');
    throw accessError(nodes.size === 1 ? text : `${node}: ${text}`);
  }

  const failures = results.filter((result) => result.status === 'rejected');
  return failures.length === results.length ? failures[0]?.reason : undefined;
}

/**
 * One key for each node. If no node is known, returns a single key, so that a call reports the
 * error.
 */
function keyOnEachNode(runner: ScriptRunner, keys: RedisKeys): ReadonlyMap<string, string> {
  const found = new Map<string, string>();
  for (let n = 0; n < PROBE_NUMBERS; n++) {
    const key = keys.probe(n);
    const node = runner.nodeOf(runner.slotOf(key));
    if (node !== undefined && !found.has(node)) found.set(node, key);
  }
  return found.size > 0 ? found : new Map([['the cluster', keys.probe(0)]]);
}

/**
 * Examines the reply of `permissions.lua`.
 *
 * @throws StoreError SLUICE_STORE_REFUSED with the permissions to grant, if any are missing
 */
function requirePermissions(reply: unknown, { pattern }: RedisKeys): void {
  const [commands, deniedForKey] = (Array.isArray(reply) ? reply : []) as unknown[];
  const denied = namesIn(commands);
  if (denied.length > 0) {
    const grant = denied.map((name) => `+${name}`).join(' ');
    throw accessError(
      `missing permission for ${denied.join(', ')} (NOPERM): grant ${grant}, ${SEE_REDIS_GUIDE}`,
    );
  }

  const withoutKeys = namesIn(deniedForKey);
  if (withoutKeys.length > 0) {
    const what = `missing permission for the keys of ${withoutKeys.join(', ')} (NOPERM)`;
    throw accessError(`${what}: grant ~${pattern}, ${SEE_REDIS_GUIDE}`);
  }
}

/** Returns the distinct command names in a part of the reply, in lower case. */
function namesIn(reply: unknown): readonly string[] {
  const names = Array.isArray(reply) ? reply.map((name) => String(name).toLowerCase()) : [];
  return [...new Set(names)];
}

function isAccessError(error: unknown): error is StoreError {
  return error instanceof StoreError && error.code === 'SLUICE_STORE_REFUSED';
}

function accessError(text: string): StoreError {
  return new StoreError('SLUICE_STORE_REFUSED', `redis: ${text}`);
}

/** Converts the `tls` block to the options of `tls.connect`. */
function tlsOptionsOf({ verify, ...options }: NonNullable<RedisConfig['tls']>): TlsOptions {
  // The options of an application's client have no `verify`, but may have `rejectUnauthorized`.
  return defined({ rejectUnauthorized: verify, ...options });
}
