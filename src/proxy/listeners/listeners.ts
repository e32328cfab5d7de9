/** Opens and closes the listening sockets of a gateway. */
import type { Server } from 'node:net';
import { createServer } from 'node:net';
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import type { Address } from '../../config/config.ts';
import type { ConnectionOwner } from '../../http/connections/client-connection.ts';
import { ClientConnection } from '../../http/connections/client-connection.ts';
import { connectionExpiry } from '../../http/connections/connection-age.ts';
import { listen, peerOf } from '../../http/connections/listener.ts';
import { guardOf } from '../../http/guard.ts';
import type { AcceptPriority } from '../../overload/accept-priority.ts';
import type { OpenConnections } from './open-connections.ts';

/** What the listeners need from the instance that runs them. */
interface ListenersDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/** Begins to read a connection that has just been accepted. */
export type StartConnection = (client: ClientConnection) => void;

/** Accepts sockets, and turns each into a guarded connection that counts as open. */
export class Listeners {
  readonly #deps: ListenersDeps;
  readonly #connections: OpenConnections;
  readonly #acceptPriority: AcceptPriority;
  readonly #servers: Server[] = [];

  constructor(deps: ListenersDeps, connections: OpenConnections, acceptPriority: AcceptPriority) {
    this.#deps = deps;
    this.#connections = connections;
    this.#acceptPriority = acceptPriority;
  }

  /**
   * Opens a listener, and returns its address with the port that was bound.
   *
   * @param setting the name of the setting that has the address, for error messages
   * @throws SluiceError with code SLUICE_LISTEN
   */
  async open(
    address: Address,
    setting: string,
    owner: ConnectionOwner,
    start: StartConnection,
  ): Promise<Address> {
    const server = this.#createServer(owner, start);
    this.#servers.push(server);
    const bound = await listen(server, address, setting);
    server.on('error', (error) =>
      this.#deps.logger.error({ reason: error.message }, 'listener failed'),
    );
    return bound;
  }

  /** Stops accepting connections. Those that are open continue. */
  close(): void {
    for (const server of this.#servers) server.close();
  }

  /** Creates a listener that passes each new connection to `start`. */
  #createServer(owner: ConnectionOwner, start: StartConnection): Server {
    const { clock, random } = this.#deps;
    // Half-open, because an upgraded connection may stay open in one direction.
    const server = createServer({ noDelay: true, allowHalfOpen: true }, (socket) => {
      this.#acceptPriority.onAccepted();
      const peer = peerOf(socket, server);
      if (peer === undefined) {
        socket.destroy();
        return;
      }

      const expiresAt = connectionExpiry(clock.monotonic(), owner.limits.maxAgeMs, random);
      try {
        const client = new ClientConnection(socket, peer, owner, expiresAt);
        this.#connections.add(client, socket);
        start(client);
      } catch (error) {
        // The constructor guards the socket before it does anything else.
        guardOf(socket).onBug(error);
      }
    });
    return server;
  }
}
