import type { ConnectionOptions as TlsOptions } from 'node:tls';
import type { CommonRedisOptions, SentinelConnectionOptions } from 'ioredis';
import { Command, Redis, SentinelConnector } from 'ioredis';
import { formatAddress, socketPath } from '../../config/addresses.ts';
import type { Address } from '../../config/config.ts';
import type { Clock } from '../../core/clock.ts';
import { withDeadline } from '../../core/clock.ts';
import { StoreError } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import { OutageLog } from '../../core/logger.ts';
import type { LuaScript, ScriptRunner } from './lua-script.ts';
import type { RedisFailure } from './redis-errors.ts';
import { failureOf, isReplyError, replyIn, storeError } from './redis-errors.ts';

export interface ConnectionOptions {
  readonly access: RedisAccess;
  /** Timeout that callers apply to commands, in milliseconds. */
  readonly timeoutMs: number;
  /** Shown in CLIENT LIST. */
  readonly clientName: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface RedisAccess {
  /** ACL user; undefined for the default user. */
  readonly username: string | undefined;
  readonly password: string | undefined;
  /** undefined for plain TCP. */
  readonly tls: TlsOptions | undefined;
}

/** The address of the primary: fixed, or found through sentinels. */
export type PrimaryAddress =
  | { readonly host: string; readonly port: number; readonly database: number }
  | { readonly sentinel: SentinelAddress };

interface SentinelAddress {
  /** Name of the primary that the sentinels monitor. */
  readonly name: string;
  readonly nodes: readonly { readonly host: string; readonly port: number }[];
  readonly username: string | undefined;
  readonly password: string | undefined;
}

/** How often a connection is checked. Scripts end this long after their last call. */
const CHECK_MS = 300;
/** Delay before reconnecting after ioredis has stopped doing so. */
const RESTART_MS = 1_000;
const IS_CLUSTER_NODE = new StoreError(
  'SLUICE_STORE_REPLY',
  'redis: server is a node of a Redis Cluster: list nodes of the cluster in redis.cluster',
);

/**
 * A connection to one primary, at a fixed address or found through sentinels. Reconnects
 * automatically.
 */
export class RedisConnection implements ScriptRunner {
  readonly #redis: Redis;
  readonly #sentinels: readonly Redis[];
  readonly #clock: Clock;
  readonly #log: OutageLog;
  readonly #name: string;
  readonly #sentScripts = new Set<string>();
  #reconnected: (node: string) => void = () => {};
  #started = false;
  #closed = false;
  /** The cause of the missing connection, if known. */
  #failure: RedisFailure | undefined;
  /** The last error of a connection to a sentinel. */
  #sentinelError: unknown;
  /** The reason why the connected server must not be used. */
  #unusable: RedisFailure | undefined;

  constructor(options: ConnectionOptions & { readonly address: PrimaryAddress }) {
    const { address, clock, logger } = options;
    this.#clock = clock;
    this.#log = new OutageLog({
      clock,
      logger,
      failing: 'redis: connection failed',
      working: 'redis: connected',
    });
    this.#name = 'sentinel' in address ? address.sentinel.name : formatAddress(address);
    this.#sentinels =
      'sentinel' in address
        ? watchSentinels(address.sentinel, options, () => this.#reconnect())
        : [];
    for (const sentinel of this.#sentinels) {
      ignoreFurtherErrors(sentinel);
      sentinel.on('error', (error: unknown) => {
        this.#sentinelError = error;
      });
    }
    // ioredis would set a timer for each call.
    const { socketTimeout, ...strict } = strictOptions(options);
    this.#redis = new Redis({
      ...strict,
      ...('sentinel' in address
        ? sentinelOptions(address.sentinel, options)
        : { ...endpointOf(address), db: address.database }),
      lazyConnect: true,
      retryStrategy: reconnectDelay,
      // If the server was demoted to a replica, reconnects to find the new primary. Does not retry
      // the command.
      reconnectOnError: (error) => error.message.startsWith('READONLY'),
    });
    this.#redis.on('connect', () => {
      this.#unusable = undefined;
      this.#watch(this.#redis.stream, socketTimeout);
    });
    this.#redis.on('reconnecting', () =>
      (Reflect.get(this.#redis, 'reconnectTimeout') as NodeJS.Timeout).unref(),
    );
    ignoreFurtherErrors(this.#redis);
    this.#redis.on('error', (error: unknown) => this.#failed(error));
    this.#redis.on('end', () => {
      if (!this.#closed) clock.after(RESTART_MS, () => this.#restart());
    });
    this.#redis.on('ready', () => {
      this.#sentScripts.clear();
      if (this.#unusable !== undefined) return;
      this.#failure = undefined;
      this.#log.works();
      if (this.#started) this.#reconnected(this.#name);
    });
  }

  /**
   * Starts connecting; resolves at the first success or failure. A failure is not logged: the first
   * check reports it.
   */
  async start(): Promise<void> {
    // ioredis subscribes again after each reconnect.
    for (const sentinel of this.#sentinels) sentinel.subscribe(SWITCH_CHANNEL).catch(() => {});
    await startClient(this.#redis, this.#clock, (error) => this.#failed(error));
    this.#started = true;
    if (this.#failure !== undefined) this.#log.known(this.#failure.text);
  }

  close(): void {
    this.#closed = true;
    for (const client of [...this.#sentinels, this.#redis]) client.disconnect();
  }

  slotOf(_key: string): number {
    return 0;
  }

  nodeOf(_slot: number): string {
    return this.#name;
  }

  onReconnect(listener: (node: string) => void): void {
    this.#reconnected = listener;
  }

  together(send: () => void): void {
    send();
  }

  run(
    script: LuaScript,
    keys: readonly string[],
    args: readonly (string | number)[],
  ): Promise<unknown> {
    if (this.#unusable !== undefined)
      return Promise.reject(
        new StoreError('SLUICE_STORE_REFUSED', `redis: ${this.#unusable.text}`),
      );
    if (this.#redis.status === 'ready') this.#redis.stream.ref();
    return runScript(this.#redis, script, keys, args, this.#sentScripts).catch((error: unknown) => {
      if (isReplyError(error) && /^(?:MOVED|ASK) /.test(error.message)) throw IS_CLUSTER_NODE;
      throw storeError(error, this.#failure);
    });
  }

  /**
   * Replaces the connection if calls are pending and nothing arrives. Idle, it does not keep the
   * process alive.
   */
  #watch(stream: Redis['stream'], maxSilenceMs: number): void {
    // ioredis uses `prependListener`. Without a listener added by `on`, Node.js buffers each reply
    // before it emits it.
    stream.on('data', () => {});
    let received = -1;
    let silentMs = 0;
    const check = (): void => {
      const isPending = this.#redis.commandQueue.length > 0;
      if (!isPending) stream.unref();
      silentMs = isPending && stream.bytesRead === received ? silentMs + CHECK_MS : 0;
      if (silentMs >= maxSilenceMs) stream.destroy(new Error('Command timed out'));
      received = isPending ? stream.bytesRead : -1;
    };
    // If the event loop was blocked, replies may have arrived that are not read yet.
    const timer = this.#clock.every(CHECK_MS, () => this.#clock.endOfTurn(check));
    stream.once('close', () => timer.cancel());
  }

  /** Reconnects after ioredis has stopped doing so, which can happen despite `retryStrategy`. */
  #restart(): void {
    if (this.#closed || this.#redis.status !== 'end') return;
    this.#redis.connect().catch((error: unknown) => this.#failed(error));
  }

  /**
   * Reconnects. Does not interrupt a connection attempt, because ioredis would then stop
   * permanently.
   */
  #reconnect(): void {
    if (this.#redis.status === 'ready') this.#redis.disconnect(true);
  }

  #failed(error: unknown): void {
    const failure = failureOf(error, this.#sentinelError);
    if (failure === undefined) return;
    this.#failure = failure;
    // ioredis would continue in database 0, which may contain other counters.
    if (isReplyError(error) && error.message.includes('DB index')) this.#unusable = failure;
    if (this.#started) this.#log.failed(failure.text);
  }
}

/**
 * Calls EVAL the first time, so that no later call overtakes this one, and then EVALSHA. If Redis
 * has lost the script since, calls EVAL again. This never charges twice, because NOSCRIPT means
 * that nothing was executed.
 * @param sent the scripts that the node has received on this connection
 * @param node its name, if there are several
 * @throws the error of the client
 */
export function runScript(
  client: Pick<Redis, 'eval' | 'sendCommand'>,
  script: LuaScript,
  keys: readonly string[],
  args: readonly (string | number)[],
  sent: Set<string>,
  node = '',
): Promise<unknown> {
  const id = node + script.sha;
  // The check of permissions needs the one for EVALSHA, too.
  const isSent = sent.has(id) || script.name === 'permissions';
  sent.add(id);
  // `client.evalsha` copies and converts its arguments several times, which takes a few
  // microseconds per check.
  const command = new Command(isSent ? 'evalsha' : 'eval', [], { replyEncoding: 'utf8' });
  command.args = [
    isSent ? script.sha : script.source,
    `${keys.length}`,
    ...keys,
    ...args.map(String),
  ];
  client.sendCommand(command);
  return command.promise.catch((error: unknown) => {
    if (replyIn(error)?.startsWith('NOSCRIPT') !== true) throw error;
    return client.eval(script.source, keys.length, ...keys, ...args);
  });
}

/**
 * Settings that report failures immediately and never retry a command that may have been executed,
 * because a check could then be charged twice. By default, ioredis queues and retries commands.
 */
export function strictOptions({ timeoutMs, clientName, access }: ConnectionOptions) {
  return {
    connectionName: clientName,
    connectTimeout: 2_000,
    // A connection without a reply for this long is replaced.
    socketTimeout: Math.max(300, timeoutMs * 6),
    autoResendUnfulfilledCommands: false,
    maxRetriesPerRequest: 0,
    enableOfflineQueue: false,
    enableAutoPipelining: false,
    ...defined(access),
  } satisfies CommonRedisOptions;
}

/** Removes undefined properties, which libraries would treat as set. */
export function defined<T extends object>(
  options: T,
): { [K in keyof T]?: Exclude<T[K], undefined> } {
  return Object.fromEntries(
    Object.entries(options).filter(([, value]) => value !== undefined),
  ) as T;
}

/** Milliseconds before the nth reconnect attempt: 50 ms, doubling up to 1 s. */
export function reconnectDelay(attempt: number): number {
  return Math.min(25 * 2 ** Math.min(attempt, 6), 1_000);
}

function sentinelOptions(
  { name, nodes, username, password }: SentinelAddress,
  { access: { tls } }: ConnectionOptions,
) {
  return {
    name,
    role: 'master',
    Connector: SafeSentinelConnector,
    sentinels: nodes.map(({ host, port }) => ({ host, port })),
    ...defined({ sentinelUsername: username, sentinelPassword: password }),
    ...(tls === undefined ? {} : { enableTLSForSentinelMode: true, sentinelTLS: tls }),
    // Limits the delay that an unresponsive sentinel causes.
    sentinelCommandTimeout: 500,
    sentinelRetryStrategy: reconnectDelay,
  } as const;
}

/** Handles all errors of the connections to sentinels that ioredis opens by itself. */
class SafeSentinelConnector extends SentinelConnector {
  constructor(options: unknown) {
    super(options as SentinelConnectionOptions);
    const connect = Reflect.get(this, 'connectToSentinel') as (...args: unknown[]) => Redis;
    const connectSafely = (...args: unknown[]): Redis => {
      const client = connect.apply(this, args);
      ignoreFurtherErrors(client);
      return client;
    };
    Reflect.set(this, 'connectToSentinel', connectSafely);
  }
}

/** The options of ioredis for a TCP address or a Unix socket. */
function endpointOf({ host, port }: Address): Address | { readonly path: string } {
  const path = socketPath(host);
  return path === undefined ? { host, port } : { path };
}

const SWITCH_CHANNEL = '+switch-master';

/**
 * Subscribes to all sentinels and calls `onSwitch` after a failover, because the old primary may
 * still reply. Does not use the `failoverDetector` of ioredis, which writes to standard error if a
 * sentinel is unreachable.
 */
function watchSentinels(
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
      retryStrategy: reconnectDelay,
    });
    sentinel.on('message', (...[, message]: unknown[]) => {
      if (String(message).startsWith(`${name} `)) onSwitch();
    });
    return sentinel;
  });
}

/**
 * ioredis handles only the first error of a socket. A TLS socket can report more, which would end
 * the process.
 */
export function ignoreFurtherErrors(client: Redis): void {
  client.on('error', () => (client.stream as Redis['stream'] | undefined)?.on('error', () => {}));
}

/** The part of a client that {@link startClient} needs. */
interface Connectable {
  connect(): Promise<unknown>;
  once(event: 'error' | 'close', listener: () => void): unknown;
}

/** Maximum wait for Redis at startup. After that, the instance starts without it. */
const START_WAIT_MS = 3_000;

/**
 * Starts connecting; resolves at the first success or failure. The promise of ioredis may never
 * settle, because it keeps retrying unreachable sentinels and clusters.
 */
export async function startClient(
  client: Connectable,
  clock: Clock,
  failed: (error: unknown) => void,
): Promise<void> {
  const connected = client.connect().catch(failed);
  const failedOnce = new Promise<void>((resolve) => {
    client.once('error', resolve);
    client.once('close', resolve);
  });
  const timeoutError = (): Error => new Error(`no connection within ${START_WAIT_MS} ms`);
  await withDeadline(
    clock,
    START_WAIT_MS,
    Promise.race([connected, failedOnce]),
    timeoutError,
  ).catch(failed);
}
