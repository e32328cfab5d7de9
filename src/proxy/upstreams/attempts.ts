import type { Clock } from '../../core/clock.ts';
import type { Logger } from '../../core/logger.ts';
import type { RequestTrace, Telemetry, UpstreamError } from '../../core/telemetry.ts';
import { formatDuration } from '../../core/units.ts';
import type { HttpError } from '../../http/http-errors.ts';
import { HTTP_ERRORS } from '../../http/http-errors.ts';
import { IDEMPOTENT } from '../../http/http-syntax.ts';
import type { FailureKind, UpstreamFailure } from '../../http/upstream-client.ts';
import type { LimitedRequest } from '../../request/key.ts';
import type { UpstreamServer } from './server-entry.ts';
import type { Upstream } from './upstream.ts';
import { upstreamError } from './upstream-error.ts';

export interface AttemptsContext {
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly logger: Logger;
}

/** A request whose connection was lost later than this is not repeated. */
const MAX_REPEATED_MS = 30_000;

/**
 * The attempts to forward one request: selects the server, records failures, and decides on
 * retries.
 */
export class Attempts {
  readonly #upstream: Upstream;
  readonly #context: AttemptsContext;
  readonly #trace: RequestTrace | undefined;
  /** Selects the server; undefined: round-robin. */
  readonly #key: string | undefined;
  #raced = false;
  /** The server of the last attempt. */
  server: UpstreamServer | undefined = undefined;
  /** Trace context for the request to the server; undefined if requests are not traced. */
  traceFields: readonly string[] | undefined = undefined;
  count = 0;
  /** Start of the last attempt, in monotonic milliseconds. */
  #startedAt = 0;
  /** The error of the last attempt; undefined if it has not failed. */
  error: UpstreamError | undefined = undefined;

  constructor(
    upstream: Upstream,
    context: AttemptsContext,
    trace: RequestTrace | undefined,
    request: LimitedRequest,
  ) {
    this.#upstream = upstream;
    this.#key = upstream.sticky?.keyOf(request);
    this.#context = context;
    this.#trace = trace;
  }

  /**
   * Selects the server of the next attempt: a different one after a failure, if possible.
   *
   * @param race the server closed an idle connection while the request was sent, which is not a
   *   failure
   */
  next(now: number, race: boolean): UpstreamServer | undefined {
    this.count++;
    this.#startedAt = now;
    this.server = this.#upstream.pick(now, race ? undefined : this.server, this.#key);
    if (this.server !== undefined)
      this.traceFields = this.#trace?.attempt(this.server.entry.origin, now);
    return this.server;
  }

  /**
   * The last attempt has ended.
   *
   * @param status status of the response; 0: no response
   * @param error undefined: no error
   */
  ended(now: number, status: number, error: string | undefined): void {
    this.#trace?.attemptEnded(now, status, error);
  }

  /**
   * The client has disconnected before the response. The access log names the server, because it
   * may hang.
   */
  abandoned(): void {
    const cause = 'the client disconnected before the response';
    this.error = upstreamError(this.#upstream.options.name, this.server?.label, cause, '');
  }

  /** A response has begun. */
  succeeded(): void {
    this.error = undefined;
    this.server?.health.succeeded();
  }

  /**
   * Records the error of the last attempt, and as the last error of the server.
   * @param code selects the hint
   */
  failed(cause: string, code: string): void {
    const { server } = this;
    this.error = upstreamError(this.#upstream.options.name, server?.label, cause, code);
    if (server !== undefined)
      server.health.lastError = { error: this.error, at: this.#context.clock.now() };
  }

  /**
   * The server did not send a response header in time, or has not read the request (`isUnread`).
   */
  timedOut(now: number, ms: number, isUnread: boolean): void {
    if (isUnread)
      this.failed(
        `the server read nothing of the request body for ${formatDuration(ms)}`,
        'unread',
      );
    else this.failed(`no response header within ${formatDuration(ms)}`, 'response_timeout');
    this.#countFailure(now);
  }

  /** The response body has paused for too long. */
  stalled(): void {
    const { bodyTimeoutMs } = this.#upstream.options;
    this.failed(
      `no data of the response body for ${formatDuration(bodyTimeoutMs)}`,
      'body_timeout',
    );
  }

  /** Counts a failure against the server. */
  #countFailure(now: number): void {
    const { server } = this;
    if (server === undefined || !this.#upstream.failed(server, now)) return;
    const upstream = this.#upstream.options.name;
    this.#context.telemetry.upstreamEjected(upstream, server.entry.origin);
    const fields = {
      upstream,
      server: server.label,
      error: this.error?.cause,
      hint: this.error?.hint,
    };
    this.#context.logger.warn(fields, 'upstream server ejected after repeated failures');
  }

  /**
   * Records a failed attempt, and decides whether to retry.
   *
   * @param replayable the complete body is still buffered
   * @returns undefined: do not retry. `race`: the server closed an idle connection, so retry on a
   *   new one
   */
  retry(
    failure: UpstreamFailure,
    method: string,
    replayable: boolean,
    now: number,
  ): { readonly race: boolean } | undefined {
    const { retries, name } = this.#upstream.options;
    // Without a connection, nothing was sent: try all addresses of the name. Otherwise, they count
    // as a single server.
    const others = failure.kind === 'connect' ? (this.server?.entry.servers.length ?? 1) - 1 : 0;
    const left = Math.max(retries, others) - (this.count - 1 - (this.#raced ? 1 : 0));
    const race = isRace(failure);
    // With a single server, a retry would fail again.
    const useful = race || this.#upstream.entries.length > 1 || others > 0;
    // A race gets one additional retry.
    const allowed = left > 0 || (race && !this.#raced);
    const again =
      useful && allowed && replayable && mayRepeat(failure.kind, method, now - this.#startedAt);
    if (!race || !again) this.failed(failure.cause, failure.code);
    if (countsAgainstServer(failure)) this.#countFailure(now);
    if (failure.kind === 'connect') this.server?.entry.unreachable(this.server);
    if (!again) return undefined;
    if (race) this.#raced = true;
    this.#context.telemetry.upstreamRetry(name);
    this.ended(now, 0, ERRORS[failure.kind].code);
    return { race };
  }
}

/**
 * Whether a request that failed before the first byte of the response may be sent again.
 *
 * - No connection was established, or the server rejected the request unseen (HTTP/2): yes, with
 *   any method.
 * - The connection was closed: only idempotent methods, and not if the server has worked on the
 *   request for long, because
 *   it may have failed because of it.
 * - Invalid responses and timeouts: never, because the server may have processed the request.
 */
function mayRepeat(kind: FailureKind, method: string, afterMs: number): boolean {
  if (kind === 'lost') return IDEMPOTENT.has(method) && afterMs <= MAX_REPEATED_MS;
  return kind === 'connect' || kind === 'rejected';
}

/** Whether the server ended the connection, as it may, while the request was being sent. */
function isRace(failure: UpstreamFailure): boolean {
  return failure.kind === 'rejected' || (failure.kind === 'lost' && failure.reused);
}

/** Whether a failure counts against the server: closing an idle connection does not. */
export function countsAgainstServer(failure: UpstreamFailure): boolean {
  return failure.kind !== 'overloaded' && failure.kind !== 'client_limit' && !isRace(failure);
}

/** The response to a request that failed before the response. */
export const ERRORS: Readonly<Record<FailureKind, HttpError>> = {
  connect: HTTP_ERRORS.unreachable,
  lost: HTTP_ERRORS.lost,
  rejected: HTTP_ERRORS.lost,
  protocol: HTTP_ERRORS.protocol,
  overloaded: HTTP_ERRORS.overloaded,
  client_limit: HTTP_ERRORS.clientLimit,
};
