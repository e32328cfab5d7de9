/**
 * A simulated TCP connection between two peers, with the limits and timeouts of the shipped
 * transport.
 */

import { backoffDelay } from '../../../src/base/backoff.ts';
import type { Clock, Timer } from '../../../src/base/clock.ts';
import { PeerError, UnsentRequestError } from '../../../src/base/errors.ts';
import type { Random } from '../../../src/base/random.ts';
import { FRAME_HEAD } from '../../../src/extensions/peers/transport/frame.ts';
import { MAX_CONNECTS } from '../../../src/extensions/peers/transport/pending-requests.ts';
import {
  ACK_TIMEOUT_MS,
  CONNECT_TIMEOUT_MS,
  MAX_QUEUE_AGE_MS,
  MAX_QUEUE_BYTES,
  RECONNECT_BACKOFF_MS,
  SUSPICIOUS_SILENCE_MS,
} from '../../../src/extensions/peers/transport/tcp-connection.ts';
import {
  MAX_PENDING_BYTES,
  MAX_PENDING_REQUESTS,
  REQUEST_TIMEOUT_MS,
} from '../../../src/extensions/peers/transport/transport.ts';
import type { InstanceClock } from './instance-clock.ts';

/** TCP sends a lost packet again after this time. */
export const RETRANSMIT_MS = 200;
/** TCP repeats the first packet of a connection after this time. */
const SYN_RETRANSMIT_MS = 1_000;

/** What a connection needs to know about a process. */
interface Process {
  readonly clock: InstanceClock;
}

/** The way from one process to the address of a peer. */
export interface Route<Target extends Process> {
  readonly address: string;
  /** True time, which continues when a process is paused or dead. */
  readonly clock: Clock;
  readonly senderClock: InstanceClock;
  readonly random: Random;
  /** Draws the milliseconds that a packet takes, including its retransmissions. */
  delay(): number;
  /** Whether packets arrive now. */
  isPassable(): boolean;
  /** Whether a firewall refuses new connections now, and resets those that are established. */
  isRejected(): boolean;
  /** Returns the process that listens at the address. Without one, its machine refuses. */
  listener(): Target | undefined;
  /** Called when the listener has accepted the connection. */
  onAccepted(listener: Target): void;
}

/** A message on its way to a peer. */
export interface PeerMessage<Target> {
  /** Its size, including the envelope. */
  readonly bytes: number;
  /** The true time at which it was sent. */
  readonly sentAt: number;
  arrive(target: Target): void;
}

interface PendingRequest<Target> {
  /** How many attempts to connect have begun since the request was made. */
  connects: number;
  /** The processes that have read it. They decline it the second time, as a replay. */
  readonly readers: Set<Target>;
  /** Returns the response of the peer, or undefined if it rejects the request. */
  respond(target: Target): Uint8Array | undefined;
  resolve(response: Uint8Array, target: Target): void;
  reject(error: PeerError): void;
}

/** An established connection. It ends with the process that has accepted it. */
interface Session<Target> {
  readonly target: Target;
  readonly outbound: Stream;
  readonly inbound: Stream;
}

/**
 * Carries messages and requests in order. A peer that has stopped refuses it at once, and a peer
 * that is unreachable makes it time out. If it breaks, the messages on the way are lost, and
 * pending requests are sent again. Large requests are not sent in parts.
 */
export class PeerConnection<Target extends Process> {
  readonly #route: Route<Target>;
  readonly #pending = new Set<PendingRequest<Target>>();
  #pendingBytes = 0;
  #session: Session<Target> | undefined;
  /** The timeout of the current attempt to connect. */
  #attempt: Timer | undefined;
  #backoff: Timer | undefined;
  #retries = 0;
  /** The messages that wait for a connection. */
  #queue = new MessageQueue<Target>();
  /** The messages of the last instant, which are one write and share the limit of a queue. */
  #lastWrite: { readonly at: number; readonly queue: MessageQueue<Target> } | undefined;

  constructor(route: Route<Target>) {
    this.#route = route;
  }

  send(message: PeerMessage<Target>): void {
    const session = this.#openSession();
    if (session === undefined) {
      this.#queue.add(message);
      if (this.#backoff === undefined) this.#connect();
      return;
    }

    if (this.#lastWrite?.at !== message.sentAt) {
      this.#lastWrite = { at: message.sentAt, queue: new MessageQueue() };
      this.#write(session, this.#lastWrite.queue);
    }
    this.#lastWrite.queue.add(message);
  }

  /**
   * Sends a request, and resolves with the response and the process that has sent it.
   *
   * @throws PeerError if the peer refuses the connection, or does not respond in time
   * @throws UnsentRequestError if too many requests or bytes wait for this peer
   */
  request(
    bytes: number,
    respond: PendingRequest<Target>['respond'],
  ): Promise<readonly [Uint8Array, Target]> {
    if (this.#pending.size >= MAX_PENDING_REQUESTS || this.#pendingBytes >= MAX_PENDING_BYTES) {
      throw new UnsentRequestError(this.#route.address, 'too many requests are pending');
    }

    const session = this.#openSession();
    return new Promise((resolve, reject) => {
      const timeout = this.#route.senderClock.after(REQUEST_TIMEOUT_MS, () => {
        request.reject(new PeerError('no response', false));
        this.#replaceIfSilent();
      });
      const end = (): void => {
        timeout.cancel();
        if (this.#pending.delete(request)) this.#pendingBytes -= bytes;
      };
      const request: PendingRequest<Target> = {
        connects: 0,
        readers: new Set(),
        respond,
        resolve: (response, target) => {
          end();
          resolve([response, target]);
        },
        reject: (error) => {
          end();
          reject(error);
        },
      };

      this.#pending.add(request);
      this.#pendingBytes += bytes;
      if (session === undefined) this.#connect();
      else this.#writeRequest(session, request);
    });
  }

  /** Ends the backoff, because the peer has connected to this process. */
  retry(): void {
    this.#retries = 0;
    if (this.#backoff !== undefined) this.#reconnect();
  }

  /** Returns the session, unless a firewall or the machine of a dead peer has reset it. */
  #openSession(): Session<Target> | undefined {
    const session = this.#session;
    if (session === undefined) return undefined;

    const hasEnded = session.target.clock.isDead && this.#route.isPassable();
    if (hasEnded || this.#route.isRejected()) this.#break(session);
    return this.#session;
  }

  #connect(): void {
    if (this.#attempt !== undefined) return;
    const route = this.#route;
    this.#backoff?.cancel();
    this.#backoff = undefined;
    for (const request of this.#pending) request.connects += 1;

    const attempt = route.senderClock.after(CONNECT_TIMEOUT_MS, () => this.#fail('broken'));
    this.#attempt = attempt;
    const isCurrent = (): boolean => this.#attempt === attempt;
    const handshake = (): void => {
      if (!isCurrent() || route.senderClock.isDead) return;
      if (!route.isPassable() && !route.isRejected()) {
        route.clock.after(SYN_RETRANSMIT_MS, handshake);
        return;
      }

      const listener = route.isRejected() ? undefined : route.listener();
      route.clock.after(route.delay(), () =>
        route.senderClock.receive(() => {
          if (!isCurrent()) return;
          if (listener === undefined) this.#fail('refused');
          else this.#open(listener);
        }),
      );
    };
    route.clock.after(route.delay(), handshake);
  }

  #open(target: Target): void {
    const route = this.#route;
    const onTimeout = (): void => route.senderClock.receive(() => this.#break(session));
    const session: Session<Target> = {
      target,
      outbound: new Stream(route, onTimeout),
      inbound: new Stream(route, onTimeout),
    };
    this.#session = session;
    this.#attempt?.cancel();
    this.#attempt = undefined;
    this.#retries = 0;

    session.outbound.write(() => target.clock.receive(() => route.onAccepted(target)));
    this.#queue.dropOld(route.clock.monotonic());
    if (!this.#queue.isEmpty) this.#write(session, this.#queue);
    this.#queue = new MessageQueue();
    for (const request of this.#pending) this.#writeRequest(session, request);
  }

  #write(session: Session<Target>, queue: MessageQueue<Target>): void {
    this.#transmit(session, () => {
      for (const message of queue.messages) message.arrive(session.target);
    });
  }

  #writeRequest(session: Session<Target>, request: PendingRequest<Target>): void {
    const { target, inbound } = session;
    // Later messages must not overtake the request.
    this.#lastWrite = undefined;
    this.#transmit(session, () => {
      const response = request.readers.has(target) ? undefined : request.respond(target);
      request.readers.add(target);
      const settle = (): void => {
        if (response === undefined) request.reject(new PeerError('request declined', false));
        else request.resolve(response, target);
      };
      inbound.write(() => this.#route.senderClock.receive(settle));
    });
  }

  /** Calls `read` when the peer reads this write. The machine of a dead process resets instead. */
  #transmit(session: Session<Target>, read: () => void): void {
    const { target, outbound, inbound } = session;
    outbound.write(() => {
      if (!target.clock.isDead) target.clock.receive(read);
      else inbound.write(() => this.#route.senderClock.receive(() => this.#break(session)));
    });
  }

  #replaceIfSilent(): void {
    const session = this.#session;
    if (session === undefined) return;

    const silenceMs = Math.max(session.outbound.blockedMs, session.inbound.blockedMs);
    if (silenceMs >= SUSPICIOUS_SILENCE_MS) this.#break(session);
  }

  #break(session: Session<Target>): void {
    if (this.#session !== session) return;
    this.#session = undefined;
    this.#lastWrite = undefined;
    session.outbound.close();
    session.inbound.close();
    this.#fail('broken');
  }

  /** Connects again: at once if requests are still pending, and otherwise after the backoff. */
  #fail(cause: 'refused' | 'broken'): void {
    const { senderClock, random } = this.#route;
    this.#attempt?.cancel();
    this.#attempt = undefined;

    const isRefused = cause === 'refused';
    const maxConnects = isRefused ? 1 : MAX_CONNECTS;
    for (const { connects, reject } of this.#pending) {
      if (connects >= maxConnects) reject(new PeerError(`connection ${cause}`, isRefused));
    }
    if (this.#pending.size > 0) {
      this.#connect();
      return;
    }

    const delayMs = (backoffDelay(RECONNECT_BACKOFF_MS, this.#retries) * (1 + random.next())) / 2;
    this.#backoff = senderClock.after(delayMs, () => this.#reconnect());
    this.#retries++;
  }

  #reconnect(): void {
    this.#backoff?.cancel();
    this.#backoff = undefined;
    this.#queue.dropOld(this.#route.clock.monotonic());
    if (!this.#queue.isEmpty) this.#connect();
  }
}

/** Messages that are not written yet. The oldest are dropped if there are too many bytes. */
class MessageQueue<Target> {
  readonly messages: PeerMessage<Target>[] = [];
  #bytes = 0;

  get isEmpty(): boolean {
    return this.messages.length === 0;
  }

  add(message: PeerMessage<Target>): void {
    this.messages.push(message);
    this.#bytes += FRAME_HEAD + message.bytes;
    this.#dropWhile(() => this.#bytes > MAX_QUEUE_BYTES);
  }

  dropOld(now: number): void {
    this.#dropWhile(({ sentAt }) => now - sentAt >= MAX_QUEUE_AGE_MS);
  }

  #dropWhile(isDropped: (oldest: PeerMessage<Target>) => boolean): void {
    for (let [oldest] = this.messages; oldest && isDropped(oldest); [oldest] = this.messages) {
      this.messages.shift();
      this.#bytes -= FRAME_HEAD + oldest.bytes;
    }
  }
}

/** One direction of a connection. Writes arrive in order, and wait while the route is blocked. */
class Stream {
  readonly #route: Pick<Route<Process>, 'clock' | 'delay' | 'isPassable'>;
  readonly #onTimeout: () => void;
  readonly #writes: (() => void)[] = [];
  /** The number of writes that would have arrived if the route were not blocked. */
  #due = 0;
  #lastArrival = 0;
  #blockedSince: number | undefined;

  /** @param onTimeout called if the route stays blocked until the transport gives up */
  constructor(
    route: Pick<Route<Process>, 'clock' | 'delay' | 'isPassable'>,
    onTimeout: () => void,
  ) {
    this.#route = route;
    this.#onTimeout = onTimeout;
  }

  /** For how long writes have waited for the route. */
  get blockedMs(): number {
    return this.#blockedSince === undefined
      ? 0
      : this.#route.clock.monotonic() - this.#blockedSince;
  }

  write(arrive: () => void): void {
    const { clock } = this.#route;
    const now = clock.monotonic();
    this.#lastArrival = Math.max(this.#lastArrival, now + this.#route.delay());
    this.#writes.push(arrive);
    clock.after(this.#lastArrival - now, () => {
      this.#due += 1;
      if (this.#blockedSince === undefined) this.#deliver(0);
    });
  }

  /** Loses the writes that have not arrived. */
  close(): void {
    this.#writes.length = 0;
  }

  /** Like TCP, doubles the time between two attempts. */
  #deliver(waitedMs: number): void {
    if (this.#route.isPassable()) {
      this.#blockedSince = undefined;
      const arrived = this.#writes.splice(0, this.#due);
      this.#due = 0;
      for (const arrive of arrived) arrive();
      return;
    }

    const { clock } = this.#route;
    this.#blockedSince ??= clock.monotonic();
    const nextMs = 2 * waitedMs + RETRANSMIT_MS;
    if (nextMs < ACK_TIMEOUT_MS) clock.after(nextMs - waitedMs, () => this.#deliver(nextMs));
    else clock.after(ACK_TIMEOUT_MS - waitedMs, this.#onTimeout);
  }
}
