/**
 * Contains a bug in the connection or request in which it happens, as Go's `net/http` does when it
 * recovers from a panic.
 *
 * Node.js ends the process if a callback throws. A handler for `uncaughtException` cannot help,
 * because it does not know whose work was interrupted: that could be one connection, or state that
 * all requests share, such as the client of Redis. Instead, each client connection, upstream
 * connection and request has a {@link Guard}, which receives its bugs. Three rules bring every
 * exception to the right guard:
 *
 * 1. The listeners of a socket are guarded by {@link guardSocket}, wherever they are added.
 * 2. Other callbacks, such as timers, evictions and completed writes, use {@link runGuarded}.
 * 3. A call into another connection or request never throws, because the callee guards itself.
 *    Otherwise, a failed write to one client would unwind the HTTP/2 connection to the upstream
 *    that was delivering the data, and abort the requests of all other clients on that connection.
 *
 * Code that runs for every request has a plain `try` and `catch` instead of {@link runGuarded},
 * because the closure would cost time. Shared state has no guard: a bug in its own callbacks still
 * ends the process.
 */
import { Socket } from 'node:net';
import type { Duplex } from 'node:stream';

/** The connection or request on whose behalf some work runs. */
export interface Guard {
  /**
   * Logs the bug with its stack, and ends the connection or request, so that its charges are
   * settled and its permits are released. It never throws, and may be called repeatedly.
   */
  onBug(error: unknown): void;
}

/** Runs `step` now, and passes an exception to the guard instead of throwing it. */
export function runGuarded(guard: Guard, step: () => void): void {
  try {
    step();
  } catch (error) {
    guard.onBug(error);
  }
}

const guards = new WeakMap<Duplex, Guard>();

/** Stands in for the guard of a socket that has none, so that its bugs are not swallowed. */
const UNGUARDED: Guard = {
  onBug(error) {
    throw error;
  },
};

/**
 * Passes the exceptions of all present and future listeners of a socket to `guard`. It wraps
 * `emit`, because a wrapper around each listener could be forgotten, and would miss the listeners
 * that Node.js and Fastify add. A listener that throws skips the later listeners of that event.
 */
export function guardSocket(socket: Duplex, guard: Guard): void {
  guards.set(socket, guard);
  socket.emit = guardedEmit;
}

/** Returns the guard of the connection to which a socket belongs. */
export function guardOf(socket: Duplex): Guard {
  return guards.get(socket) ?? UNGUARDED;
}

function guardedEmit(this: Duplex, ...eventAndArguments: unknown[]): boolean {
  try {
    return Reflect.apply(Socket.prototype.emit, this, eventAndArguments);
  } catch (error) {
    guardOf(this).onBug(error);
    return true;
  }
}
