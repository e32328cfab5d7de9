/** Opens, reuses and expires the HTTP/1.1 connections to one server of an upstream. */
import type { Clock, Timer } from '../../base/clock.ts';
import type { ErrorLog } from '../../base/logger.ts';
import { HeldWrites } from '../../http/held-writes.ts';
import { IDEMPOTENT } from '../../http/http-syntax.ts';
import type { Http1ConnectionOwner, LastHead } from '../../http/http1/http1-client-connection.ts';
import { Http1ClientConnection } from '../../http/http1/http1-client-connection.ts';
import type { PooledCall } from '../../http/pooled-call.ts';
import type {
  UpstreamCall,
  UpstreamClient,
  UpstreamClientOptions,
  UpstreamHandler,
  UpstreamRequest,
} from '../../http/upstream-client.ts';
import type { Origin } from '../../http/upstream-socket.ts';
import { originOf } from '../../http/upstream-socket.ts';
import type { PoolDeps } from './fair-shares.ts';
import { FairShares } from './fair-shares.ts';
import { SilentCloses } from './silent-closes.ts';

/**
 * Idle timeout if the server does not specify one. Below the shortest common default, the 2 s of
 * gunicorn.
 */
const KEEP_ALIVE_MS = 1_500;
/** With TLS, where connecting costs more, and gunicorn is rare: below the 5 s of uvicorn. */
const TLS_KEEP_ALIVE_MS = 4_000;
const MAX_KEEP_ALIVE_MS = 60_000;
/** The interval at which expired idle connections are closed. */
const SWEEP_MS = 500;

/**
 * HTTP/1.1 connections to one server. The most recently used idle connection is reused first, so
 * that surplus ones expire.
 */
export class ConnectionPool implements UpstreamClient, Http1ConnectionOwner {
  readonly clock: Clock;
  readonly errors: ErrorLog;
  readonly lastHead: LastHead = { text: '', head: undefined };
  readonly heldWrites: HeldWrites;
  /** Whether a connection without a session may carry more than one request. */
  sharesConnections = true;
  readonly #origin: Origin;
  readonly #options: UpstreamClientOptions;
  readonly #deps: PoolDeps;
  readonly #idle: Http1ClientConnection[] = [];
  readonly #shares: FairShares;
  readonly #silentCloses: SilentCloses;
  /** Whether the server authenticates connections (NTLM), which then belong to one client. */
  #hasSessions = false;
  #sweep: Timer | undefined;
  #isClosing = false;

  /** @param shares the slots of another pool, which then calls `start` for some of its requests */
  constructor(options: UpstreamClientOptions, deps: PoolDeps, shares?: FairShares) {
    this.clock = deps.clock;
    this.errors = deps.errors;
    this.heldWrites = new HeldWrites(deps.clock);
    this.#origin = originOf(options);
    this.#options = options;
    this.#deps = deps;
    this.#silentCloses = new SilentCloses(deps.clock, deps.onSilentCloses);
    const slot = { unit: 'connection', perConnection: 1 } as const;
    this.#shares = shares ?? new FairShares(slot, options, deps, (call) => this.start(call));
  }

  /** Sends a request as soon as `client` may have a connection. */
  dispatch(request: UpstreamRequest, handler: UpstreamHandler, client: string): UpstreamCall {
    return this.#shares.dispatch(request, handler, client);
  }

  /** Whether a request of `client` would start without waiting. */
  hasRoomFor(client: string, isUpgrade: boolean): boolean {
    return this.#shares.hasRoomFor(client, isUpgrade);
  }

  /** Stops sharing connections, and closes those that wait for the request of any client. */
  receivedSurplus(): void {
    if (this.#deps.sharing.pause()) this.#deps.onSharingPaused();
    this.sharesConnections = false;
    for (const idle of this.#idle) if (idle.session === undefined) idle.close();
  }

  /** Closes the idle connections now, and the others after their requests. */
  close(): void {
    this.#isClosing = true;
    this.#sweep?.cancel();
    for (const connection of this.#idle.splice(0)) connection.close();
  }

  /**
   * Takes back a connection after a response, and keeps it for further requests if it can.
   *
   * @param keepAliveSeconds the timeout in the Keep-Alive field of the server, if it has sent one
   */
  released(connection: Http1ClientConnection, keepAliveSeconds: number | undefined): void {
    this.#release(connection);
    this.#silentCloses.onReleased(connection);
    // Expire one second before the server does, so that it does not close the connection while a
    // request is being sent.
    const defaultMs = this.#origin.isSecure ? TLS_KEEP_ALIVE_MS : KEEP_ALIVE_MS;
    const keepMs = keepAliveSeconds === undefined ? defaultMs : (keepAliveSeconds - 1) * 1_000;
    // A connection with a session stays open, because its authentication would be lost.
    const isRetired =
      connection.session === undefined &&
      (!this.sharesConnections || this.clock.monotonic() >= connection.retiresAt);
    if (this.#isClosing || isRetired || (keepMs <= 0 && !this.#shares.hasWaiting)) {
      connection.close();
      return;
    }
    connection.idleSweeps = Math.ceil(Math.min(Math.max(0, keepMs), MAX_KEEP_ALIVE_MS) / SWEEP_MS);
    this.#hasSessions ||= connection.session !== undefined;
    this.#idle.push(connection);
    this.#sweep ??= this.clock.every(SWEEP_MS, () => this.#closeExpired());
    this.#shares.serve();
  }

  /** Forgets a connection that has closed. */
  removed(connection: Http1ClientConnection): void {
    this.#release(connection);
    this.#silentCloses.onClosed(connection);
    const at = this.#idle.indexOf(connection);
    if (at !== -1) this.#idle.splice(at, 1);
    this.#shares.serve();
  }

  /** Sends a request that has a slot on an idle connection or a new one. */
  start(call: PooledCall): void {
    // Another address of the name may have paused the sharing, or the pause may have ended.
    this.sharesConnections = this.#options.keepAlive && !this.#deps.sharing.isPaused;
    const idle = this.#takeIdleFor(call.request);
    if (idle !== undefined) {
      idle.holder = call;
      idle.carry(call);
      return;
    }
    if (this.#idle.length > this.#shares.freeConnections) {
      // Closing the newest spares the oldest, which can show that the server keeps them open.
      const surplus = this.#silentCloses.areExpected ? this.#idle.pop() : this.#idle.shift();
      surplus?.close();
    }
    const connection = new Http1ClientConnection(this, this.#origin, call);
    connection.holder = call;
    connection.retiresAt = this.clock.monotonic() + this.#options.maxAgeMs();
  }

  #release(connection: Http1ClientConnection): void {
    const call = connection.holder;
    if (call === undefined) return;
    connection.holder = undefined;
    this.#shares.release(call);
  }

  /** Takes an idle connection for a request. Returns `undefined` if it needs a new connection. */
  #takeIdleFor(request: UpstreamRequest): Http1ClientConnection | undefined {
    // An upgraded connection never returns to the pool, so open a new one.
    if (request.fresh || request.upgrade !== undefined) return undefined;

    const authenticated = this.#hasSessions ? this.#takeIdle(request.session) : undefined;
    if (authenticated !== undefined) return authenticated;

    if (!this.sharesConnections) return undefined;
    if (this.#silentCloses.areExpected && !isRepeatable(request)) return undefined;
    return this.#takeIdle(undefined);
  }

  #takeIdle(session: object | undefined): Http1ClientConnection | undefined {
    for (let i = this.#idle.length - 1; i >= 0; i--) {
      const idle = this.#idle[i];
      if (idle === undefined || idle.destroyed || idle.session !== session) continue;
      this.#idle.splice(i, 1);
      return idle;
    }
    return undefined;
  }

  #closeExpired(): void {
    this.#silentCloses.onSweep(this.#idle);
    for (let i = this.#idle.length - 1; i >= 0; i--) {
      const idle = this.#idle[i];
      if (idle === undefined) continue;
      idle.idleSweeps--;
      if (idle.idleSweeps > 0) continue;

      this.#idle.splice(i, 1);
      idle.close();
    }
    if (this.#idle.length > 0) return;
    this.#sweep?.cancel();
    this.#sweep = undefined;
  }
}

/** Whether a request can be sent again if its connection turns out to be closed. */
function isRepeatable({ method, streaming }: UpstreamRequest): boolean {
  return IDEMPOTENT.has(method) && !streaming;
}
