/** Decides when a forwarded request has paused for too long, and who is at fault. */
import type { Clock } from '../../base/clock.ts';
import type { ServerConfig, UpstreamConfig } from '../../config/config.ts';
import { DEFAULT_ABANDON_TIMEOUT_MS } from '../../config/schema/upstreams.ts';
import { grpcTimeout } from '../../http/grpc.ts';
import type { ClientRequest } from '../../http/http-message.ts';
import type { HttpError } from '../../http/problems/http-errors.ts';
import { HTTP_ERRORS } from '../../http/problems/http-errors.ts';
import type { Meter } from '../../limiter/deciding/request-decision.ts';
import type { Attempts } from '../upstreams/attempts.ts';
import type { AbandonedCall } from './abandoned-call.ts';
import type { Phase } from './phase.ts';

/**
 * Most time in which a server seems to read nothing of a request body. If it reads 40 KB/s, the
 * operating system accepts more data only every 30 s. Until then, a disconnect of the client goes
 * unnoticed.
 */
const UNREAD_MS = 120_000;

/** What the time limits of all requests share. */
export interface TimeLimitsContext {
  readonly clock: Clock;
  readonly server: ServerConfig;
}

/** The state of a request at a tick, which says who has to act. */
interface Progress {
  readonly phase: Phase;
  /** Whether the whole request has arrived from the client. */
  readonly isComplete: boolean;
  /** Whether the client has to read the response, or to send the rest of its request. */
  readonly awaitsClient: boolean;
  /** Whether the connection of the current attempt accepts the request body. */
  readonly isServerReady: boolean;
}

/**
 * The time limits of one request. All times are monotonic milliseconds.
 *
 * The limit depends on who has to act: the client while its request arrives, and then the server.
 * The duration of a request says nothing about its progress, so only pauses count.
 */
export class TimeLimits {
  readonly #context: TimeLimitsContext;
  readonly #options: UpstreamConfig;
  /**
   * When forwarding started, or bytes last moved in either direction. It may be rounded up to the
   * next tick.
   */
  lastMovedAt = 0;
  /** When the client of a gRPC call stops waiting. It replaces `timeout`. */
  #deadline: number | undefined = undefined;

  constructor(context: TimeLimitsContext, options: UpstreamConfig) {
    this.#context = context;
    this.#options = options;
  }

  /** Applies the `grpc-timeout` of a request that is forwarded at `now`, if it has that field. */
  adoptDeadline({ head }: ClientRequest, now: number): void {
    const timeoutMs = grpcTimeout(head.raw);
    if (timeoutMs !== undefined) this.#deadline = now + timeoutMs;
  }

  /**
   * Returns the error for a time limit that has passed, or `undefined` if the request may go on. A
   * fault of the server is recorded as the failure of the latest of the `attempts`.
   */
  check(now: number, progress: Progress, attempts: Attempts): HttpError | undefined {
    if (this.#deadline !== undefined && now > this.#deadline) {
      attempts.failed('no response within the deadline of the client', '');
      return HTTP_ERRORS.deadline;
    }

    const { phase, isComplete, awaitsClient, isServerReady } = progress;
    const pausedMs = now - this.lastMovedAt;
    const timeoutMs = this.#deadline === undefined ? this.#options.timeoutMs : 0;
    const isUnread = isServerReady && !isComplete;
    const serverMs = isUnread ? Math.min(timeoutMs, UNREAD_MS) : timeoutMs;
    if (phase === 'waiting' && !awaitsClient && serverMs > 0 && pausedMs > serverMs) {
      attempts.timedOut(this.#context.clock.monotonic(), serverMs, isUnread);
      return HTTP_ERRORS.upstreamTimeout;
    }
    if (phase === 'streaming' && !awaitsClient && pausedMs > this.#options.bodyTimeoutMs) {
      attempts.stalled();
      return HTTP_ERRORS.truncated;
    }

    const idleMs = this.#context.server.streamIdleTimeoutMs;
    const hasOnlyToWait = phase === 'waiting' && isComplete;
    return idleMs > 0 && pausedMs > idleMs && !hasOnlyToWait ? HTTP_ERRORS.streamIdle : undefined;
  }

  /**
   * Returns how long an abandoned call may go on from `now`. If it awaits only the header, the
   * upstream's `timeout` for that header still applies.
   */
  timeoutOf({ isForHeader }: AbandonedCall, meter: Meter | undefined, now: number): number {
    const { timeoutMs } = this.#options;
    // A provider bills the whole answer, and reports its tokens only at the end.
    const defaultMs = meter?.awaitsMoney === true ? timeoutMs : DEFAULT_ABANDON_TIMEOUT_MS;
    const { abandonTimeoutMs = defaultMs } = this.#options;
    if (!isForHeader || timeoutMs === 0) return abandonTimeoutMs;

    const remainingMs = Math.max(0, this.lastMovedAt + timeoutMs - now);
    return Math.min(abandonTimeoutMs, remainingMs);
  }
}
