/**
 * Reports the end of a connection to the requests that a client has pipelined on it.
 *
 * The HTTP server of Node.js does not do this reliably. Older releases, such as 22.13, 24.15 and
 * 26.0, never close a response that is queued behind another response. Newer releases still close
 * neither the queued responses nor their requests if the client ends its pipeline with CONNECT.
 */
import type { Socket } from 'node:net';

/**
 * The callbacks of each socket. A client can pipeline thousands of requests, and Node.js warns of a
 * leak above ten listeners, so a socket gets only one.
 */
const callbacksBySocket = new WeakMap<Socket, Set<() => void>>();

/**
 * Calls back when a socket closes. The socket must not have closed yet.
 *
 * @returns a function that removes the callback
 */
export function onClose(socket: Socket, callback: () => void): () => void {
  const callbacks = callbacksBySocket.get(socket) ?? watch(socket);
  callbacks.add(callback);
  return () => void callbacks.delete(callback);
}

function watch(socket: Socket): Set<() => void> {
  const callbacks = new Set<() => void>();
  callbacksBySocket.set(socket, callbacks);
  socket.once('close', () => {
    for (const callback of callbacks) callback();
  });
  return callbacks;
}
