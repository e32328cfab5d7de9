/** Stops the native reads of a socket, for which Node.js has no public method. */
import type { Duplex } from 'node:stream';

/** The native part of a socket. */
interface SocketHandle {
  /** Whether the stream wants data. Stopping and starting the handle does not change it. */
  readonly reading: boolean;
  readStop(): void;
  readStart(): void;
}

/**
 * Leaves the input of a socket in the kernel, and returns a function that resumes reading.
 *
 * `pause` is not enough: a paused socket reads until its buffer is full, and input that OpenSSL
 * handles by itself never fills that buffer.
 */
export function stopReading(socket: Duplex): () => void {
  const handle: SocketHandle | null = Reflect.get(socket, '_handle');
  handle?.readStop();
  return () => {
    if (!socket.destroyed && handle?.reading) handle.readStart();
  };
}
