/** Creates the kind of connection that the `redis` section of the configuration asks for. */
import type { ConnectionOptions as TlsOptions } from 'node:tls';
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { RedisConfig } from '../../config/config.ts';
import type { ScriptRunner } from '../lua-script.ts';
import type { NodeFailures } from '../redis-errors.ts';
import { redisKeys } from '../redis-keys.ts';
import type { FleetSpread, Login, ServerAccess } from './connection-options.ts';
import { defined } from './connection-options.ts';
import { RedisClusterConnection } from './redis-cluster-connection.ts';
import { RedisConnection } from './redis-connection.ts';
import { RedisEndpoint } from './redis-endpoint.ts';

/** What a connection to Redis needs from its instance. */
export interface RedisClientOptions extends FleetSpread {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Name of this instance, unique among those that share the prefix. */
  readonly instance: string;
}

/** A connection that reconnects on its own. */
export type ManagedConnection = ScriptRunner & {
  start(): Promise<void>;
  close(): void;
  /** Lists the nodes that have slots. A simulated Redis lists none. */
  nodes?(): NodeFailures;
  /** Replaces the credentials without closing a connection. A simulated Redis has none. */
  useCredentials?(access: ServerAccess, sentinelLogin?: Login): void;
};

/** Returns the credentials and the TLS options with which a connection logs in. */
export function accessOf({ username, password, tls }: RedisConfig): ServerAccess {
  return { username, password, tls: tls && tlsOptionsOf(tls) };
}

/** Creates the connection to a cluster, to the primary of Sentinel, or to a single address. */
export function connect(
  config: RedisConfig,
  { clock, logger, random, instance, liveProcesses }: RedisClientOptions,
  onFailure = (): void => {},
): ManagedConnection {
  const { url, cluster, timeoutMs } = config;
  const common = {
    access: accessOf(config),
    onFailure,
    timeoutMs,
    clientName: `sluice-${instance}`,
    clock,
    logger,
    fleet: { random, liveProcesses },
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

/** Converts the `tls` block to the options of `tls.connect`. */
function tlsOptionsOf({ verify, ...options }: NonNullable<RedisConfig['tls']>): TlsOptions {
  // The options of an application's client have no `verify`, but may have `rejectUnauthorized`.
  return defined({ rejectUnauthorized: verify, ...options });
}
