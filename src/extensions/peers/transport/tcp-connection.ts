/** The TCP connections that this instance opens to its peers. */

import type { Socket } from 'node:net';
import { connect } from 'node:net';
import type { Backoff } from '../../../base/backoff.ts';
import { backoffDelay } from '../../../base/backoff.ts';
import type { Clock, Timer } from '../../../base/clock.ts';
import { codeOf, reasonOf } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import type { PeerRejection, Telemetry } from '../../../base/vocabulary/telemetry.ts';
import type { Address } from '../../../config/config.ts';
import { MAX_CLOCK_GAP_MS } from '../wire/replay-guard.ts';
import {
  ACKNOWLEDGED,
  DECLINED,
  FRAME_HEAD,
  ID_BYTES,
  MESSAGE,
  putFrame,
  REFUSED,
  RESPONSE,
  readNumbered,
} from './frame.ts';
import { FrameStream } from './frame-stream.ts';
import { PendingRequests } from './pending-requests.ts';
import type { Mismatch } from './transport.ts';
import { ACK_INTERVAL_MS, IDLE_TIMEOUT_MS, MAX_REQUEST, MISMATCHES } from './transport.ts';

export const MAX_QUEUE_BYTES = 512 * 1024;
/**
 * Older messages are dropped, because newer messages contain their counts too, and peers would
 * soon reject them as replays.
 */
export const MAX_QUEUE_AGE_MS = MAX_CLOCK_GAP_MS / 2;
export const CONNECT_TIMEOUT_MS = 2_000;
/** An attempt to connect may be restarted after this time. TCP would retry only after a second. */
const LATE_MS = 500;
/** Without an acknowledgment for this long, the connection is replaced, sooner than TCP would. */
export const ACK_TIMEOUT_MS = 4 * ACK_INTERVAL_MS;
/** If a request times out after a silence of this length, the connection is replaced at once. */
export const SUSPICIOUS_SILENCE_MS = 2_000;
export const RECONNECT_BACKOFF_MS: Backoff = { first: 100, max: 5_000 };
/** The maximum bytes of each type of frame that the peer may send back. */
const FRAME_LIMITS: ReadonlyMap<number, number> = new Map([
  [ACKNOWLEDGED, 0],
  [RESPONSE, ID_BYTES + MAX_REQUEST],
  [DECLINED, ID_BYTES],
  [REFUSED, 1],
]);

/** The settings and dependencies of {@link TcpConnection}. */
export interface TcpConnectionOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Pick<Telemetry, 'peerMessageRejected'>;
  /** The first bytes of each connection. */
  greeting(): Buffer;
  /** Called when the peer has refused the greeting. */
  onRefused(mismatch: Mismatch): void;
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
 * Sends messages and requests to one peer over a connection that is kept open and reconnects.
 * Messages wait in a queue of at most 512 KiB and 5 s, from which the oldest are dropped, and
 * pending requests have limits too, so a slow peer does not affect the others. Requests do not wait
 * for the backoff, because a refused connection shows their callers that the peer has stopped.
 */
export class TcpConnection {
  readonly #address: Address;
  readonly #options: TcpConnectionOptions;
  readonly #requests: PendingRequests;
  #socket: Socket | undefined;
  /** The frames of the socket, once it is connected. */
  #stream: FrameStream | undefined;
  #state: State = 'idle';
  /** When the state was entered, monotonic milliseconds. */
  #stateSince = 0;
  #retryTimer: Timer | undefined;
  #retries = 0;
  #queue: QueuedMessage[] = [];
  #queuedBytes = 0;
  #isFlushScheduled = false;
  /** When the first bytes were written that the peer has not acknowledged. */
  #unacknowledgedSince: number | undefined;
  #usedAt: number;

  /** @param to the address as text, for errors */
  constructor(to: string, address: Address, options: TcpConnectionOptions) {
    this.#requests = new PendingRequests(to, options.clock, () =>
      this.#replaceIfSilent(SUSPICIOUS_SILENCE_MS),
    );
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
   * Sends a request, connects if necessary, and resolves with the response.
   *
   * @throws PeerError if the peer does not respond
   * @throws UnsentRequestError if this instance cannot send another request to the peer now
   */
  async request(bytes: Uint8Array): Promise<Uint8Array> {
    this.#usedAt = this.#options.clock.monotonic();
    // The request should not overtake the messages of this iteration.
    if (this.#state === 'open') this.#flush();
    const response = this.#requests.add(bytes, this.#stream);

    if (this.#stream !== undefined) this.#unacknowledgedSince ??= this.#usedAt;
    else if (this.#state !== 'connecting') this.#connect();
    return response;
  }

  /**
   * Must be called regularly, to apply the timeouts. Returns false if the connection has not been
   * used for a minute.
   */
  tick(now: number): boolean {
    if (this.#state === 'connecting' && now - this.#stateSince >= CONNECT_TIMEOUT_MS)
      this.#broke(`no connection in ${CONNECT_TIMEOUT_MS} ms`);
    this.#replaceIfSilent(ACK_TIMEOUT_MS);
    return now - this.#usedAt < IDLE_TIMEOUT_MS;
  }

  /**
   * Reconnects without waiting for the backoff. Called when the peer has connected to this
   * instance, which shows that it can be reached again.
   */
  retry(): void {
    this.#retries = 0;
    const isLate =
      this.#state === 'connecting' && this.#options.clock.monotonic() - this.#stateSince >= LATE_MS;
    if (this.#state !== 'waiting' && !isLate) return;
    this.#retryTimer?.cancel();
    this.#reconnect();
  }

  /** Closes the connection for good, drops the queued messages, and fails the requests. */
  close(): void {
    this.#enter('closed');
    this.#retryTimer?.cancel();
    this.#disconnect();
    this.#queue = [];
    this.#requests.failAll('this instance has stopped');
  }

  #enter(state: State): void {
    this.#state = state;
    this.#stateSince = this.#options.clock.monotonic();
  }

  #connect(): void {
    this.#enter('connecting');
    this.#retryTimer?.cancel();
    this.#disconnect();
    this.#requests.connecting();

    const socket = connect({ ...this.#address, noDelay: true, keepAlive: true });
    this.#socket = socket;
    // A later greeting could move the replay window of the peer past the pending requests.
    const greeting = this.#options.greeting();

    const isCurrent = (): boolean => this.#socket === socket;
    socket.on('connect', () => {
      if (!isCurrent()) return;
      socket.write(greeting);
      this.#open(socket);
    });
    socket.on('drain', () => {
      if (!isCurrent() || this.#state !== 'blocked') return;
      this.#enter('open');
      this.#flush();
    });
    socket.on('error', (error) => {
      if (!isCurrent()) return;
      // A peer that is just stopping resets the connections that it has not accepted yet.
      if (this.#state !== 'connecting' || codeOf(error) === 'ECONNRESET') {
        this.#broke(reasonOf(error));
        return;
      }
      this.#requests.connectFailed(error);
      this.#failed();
    });
    socket.on('close', () => {
      if (isCurrent()) this.#broke('the connection was closed');
    });
  }

  /** Starts to read from a connected socket, and sends what has waited for it. */
  #open(socket: Socket): void {
    const { clock } = this.#options;
    const stream = new FrameStream(socket, {
      clock,
      startsWithPreface: false,
      acceptsParts: () => true,
      limitOf: (type) => FRAME_LIMITS.get(type),
      onFrame: (type, bytes) => this.#receive(type, bytes),
      onProgress: () => this.#acknowledged(),
    });
    this.#stream = stream;
    socket.on('data', (chunk: Buffer) => {
      if (this.#stream !== stream) return;
      const rejection = stream.push(chunk);
      if (rejection !== undefined) this.#rejectPeer(rejection);
    });

    // Newer messages may precede older requests, because the peer's `ReplayGuard` has separate
    // windows for messages and requests. A request is sent again with its original sequence number,
    // which the guard accepts only once, so the same process never runs it twice.
    this.#enter('open');
    this.#flush();
    this.#requests.connected(stream);
    if (!this.#requests.isEmpty) this.#unacknowledgedSince ??= clock.monotonic();
  }

  /** Handles a complete frame. Returns whether further frames should be read. */
  #receive(type: number, bytes: Buffer): boolean {
    if (type === ACKNOWLEDGED) return true;
    if (type === REFUSED) {
      this.#refused(bytes);
      return false;
    }

    const reply = readNumbered(bytes);
    if (reply === undefined) {
      this.#rejectPeer('malformed');
      return false;
    }

    if (type === RESPONSE) this.#requests.resolve(reply.id, reply.body);
    else this.#requests.fail(reply.id, 'the peer declined the request');
    this.#acknowledged();
    return true;
  }

  #refused([index = -1]: Buffer): void {
    const mismatch = MISMATCHES[index];
    if (mismatch === undefined) {
      this.#rejectPeer('malformed');
      return;
    }

    this.#options.onRefused(mismatch);
    this.#requests.greetingRefused(mismatch);
    this.#failed();
  }

  /** Notes that the peer reads from this connection. */
  #acknowledged(): void {
    const expectsMore = this.#state === 'blocked' || !this.#requests.isEmpty;
    this.#unacknowledgedSince = expectsMore ? this.#options.clock.monotonic() : undefined;
    this.#retries = 0;
  }

  /** Replaces a connection that may be half-open, as after a network partition. */
  #replaceIfSilent(maxSilenceMs: number): void {
    if (this.#unacknowledgedSince === undefined) return;
    const silenceMs = this.#options.clock.monotonic() - this.#unacknowledgedSince;
    if (silenceMs < maxSilenceMs) return;

    // After a normal close, the kernel would deliver the unsent messages when the network heals,
    // and the peer would take their age for a difference of the clocks. A reset discards them.
    // A socket that is already closing cannot be reset.
    if (this.#socket?.writable) this.#socket.resetAndDestroy();
    this.#broke('the peer is silent');
  }

  /** Everything that is sent in one iteration of the event loop goes out in one write. */
  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#options.clock.endOfIteration(() => {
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

  #rejectPeer(rejection: PeerRejection): void {
    this.#requests.failAll(`the response is not from a peer (${rejection})`);
    this.#failed();
  }

  #broke(reason: string): void {
    this.#requests.connectionBroke(reason);
    this.#failed();
  }

  #disconnect(): void {
    this.#socket?.destroy();
    this.#socket = undefined;
    this.#stream = undefined;
    this.#unacknowledgedSince = undefined;
  }

  /** Connects again: at once if requests are pending, and otherwise after the backoff. */
  #failed(): void {
    if (this.#state === 'closed') return;
    if (!this.#requests.isEmpty) {
      this.#connect();
      return;
    }

    const { clock, random } = this.#options;
    this.#disconnect();
    this.#enter('waiting');

    // A random delay from half to all of the backoff keeps peers from reconnecting together.
    const delayMs = (backoffDelay(RECONNECT_BACKOFF_MS, this.#retries) * (1 + random.next())) / 2;
    this.#retryTimer = clock.after(delayMs, () => this.#reconnect());
    this.#retries++;
  }

  #reconnect(): void {
    this.#enter('idle');
    this.#dropOld(this.#options.clock.monotonic());
    if (this.#queue.length > 0 || !this.#requests.isEmpty) this.#connect();
    else this.#disconnect();
  }
}
