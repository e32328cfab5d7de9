/** The requests to one peer that wait for their responses. */
import type { Clock, Timer } from '../../../base/clock.ts';
import { afterTimeout } from '../../../base/clock.ts';
import { codeOf, PeerError, reasonOf, UnsentRequestError } from '../../../base/errors.ts';
import { MAX_REQUEST_ID, numberedFrame, REQUEST } from './frame.ts';
import type { FrameStream } from './frame-stream.ts';
import type { Mismatch } from './transport.ts';
import {
  MAX_PENDING_BYTES,
  MAX_PENDING_REQUESTS,
  OtherFormatError,
  REQUEST_TIMEOUT_MS,
} from './transport.ts';

/** A request fails when this many connections that were opened after it have broken. */
export const MAX_CONNECTS = 2;
/** Errors of the system which mean that this process cannot open another socket. */
const NO_SOCKET_CODES: ReadonlySet<string | undefined> = new Set(['EMFILE', 'ENFILE']);

interface PendingRequest {
  readonly id: number;
  readonly frame: Buffer;
  readonly response: PromiseWithResolvers<Uint8Array>;
  readonly timeout: Timer;
  /** How many attempts to connect have begun since the request was made. */
  connects: number;
  wasSent: boolean;
}

/** Creates the error of a failed request to the peer with the address `to`. */
export function requestError(to: string, reason: string, isRefused = false): PeerError {
  return new PeerError(`request to ${to} failed: ${reason}`, isRefused);
}

/**
 * Numbers the requests to one peer, applies their timeout, and decides which of them fail with a
 * connection. A broken connection does not show whether the peer has stopped, has restarted or
 * still runs, so its requests stay pending, and the next attempt to connect finds out.
 */
export class PendingRequests {
  readonly #to: string;
  readonly #clock: Clock;
  readonly #onTimeout: () => void;
  readonly #requests = new Map<number, PendingRequest>();
  #bytes = 0;
  #lastId = 0;

  constructor(to: string, clock: Clock, onTimeout: () => void) {
    this.#to = to;
    this.#clock = clock;
    this.#onTimeout = onTimeout;
  }

  get isEmpty(): boolean {
    return this.#requests.size === 0;
  }

  /**
   * Adds a request, sends it if there is an open `stream`, and returns the promise of its response.
   *
   * @throws UnsentRequestError if too many requests or bytes wait for this peer
   */
  add(bytes: Uint8Array, stream: FrameStream | undefined): Promise<Uint8Array> {
    // Requests that have timed out may still wait in the stream.
    const waitingBytes = Math.max(this.#bytes, stream?.unsentBytes ?? 0);
    if (this.#requests.size >= MAX_PENDING_REQUESTS || waitingBytes >= MAX_PENDING_BYTES) {
      throw new UnsentRequestError(this.#to, 'too many requests are pending');
    }

    const id = (this.#lastId % MAX_REQUEST_ID) + 1;
    this.#lastId = id;
    const request: PendingRequest = {
      id,
      frame: numberedFrame(REQUEST, id, bytes),
      response: Promise.withResolvers(),
      timeout: afterTimeout(this.#clock, REQUEST_TIMEOUT_MS, () => {
        this.fail(id, `no response in ${REQUEST_TIMEOUT_MS} ms`);
        this.#onTimeout();
      }),
      connects: 0,
      wasSent: stream !== undefined,
    };
    this.#requests.set(id, request);
    this.#bytes += request.frame.length;

    stream?.write(request.frame);
    return request.response.promise;
  }

  /** Delivers a response, unless its request has timed out. */
  resolve(id: number, response: Uint8Array): void {
    this.#take(id)?.response.resolve(response);
  }

  /** Fails a request, unless it has timed out. */
  fail(id: number, reason: string): void {
    this.#take(id)?.response.reject(requestError(this.#to, reason));
  }

  failAll(reason: string): void {
    for (const id of this.#requests.keys()) this.fail(id, reason);
  }

  /** Fails all requests, because the peer has refused the greeting of this instance. */
  greetingRefused(mismatch: Mismatch): void {
    const error =
      mismatch === 'version'
        ? new OtherFormatError(this.#to)
        : requestError(this.#to, 'the peer does not accept the peers.secret of this instance');
    for (const id of this.#requests.keys()) this.#take(id)?.response.reject(error);
  }

  /** Notes that an attempt to connect begins. */
  connecting(): void {
    for (const request of this.#requests.values()) request.connects++;
  }

  /** Sends all requests over a new connection. */
  connected(stream: FrameStream): void {
    for (const request of this.#requests.values()) {
      request.wasSent = true;
      stream.write(request.frame);
    }
  }

  /**
   * Fails the requests that are older than the failed attempt to connect. Younger requests need an
   * attempt of their own, because the peer may have started in between.
   */
  connectFailed(error: Error): void {
    const code = codeOf(error);
    for (const { id, connects, wasSent, response } of this.#requests.values()) {
      if (connects === 0) continue;

      this.#take(id);
      response.reject(
        NO_SOCKET_CODES.has(code) && !wasSent
          ? new UnsentRequestError(this.#to, reasonOf(error))
          : requestError(this.#to, reasonOf(error), code === 'ECONNREFUSED'),
      );
    }
  }

  /** Fails the requests that have used up their attempts to connect. */
  connectionBroke(reason: string): void {
    for (const { id, connects } of this.#requests.values()) {
      if (connects >= MAX_CONNECTS) this.fail(id, reason);
    }
  }

  #take(id: number): PendingRequest | undefined {
    const request = this.#requests.get(id);
    if (request === undefined) return undefined;

    this.#requests.delete(id);
    this.#bytes -= request.frame.length;
    request.timeout.cancel();
    return request;
  }
}
