/** Protects a listener from clients that open too many connections. */
import assert from 'node:assert/strict';
import type { Clock } from '../base/clock.ts';
import { LogThrottle } from '../base/log-throttle.ts';
import type { Logger } from '../base/logger.ts';
import type { ConnectionCloseReason } from '../base/vocabulary/telemetry.ts';
import { ClientHoldings } from './client-holdings.ts';
import { EvictionLog } from './eviction-log.ts';
import type { IdleMember } from './idle-list.ts';
import { IdleList } from './idle-list.ts';

/** The settings and dependencies of {@link ConnectionLimits}. */
export interface ConnectionLimitsOptions {
  /** The name of the listener in the log. */
  readonly listener: 'gateway' | 'admin';
  readonly maxConnections: number;
  readonly maxConnectionsPerClient: number;
  /** The hint that is logged for the operator when a client reaches its limit. */
  readonly clientHint: string | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called for each connection that is closed to make room. */
  readonly closed: (reason: ConnectionCloseReason) => void;
}

/** What a client loses if its connection is closed. A higher number is worse. */
export const LOSS = {
  nothing: 0,
  /** The upstream has not received the whole request, so it has not acted on it. */
  unfinishedRequest: 1,
  /** The client can repeat the request, such as a download or a WebSocket. */
  repeatableRequest: 2,
  /** The request may have had an effect, or its response is paid for. */
  result: 3,
} as const;

/** One of the values of {@link LOSS}. */
export type Loss = (typeof LOSS)[keyof typeof LOSS];

/** What the limits need to know about a connection to decide between busy connections. */
export interface Occupant {
  /**
   * A `proxy` is a trusted proxy. A connection is `unnamed` until its PROXY header has arrived,
   * because it may belong to any client.
   */
  readonly kind: 'proxy' | 'unnamed' | 'other';
  /** Whether the client is blocked. It is only asked if the listener is full. */
  isBlocked(): boolean;
  loss(): Loss;
  /** Closes the connection, although it may have requests in progress. Never throws. */
  evict(): void;
}

type ReachedLimit = 'client_limit' | 'total_limit';

/** The idle connections of trusted proxies, or those of all other clients. */
interface IdleConnections {
  /** The connections that wait for their first request. */
  readonly unused: IdleList<OpenConnection>;
  readonly used: IdleList<OpenConnection>;
}

/** The minimum time between two warnings about the same limit. */
const LOG_INTERVAL_MS = 10_000;
/** The time in which a visitor on a slow network completes its handshake and sends a request. */
const FIRST_REQUEST_MS = 5_000;
/** The number of connections over a limit that may be open, so that they can get a 503. */
export const MAX_OVER_LIMIT = 64;

/** One open connection, as counted by `ConnectionLimits`. A new connection is idle. */
export class OpenConnection implements IdleMember<OpenConnection> {
  readonly #limits: ConnectionLimits;
  /** The address of the client. Without it, only the total limit applies. */
  readonly client: string | undefined;
  readonly close: () => void;
  readonly occupant: Occupant | undefined;
  /** In monotonic milliseconds. */
  readonly openedAt: number;
  /**
   * A limit was reached, and no connection could be closed. The first request gets a 503, and the
   * connection is closed. It never joins a list of idle connections.
   */
  isOverLimit = false;
  /** The list that has the connection while it is idle. */
  idleIn: IdleList<OpenConnection> | undefined = undefined;
  /** Orders the connections of all lists: one that has become idle later has a higher number. */
  idleOrder = 0;
  previous: OpenConnection | undefined = undefined;
  next: OpenConnection | undefined = undefined;
  open = true;

  constructor(
    limits: ConnectionLimits,
    client: string | undefined,
    close: () => void,
    occupant: Occupant | undefined,
    openedAt: number,
  ) {
    this.#limits = limits;
    this.client = client;
    this.close = close;
    this.occupant = occupant;
    this.openedAt = openedAt;
  }

  /** Marks the connection as busy with a request. */
  begin(): void {
    this.idleIn?.remove(this);
    this.idleIn = undefined;
  }

  /** Marks the connection as idle, because its request is over. */
  end(): void {
    if (this.idleIn === undefined && this.open && !this.isOverLimit)
      this.#limits.markIdle(this, 'used');
  }

  /** Stops counting the connection, because it is closed. Further calls do nothing. */
  remove(): void {
    this.#limits.remove(this);
  }
}

/**
 * Limits the open connections of a listener, in total and per client. At a limit, a new connection
 * replaces the longest-idle one: at the client's limit that of the same client, at the total limit
 * that of any client. Refusing the new connection would not do, because the idle connections of an
 * attacker look like any others, and could fill the listener.
 *
 * If no connection of a full listener is idle, the largest client may have to give up a busy one;
 * see {@link ClientHoldings}. A trusted proxy loses no busy connection, and an idle one only to a
 * trusted proxy, because its next request may be on its way.
 *
 * If no connection can be closed, the new one is over the limit, and stays open only to get a 503.
 * Its client decides how long that takes: with HTTP/2, it can refuse to accept the response. If
 * such connections counted toward the limits, one client could fill the listener with them. They
 * therefore have {@link MAX_OVER_LIMIT} places of their own, in which a new connection replaces the
 * oldest, whether that is idle or not.
 */
export class ConnectionLimits {
  readonly #options: ConnectionLimitsOptions;
  readonly #holdings = new ClientHoldings<OpenConnection>();
  readonly #idleOfProxies: IdleConnections = { unused: new IdleList(), used: new IdleList() };
  readonly #idleOfOthers: IdleConnections = { unused: new IdleList(), used: new IdleList() };
  #nextIdleOrder = 0;
  /** The number of connections within the limits. */
  #size = 0;
  /** The connections over a limit, oldest first. */
  readonly #overLimit = new Set<OpenConnection>();
  readonly #logThrottle: LogThrottle;
  readonly #evictions: EvictionLog;

  constructor(options: ConnectionLimitsOptions) {
    this.#options = options;
    this.#logThrottle = new LogThrottle(options.clock, { intervalMs: LOG_INTERVAL_MS });
    this.#evictions = new EvictionLog(options.clock, options.logger);
  }

  /**
   * Adds a new connection, and closes another one if a limit is reached.
   *
   * @param client the address of the client. Without it, only the total limit applies
   * @param occupant is given for all connections of a listener, or for none. Without it, only idle
   * connections are closed
   */
  add(client: string | undefined, close: () => void, occupant?: Occupant): OpenConnection {
    const now = this.#options.clock.monotonic();
    const connection = new OpenConnection(this, client, close, occupant, now);
    const limit = this.#reachedLimit(client);
    if (limit !== undefined && !this.#makeRoom(limit, connection)) {
      this.#addOverLimit(limit, connection);
      return connection;
    }

    this.#size++;
    if (client !== undefined) this.#holdings.add(client, connection);
    this.markIdle(connection, 'unused');
    return connection;
  }

  /** Appends a busy or new connection to a list of idle connections. */
  markIdle(connection: OpenConnection, state: keyof IdleConnections): void {
    const idle = connection.occupant?.kind === 'proxy' ? this.#idleOfProxies : this.#idleOfOthers;
    connection.idleIn = state === 'used' ? idle.used : idle.unused;
    connection.idleOrder = this.#nextIdleOrder++;
    connection.idleIn.add(connection);
  }

  /** Stops counting a connection. Further calls do nothing. */
  remove(connection: OpenConnection): void {
    if (!connection.open) return;
    connection.open = false;
    if (connection.isOverLimit) {
      this.#overLimit.delete(connection);
      return;
    }

    connection.idleIn?.remove(connection);
    connection.idleIn = undefined;
    this.#size--;
    if (connection.client !== undefined) this.#holdings.delete(connection.client, connection);
  }

  #countOf(client: string | undefined): number {
    return client === undefined ? 0 : this.#holdings.countOf(client);
  }

  /** Returns the limit that an additional connection of `client` would exceed, if there is one. */
  #reachedLimit(client: string | undefined): ReachedLimit | undefined {
    const { maxConnections, maxConnectionsPerClient } = this.#options;
    if (this.#countOf(client) >= maxConnectionsPerClient) return 'client_limit';
    return this.#size >= maxConnections ? 'total_limit' : undefined;
  }

  /** Closes one connection for a new one. Returns false if no connection may be closed. */
  #makeRoom(limit: ReachedLimit, newcomer: OpenConnection): boolean {
    const { client, occupant } = newcomer;
    const idle = limit === 'client_limit' ? this.#idleOf(client) : this.#idleFor(newcomer);
    if (idle !== undefined) {
      this.#log(limit, client, true);
      this.#close(idle, limit);
      return true;
    }

    // This connection is added again when its client is known.
    if (occupant?.kind === 'unnamed') return false;
    if (limit === 'total_limit' && this.#evictFor(newcomer)) return true;

    this.#log(limit, client, false);
    return false;
  }

  /** Returns the longest-idle connection of one client. */
  #idleOf(client: string | undefined): OpenConnection | undefined {
    const { unused, used } = this.#idleOfOthers;
    return longestIdle([unused, used], (connection) => connection.client === client);
  }

  /** Returns the idle connection that a new one replaces if the listener is full. */
  #idleFor({ occupant, openedAt: now }: OpenConnection): OpenConnection | undefined {
    const groups = [this.#idleOfOthers];
    if (occupant?.kind === 'proxy') groups.push(this.#idleOfProxies);
    const usedLists = groups.map(({ used }) => used);
    const longest = longestIdle([...groups.map(({ unused }) => unused), ...usedLists]);
    if (longest?.idleIn === undefined || usedLists.includes(longest.idleIn)) return longest;

    // While large clients keep all other connections busy, a visitor that has just connected is
    // the longest idle. The next connection would replace it before its first request arrives.
    const isSpared =
      now - longest.openedAt < FIRST_REQUEST_MS &&
      this.#holdings.yieldsTo(this.#countOf(longest.client));
    return isSpared ? longestIdle(usedLists) : longest;
  }

  /** Closes a connection of the largest client. Returns false if no client has to make room. */
  #evictFor({ client, occupant }: OpenConnection): boolean {
    const count = this.#countOf(client);
    if (occupant === undefined || !this.#holdings.yieldsTo(count) || occupant.isBlocked())
      return false;

    const victim = this.#holdings.victimFor(count, (each) => each.occupant?.loss() ?? LOSS.result);
    assert(victim?.client !== undefined && victim.occupant, 'the largest client has a connection');
    victim.remove();
    victim.occupant.evict();
    this.#options.closed('largest_client');
    this.#evictions.evicted('connections', victim.client);
    return true;
  }

  /** Adds a connection that exceeds `limit`, and closes the oldest such connection if necessary. */
  #addOverLimit(limit: ReachedLimit, connection: OpenConnection): void {
    const [oldest] = this.#overLimit;
    if (oldest !== undefined && this.#overLimit.size >= MAX_OVER_LIMIT) this.#close(oldest, limit);

    connection.isOverLimit = true;
    this.#overLimit.add(connection);
  }

  #close(connection: OpenConnection, limit: ReachedLimit): void {
    connection.remove();
    connection.close();
    this.#options.closed(limit);
  }

  #log(limit: ReachedLimit, newcomer: string | undefined, hasRoom: boolean): void {
    if (!this.#logThrottle.tryAcquire(limit)) return;

    const { logger, listener, maxConnections, maxConnectionsPerClient } = this.#options;
    const max = limit === 'client_limit' ? maxConnectionsPerClient : maxConnections;
    const client = limit === 'client_limit' ? newcomer : undefined;
    const hint = limit === 'client_limit' ? this.#options.clientHint : undefined;
    const who = limit === 'client_limit' ? 'a client has' : 'clients have';
    const action = hasRoom ? 'closing idle connections' : 'rejecting new connections';
    logger.warn(
      { listener, limit: max, client, hint },
      `${who} reached the connection limit: ${action}`,
    );
  }
}

/** Returns the connection that has been idle the longest, among those that `isWanted` accepts. */
function longestIdle(
  lists: readonly IdleList<OpenConnection>[],
  isWanted?: (connection: OpenConnection) => boolean,
): OpenConnection | undefined {
  const candidates = lists.flatMap((list) => list.oldest(isWanted) ?? []);
  return candidates.sort((a, b) => a.idleOrder - b.idleOrder)[0];
}
