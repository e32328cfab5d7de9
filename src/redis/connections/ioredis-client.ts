/**
 * How Sluice uses a client of ioredis, for a single server and for a cluster alike: which defaults
 * it replaces, how it starts the client, and how it runs scripts.
 */
import type { ConnectionOptions as TlsOptions } from 'node:tls';
import type { Redis, RedisOptions } from 'ioredis';
import { Command } from 'ioredis';
import { backoffDelay } from '../../core/backoff.ts';
import type { Clock } from '../../core/clock.ts';
import { withDeadline } from '../../core/clock.ts';
import type { Logger } from '../../core/logger.ts';
import { StoreLookups } from '../../core/network/store-lookups.ts';
import type { Random } from '../../core/random.ts';
import { reoptimizeStringMethods } from '../../core/string-methods.ts';
import type { LuaScript } from '../lua-script.ts';
import { MAX_RECONNECT_MS, retryPauseMs } from '../recovery-timing.ts';
import { failureOf, replyIn } from '../redis-errors.ts';
import { maxWaitMs } from '../timed-runner.ts';
import type { ConnectorOptions } from './server-connector.ts';
import { ServerConnector } from './server-connector.ts';

// Loading ioredis has slowed down every string method of the process.
reoptimizeStringMethods();

/** The settings and dependencies of a connection to Redis. */
export interface ConnectionOptions {
  readonly access: ServerAccess;
  /** Timeout that callers apply to commands, in milliseconds. */
  readonly timeoutMs: number;
  /** The name of the connection in `CLIENT LIST`. */
  readonly clientName: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Without a fleet, the pauses between attempts to connect have no jitter. */
  readonly fleet?: FleetSpread;
  /** Is called when a connection fails, or an attempt to connect. */
  readonly onFailure?: () => void;
}

/** What a connection needs to avoid reconnecting at the same time as all other instances. */
export interface FleetSpread {
  readonly random: Random;
  /** Returns the last known number of instances, including this one. */
  readonly liveInstances: () => number;
}

/** A user and its password. */
export interface Login {
  /** The ACL user. Without one, Redis uses its default user. */
  readonly username: string | undefined;
  readonly password: string | undefined;
}

/** The credentials and the encryption of a connection. */
export interface ServerAccess extends Login {
  /** Without these options, the connection is plain TCP. */
  readonly tls: TlsOptions | undefined;
}

const CONNECT_TIMEOUT_MS = 2_000;
/** Outlasts the stalls of a healthy Redis, such as a fork, a slow command or a lost packet. */
const MIN_SILENCE_MS = 5_000;
const FIRST_RECONNECT_MS = 50;

/** Where a call goes, if the client has several nodes. */
interface Route {
  /** The name of the node that serves the keys of the call, according to the slot map. */
  readonly node?: string | undefined;
  /** Is called with each socket to which the call is written, also after a redirection. */
  readonly onWrite?: ((socket: object) => void) | undefined;
}

/** A call of a script that reports its sockets, because ioredis does not say which node replied. */
class ScriptCommand extends Command {
  readonly #onWrite: Route['onWrite'];

  constructor(name: 'eval' | 'evalsha', args: string[], onWrite: Route['onWrite']) {
    // The constructor of ioredis copies and converts the arguments several times, which takes a few
    // microseconds per check.
    super(name, [], { replyEncoding: 'utf8' });
    this.args = args;
    this.#onWrite = onWrite;
  }

  override toWritable(socket: object): string | Buffer {
    this.#onWrite?.(socket);
    return super.toWritable(socket);
  }
}

/**
 * Calls EVAL the first time, so that no later call overtakes this one, and then EVALSHA. If Redis
 * has lost the script since, calls EVAL again. This never charges twice, because NOSCRIPT means
 * that nothing was executed.
 * @param sent the scripts that the node has received on this connection
 * @throws the error of the client
 */
export function runScript(
  client: Pick<Redis, 'sendCommand'>,
  script: LuaScript,
  keys: readonly string[],
  args: readonly (string | number)[],
  sent: Set<string>,
  { node = '', onWrite }: Route = {},
): Promise<unknown> {
  const id = node + script.sha;
  // The script that verifies permissions starts with EVALSHA, to verify that permission, too.
  const isSent = sent.has(id) || script.name === 'permissions';
  sent.add(id);

  const send = (name: 'eval' | 'evalsha'): Promise<unknown> => {
    const code = name === 'eval' ? script.source : script.sha;
    const commandArgs = [code, `${keys.length}`, ...keys, ...args.map(String)];
    const command = new ScriptCommand(name, commandArgs, onWrite);
    client.sendCommand(command);
    return command.promise;
  };

  return send(isSent ? 'evalsha' : 'eval').catch((error: unknown) => {
    if (replyIn(error)?.startsWith('NOSCRIPT') !== true) throw error;
    return send('eval');
  });
}

/**
 * Returns the milliseconds without a reply after which a connection with pending calls is replaced.
 * That loses the late replies, which alone show what Redis has charged, so it is the last resort:
 * callers have their own deadlines, and failovers are learned from sentinels and the slot map.
 */
export function maxSilenceMs(timeoutMs: number): number {
  return Math.max(MIN_SILENCE_MS, maxWaitMs(timeoutMs));
}

/**
 * Settings that report failures immediately and never retry a command that may have been executed,
 * because a check could then be charged twice. By default, ioredis queues and retries commands.
 */
export function strictOptions({ timeoutMs, clientName, access, clock }: ConnectionOptions) {
  return {
    Connector: ServerConnector,
    lookups: new StoreLookups(clock),
    connectionName: clientName,
    connectTimeout: CONNECT_TIMEOUT_MS,
    socketTimeout: maxSilenceMs(timeoutMs),
    // A frozen primary never confirms the end of a connection, which delays the next connection.
    disconnectTimeout: Math.min(timeoutMs, CONNECT_TIMEOUT_MS),
    autoResendUnfulfilledCommands: false,
    maxRetriesPerRequest: 0,
    enableOfflineQueue: false,
    enableAutoPipelining: false,
    ...defined(access),
  } satisfies RedisOptions & ConnectorOptions;
}

/**
 * Replaces the credentials for the next connection of a client, and authenticates its open
 * connection again, because some providers close it when its token expires.
 */
export function replaceAccess(client: Redis, access: ServerAccess, logger: Logger): void {
  const { options } = client;
  const { username, password } = access;
  const isSameLogin =
    username === (options.username ?? undefined) && password === (options.password ?? undefined);
  Object.assign(options, access);
  if (isSameLogin || password === undefined) return;

  const authenticate = (): void => {
    // The login may have changed again while the connection was being opened.
    if (options.username !== username || options.password !== password) return;

    const reply = username === undefined ? client.auth(password) : client.auth(username, password);
    reply.catch((error: unknown) => {
      const reason = failureOf(error)?.text;
      if (reason !== undefined) logger.warn({ reason }, 'redis: failed to authenticate again');
    });
  };

  // An attempt to connect that has already begun uses the previous login.
  if (client.status === 'ready') authenticate();
  else if (client.status === 'connecting' || client.status === 'connect')
    client.once('ready', authenticate);
}

/** Removes undefined properties, which libraries would treat as set. */
export function defined<T extends object>(
  options: T,
): { [K in keyof T]?: Exclude<T[K], undefined> } {
  return Object.fromEntries(
    Object.entries(options).filter(([, value]) => value !== undefined),
  ) as T;
}

/**
 * Returns the milliseconds before a reconnect. They double with each attempt, counted from 1, and
 * have a jitter that grows with the fleet.
 */
export function reconnectDelay(attempt: number, fleet?: FleetSpread): number {
  const backOffMs = backoffDelay({ first: FIRST_RECONNECT_MS, max: MAX_RECONNECT_MS }, attempt - 1);
  if (fleet === undefined) return backOffMs;
  return retryPauseMs(backOffMs, fleet.liveInstances(), fleet.random);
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
  const firstOutcome = Promise.race([connected, failedOnce]);

  const timeoutError = (): Error => new Error(`no connection within ${START_WAIT_MS} ms`);
  await withDeadline(clock, START_WAIT_MS, firstOutcome, timeoutError).catch(failed);
}
