/** The timeouts for clients that send their requests slowly or not at all. */
import type { ServerConfig } from '../../config/config.ts';
import { AGE_JITTER } from './connection-age.ts';

/**
 * Maximum time for ignoring the rest of a request that was answered early. Many clients, such as
 * httpx and that of Java 17, read the response only after a whole upload.
 */
export const LINGER_MS = 30_000;
/**
 * Idle connections stay open this much longer than announced to the client, because a request may
 * be in transit.
 */
const IDLE_GRACE_MS = 1_000;
/**
 * A connection counts as in use for this long while its handshake or its request header arrives.
 * Clients do not retry if a new connection fails. After this time, it is probably a spare
 * connection of a browser or a load balancer, or a part of an attack.
 */
const ARRIVAL_GRACE_MS = 2_000;
/**
 * A request body may be this far behind the minimum rate. Mobile networks rarely pause for longer.
 */
const MAX_LAG_MS = 30_000;
/**
 * And this far behind ten times the minimum rate, also after the response has begun: a client
 * cannot occupy a server for long with a few bytes. A body may also be that far ahead, so that a
 * backup can pause while it is being made.
 */
const MAX_LONG_LAG_MS = 300_000;

/** Timeouts are in milliseconds. For `requestMs`, `idleMs` and `maxAgeMs`, 0 means no limit. */
export type ReadingLimits = Readonly<ReturnType<typeof readingLimits>>;

/**
 * Derives the limits for reading requests from the settings of a listener. Times are in
 * milliseconds, and sizes in bytes.
 */
export function readingLimits(options: ServerConfig) {
  const { headersTimeoutMs, requestTimeoutMs, keepAliveTimeoutMs, minBodyRate } = options;
  return {
    maxHeadBytes: options.maxHeaderBytes,
    headMs: requestTimeoutMs > 0 ? Math.min(headersTimeoutMs, requestTimeoutMs) : headersTimeoutMs,
    requestMs: requestTimeoutMs,
    idleMs: keepAliveTimeoutMs > 0 ? keepAliveTimeoutMs + IDLE_GRACE_MS : 0,
    maxAgeMs: options.maxConnectionAgeMs,
    /** Bytes per second of a request body; 0 = no limit. */
    minBodyRate,
  };
}

/**
 * The interval between checks of the timeouts: a quarter of the shortest one, within bounds. The
 * jitter of the maximum age counts as a timeout, because rare checks would undo it.
 */
export function timeoutCheckIntervalMs(limits: ReadingLimits): number {
  const { headMs, requestMs, idleMs, maxAgeMs } = limits;
  const timeouts = [headMs, requestMs, idleMs, maxAgeMs * AGE_JITTER];
  const shortest = Math.min(...timeouts.filter((ms) => ms > 0), 4_000);
  return Math.min(1_000, Math.max(20, Math.floor(shortest / 4)));
}

/**
 * Measures how long a request takes to arrive on one connection, and how long the connection is
 * idle. Times are monotonic milliseconds.
 */
export class ArrivalTimer {
  readonly #limits: ReadingLimits;
  /** Start of the current request, or of the idle time. */
  #since: number;
  /**
   * A request is being received. Also true for a new connection, from which a request is expected.
   */
  arriving = true;
  /** By how much the body is behind the minimum rate; negative: ahead. */
  #lagMs = 0;
  /** By how much it is behind ten times the minimum rate. */
  #longLagMs = 0;
  #bytesRead = 0;

  constructor(limits: ReadingLimits, now: number) {
    this.#limits = limits;
    this.#since = now;
  }

  start(now: number): void {
    this.arriving = true;
    this.#since = now;
    this.#lagMs = 0;
    this.#longLagMs = 0;
  }

  idle(now: number): void {
    this.#since = now;
  }

  /** Extends the time limits by a time in which Sluice has not read the connection. */
  postpone(ms: number): void {
    this.#since += ms;
  }

  /** @param slackMs the recorded times can be too early by up to this much */
  isLate(now: number, slackMs: number, inHead: boolean): boolean {
    const { headMs, requestMs } = this.#limits;
    const past = now - this.#since - slackMs;
    return (inHead && headMs > 0 && past > headMs) || (requestMs > 0 && past > requestMs);
  }

  /**
   * Returns since when a connection without a request has waited for one, or `undefined` if it has
   * only just been opened or begun to send a header.
   */
  idleSince(now: number): number | undefined {
    return this.arriving && now - this.#since < ARRIVAL_GRACE_MS ? undefined : this.#since;
  }

  isIdleTooLong(now: number, slackMs: number): boolean {
    const { idleMs } = this.#limits;
    return idleMs > 0 && now - this.#since - slackMs > idleMs;
  }

  /**
   * Whether a request body arrives too slowly. Called at every check while a body arrives.
   *
   * @param elapsedMs since the last check
   * @param bytesRead from the connection so far
   * @param isRead whether Sluice waits for data from the client; other time is not counted
   */
  isBodySlow(elapsedMs: number, bytesRead: number, isRead: boolean, hasResponse: boolean): boolean {
    const { minBodyRate } = this.#limits;
    const bytes = bytesRead - this.#bytesRead;
    this.#bytesRead = bytesRead;
    if (minBodyRate === 0 || !isRead) return false;
    const coveredMs = (bytes * 1_000) / minBodyRate;
    if (!hasResponse) this.#lagMs = Math.max(-MAX_LONG_LAG_MS, this.#lagMs + elapsedMs - coveredMs);
    this.#longLagMs = Math.max(0, this.#longLagMs + elapsedMs - coveredMs / 10);
    return this.#lagMs > MAX_LAG_MS || this.#longLagMs > MAX_LONG_LAG_MS;
  }
}
