/** Protects a listener from clients that open too many connections. */
import assert from 'node:assert/strict';
import type { Clock } from '../core/clock.ts';
import type { Logger } from '../core/logger.ts';
import type { ConnectionCloseReason } from '../core/vocabulary/telemetry.ts';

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

type ReachedLimit = 'client_limit' | 'total_limit';

/** The minimum time between two warnings about the same limit. */
const LOG_INTERVAL_MS = 10_000;

/** One open connection, as counted by `ConnectionLimits`. A new connection is idle. */
export class OpenConnection {
  readonly #limits: ConnectionLimits;
  /** The address of the client. Without it, only the total limit applies. */
  readonly client: string | undefined;
  readonly close: () => void;
  /**
   * The limit was reached, and no connection was idle. The first request gets a 503, and the
   * connection is closed.
   */
  isOverLimit = false;
  /** The neighbors in the list of idle connections, which is ordered by the start of idleness. */
  previous: OpenConnection | undefined = undefined;
  next: OpenConnection | undefined = undefined;
  idle = false;
  open = true;

  constructor(limits: ConnectionLimits, client: string | undefined, close: () => void) {
    this.#limits = limits;
    this.client = client;
    this.close = close;
  }

  /** Marks the connection as busy with a request, so that it is not closed to make room. */
  begin(): void {
    if (this.idle) this.#limits.markBusy(this);
  }

  /** Marks the connection as idle, because its request is over. */
  end(): void {
    if (!this.idle && this.open) this.#limits.markIdle(this);
  }

  /** Stops counting the connection, because it is closed. Further calls do nothing. */
  remove(): void {
    this.#limits.remove(this);
  }
}

/**
 * Limits the open connections of a listener, in total and per client. At a limit, a new connection
 * replaces the longest-idle one: at the client's limit that of the same client, at the total limit
 * that of any client. Idle connections therefore never block new clients.
 *
 * Refusing the new connection would not do, because the idle connections of an attacker look like
 * any others, and could fill the listener.
 */
export class ConnectionLimits {
  readonly #options: ConnectionLimitsOptions;
  readonly #countByClient = new Map<string, number>();
  /** Ends of the list of idle connections. */
  #longestIdle: OpenConnection | undefined = undefined;
  #latestIdle: OpenConnection | undefined = undefined;
  #size = 0;
  readonly #loggedAt: Record<ReachedLimit, number> = {
    client_limit: Number.NEGATIVE_INFINITY,
    total_limit: Number.NEGATIVE_INFINITY,
  };

  constructor(options: ConnectionLimitsOptions) {
    this.#options = options;
  }

  /**
   * Adds a new connection, and closes an idle one if a limit is reached.
   *
   * @param client the address of the client. Without it, only the total limit applies
   */
  add(client: string | undefined, close: () => void): OpenConnection {
    const { maxConnections, maxConnectionsPerClient } = this.#options;
    const connection = new OpenConnection(this, client, close);
    const clientCount = client === undefined ? 0 : (this.#countByClient.get(client) ?? 0);
    if (clientCount >= maxConnectionsPerClient)
      connection.isOverLimit = !this.#makeRoom('client_limit', client);
    else if (this.#size >= maxConnections)
      connection.isOverLimit = !this.#makeRoom('total_limit', undefined);

    this.#size++;
    if (client !== undefined)
      this.#countByClient.set(client, (this.#countByClient.get(client) ?? 0) + 1);
    this.markIdle(connection);
    return connection;
  }

  /** Appends a busy or new connection to the list of idle connections. */
  markIdle(connection: OpenConnection): void {
    connection.idle = true;
    connection.previous = this.#latestIdle;
    if (this.#latestIdle === undefined) this.#longestIdle = connection;
    else this.#latestIdle.next = connection;
    this.#latestIdle = connection;
  }

  /** Takes an idle connection out of the list of idle connections. */
  markBusy(connection: OpenConnection): void {
    const { previous, next } = connection;
    if (previous === undefined) this.#longestIdle = next;
    else previous.next = next;
    if (next === undefined) this.#latestIdle = previous;
    else next.previous = previous;
    connection.previous = undefined;
    connection.next = undefined;
    connection.idle = false;
  }

  /** Stops counting a connection. Further calls do nothing. */
  remove(connection: OpenConnection): void {
    if (!connection.open) return;
    connection.open = false;
    if (connection.idle) this.markBusy(connection);
    this.#size--;
    const { client } = connection;
    if (client === undefined) return;

    const count = this.#countByClient.get(client);
    assert(count !== undefined, 'an open connection is counted for its client');
    if (count === 1) this.#countByClient.delete(client);
    else this.#countByClient.set(client, count - 1);
  }

  /**
   * Closes the connection that has been idle the longest, among the connections of `client` if a
   * client is given. Returns false if no such connection is idle.
   */
  #makeRoom(limit: ReachedLimit, client: string | undefined): boolean {
    let connection = this.#longestIdle;
    while (connection !== undefined && client !== undefined && connection.client !== client)
      connection = connection.next;
    this.#log(limit, client, connection !== undefined);
    if (connection === undefined) return false;

    connection.remove();
    connection.close();
    this.#options.closed(limit);
    return true;
  }

  #log(limit: ReachedLimit, client: string | undefined, hasRoom: boolean): void {
    const { clock, logger, listener, maxConnections, maxConnectionsPerClient } = this.#options;
    const now = clock.monotonic();
    if (now - this.#loggedAt[limit] < LOG_INTERVAL_MS) return;
    this.#loggedAt[limit] = now;

    const max = limit === 'client_limit' ? maxConnectionsPerClient : maxConnections;
    const hint = limit === 'client_limit' ? this.#options.clientHint : undefined;
    const who = limit === 'client_limit' ? 'a client has' : 'clients have';
    const action = hasRoom ? 'closing idle connections' : 'rejecting new connections';
    logger.warn(
      { listener, limit: max, client, hint },
      `${who} reached the connection limit: ${action}`,
    );
  }
}
