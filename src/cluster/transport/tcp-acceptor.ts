/** The TCP connections that peers open to this instance. */
import type { Socket } from 'node:net';
import type { Clock } from '../../core/clock.ts';
import type { PeerRejection, Telemetry } from '../../core/telemetry.ts';
import { ACK, FrameReader, frame, HELLO, MAX_HELLO, MESSAGE, REQUEST, RESPONSE } from './frame.ts';
import type { TransportHandler } from './transport.ts';
import { MAX_REQUEST } from './transport.ts';

/** The time that a peer has to send its greeting. */
const HELLO_TIMEOUT_MS = 2_000;
/** The time that a peer has to complete a frame, or to read a response. */
const FRAME_TIMEOUT_MS = 10_000;
/** A connection without any data is closed after this time. */
const IDLE_TIMEOUT_MS = 120_000;
/** Maximum size of the incomplete frames of all connections in bytes. */
const MAX_HELD_BYTES = 64 * 1024 ** 2;

/** The settings and dependencies of {@link AcceptedConnection}. */
export interface AcceptedConnectionOptions {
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
 * An accepted connection. The peer sends a greeting, then either messages or a single request.
 * Reads at most {@link MAX_HELLO} bytes until the greeting is accepted.
 */
export class AcceptedConnection {
  readonly #socket: Socket;
  readonly #options: AcceptedConnectionOptions;
  readonly #reader: FrameReader;
  #state: 'unknown' | 'peer' | 'responded' | 'closed' = 'unknown';
  #timeoutAt: number;
  #frameSince: number | undefined;
  #isAckPending = false;

  constructor(socket: Socket, options: AcceptedConnectionOptions) {
    this.#socket = socket;
    this.#options = options;
    this.#timeoutAt = options.clock.monotonic() + HELLO_TIMEOUT_MS;
    this.#reader = new FrameReader(
      true,
      (type) => this.#limitOf(type),
      (type, bytes) => this.#receive(type, bytes),
    );
    socket.on('data', (chunk: Buffer) => this.#read(chunk));
    // Every error is followed by `close`.
    socket.on('error', () => {});
    socket.on('close', () => this.close());
  }

  /** Closes the connection and returns its bytes to the budget. Further calls do nothing. */
  close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#options.budget.held -= this.#reader.held;
    this.#socket.destroy();
    this.#options.onClosed();
  }

  /** Must be called about once per second: acknowledges what was read, and applies the timeouts. */
  tick(now: number): void {
    if (this.#isAckPending && this.#state === 'peer') {
      this.#isAckPending = false;
      this.#socket.write(frame(ACK, new Uint8Array()));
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

  #limitOf(type: number): number | undefined {
    if (this.#state === 'unknown') return type === HELLO ? MAX_HELLO : undefined;
    if (type === REQUEST) return MAX_REQUEST;
    return type === MESSAGE ? this.#options.maxMessage : undefined;
  }

  #read(chunk: Buffer): void {
    if (this.#state === 'responded' || this.#state === 'closed') return;
    const { budget, clock } = this.#options;
    const heldBefore = this.#reader.held;
    const rejection = this.#reader.push(chunk);
    if (this.#isClosed()) return;

    budget.held += this.#reader.held - heldBefore;
    const reason = rejection ?? (budget.held > MAX_HELD_BYTES ? 'overloaded' : undefined);
    if (reason !== undefined) this.#reject(reason);
    if (this.#state !== 'peer') return;

    const now = clock.monotonic();
    this.#timeoutAt = now + IDLE_TIMEOUT_MS;
    if (!this.#reader.isInsideFrame) this.#frameSince = undefined;
    else if (this.#frameSince === undefined || heldBefore === 0) this.#frameSince = now;
  }

  /** Handles a complete frame. Returns whether further frames should be read. */
  #receive(type: number, bytes: Buffer): boolean {
    const handler = this.#options.handler();
    // Every frame has a timeout of its own.
    this.#frameSince = undefined;
    // The handler reports why it does not admit a connection.
    const peer = type === HELLO ? handler?.admit(bytes) : undefined;
    if (handler === undefined || (type === HELLO && peer === undefined)) {
      this.close();
      return false;
    }

    if (peer !== undefined) {
      this.#state = 'peer';
      this.#options.onAdmitted(peer);
      return true;
    }
    if (type === REQUEST) {
      this.#respond(handler.request(bytes));
      return false;
    }

    this.#isAckPending = true;
    handler.message(bytes);
    return !this.#isClosed();
  }

  #respond(response: Uint8Array | undefined): void {
    if (response === undefined || response.length > MAX_REQUEST) {
      this.close();
      return;
    }
    this.#state = 'responded';
    this.#timeoutAt = this.#options.clock.monotonic() + FRAME_TIMEOUT_MS;
    this.#socket.end(frame(RESPONSE, response));
  }

  /** A method, because the compiler does not expect callbacks to change the state. */
  #isClosed(): boolean {
    return this.#state === 'closed';
  }

  #reject(reason: PeerRejection): void {
    this.#options.telemetry.peerMessageRejected(reason);
    this.close();
  }
}
