/**
 * The TCP connections that peers (other instances) open to this instance. Anyone can connect, so a
 * connection must first prove itself with a sealed greeting, and its time and memory are bounded.
 * Its frames are then passed to the `TransportHandler`. `tcp-connection.ts` is the other end.
 */
import type { Socket } from 'node:net';
import type { Clock } from '../../../base/clock.ts';
import type { PeerRejection, Telemetry } from '../../../base/vocabulary/telemetry.ts';
import { readDirectly } from '../../../http/connections/direct-reads.ts';
import { ownCopy } from '../../../http/read-buffer.ts';
import {
  ACKNOWLEDGED,
  DECLINED,
  frame,
  HELLO,
  ID_BYTES,
  MAX_HELLO,
  MESSAGE,
  numberedFrame,
  REFUSED,
  REQUEST,
  RESPONSE,
  readNumbered,
} from './frame.ts';
import { FrameStream } from './frame-stream.ts';
import type { TransportHandler } from './transport.ts';
import { IDLE_TIMEOUT_MS, MAX_PENDING_BYTES, MAX_REQUEST, MISMATCHES } from './transport.ts';

/** The time that a peer has to send its greeting. */
const HELLO_TIMEOUT_MS = 2_000;
/** The time that a peer has to complete a frame, or to read MIN_READ_BYTES of its responses. */
const FRAME_TIMEOUT_MS = 10_000;
const MIN_READ_BYTES = 64 * 1024;
/** A connection without any data is closed after this time, if its peer has failed to do so. */
const ABANDONED_MS = 2 * IDLE_TIMEOUT_MS;
/** Maximum size of the incomplete frames of all connections in bytes. */
const MAX_HELD_BYTES = 64 * 1024 ** 2;
/**
 * A connection is closed after this many frames that are not authentic, because each of them costs
 * the derivation of a key. A program at a listed address can pass on a greeting without the secret.
 */
const MAX_FORGERIES = 64;

/** The settings and dependencies of {@link AcceptedConnection}. */
export interface AcceptedConnectionOptions {
  readonly remoteAddress: string;
  readonly clock: Clock;
  readonly telemetry: Pick<Telemetry, 'peerMessageRejected'>;
  /** The maximum bytes of a message. It is not set if messages are not sent over TCP. */
  readonly maxMessage: number | undefined;
  /** Bytes of incomplete frames, shared by all connections. */
  readonly budget: { held: number };
  handler(): TransportHandler | undefined;
  /** Called with the address of the peer when its greeting was accepted. */
  onAdmitted(peer: string): void;
  onClosed(): void;
}

/**
 * An accepted connection. The peer sends a greeting, then messages and requests.
 * Reads at most {@link MAX_HELLO} bytes until the greeting is accepted.
 */
export class AcceptedConnection {
  readonly #socket: Socket;
  readonly #options: AcceptedConnectionOptions;
  readonly #stream: FrameStream;
  #state: 'unknown' | 'peer' | 'closed' = 'unknown';
  #timeoutAt: number;
  #frameSince: number | undefined;
  /** When the peer last kept up with the responses, and how many bytes were sent until then. */
  #readAt: number;
  #sentBytes = 0;
  #isAckPending = false;
  /** The bytes that this connection has taken from the budget. */
  #heldBytes = 0;
  #forgeries = 0;

  constructor(socket: Socket, options: AcceptedConnectionOptions) {
    this.#socket = socket;
    this.#options = options;
    this.#readAt = options.clock.monotonic();
    this.#timeoutAt = options.clock.monotonic() + HELLO_TIMEOUT_MS;
    this.#stream = new FrameStream(socket, {
      clock: options.clock,
      startsWithPreface: true,
      acceptsParts: () => this.#state === 'peer',
      limitOf: (type) => this.#limitOf(type),
      onFrame: (type, bytes) => this.#receive(type, bytes),
      onProgress: () => {
        // Every frame has a timeout of its own.
        this.#frameSince = undefined;
      },
    });
    readDirectly(socket, (chunk) => this.#read(chunk));
    // Every error is followed by `close`.
    socket.on('error', () => {});
    socket.on('close', () => this.close());
  }

  /** Closes the connection and returns its bytes to the budget. Further calls do nothing. */
  close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#options.budget.held -= this.#heldBytes;
    this.#socket.destroy();
    this.#options.onClosed();
  }

  /** Acknowledges what was read, and applies the timeouts. Call it every `ACK_INTERVAL_MS`. */
  tick(now: number): void {
    if (this.#isAckPending && this.#state === 'peer') {
      this.#isAckPending = false;
      this.#socket.write(frame(ACKNOWLEDGED, new Uint8Array()));
    }

    if (this.#isNotReading(now)) {
      this.close();
      return;
    }

    const frameTimeoutAt =
      this.#frameSince === undefined
        ? Number.POSITIVE_INFINITY
        : this.#frameSince + FRAME_TIMEOUT_MS;
    if (now < this.#timeoutAt && now < frameTimeoutAt) return;
    if (this.#state === 'unknown') this.#reject('unauthenticated');
    else if (this.#frameSince !== undefined) this.#reject('malformed');
    else this.close();
  }

  /** Returns whether the peer has left responses unread for too long. */
  #isNotReading(now: number): boolean {
    const { unsentBytes } = this.#stream;
    const sentBytes = this.#socket.bytesWritten - this.#socket.writableLength;
    if (unsentBytes === 0 || sentBytes - this.#sentBytes >= MIN_READ_BYTES) {
      this.#sentBytes = sentBytes;
      this.#readAt = now;
    }
    return now - this.#readAt >= FRAME_TIMEOUT_MS;
  }

  #limitOf(type: number): number | undefined {
    if (this.#state === 'unknown') return type === HELLO ? MAX_HELLO : undefined;
    if (type === REQUEST) return ID_BYTES + MAX_REQUEST;
    return type === MESSAGE ? this.#options.maxMessage : undefined;
  }

  #read(chunk: Buffer): void {
    if (this.#state === 'closed') return;
    const { budget, clock } = this.#options;
    const rejection = this.#stream.push(chunk);
    if (this.#isClosed()) return;

    budget.held += this.#stream.heldBytes - this.#heldBytes;
    this.#heldBytes = this.#stream.heldBytes;
    const reason = rejection ?? (budget.held > MAX_HELD_BYTES ? 'overloaded' : undefined);
    if (reason !== undefined) this.#reject(reason);
    if (this.#state !== 'peer') return;

    const now = clock.monotonic();
    this.#timeoutAt = now + ABANDONED_MS;
    if (this.#stream.isInsideFrame) this.#frameSince ??= now;
  }

  /** Handles a complete frame. Returns whether further frames should be read. */
  #receive(type: number, bytes: Buffer): boolean {
    const handler = this.#options.handler();
    if (handler === undefined) {
      this.close();
      return false;
    }

    const earlierForgeries = handler.countForgeries();
    if (type === HELLO) {
      this.#admit(handler, bytes);
    } else if (type === REQUEST) {
      this.#respond(handler, bytes);
    } else {
      this.#isAckPending = true;
      handler.message(bytes);
    }

    this.#forgeries += handler.countForgeries() - earlierForgeries;
    if (this.#forgeries >= MAX_FORGERIES) this.close();
    return !this.#isClosed();
  }

  #admit(handler: TransportHandler, hello: Buffer): void {
    const peer = handler.admit(hello);
    if (typeof peer !== 'string') {
      // The handler has counted the rejection.
      this.#refuse(peer.rejected);
      return;
    }

    this.#state = 'peer';
    this.#options.onAdmitted(peer);
  }

  /** Closes the connection. Both sides learn of a mismatch, the other side at best effort. */
  #refuse(reason: PeerRejection): void {
    const mismatch = MISMATCHES.find((each) => each === reason);
    if (mismatch !== undefined) {
      this.#options.handler()?.refused(this.#options.remoteAddress, mismatch);
      this.#socket.write(frame(REFUSED, Uint8Array.of(MISMATCHES.indexOf(mismatch))));
    }
    this.close();
  }

  #respond(handler: TransportHandler, bytes: Buffer): void {
    const request = readNumbered(bytes);
    if (request === undefined) {
      this.#reject('malformed');
      return;
    }

    const isOverloaded = this.#stream.unsentBytes >= MAX_PENDING_BYTES;
    if (isOverloaded) this.#options.telemetry.peerMessageRejected('overloaded');
    const response = isOverloaded ? undefined : handler.request(request.body);

    if (response === undefined || response.length > MAX_REQUEST) {
      // A program without the secret can leave this frame unread, so it must not keep a slab of
      // Node's buffer pool in memory.
      this.#stream.write(ownCopy(numberedFrame(DECLINED, request.id, new Uint8Array())));
    } else {
      this.#stream.write(numberedFrame(RESPONSE, request.id, response));
    }
  }

  /** A method, because the compiler does not expect callbacks to change the state. */
  #isClosed(): boolean {
    return this.#state === 'closed';
  }

  #reject(reason: PeerRejection): void {
    this.#options.telemetry.peerMessageRejected(reason);
    // Here, `unauthenticated` means that no greeting came in time, not that the secrets differ.
    if (reason === 'version') this.#refuse(reason);
    else this.close();
  }
}
