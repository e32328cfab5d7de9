/** The TCP connections that this instance opens to its peers. */
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import type { Address } from '../../config/config.ts';
import type { Clock, Timer } from '../../core/clock.ts';
import { codeOf, PeerError, reasonOf, UnsentRequestError } from '../../core/errors.ts';
import type { Random } from '../../core/random.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import { ACK, FRAME_HEAD, FrameReader, MESSAGE, putFrame, RESPONSE } from './frame.ts';
import { MAX_REQUEST } from './transport.ts';

const MAX_QUEUE_BYTES = 512 * 1024;
/**
 * Older messages are dropped, because newer messages contain their counts too, and peers reject
 * messages older than 10 s.
 */
const MAX_QUEUE_AGE_MS = 5_000;
const CONNECT_TIMEOUT_MS = 2_000;
/** An attempt to connect may be restarted after this time. TCP would retry only after a second. */
const LATE_MS = 500;
/**
 * Peers acknowledge every second. If the acknowledgment is missing, reconnect: that detects a
 * broken connection sooner than TCP.
 */
const ACK_TIMEOUT_MS = 4_000;
const IDLE_TIMEOUT_MS = 60_000;
/** Timeout of requests, including the time to connect. */
const REQUEST_TIMEOUT_MS = 3_000;
const FIRST_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 5_000;
/** Errors of the system which mean that this process cannot open another socket. */
const NO_SOCKET_CODES: ReadonlySet<string | undefined> = new Set(['EMFILE', 'ENFILE']);

/** The settings and dependencies of {@link TcpConnection}. */
export interface TcpConnectionOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Pick<Telemetry, 'peerMessageRejected'>;
  /** The first bytes of each connection. */
  greeting(): Buffer;
}

/**
 * A connection is `blocked` during backpressure, and `waiting` until its next attempt to connect.
 */
type State = 'idle' | 'connecting' | 'open' | 'blocked' | 'waiting' | 'closed';

interface QueuedMessage {
  readonly bytes: Uint8Array;
  readonly at: number;
}

/**
 * Sends messages to one peer over a connection that is kept open and reconnects. Messages wait in a
 * queue of at most 512 KiB and 5 s, from which the oldest are dropped, so a slow peer does not
 * affect the others.
 */
export class TcpConnection {
  readonly #address: Address;
  readonly #options: TcpConnectionOptions;
  #socket: Socket | undefined;
  #state: State = 'idle';
  /** When the state was entered, monotonic milliseconds. */
  #stateSince = 0;
  #retryTimer: Timer | undefined;
  #backoffMs = FIRST_BACKOFF_MS;
  #queue: QueuedMessage[] = [];
  #queuedBytes = 0;
  #isFlushScheduled = false;
  /** When the first bytes were written that the peer has not acknowledged. */
  #unacknowledgedSince: number | undefined;
  #usedAt: number;

  constructor(address: Address, options: TcpConnectionOptions) {
    this.#address = address;
    this.#options = options;
    this.#usedAt = options.clock.monotonic();
  }

  /** Queues a message, and connects if necessary. The bytes must not be changed afterwards. */
  send(bytes: Uint8Array): void {
    if (this.#state === 'closed') return;
    this.#usedAt = this.#options.clock.monotonic();
    this.#queue.push({ bytes, at: this.#usedAt });
    this.#queuedBytes += FRAME_HEAD + bytes.length;
    this.#dropExcess();

    if (this.#state === 'open') this.#scheduleFlush();
    else if (this.#state === 'idle') this.#connect();
  }

  /**
   * Must be called regularly, to apply the timeouts. Returns false if the connection has not been
   * used for a minute.
   */
  tick(now: number): boolean {
    if (this.#state === 'connecting' && now - this.#stateSince >= CONNECT_TIMEOUT_MS)
      this.#failed();
    if (
      this.#unacknowledgedSince !== undefined &&
      now - this.#unacknowledgedSince >= ACK_TIMEOUT_MS
    )
      this.#failed();
    return now - this.#usedAt < IDLE_TIMEOUT_MS;
  }

  /**
   * Reconnects without waiting for the backoff. Called when the peer has connected to this
   * instance, which shows that it can be reached again.
   */
  retry(): void {
    this.#backoffMs = FIRST_BACKOFF_MS;
    const isLate =
      this.#state === 'connecting' && this.#options.clock.monotonic() - this.#stateSince >= LATE_MS;
    if (this.#state !== 'waiting' && !isLate) return;
    this.#retryTimer?.cancel();
    this.#reconnect();
  }

  /** Closes the connection for good, and drops the queued messages. */
  close(): void {
    this.#enter('closed');
    this.#retryTimer?.cancel();
    this.#socket?.destroy();
    this.#queue = [];
  }

  #enter(state: State): void {
    this.#state = state;
    this.#stateSince = this.#options.clock.monotonic();
  }

  #connect(): void {
    this.#enter('connecting');
    this.#socket?.destroy();
    const socket = connect({ ...this.#address, noDelay: true, keepAlive: true });
    this.#socket = socket;
    const reader = new FrameReader(
      false,
      (type) => (type === ACK ? 0 : undefined),
      () => {
        // During backpressure, more bytes wait for an acknowledgment.
        this.#unacknowledgedSince =
          this.#state === 'blocked' ? this.#options.clock.monotonic() : undefined;
        this.#backoffMs = FIRST_BACKOFF_MS;
        return true;
      },
    );

    const isCurrent = (): boolean => this.#socket === socket;
    socket.on('connect', () => {
      if (!isCurrent()) return;
      socket.write(this.#options.greeting());
      this.#enter('open');
      this.#flush();
    });
    socket.on('data', (chunk: Buffer) => {
      if (isCurrent() && reader.push(chunk) !== undefined) this.#failed();
    });
    socket.on('drain', () => {
      if (!isCurrent() || this.#state !== 'blocked') return;
      this.#enter('open');
      this.#flush();
    });
    socket.on('error', () => {});
    socket.on('close', () => {
      if (isCurrent()) this.#failed();
    });
  }

  /** Everything that is sent in one turn of the event loop goes out in one write. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#options.clock.endOfTurn(() => {
      this.#isFlushScheduled = false;
      if (this.#state === 'open') this.#flush();
    });
  }

  #flush(): void {
    const now = this.#options.clock.monotonic();
    this.#dropOld(now);
    if (this.#queue.length === 0 || this.#socket === undefined) return;

    const out = Buffer.allocUnsafe(this.#queuedBytes);
    let at = 0;
    for (const { bytes } of this.#queue) at = putFrame(out, at, MESSAGE, bytes);
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#unacknowledgedSince ??= now;
    if (!this.#socket.write(out)) this.#enter('blocked');
  }

  /** Drops the oldest messages while the queue is too large, but never the newest message. */
  #dropExcess(): void {
    let excessBytes = this.#queuedBytes - MAX_QUEUE_BYTES;
    let count = 0;
    for (const { bytes } of this.#queue) {
      const isNewest = count === this.#queue.length - 1;
      if (excessBytes <= 0 || isNewest) break;
      excessBytes -= FRAME_HEAD + bytes.length;
      count++;
      this.#options.telemetry.peerMessageRejected('overloaded');
    }
    this.#drop(count);
  }

  #dropOld(now: number): void {
    const kept = this.#queue.findIndex(({ at }) => now - at < MAX_QUEUE_AGE_MS);
    this.#drop(kept < 0 ? this.#queue.length : kept);
  }

  /** Drops the `count` oldest messages. */
  #drop(count: number): void {
    if (count === 0) return;
    for (const { bytes } of this.#queue.splice(0, count))
      this.#queuedBytes -= FRAME_HEAD + bytes.length;
  }

  #failed(): void {
    if (this.#state === 'closed') return;
    const { clock, random } = this.#options;
    const socket = this.#socket;
    this.#socket = undefined;
    socket?.destroy();
    this.#unacknowledgedSince = undefined;
    this.#enter('waiting');

    // A random delay from half to all of the backoff keeps peers from reconnecting together.
    const delayMs = (this.#backoffMs * (1 + random.next())) / 2;
    this.#retryTimer = clock.after(delayMs, () => this.#reconnect());
    this.#backoffMs = Math.min(MAX_BACKOFF_MS, this.#backoffMs * 2);
  }

  #reconnect(): void {
    this.#enter('idle');
    this.#dropOld(this.#options.clock.monotonic());
    if (this.#queue.length > 0) this.#connect();
  }
}

/** Creates the error of a failed request to the peer with the address `to`. */
export function requestError(to: string, reason: string, isRefused = false): PeerError {
  return new PeerError(`request to ${to} failed: ${reason}`, isRefused);
}

function socketError(to: string, error: Error): PeerError {
  const code = codeOf(error);
  if (NO_SOCKET_CODES.has(code)) return new UnsentRequestError(to, reasonOf(error));
  return requestError(to, reasonOf(error), code === 'ECONNREFUSED');
}

/**
 * Sends one request over its own connection, so that a large response does not delay messages, and
 * a refused connection means that the peer has stopped. The caller can destroy the socket with the
 * reason.
 *
 * @param parts of the request, sent in one write
 * @returns the socket, and the response or a PeerError
 */
export function sendRequest(to: string, address: Address, parts: readonly Buffer[], clock: Clock) {
  const { promise: response, resolve, reject } = Promise.withResolvers<Uint8Array>();
  const socket = connect({ ...address, noDelay: true });
  const late = clock.after(REQUEST_TIMEOUT_MS, () =>
    socket.destroy(new Error(`no response in ${REQUEST_TIMEOUT_MS} ms`)),
  );
  const reader = new FrameReader(
    false,
    (type) => (type === RESPONSE ? MAX_REQUEST : undefined),
    (_type, bytes) => {
      resolve(bytes);
      socket.destroy();
      return false;
    },
  );
  socket.on('data', (chunk: Buffer) => {
    const rejection = reader.push(chunk);
    if (rejection !== undefined)
      socket.destroy(new Error(`the response is not from a peer (${rejection})`));
  });
  socket.on('error', (error) => reject(socketError(to, error)));
  socket.on('close', () => {
    late.cancel();
    reject(
      requestError(to, 'the connection was closed (do both instances have the same peers.secret?)'),
    );
  });

  socket.cork();
  for (const part of parts) socket.write(part);
  socket.uncork();
  return { socket, response };
}
