/**
 * Carries bytes between instances (peers) over TCP: messages, which get no response, and requests,
 * which get one. It does not know what the bytes mean. `transport.ts` documents the methods.
 */

import type { AddressInfo, Server, Socket } from 'node:net';
import { createServer } from 'node:net';
import type { Clock, Timer } from '../../../base/clock.ts';
import { UnsentRequestError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import type { Telemetry } from '../../../base/vocabulary/telemetry.ts';
import { cannotListen } from '../../../config/addresses/cannot-listen.ts';
import type { Address } from '../../../config/config.ts';
import { FRAME_HEAD, frame, HELLO, ID_BYTES, PEER_PREFACE } from './frame.ts';
import { addressToBind, parseHostPort } from './peer-address.ts';
import { requestError } from './pending-requests.ts';
import { AcceptedConnection } from './tcp-acceptor.ts';
import { TcpConnection } from './tcp-connection.ts';
import type { Transport, TransportHandler } from './transport.ts';
import { ACK_INTERVAL_MS, MAX_REQUEST } from './transport.ts';

/** The settings and dependencies that the transports over TCP and UDP have in common. */
export interface TransportOptions {
  readonly listen: Address;
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Pick<Telemetry, 'peerMessageRejected'>;
  /** Maximum number of accepted connections. Default 4,096. */
  readonly maxConnections?: number;
}

export const MAX_MESSAGE = 64 * 1024;

/**
 * Messages and requests over TCP, for networks that lose or forbid datagrams. Each instance keeps
 * one connection to every peer that it sends messages or requests to.
 */
export class TcpTransport implements Transport {
  readonly maxMessage = MAX_MESSAGE;
  readonly maxRequest = MAX_REQUEST;
  readonly framing;
  readonly #listen: Address;
  readonly #endpoint: TcpEndpoint;

  constructor(options: TransportOptions) {
    this.#listen = options.listen;
    this.#endpoint = new TcpEndpoint(options, MAX_MESSAGE);
    this.framing = { message: FRAME_HEAD, request: this.#endpoint.framing };
  }

  receive(handler: TransportHandler): void {
    this.#endpoint.receive(handler);
  }

  async start(): Promise<number> {
    return this.#endpoint.listen(await addressToBind(this.#listen), this.#listen.port);
  }

  send(to: string, bytes: Uint8Array): void {
    if (bytes.length <= MAX_MESSAGE) this.#endpoint.send(to, bytes);
  }

  request(to: string, bytes: Uint8Array): Promise<Uint8Array> {
    return this.#endpoint.request(to, bytes);
  }

  stop(): Promise<void> {
    return this.#endpoint.stop();
  }
}

/** Maximum number of connections that this instance opens, one per peer. */
const MAX_CONNECTIONS = 4_096;
const CONNECTION_TICK_MS = 500;
/**
 * Maximum number of accepted connections without a greeting. Peers send it in their first packet.
 */
const MAX_AWAITING_GREETING = 128;
const DEFAULT_MAX_ACCEPTED = 4_096;
/** The number of connections that the kernel keeps until this process accepts them. */
const LISTEN_BACKLOG = 1_024;

/**
 * The part that both transports have in common: accepts connections, and keeps one connection
 * to each peer that it sends something to.
 */
export class TcpEndpoint {
  readonly framing = FRAME_HEAD + ID_BYTES;
  readonly #options: TransportOptions;
  readonly #maxMessage: number | undefined;
  #server: Server | undefined;
  #handler: TransportHandler | undefined;
  #timers: Timer[] = [];
  readonly #budget = { held: 0 };
  readonly #accepted = new Set<AcceptedConnection>();
  readonly #awaitingGreeting = new Set<AcceptedConnection>();
  /** The connections that this instance has opened, by the address of the peer. */
  readonly #connections = new Map<string, TcpConnection>();

  /** @param maxMessage the maximum bytes of a message, if messages are sent over TCP */
  constructor(options: TransportOptions, maxMessage?: number) {
    this.#options = options;
    this.#maxMessage = maxMessage;
  }

  /** The receiver of messages and requests, once {@link receive} was called. */
  get handler(): TransportHandler | undefined {
    return this.#handler;
  }

  receive(handler: TransportHandler): void {
    this.#handler = handler;
  }

  /**
   * Starts to accept connections, and resolves with the port.
   *
   * @throws SluiceError SLUICE_LISTEN if the address cannot be bound
   */
  listen(host: string, port: number): Promise<number> {
    const { listen, maxConnections, telemetry, clock } = this.#options;
    return new Promise((resolve, reject) => {
      const server = createServer({ noDelay: true, keepAlive: true }, (socket) =>
        this.#accept(socket),
      );
      server.maxConnections = maxConnections ?? DEFAULT_MAX_ACCEPTED;
      server.on('drop', () => telemetry.peerMessageRejected('overloaded'));
      server.on('error', (error) => reject(cannotListen(listen, error, 'peers.listen')));
      server.listen({ host, port, backlog: LISTEN_BACKLOG }, () => {
        this.#server = server;
        this.#timers = [
          clock.every(ACK_INTERVAL_MS, () => this.#tickAccepted()),
          // After a pause of this process, acknowledgments may have arrived that are not read yet.
          clock.every(CONNECTION_TICK_MS, () =>
            clock.endOfIteration(() => this.#tickConnections()),
          ),
        ];
        resolve((server.address() as AddressInfo).port);
      });
    });
  }

  /** Queues a message for the peer, best effort. */
  send(to: string, bytes: Uint8Array): void {
    if (this.#server !== undefined) this.#connectionTo(to)?.send(bytes);
  }

  /**
   * Sends a request over the connection to the peer, and resolves with the response.
   *
   * @throws PeerError if the peer does not respond
   * @throws UnsentRequestError if this instance cannot send another request now
   */
  async request(to: string, bytes: Uint8Array): Promise<Uint8Array> {
    if (parseHostPort(to) === undefined) throw requestError(to, 'the address is not host:port');
    if (this.#server === undefined) throw requestError(to, 'this instance has stopped');
    if (bytes.length > MAX_REQUEST) throw requestError(to, 'the request is too large');

    const connection = this.#connectionTo(to);
    if (connection === undefined) throw new UnsentRequestError(to, 'too many connections are open');
    return connection.request(bytes);
  }

  async stop(): Promise<void> {
    for (const timer of this.#timers) timer.cancel();
    const server = this.#server;
    this.#server = undefined;

    // The port closes first, so that peers which reconnect at once are refused.
    const closed = new Promise<void>((resolve) => {
      if (server === undefined) resolve();
      else server.close(() => resolve());
    });
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
    for (const connection of this.#accepted) connection.close();
    await closed;
  }

  /** Returns `undefined` if the address is invalid, or if there are too many connections. */
  #connectionTo(to: string): TcpConnection | undefined {
    const existing = this.#connections.get(to);
    if (existing !== undefined) return existing;

    const address = parseHostPort(to);
    if (address === undefined) return undefined;
    const { clock, random, telemetry } = this.#options;
    if (this.#connections.size >= MAX_CONNECTIONS) {
      telemetry.peerMessageRejected('overloaded');
      return undefined;
    }

    const connection = new TcpConnection(to, address, {
      clock,
      random,
      telemetry,
      greeting: () => this.#greeting(),
      onRefused: (mismatch) => this.#handler?.refused(to, mismatch),
    });
    this.#connections.set(to, connection);
    return connection;
  }

  /** Returns the first bytes of a connection: the preface and a new greeting. */
  #greeting(): Buffer {
    return Buffer.concat([PEER_PREFACE, frame(HELLO, this.#handler?.hello() ?? new Uint8Array())]);
  }

  #tickAccepted(): void {
    const now = this.#options.clock.monotonic();
    for (const connection of this.#accepted) connection.tick(now);
  }

  #tickConnections(): void {
    const now = this.#options.clock.monotonic();
    for (const [to, connection] of this.#connections) {
      if (connection.tick(now)) continue;
      connection.close();
      this.#connections.delete(to);
    }
  }

  #accept(socket: Socket): void {
    const { remoteAddress } = socket;
    // The other end has already reset the connection.
    if (remoteAddress === undefined) {
      socket.destroy();
      return;
    }

    const { clock, telemetry } = this.#options;
    const [oldest] = this.#awaitingGreeting;
    if (oldest !== undefined && this.#awaitingGreeting.size >= MAX_AWAITING_GREETING) {
      telemetry.peerMessageRejected('overloaded');
      oldest.close();
    }

    const connection = new AcceptedConnection(socket, {
      remoteAddress,
      clock,
      telemetry,
      maxMessage: this.#maxMessage,
      budget: this.#budget,
      handler: () => this.#handler,
      onAdmitted: (peer) => {
        this.#awaitingGreeting.delete(connection);
        this.#connections.get(peer)?.retry();
      },
      onClosed: () => {
        this.#awaitingGreeting.delete(connection);
        this.#accepted.delete(connection);
      },
    });
    this.#accepted.add(connection);
    this.#awaitingGreeting.add(connection);
  }
}
