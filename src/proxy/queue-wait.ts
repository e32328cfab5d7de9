/**
 * The step "wait" of an admission: a limit with `wait` keeps the request in a queue.
 *
 * The limiter owns the queue. This file makes sure that a request does not stay in it after its
 * client has left. HTTP/2 resets the stream, but an HTTP/1.x client only closes its connection,
 * and that arrives after everything that the client has sent. So Sluice must keep reading.
 */
import type { Buffer } from 'node:buffer';
import type { Duplex } from 'node:stream';
import type { Clock } from '../base/clock.ts';
import type { ServerConfig } from '../config/config.ts';
import { guardOf, runGuarded } from '../http/guard.ts';
import { COLLECT_BYTES } from '../http/http-message.ts';
import type { LimitSet, Waiting } from '../limiter/limit-set.ts';
import type { ConnectionMemory } from '../overload/connection-memory.ts';
import { MAX_READ_BYTES } from '../request/body/request-fields.ts';
import type { Downstream } from './downstream.ts';
import type { BodyReader } from './forwarding/request-body.ts';
import type { Route } from './router.ts';
import type { WaitStart } from './upstreams/responsiveness.ts';
import type { Upstream } from './upstreams/upstream.ts';

/** Heap bytes of a waiting request in the limiter: its demands, its last evaluation, its signal. */
export const WAIT_BYTES = 4_000;
/** A chunk costs this much memory, even if it has a single byte. */
const MIN_CHUNK_BYTES = 100;
/** Without a reason, each abort would create a DOMException with a stack trace. */
const ABORT_REASON = 'the request no longer waits';

/** What all waiting requests of a gateway share. */
export interface QueueWaitContext {
  readonly clock: Clock;
  readonly memory: ConnectionMemory;
  readonly server: ServerConfig;
}

/** Finds the route of a waiting request after a reload. */
export interface QueueWaitHandler {
  /** Returns undefined if the request has left its queue to start again. */
  followReload(): Route | undefined;
}

/** Follows one request from its first check until it is decided, or no longer wants a decision. */
export class QueueWait implements Waiting, BodyReader {
  /**
   * It is undefined once the wait is over. The limiter keeps an aborted wait until its store has
   * answered, and must not keep the request with it.
   */
  #waiter: { readonly downstream: Downstream; readonly handler: QueueWaitHandler } | undefined;
  readonly #context: QueueWaitContext;
  readonly #upstream: Upstream | undefined;
  readonly #controller = new AbortController();
  /** The route of the request. A reload replaces it. */
  #route: Route;
  /** When the request joined a queue, in monotonic milliseconds. It is undefined until then. */
  queuedAt: number | undefined = undefined;
  /** The counts of the upstream when the request joined a queue, if its route has an upstream. */
  waitStart: WaitStart | undefined = undefined;
  #stopWatchingUpgrade: (() => void) | undefined = undefined;

  constructor(
    downstream: Downstream,
    handler: QueueWaitHandler,
    context: QueueWaitContext,
    route: Route,
    upstream: Upstream | undefined,
  ) {
    this.#waiter = { downstream, handler };
    this.#context = context;
    this.#route = route;
    this.#upstream = upstream;
  }

  /** Takes the request out of its queue. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** The milliseconds of earlier waits, if a reload has made the request start again. */
  get waitedMs(): number {
    return this.#waiter?.downstream.user.waitedMs ?? 0;
  }

  /** Notes that the request has joined a queue. */
  readonly onQueued = (): void => {
    if (this.queuedAt !== undefined) return;

    const { clock, memory } = this.#context;
    this.queuedAt = clock.monotonic();
    this.waitStart = this.#upstream?.responsiveness.startAt(this.queuedAt);
    // Both steps can end the request, which the queue does not expect while it adds the request.
    const beginWait = (): void => {
      memory.added(WAIT_BYTES);
      if (this.#waiter !== undefined) this.#keepReading(this.#waiter.downstream);
    };
    clock.endOfIteration(() => {
      if (this.#waiter !== undefined) runGuarded(this.#waiter.downstream.user, beginWait);
    });
  };

  /** Returns the limits of the request after a reload, unless the request has to start again. */
  readonly current = (): LimitSet | undefined => {
    const route = this.#waiter?.handler.followReload();
    if (route !== undefined) this.#route = route;
    return route?.limits;
  };

  /** Ends the wait because the limits have decided. */
  end(): void {
    this.#waiter = undefined;
    this.#stopWatchingUpgrade?.();
    this.#stopWatchingUpgrade = undefined;
  }

  /** Ends the wait without a decision. Only a check that is under way can still be charged. */
  abort(): void {
    this.end();
    this.#controller.abort(ABORT_REASON);
  }

  /** Reads what an HTTP/1.x client sends. It does not ask for the body with 100 Continue. */
  #keepReading(downstream: Downstream): void {
    const { complete, version } = downstream.received;
    const { server } = this.#context;
    if (complete) this.#watchUpgrade();
    else if (version !== '2')
      downstream.heldBody(this.#route, server).collect(this, MAX_READ_BYTES);
  }

  #watchUpgrade(): void {
    const upgrade = this.#waiter?.downstream.received.upgrade;
    if (upgrade !== undefined) this.#stopWatchingUpgrade = watch(upgrade.socket);
  }

  /** Stops reading when memory is scarce: noticing a disconnect is not worth an eviction. */
  bodyMoved(): void {
    if (!this.#context.memory.isPlentiful) this.#waiter?.downstream.body?.pause();
  }

  /** The complete body stays with the request, and the connection notices a disconnect. */
  bodyBuffered(): void {}

  /** Leaves the rest of a large body to the upstream. */
  bodyStreams(): void {
    this.#waiter?.downstream.body?.pause();
  }
}

/**
 * Reads the paused connection of an upgrade, and closes it if the client ends it.
 *
 * @returns pauses the connection again, and puts back what was read
 */
function watch(socket: Duplex): () => void {
  const chunks: Buffer[] = [];
  let bytes = 0;
  const keep = (chunk: Buffer): void => {
    chunks.push(chunk);
    bytes += Math.max(chunk.length, MIN_CHUNK_BYTES);
    if (bytes >= COLLECT_BYTES) socket.pause();
  };
  const close = (): void => void socket.destroy();
  socket.on('data', keep).on('end', close).resume();

  const stop = (): void => {
    socket.pause().off('data', keep).off('end', close);
    if (socket.destroyed) return;
    for (const chunk of chunks.toReversed()) socket.unshift(chunk);
  };
  return () => runGuarded(guardOf(socket), stop);
}
