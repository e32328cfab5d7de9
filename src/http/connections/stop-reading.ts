/** Stops the native reads of a socket, for which Node.js has no public method. */
import type { Duplex } from 'node:stream';
import { guardOf, runGuarded } from '../guard.ts';

/** The native part of a socket. */
interface SocketHandle {
  /** Whether the stream wants data. Stopping and starting the handle does not change it. */
  readonly reading: boolean;
  readStop(): void;
  /** Returns 0, or the number of an error. */
  readStart(): number;
}

/** For each stopped handle, the number of callers that have not resumed it yet. */
const stopCounts = new WeakMap<SocketHandle, number>();

const ignoreStart = (): number => 0;

/**
 * Leaves the input of a socket in the kernel, and returns a function that resumes reading. Call
 * that function once. If several callers stop a socket, it is read when all have resumed it.
 *
 * `pause` is not enough: a paused socket reads until its buffer is full, and input that OpenSSL
 * handles by itself never fills that buffer.
 */
export function stopReading(socket: Duplex): () => void {
  const handle: SocketHandle | null = Reflect.get(socket, '_handle');
  if (handle === null) return () => {};

  stopCounts.set(handle, (stopCounts.get(handle) ?? 0) + 1);
  handle.readStop();
  // Node.js starts the handle again whenever backpressure ends, which with TLS is after each read.
  handle.readStart = ignoreStart;
  return () => runGuarded(guardOf(socket), () => resumeReading(socket, handle));
}

function resumeReading(socket: Duplex, handle: SocketHandle): void {
  const count = (stopCounts.get(handle) ?? 1) - 1;
  stopCounts.set(handle, count);
  if (count > 0) return;

  Reflect.deleteProperty(handle, 'readStart');
  if (!socket.destroyed && handle.reading) handle.readStart();
}
