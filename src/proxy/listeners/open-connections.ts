/** Keeps track of the client connections of all listeners of a gateway. */
import type { Socket } from 'node:net';
import type { ClientConnection } from '../../http/connections/client-connection.ts';
import { ConnectionsByAddress } from '../../http/connections/connections-by-address.ts';
import { stopReading } from '../../http/connections/stop-reading.ts';
import type { AcceptPriority } from '../../overload/accept-priority.ts';

/** The connections that are open. A connection leaves when its socket closes. */
export class OpenConnections {
  readonly #acceptPriority: AcceptPriority;
  readonly #all = new Set<ClientConnection>();
  /** The connections that belong to the listener of a service, such as forward auth. */
  readonly #ofServices = new WeakSet<object>();
  /** The connections whose address is final, because no PROXY header can follow. */
  readonly #byAddress = new ConnectionsByAddress();

  constructor(acceptPriority: AcceptPriority) {
    this.#acceptPriority = acceptPriority;
  }

  /** All connections, including idle ones. The set follows later changes. */
  get all(): ReadonlySet<ClientConnection> {
    return this.#all;
  }

  /** Adds a connection that has just been accepted on `socket`. */
  add(client: ClientConnection, socket: Socket): void {
    socket.on('close', () => {
      this.#all.delete(client);
      this.#byAddress.delete(client);
    });
    this.#all.add(client);
  }

  /** Lets {@link pauseAddress} find a connection. Its address must not change afterwards. */
  addressIsFinal(client: ClientConnection): void {
    this.#byAddress.add(client);
  }

  markAsService(client: ClientConnection): void {
    this.#ofServices.add(client);
  }

  isOfService(connection: object): boolean {
    return this.#ofServices.has(connection);
  }

  /** Reads nothing more from the connections of an address in this iteration of the event loop. */
  pauseAddress(address: string): void {
    for (const client of this.#byAddress.of(address)) {
      for (const socket of [client.socket, client.upstreamSocket])
        if (socket !== undefined) this.#acceptPriority.afterAccepts(stopReading(socket));
    }
  }
}
