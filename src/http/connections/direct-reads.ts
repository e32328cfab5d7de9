/** Reads client sockets without allocating a buffer for each read. */
import type { Buffer } from 'node:buffer';
import { Socket } from 'node:net';
import { guardOf } from '../guard.ts';
import { ownCopy, SHARED_READ_BUFFER } from '../read-buffer.ts';

/** A socket of Node.js keeps its option `onread` under these private symbols. */
const keys = Object.getOwnPropertySymbols(new Socket());
const bufferKey = keys.find(({ description }) => description === 'kBuffer');
const callbackKey = keys.find(({ description }) => description === 'kBufferCb');

/**
 * Reads an accepted connection into the buffer that sockets share, instead of a new buffer and a
 * stream event for each read. Node.js has the option `onread` for this, but only for clients, so
 * this sets it on the socket. With TLS, or if a version of Node.js keeps the option elsewhere, the
 * socket is read as usual.
 *
 * @param received gets chunks that are valid until it returns
 * @returns turns the socket into an ordinary stream
 */
export function readDirectly(socket: Socket, received: (chunk: Buffer) => void): () => void {
  const handle: { useUserBuffer?(buffer: Buffer): void } | null = Reflect.get(socket, '_handle');
  const isUnread = !('encrypted' in socket) && socket.readableFlowing === null;
  if (
    !isUnread ||
    bufferKey === undefined ||
    callbackKey === undefined ||
    handle?.useUserBuffer === undefined
  ) {
    socket.on('data', received);
    return () => socket.off('data', received);
  }

  let isDirect = true;
  const read = (size: number): boolean => {
    const chunk = SHARED_READ_BUFFER.subarray(0, size);
    if (!isDirect) return socket.push(ownCopy(chunk));
    try {
      received(chunk);
    } catch (error) {
      guardOf(socket).onBug(error);
    }
    return true;
  };

  Object.assign(socket, { [bufferKey]: SHARED_READ_BUFFER, [callbackKey]: read });
  handle.useUserBuffer(SHARED_READ_BUFFER);
  return () => {
    isDirect = false;
  };
}
