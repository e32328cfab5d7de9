/** Finds the connections of one address without visiting those of all other addresses. */
import type { ClientConnection } from './client-connection.ts';

/**
 * An index of client connections by their address.
 *
 * One eviction can hit thousands of addresses, and each of them is then paused. Searching all
 * connections for each address blocked the process for 2.3 seconds with 9,500 connections.
 */
export class ConnectionsByAddress {
  readonly #connections = new Map<string, Set<ClientConnection>>();

  /** Adds a connection. Its address must not change afterwards. */
  add(connection: ClientConnection): void {
    const { address } = connection;
    const ofAddress = this.#connections.get(address) ?? new Set();
    this.#connections.set(address, ofAddress.add(connection));
  }

  /** Removes a connection. It does nothing if the connection was never added. */
  delete(connection: ClientConnection): void {
    const { address } = connection;
    const ofAddress = this.#connections.get(address);
    ofAddress?.delete(connection);
    if (ofAddress?.size === 0) this.#connections.delete(address);
  }

  /** Returns the connections of an address. */
  of(address: string): Iterable<ClientConnection> {
    return this.#connections.get(address) ?? [];
  }
}
