/** The transport between peers over TCP. */
import type { AddressInfo, Server, Socket } from 'node:net';
import { createServer } from 'node:net';
import { cannotListen } from '../../config/addresses.ts';
import type { Address } from '../../config/config.ts';
import type { Clock, Timer } from '../../core/clock.ts';
import { UnsentRequestError } from '../../core/errors.ts';
import type { Random } from '../../core/random.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import { FRAME_HEAD, frame, HELLO, PREFACE, REQUEST } from './frame.ts';
import { addressToBind, parseHostPort } from './peer-address.ts';
import { AcceptedConnection } from './tcp-acceptor.ts';
import { requestError, sendRequest, TcpConnection } from './tcp-connection.ts';
import type { Transport, TransportHandler } from './transport.ts';
import { MAX_REQUEST } from './transport.ts';

/** The settings and dependencies that the transports over TCP and UDP have in common. */
export interface TransportOptions {
  readonly listen: Address;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, 'peerMessageRejected'>;
  /** Maximum number of accepted connections. Default 4,096. */
  readonly maxConnections?: number;
}

const MAX_MESSAGE = 64 * 1024;
/** Maximum number of connections for messages, one per peer. */
const MAX_CONNECTIONS = 4_096;
const CONNECTION_TICK_MS = 500;

/**
 * Messages and requests over TCP, for networks that lose or forbid datagrams. Each instance keeps
 * one connection to every peer that it sends messages to, and opens one for each request.
 */
export class TcpTransport implements Transport {
  readonly maxMessage = MAX_MESSAGE;
  readonly maxRequest = MAX_REQUEST;
  readonly framing;
  readonly #options: TransportOptions & { readonly random: Random };
  readonly #endpoint: TcpEndpoint;
  readonly #connections = new Map<string, TcpConnection>();
  #timer: Timer | undefined;

  constructor(options: TransportOptions & { readonly random: Random }) {
    this.#options = options;
    this.#endpoint = new TcpEndpoint(options, MAX_MESSAGE, (peer) =>
      this.#connections.get(peer)?.retry(),
    );
    this.framing = { message: FRAME_HEAD, request: this.#endpoint.framing };
  }

  receive(handler: TransportHandler): void {
    this.#endpoint.receive(handler);
  }

  async start(): Promise<number> {
    const { listen, clock } = this.#options;
    const port = await this.#endpoint.listen(await addressToBind(listen), listen.port);
    this.#timer = clock.every(CONNECTION_TICK_MS, () => this.#tick());
    return port;
  }

  send(to: string, bytes: Uint8Array): void {
    if (this.#timer === undefined || bytes.length > MAX_MESSAGE) return;
    const connection = this.#connections.get(to) ?? this.#connect(to);
    connection?.send(bytes);
  }

  request(to: string, bytes: Uint8Array): Promise<Uint8Array> {
    return this.#endpoint.request(to, bytes);
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
    await this.#endpoint.stop();
  }

  #connect(to: string): TcpConnection | undefined {
    const address = parseHostPort(to);
    if (address === undefined) return undefined;
    const { clock, random, telemetry } = this.#options;
    if (this.#connections.size >= MAX_CONNECTIONS) {
      telemetry.peerMessageRejected('overloaded');
      return undefined;
    }

    const greeting = (): Buffer => Buffer.concat([PREFACE, this.#endpoint.hello()]);
    const connection = new TcpConnection(address, { clock, random, telemetry, greeting });
    this.#connections.set(to, connection);
    return connection;
  }

  #tick(): void {
    const now = this.#options.clock.monotonic();
    for (const [to, connection] of this.#connections) {
      if (connection.tick(now)) continue;
      connection.close();
      this.#connections.delete(to);
    }
  }
}

const ENDPOINT_TICK_MS = 1_000;
/**
 * Maximum number of accepted connections without a greeting. Peers send it in their first packet.
 */
const MAX_AWAITING_GREETING = 128;
const MAX_PENDING_REQUESTS = 256;
const DEFAULT_MAX_ACCEPTED = 4_096;
/** The number of connections that the kernel keeps until this process accepts them. */
const LISTEN_BACKLOG = 1_024;

/**
 * The part that both transports have in common: accepts connections, and sends and receives
 * requests.
 */
export class TcpEndpoint {
  readonly framing = PREFACE.length + 2 * FRAME_HEAD;
  readonly #options: TransportOptions;
  readonly #maxMessage: number | undefined;
  readonly #onConnected: (peer: string) => void;
  #server: Server | undefined;
  #handler: TransportHandler | undefined;
  #timer: Timer | undefined;
  readonly #budget = { held: 0 };
  readonly #accepted = new Set<AcceptedConnection>();
  readonly #awaitingGreeting = new Set<AcceptedConnection>();
  /** The connections of pending requests. */
  readonly #requests = new Set<Socket>();

  /**
   * @param maxMessage the maximum bytes of a message, if messages are sent over TCP
   * @param onConnected called when a peer has opened a connection
   */
  constructor(
    options: TransportOptions,
    maxMessage?: number,
    onConnected: (peer: string) => void = () => {},
  ) {
    this.#options = options;
    this.#maxMessage = maxMessage;
    this.#onConnected = onConnected;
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
        this.#timer = clock.every(ENDPOINT_TICK_MS, () => {
          const now = clock.monotonic();
          for (const connection of this.#accepted) connection.tick(now);
        });
        resolve((server.address() as AddressInfo).port);
      });
    });
  }

  /**
   * Sends a request over a connection of its own, and resolves with the response.
   *
   * @throws PeerError if the peer does not respond
   * @throws UnsentRequestError if this instance cannot send another request now
   */
  async request(to: string, bytes: Uint8Array): Promise<Uint8Array> {
    const address = parseHostPort(to);
    if (address === undefined) throw requestError(to, 'the address is not host:port');
    if (this.#server === undefined) throw requestError(to, 'this instance has stopped');
    if (this.#requests.size >= MAX_PENDING_REQUESTS) {
      throw new UnsentRequestError(to, 'too many requests are pending');
    }

    const parts = [PREFACE, this.hello(), frame(REQUEST, bytes)];
    const { socket, response } = sendRequest(to, address, parts, this.#options.clock);
    this.#requests.add(socket);
    socket.on('close', () => this.#requests.delete(socket));
    return response;
  }

  /** Returns the frame with a new greeting, which follows the preface. */
  hello(): Buffer {
    return frame(HELLO, this.#handler?.hello() ?? new Uint8Array());
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    const server = this.#server;
    this.#server = undefined;
    for (const socket of this.#requests) socket.destroy(new Error('this instance has stopped'));
    for (const connection of this.#accepted) connection.close();
    await new Promise<void>((resolve) => {
      if (server === undefined) resolve();
      else server.close(() => resolve());
    });
  }

  #accept(socket: Socket): void {
    const { clock, telemetry } = this.#options;
    const [oldest] = this.#awaitingGreeting;
    if (oldest !== undefined && this.#awaitingGreeting.size >= MAX_AWAITING_GREETING) {
      telemetry.peerMessageRejected('overloaded');
      oldest.close();
    }

    const connection = new AcceptedConnection(socket, {
      clock,
      telemetry,
      maxMessage: this.#maxMessage,
      budget: this.#budget,
      handler: () => this.#handler,
      onAdmitted: (peer) => {
        this.#awaitingGreeting.delete(connection);
        this.#onConnected(peer);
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
