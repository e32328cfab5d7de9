/** Ends the connections of a gateway without losing requests that are in flight or on their way. */
import type { ActiveList } from '../base/active-list.ts';
import type { Clock } from '../base/clock.ts';
import { sleep } from '../base/clock.ts';
import type { ClientConnection } from '../http/connections/client-connection.ts';
import { runGuarded } from '../http/guard.ts';
import { HTTP_ERRORS } from '../http/problems/http-errors.ts';
import type { Exchange } from './exchange.ts';

/** How often a shutdown checks whether all connections have ended. */
const POLL_MS = 20;
/** Maximum time that idle connections stay open during a shutdown. */
const MAX_GRACE_MS = 2_000;
/** The grace period takes at most this part of the timeout. */
const MAX_GRACE_SHARE = 0.25;
/** How long aborted requests may take to bill what has arrived of their compressed responses. */
const BILLING_MS = 500;

/**
 * Ends the connections after the listeners have closed. Idle connections get a short grace period.
 * A load balancer may be sending a request on one of them, and closing it would cause a 502
 * (HAProxy issue 1506).
 *
 * LLM calls whose clients have left are awaited too, because their usage belongs on an invoice.
 * Other abandoned calls end with the last connection.
 *
 * @returns whether all clients got their responses within `timeoutMs`; the others are aborted
 */
export async function shutDown(
  clock: Clock,
  connections: ReadonlySet<ClientConnection>,
  active: ActiveList<Exchange>,
  timeoutMs: number,
): Promise<boolean> {
  const graceMs = Math.min(MAX_GRACE_MS, timeoutMs * MAX_GRACE_SHARE);
  await poll(clock, timeoutMs, (waitedMs) => {
    // Timers run before input is read. After a stall, a connection with a request still looks idle.
    if (waitedMs >= graceMs) clock.endOfIteration(() => closeIdle(connections));
    if (connections.size === 0) active.each((exchange) => exchange.stopAwaitingHeader());
    return connections.size === 0 && active.size === 0;
  });

  if (answerWaiting(active)) await sleep(clock, POLL_MS);

  let isClean = true;
  active.each((exchange) => {
    isClean &&= exchange.isOver;
    runGuarded(exchange, () => exchange.abort());
  });
  for (const connection of connections) connection.destroy();

  await poll(clock, BILLING_MS, () => active.size === 0);
  return isClean;
}

function closeIdle(connections: ReadonlySet<ClientConnection>): void {
  for (const connection of connections)
    if (connection.idle) runGuarded(connection, () => connection.protocol?.close());
}

/**
 * Responds to the requests that are still in a queue, because the timeout was too short for their
 * denial. Returns whether there were any.
 */
function answerWaiting(active: ActiveList<Exchange>): boolean {
  let hasAnswered = false;
  active.each((exchange) => {
    if (!exchange.isWaiting) return;
    runGuarded(exchange, () => exchange.respondWithError(HTTP_ERRORS.drained));
    hasAnswered = true;
  });
  return hasAnswered;
}

/** Resolves when `isDone` returns true, or after `timeoutMs`. */
function poll(
  clock: Clock,
  timeoutMs: number,
  isDone: (waitedMs: number) => boolean,
): Promise<void> {
  const start = clock.monotonic();
  const mayStop = (): boolean => {
    const waitedMs = clock.monotonic() - start;
    return isDone(waitedMs) || waitedMs >= timeoutMs;
  };
  if (mayStop()) return Promise.resolve();

  return new Promise((resolve) => {
    const timer = clock.every(POLL_MS, () => {
      if (!mayStop()) return;
      timer.cancel();
      resolve();
    });
  });
}
