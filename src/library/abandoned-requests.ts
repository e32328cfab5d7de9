/**
 * Keeps the charges of requests whose clients have left, until their handlers respond. A handler
 * usually goes on working, so its permits must stay taken, and `charge` needs its status.
 * `limiter/deciding/needs-response.ts` decides which requests are kept.
 *
 * After a disconnect, a response emits no event when its header is written, so a timer asks.
 */
import type { Timer } from '../base/clock.ts';
import { systemClock } from '../base/clock.ts';
import type { ErrorLog } from '../base/logger.ts';
import { FIRST_SERVER_ERROR } from '../base/network/statuses.ts';

/** A permit is released at most this long after its handler has responded. */
const POLL_MS = 20;

/** What an adapter can observe of a handler, also after its client has left. */
export interface HandlerWatch {
  /**
   * Returns whether the application gets the whole body. The result can change to false after the
   * client has left, when a parser begins to read a body that Node.js has discarded.
   */
  isComplete(): boolean;
  /** Returns the status with which the handler has responded, or undefined until then. */
  status(): number | undefined;
}

/** A request whose client has left before the response. */
export interface AbandonedRequest {
  readonly handler: HandlerWatch;
  /** Returns whether the limits still wait for the handler. */
  isAwaited(): boolean;
  /** Settles the request. Without a status, the request stays charged. */
  settle(status: number | undefined): void;
}

/** The abandoned requests of one limiter. Its timer runs only while there are any. */
export class AbandonedRequests {
  /** The monotonic time at which each request is settled at the latest. */
  readonly #deadlines = new Map<AbandonedRequest, number>();
  readonly #errors: ErrorLog;
  #timer: Timer | undefined = undefined;

  constructor(errors: ErrorLog) {
    this.#errors = errors;
  }

  /** Settles a request when it is answered or no longer awaited, or after `timeoutMs`. */
  add(request: AbandonedRequest, timeoutMs: number): void {
    this.#deadlines.set(request, systemClock.monotonic() + timeoutMs);
    this.#timer ??= systemClock.every(POLL_MS, () => this.#settleDue(systemClock.monotonic()));
  }

  /** Settles all requests now, while their corrections can still reach Redis. */
  close(): void {
    this.#settleDue(Number.POSITIVE_INFINITY);
  }

  #settleDue(now: number): void {
    for (const [request, deadline] of this.#deadlines) {
      const status = request.handler.status();
      if (status === undefined && now < deadline && request.isAwaited()) continue;

      this.#deadlines.delete(request);
      // The disconnect itself can make a handler fail, which must not earn the client a refund.
      const hasFailed = status !== undefined && status >= FIRST_SERVER_ERROR;
      try {
        request.settle(hasFailed ? undefined : status);
      } catch (error) {
        this.#errors.report('middleware', error);
      }
    }

    if (this.#deadlines.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
