/** Ends a listener without losing the requests that are in flight or on their way. */
import type { Server } from 'node:net';
import type { Clock } from '../core/clock.ts';
import type { ClientConnection } from '../http/client-connection.ts';
import type { ActiveList } from './active-list.ts';

/** How often a shutdown checks whether all connections have ended. */
const POLL_MS = 20;
/** Maximum time that idle connections stay open during a shutdown. */
const MAX_GRACE_MS = 2_000;
/** The grace period takes at most this part of the timeout. */
const MAX_GRACE_SHARE = 0.25;

/**
 * Closes the listening socket immediately, and idle connections after a short grace period. A load
 * balancer may be sending a request on one of them, and closing it would cause a 502 (HAProxy issue
 * 1506).
 *
 * @returns whether all requests finished within `timeoutMs`; the others are aborted
 */
export function shutDown(
  server: Server,
  clock: Clock,
  connections: ReadonlySet<ClientConnection>,
  active: ActiveList,
  timeoutMs: number,
): Promise<boolean> {
  server.close();
  const start = clock.monotonic();
  const graceMs = Math.min(MAX_GRACE_MS, timeoutMs * MAX_GRACE_SHARE);
  return new Promise((resolve) => {
    const finishIfDone = (): boolean => {
      const waited = clock.monotonic() - start;
      if (waited >= graceMs) {
        for (const connection of connections) if (connection.idle) connection.protocol?.close();
      }
      const isLate = waited >= timeoutMs;
      if (connections.size > 0 && !isLate) return false;
      resolve(active.size === 0);
      active.each((exchange) => exchange.abort());
      for (const connection of connections) connection.socket.destroy();
      return true;
    };
    if (finishIfDone()) return;
    const timer = clock.every(POLL_MS, () => {
      if (finishIfDone()) timer.cancel();
    });
  });
}
