/** Aborts a connection in a way that the other end can tell from a normal close. */
import type { Socket } from 'node:net';

/**
 * Destroys `socket`, with a TCP reset where that is possible. Use this function instead of
 * `resetAndDestroy` of Node.js, which fails in three ways:
 *
 * - It throws for a TLS socket. This function resets the TCP socket underneath, if it is given.
 * - It throws for a Unix socket, which has no reset and can only be closed.
 * - While a socket is sending its FIN, it reports an error and never closes the file descriptor.
 *   The other end receives all data and the FIN anyway, so this function only closes the socket.
 *
 * @param transport the socket that carries `socket`, if `socket` is a TLS socket
 */
export function resetConnection(socket: Socket, transport: Socket = socket): void {
  const isTcp = !('encrypted' in transport) && transport.remotePort !== undefined;
  const isShutDown = socket.writableEnded && socket.writableLength === 0;
  if (isTcp && !isShutDown && !transport.destroyed) transport.resetAndDestroy();
  socket.destroy();
}
