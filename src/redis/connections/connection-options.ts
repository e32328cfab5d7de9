/** The settings and times that all kinds of connections to Redis share. */
import type { ConnectionOptions as TlsOptions } from 'node:tls';
import { backoffDelay } from '../../base/backoff.ts';
import type { Clock } from '../../base/clock.ts';
import { withDeadline } from '../../base/clock.ts';
import { keepAlive } from '../../base/keep-alive.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import { MAX_RECONNECT_MS, retryPauseMs } from '../recovery-timing.ts';
import type { RedisFailure, RedisMode } from '../redis-errors.ts';
import { ExplainedError, failureOf } from '../redis-errors.ts';
import { maxWaitMs } from '../timed-runner.ts';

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
  /** Returns the last known number of processes, including this one. */
  readonly liveProcesses: () => number;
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

/** Outlasts the stalls of a healthy Redis, such as a fork, a slow command or a lost packet. */
const MIN_SILENCE_MS = 5_000;
const FIRST_RECONNECT_MS = 50;

/**
 * Returns the milliseconds without a reply after which a connection with pending calls is replaced.
 * That loses the late replies, which alone show what Redis has charged, so it is the last resort:
 * callers have their own deadlines, and failovers are learned from sentinels and the slot map.
 */
export function maxSilenceMs(timeoutMs: number): number {
  return Math.max(MIN_SILENCE_MS, maxWaitMs(timeoutMs));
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
  return retryPauseMs(backOffMs, fleet.liveProcesses(), fleet.random);
}

/** Maximum wait for Redis at startup. After that, the instance starts without it. */
const START_WAIT_MS = 3_000;

/**
 * Waits for the first attempt to connect, and keeps the process alive meanwhile. Resolves with a
 * failure if the attempt takes too long.
 */
export function awaitStart(
  attempt: Promise<void>,
  { clock, mode }: { readonly clock: Clock; readonly mode: RedisMode },
): Promise<RedisFailure | undefined> {
  const timeoutError = (): Error => new ExplainedError(`no connection within ${START_WAIT_MS} ms`);
  const inTime = withDeadline(clock, START_WAIT_MS, attempt, timeoutError);
  return keepAlive(inTime).then(
    () => undefined,
    (error: unknown) => failureOf(error, mode),
  );
}
