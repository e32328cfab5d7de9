/** Collects the times, status and error of one request for the access log, metrics and traces. */
import type { Clock } from '../base/clock.ts';
import { FIRST_SERVER_ERROR } from '../base/network/statuses.ts';
import type { RequestEvent } from '../base/vocabulary/telemetry.ts';
import type { RequestDecision } from '../limiter/deciding/request-decision.ts';
import { loggedPath } from '../request/request-target.ts';
import type { Downstream } from './downstream.ts';
import type { Forwarding } from './forwarding/forwarding.ts';
import type { QueueWait } from './queue-wait.ts';
import type { Route } from './router.ts';
import type { WaitStart } from './upstreams/responsiveness.ts';

const NO_LIMITS: readonly string[] = [];

/**
 * What has happened to a request. The steps of an `Exchange` fill in the report, and `toEvent` sums
 * it up at the end. All points in time are monotonic milliseconds.
 */
export class RequestReport {
  readonly #downstream: Downstream;
  readonly #clock: Clock;
  readonly #startedAt: number;
  /**
   * The HTTP status, or 0 until it is known. If Sluice generates an error for a gRPC client, this
   * is the status of that error, although the client gets 200 and a gRPC status.
   */
  status = 0;
  /** The code of the error that has ended the request. */
  errorCode: string | undefined = undefined;
  /** The size of the body of a response that Sluice has generated. */
  generatedBytes = 0;
  /** The milliseconds that the request has spent in queues that it has left. */
  waitedMs = 0;
  /** The time from the start until the body was read, without the waits in queues. */
  #bodyWaitMs = 0;
  /** How long the decision took, without the waits for the body and in queues. */
  #decisionMs = 0;
  /**
   * When the request first joined a queue on its current route, and the state of the upstream at
   * that time.
   */
  #queueStart: WaitStart | undefined = undefined;
  /** The name of the upstream, if it was hanging when the client gave up. */
  #unresponsiveUpstream: string | undefined = undefined;

  constructor(downstream: Downstream, clock: Clock, startedAt: number) {
    this.#downstream = downstream;
    this.#clock = clock;
    this.#startedAt = startedAt;
  }

  /** Records that the wait for the request body is over. */
  recordBodyRead(): void {
    this.#bodyWaitMs = this.#clock.monotonic() - this.#startedAt - this.waitedMs;
    // A request that ends before its decision reports the wait for its body instead.
    this.#decisionMs = this.#bodyWaitMs;
  }

  /**
   * Records the end of a wait for a limit, and adds the time that the request has been queued.
   *
   * @param totalMs the duration of all waits, if the limiter has measured it. Only the limiter
   * knows when the last check began, which counts as the decision.
   */
  recordQueueLeft({ queuedAt, waitStart }: QueueWait, totalMs?: number): void {
    this.#queueStart ??= waitStart;
    if (totalMs !== undefined) this.waitedMs = totalMs;
    else if (queuedAt !== undefined) this.waitedMs += this.#clock.monotonic() - queuedAt;
  }

  /** Records a change to an alternative route. Earlier waits say nothing about its upstream. */
  recordReroute(): void {
    this.#queueStart = undefined;
  }

  /** Records that the limits of the route have made their final decision at `now`. */
  recordDecision(route: Route, decision: RequestDecision, now: number): void {
    this.#decisionMs = now - this.#startedAt - this.#bodyWaitMs - this.waitedMs;
    this.#downstream.trace?.decisionEnded(now, route.limits.names, this.#outcome(decision));
  }

  /** Records why the request ends early. An error or a status that is already known stays. */
  recordInterruption(errorCode: string | undefined, status: number): void {
    this.errorCode ??= errorCode;
    this.status ||= status;
  }

  /**
   * Records that the client has stopped waiting, and blames the upstream if the upstream hangs.
   * Call this method after the request has left its queue, and before the forwarding is aborted.
   *
   * The time in a queue counts as a wait for the upstream. Behind an upstream that hangs, a request
   * gets a permit when the previous client gives up, only a moment before its own client does.
   */
  recordClientGaveUp(wasQueued: boolean, forwarding: Forwarding | undefined): void {
    const wasWaiting = wasQueued || forwarding?.wait !== undefined;
    const start = this.#queueStart ?? forwarding?.waitStart;
    const hasHung =
      wasWaiting && start?.responsiveness.hasHungSince(start, this.#clock.monotonic());
    this.#unresponsiveUpstream = hasHung ? start?.responsiveness.upstream : undefined;
  }

  /** Describes the request, which has ended at `now`. Settle the charges of `decision` first. */
  toEvent(
    route: Route | undefined,
    decision: RequestDecision | undefined,
    forwarding: Forwarding | undefined,
    now: number,
  ): RequestEvent {
    const { request, received, caller, trace, requestId } = this.#downstream;
    const shadowed = decision?.shadowDenied ?? NO_LIMITS;
    const violated = decision?.denied ?? NO_LIMITS;
    const hasUpstreamResponse = forwarding !== undefined && forwarding.status !== 0;
    const isServerError = hasUpstreamResponse && forwarding.status >= FIRST_SERVER_ERROR;
    return {
      route: route?.name ?? '',
      outcome: this.#outcome(decision),
      status: this.status,
      replaces429: decision?.response?.replaces429,
      method: request.method,
      host: request.host,
      path: request.spellings.match || loggedPath(received.target),
      clientIp: request.clientIp,
      violated: violated.length === 0 ? shadowed : violated,
      keys: decision?.keys,
      customer: caller.customer,
      clientKey: forwarding?.work.clientKey,
      usage: decision?.charges?.billed,
      missingKeyPart: decision?.response?.missingKeyPart,
      unavailable: decision?.response?.unavailable,
      upstream: forwarding === undefined ? undefined : route?.upstream,
      durationMs: now - this.#startedAt,
      decisionMs: this.#decisionMs,
      waitedMs: this.waitedMs > 0 ? this.waitedMs : undefined,
      upstreamMs: forwarding?.durationMs,
      bytesIn: forwarding?.bytesIn ?? 0,
      bytesOut: hasUpstreamResponse ? forwarding.bytesOut : this.generatedBytes,
      error: this.errorCode ?? decision?.response?.code,
      unresponsiveUpstream: this.#unresponsiveUpstream,
      upstreamError: forwarding?.attempts.error,
      failingServer: isServerError ? forwarding.attempts.server?.label : undefined,
      traceId: trace?.traceId,
      requestId: requestId?.value,
      upstreamRequestId: requestId?.upstreamValue,
    };
  }

  #outcome(decision: RequestDecision | undefined): RequestEvent['outcome'] {
    if (this.errorCode !== undefined) return 'error';
    if (decision === undefined) return 'allowed';
    if (decision.response === undefined) {
      return decision.shadowDenied.length > 0 ? 'shadow_denied' : 'allowed';
    }
    // A response with a code is not a denial: the key or the cost could not be read.
    return decision.response.code === undefined ? 'denied' : 'error';
  }
}
