/** A connection of a client, and the interfaces between it, its protocols and the gateway. */
import type { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import type { Clock } from '../../base/clock.ts';
import type { ErrorLog } from '../../base/logger.ts';
import type { CidrSet } from '../../base/network/ip-address.ts';
import type { Telemetry } from '../../base/vocabulary/telemetry.ts';
import type { Loss, OpenConnection } from '../../overload/connection-limits.ts';
import { LOSS } from '../../overload/connection-limits.ts';
import type { ConnectionMemory } from '../../overload/connection-memory.ts';
import type { HandshakeQueue } from '../../overload/handshake-queue.ts';
import type { ReadScheduler } from '../../overload/read-scheduler.ts';
import type { Guard } from '../guard.ts';
import { guardSocket, runGuarded } from '../guard.ts';
import type { ClientRequest, ClientResponse, ResponseContext } from '../http-message.ts';
import type { FloodLog } from '../http2/flood-log.ts';
import type { HttpError } from '../problems/http-errors.ts';
import { rawErrorResponse } from '../problems/http-errors.ts';
import type { ReadingLimits } from './arrival-timer.ts';
import { resetConnection } from './reset-connection.ts';

/** Memory of a TLS session, measured with OpenSSL 3.5. */
const TLS_BYTES = 40_000;

/** One connection of a client, whatever protocol it speaks. It guards the work of that protocol. */
export class ClientConnection implements Guard {
  /** Where requests are read from: the connection itself, or its content as decrypted by TLS. */
  socket: Socket;
  /** Address of the client or of the proxy in front, in canonical form, or `UNIX_PEER`. */
  peer: string;
  registration: OpenConnection;
  protocol: ConnectionProtocol | undefined = undefined;
  /** After an upgrade, the socket of the upstream, whose input also fills this connection. */
  upstreamSocket: Duplex | undefined = undefined;
  /** The scheme of all requests on the connection. */
  scheme: 'http' | 'https' = 'http';
  /** The certificate of the client, if TLS has verified one. */
  certificate: ClientCertificate | undefined = undefined;
  /** If set, all requests get this error instead of being served. */
  refusal: HttpError | undefined = undefined;
  /** All requests are redirected to HTTPS. */
  isRedirected = false;
  /** From this time on, the client is asked to open a new connection. In monotonic milliseconds. */
  readonly expiresAt: number;
  /** Input waits unread, because the address has used up its work budget. */
  awaitsBudget = false;
  /** The length of the PROXY header that was read from `socket`, or 0. */
  proxyHeaderBytes = 0;
  /** The TCP or Unix socket, which is the same as `socket` unless the connection uses TLS. */
  readonly #transport: Socket;
  /** Whether Sluice has closed the connection because of a bug, so the client is not to blame. */
  hasMetBug = false;
  /** Whether Sluice has closed the connection to make room for another client. */
  wasDisplaced = false;
  /** Whether a PROXY header has been read, after which `peer` no longer changes. */
  hasProxyHeader = false;
  readonly #errors: ErrorLog;
  #isTrusted = false;
  #trustedIn: CidrSet | undefined = undefined;
  #abandonWait: (() => void) | undefined = undefined;

  constructor(
    socket: Socket,
    peer: string,
    owner: Pick<ConnectionOwner, 'register' | 'errors'>,
    expiresAt: number,
  ) {
    this.socket = socket;
    this.#errors = owner.errors;
    guardSocket(socket, this);
    this.#transport = socket;
    this.expiresAt = expiresAt;
    this.peer = peer;
    // Every error is followed by `close`.
    socket.on('error', () => {});
    socket.on('close', () => {
      this.registration.remove();
      this.#abandonWait?.();
      // The other listeners of this event have to run even after a bug, because they clean up, too.
      runGuarded(this, () => this.protocol?.closed());
    });
    // This comes last, because only the listener above removes the registration again.
    this.registration = owner.register(this);
  }

  /** No request is being served, and none waits unread. */
  get idle(): boolean {
    return !this.awaitsBudget && (this.protocol?.idle ?? true);
  }

  /**
   * The monotonic time since which the connection has been unused. It is undefined if closing the
   * connection could lose a request or a part of a response.
   */
  get idleSince(): number | undefined {
    return this.idle && this.socket.writableLength === 0 ? this.protocol?.idleSince : undefined;
  }

  /**
   * Whether anything but a complete PROXY header has arrived on `socket`. Load balancers and
   * browsers open spare connections that they may never use, which is not an error.
   */
  get hasInput(): boolean {
    return this.socket.bytesRead > this.proxyHeaderBytes;
  }

  /** Whether the peer is a trusted proxy or calls a service, and so acts for many clients. */
  get isShared(): boolean {
    return this.registration.client === undefined;
  }

  /** The address under which the work and the memory of this connection are counted. */
  get address(): string {
    return this.registration.client ?? this.peer;
  }

  /**
   * Calls `resume` when the connection may read again, unless it is closed by then. Until then, it
   * is not closed to make room for another connection.
   */
  awaitBudget(owner: ConnectionOwner, resume: (waitedMs: number) => void): void {
    const since = owner.clock.monotonic();
    this.registration.begin();
    this.awaitsBudget = true;
    this.#abandonWait = owner.readScheduler.wait(this.address, () => {
      this.awaitsBudget = false;
      this.#abandonWait = undefined;
      if (this.socket.destroyed) return;
      runGuarded(this, () => resume(owner.clock.monotonic() - since));
      if (this.idle) this.registration.end();
    });
  }

  /** Bytes held for its requests and responses, and for TLS. A bug in the count closes it. */
  get buffered(): number {
    if (this.socket.destroyed) return 0;
    try {
      return (this.protocol?.buffered ?? 0) + (this.scheme === 'https' ? TLS_BYTES : 0);
    } catch (error) {
      this.onBug(error);
      return 0;
    }
  }

  /** Closes the connection, or ends some of its requests, to free `excess` bytes. */
  evict(excess: number): void {
    runGuarded(this, () => this.protocol?.evict(excess));
  }

  /** What the client would lose if the connection were closed now. */
  get loss(): Loss {
    return this.protocol?.loss ?? LOSS.nothing;
  }

  /** Aborts the connection and its requests, to make room for another client. Never throws. */
  displace(): void {
    this.wasDisplaced = true;
    // After a normal close, a response without a length would look complete.
    runGuarded(this, () => this.reset());
  }

  /** Whether the connection carries requests of many clients, which can be ended separately. */
  get isMultiplexedProxy(): boolean {
    return this.isShared && this.protocol?.endLargeRequests !== undefined;
  }

  /** Ends large requests to free `excess` bytes, and returns the bytes that it has freed. */
  endLargeRequests(excess: number): number {
    let freed = 0;
    runGuarded(this, () => {
      freed = this.protocol?.endLargeRequests?.(excess) ?? 0;
    });
    return freed;
  }

  /** Closes the connection immediately, with a TCP reset unless it is a Unix socket. */
  reset(): void {
    resetConnection(this.socket, this.#transport);
  }

  /**
   * Recounts the connection after its PROXY header, because the peer is a proxy that uses it for
   * one client only.
   * @param address in canonical form. It is the proxy's own address if the header names no client
   */
  assignTo(address: string, owner: Pick<ConnectionOwner, 'register'>): void {
    this.registration.remove();
    this.peer = address;
    this.hasProxyHeader = true;
    this.#trustedIn = undefined;
    this.registration = owner.register(this);
  }

  /**
   * Responds to input that is not a valid request, and closes the connection. Without input, only
   * closes it.
   */
  reject(error: HttpError, owner: ConnectionOwner, start = ''): void {
    const { socket } = this;
    if (this.hasInput) {
      if (socket.writable) socket.write(rawErrorResponse(error, owner.httpDate()), 'latin1');
      owner.invalidRequest(this, error, start);
    }
    socket.destroySoon();
  }

  /** Closes the connection immediately. Never throws, so other connections can call it. */
  destroy(): void {
    runGuarded(this, () => this.socket.destroy());
  }

  /** Logs a bug, such as a failed assertion, and ends this connection instead of the process. */
  onBug(error: unknown): void {
    this.#errors.report('client connection', error);
    this.closeAfterBug();
  }

  /** Closes the connection, because a bug has left its state in doubt. Never throws. */
  closeAfterBug(): void {
    if (this.socket.destroyed) return;

    this.hasMetBug = true;
    try {
      this.protocol?.stopAfterBug?.();
    } catch (error) {
      this.#errors.report('client connection', error);
    }
    this.socket.destroy();
  }

  /**
   * Continues with the decrypted content, after the TLS handshake is complete. The caller handles
   * the errors of `socket`.
   */
  encrypt(socket: TLSSocket): void {
    this.socket = socket;
    // A TLS socket counts only the decrypted bytes, without the header and the handshake.
    this.proxyHeaderBytes = 0;
    this.scheme = 'https';
    guardSocket(socket, this);
  }

  /** Whether the peer is a trusted proxy; cached for each set that cannot change. */
  trustedBy(trusted: CidrSet): boolean {
    if (this.#trustedIn !== trusted || trusted.canChange) {
      this.#trustedIn = trusted;
      this.#isTrusted = trusted.contains(this.peer);
    }
    return this.#isTrusted;
  }
}

/** What Sluice uses of a client's TLS certificate. */
export interface ClientCertificate {
  /** As in RFC 4514: `CN=alice,O=Example`. */
  readonly subject: string;
  /** Value of the Client-Cert field (RFC 9440). */
  readonly field: string;
}

/**
 * What reads a connection now: the PROXY protocol and the TLS handshake, as configured, and then
 * the requests.
 */
export interface ConnectionProtocol {
  readonly idle: boolean;
  /**
   * While the protocol is idle, the monotonic time since which it has waited for the client. It is
   * undefined if a request has just begun to arrive, or if a response is not completely sent.
   */
  readonly idleSince: number | undefined;
  readonly buffered: number;
  /** The loss of its most valuable request. It is undefined if no request is in progress. */
  readonly loss?: Loss | undefined;
  evict(excess: number): void;
  /** Like `evict`, but keeps the connection and its small requests. Returns the freed bytes. */
  endLargeRequests?(excess: number): number;
  /** Closes the connection while it is idle. */
  close(): void;
  /** The connection is closed. */
  closed(): void;
  /** The connection is about to be destroyed because of a bug. */
  stopAfterBug?(): void;
  /**
   * Ends what has exceeded its time limit. `now` is in monotonic milliseconds.
   * @param slackMs how much too early the recorded times may be
   */
  checkTimeouts(now: number, slackMs: number): void;
}

/**
 * What carries one request at a time: an HTTP/1.x connection, or a stream of an HTTP/2 connection.
 */
export interface RequestCarrier {
  readonly client: ClientConnection;
  beginExchange(user: CarrierUser): void;
  endExchange(user: CarrierUser): void;
  /**
   * Aborts the request without a response.
   * @param reason `refused` signals to an HTTP/2 client that it can safely repeat the request
   */
  cutOff(reason?: 'refused'): void;
}

/** The exchange that a carrier is in use for. */
export interface CarrierUser {
  clientDisconnected(): void;
  /** Nothing more is read of the request, because of `error`. */
  requestFailed(error: HttpError): void;
  /** Bytes held for the request. */
  readonly buffered: number;
  /** What the client would lose if the request ended now. Services do not rate their requests. */
  readonly loss?: Loss;
  /** The request is a gRPC call or a stream of Connect, whose messages may be far apart. */
  readonly mayPause: boolean;
  /** The request is in the queue of a limit, so its client is not expected to send anything. */
  readonly isWaiting: boolean;
  /** The milliseconds of its past waits in queues, which time limits do not count. */
  readonly waitedMs: number;
}

/** The gateway, as seen by its connections. */
export interface ConnectionOwner extends ResponseContext {
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly errors: ErrorLog;
  readonly floods: FloodLog;
  readonly memory: ConnectionMemory;
  readonly limits: ReadingLimits;
  /** All listeners of a process share this queue, because they share the event loop. */
  readonly handshakes: HandshakeQueue;
  /** Each service has its own scheduler, so that proxied requests do not delay its callers. */
  readonly readScheduler: ReadScheduler;
  /** Monotonic milliseconds as of the last tick. Reading it is cheaper than reading the clock. */
  readonly coarseNow: number;
  /** The gateway is shutting down: all clients are asked to open new connections. */
  readonly draining: boolean;
  /** Counts a new connection toward the connection limits. */
  register(client: ClientConnection): OpenConnection;
  /** Reads nothing more from the connections of an address in this iteration of the event loop. */
  pauseAddress(address: string): void;
  /** The header of a request is complete. */
  serve(carrier: RequestCarrier, request: ClientRequest, response: ClientResponse): void;
  /**
   * Continues a connection with HTTP/2.
   * @param input the bytes that have already been received
   */
  startHttp2(client: ClientConnection, input: Buffer | undefined): void;
  /**
   * Records a request that was rejected without an exchange.
   * @param start its method, a space, its target, and more
   */
  invalidRequest(client: ClientConnection, error: HttpError, start: string): void;
}
