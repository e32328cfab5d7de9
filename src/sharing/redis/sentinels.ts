/** Finds the primary through Redis Sentinel, and notices failovers. */
import type { SentinelConnectionOptions } from 'ioredis';
import { Redis, SentinelConnector } from 'ioredis';
import type { ConnectionOptions } from './ioredis-client.ts';
import { defined, ignoreFurtherErrors, reconnectDelay, strictOptions } from './ioredis-client.ts';

/** The sentinels that know the primary, and the credentials for these sentinels. */
export interface SentinelAddress {
  /** Name of the primary that the sentinels monitor. */
  readonly name: string;
  readonly nodes: readonly { readonly host: string; readonly port: number }[];
  readonly username: string | undefined;
  readonly password: string | undefined;
}

/** Sentinels announce a failover in this channel. A message starts with the primary's name. */
export const SWITCH_CHANNEL = '+switch-master';
/** Limits the delay that an unresponsive sentinel causes. */
const COMMAND_TIMEOUT_MS = 500;

/** Returns the options with which ioredis asks the sentinels for the primary. */
export function sentinelOptions(
  { name, nodes, username, password }: SentinelAddress,
  { access: { tls }, fleet }: ConnectionOptions,
) {
  return {
    name,
    role: 'master',
    Connector: SafeSentinelConnector,
    sentinels: nodes.map(({ host, port }) => ({ host, port })),
    ...defined({ sentinelUsername: username, sentinelPassword: password }),
    ...(tls === undefined ? {} : { enableTLSForSentinelMode: true, sentinelTLS: tls }),
    sentinelCommandTimeout: COMMAND_TIMEOUT_MS,
    sentinelRetryStrategy: (attempt: number) => reconnectDelay(attempt, fleet),
  } as const;
}

/** Handles all errors of the connections to sentinels that ioredis opens by itself. */
class SafeSentinelConnector extends SentinelConnector {
  constructor(options: unknown) {
    super(options as SentinelConnectionOptions);

    // ioredis has no hook for these connections, so its private method is wrapped.
    const connect = Reflect.get(this, 'connectToSentinel') as (...args: unknown[]) => Redis;
    const connectSafely = (...args: unknown[]): Redis => {
      const client = connect.apply(this, args);
      ignoreFurtherErrors(client);
      return client;
    };
    Reflect.set(this, 'connectToSentinel', connectSafely);
  }
}

/**
 * Creates a client for each sentinel, which the caller subscribes to {@link SWITCH_CHANNEL}. Calls
 * `onSwitch` after a failover, because the old primary may still reply. Does not use the
 * `failoverDetector` of ioredis, which writes to standard error if a sentinel is unreachable.
 */
export function watchSentinels(
  { name, nodes, username, password }: SentinelAddress,
  options: ConnectionOptions,
  onSwitch: () => void,
): readonly Redis[] {
  const { connectionName, connectTimeout } = strictOptions(options);
  const { tls } = options.access;
  return nodes.map(({ host, port }) => {
    const sentinel = new Redis({
      ...defined({ username, password, tls }),
      connectionName,
      connectTimeout,
      host,
      port,
      lazyConnect: true,
      retryStrategy: (attempt) => reconnectDelay(attempt, options.fleet),
    });
    sentinel.on('message', (_channel: unknown, message: unknown) => {
      if (String(message).startsWith(`${name} `)) onSwitch();
    });
    return sentinel;
  });
}
