import { Buffer } from 'node:buffer';
import { STATUS_CODES } from '../core/http.ts';
import type { ErrorLog } from '../core/logger.ts';
import type { Steps } from '../core/steps.ts';
import { runAtOnce, STEP_BYTES } from '../core/steps.ts';
import type { RequestEvent, RequestTrace, Tracer } from '../core/telemetry.ts';
import type { Caller } from '../customers/callers.ts';
import { ANONYMOUS } from '../customers/callers.ts';
import type { CarrierUser, ClientConnection, RequestCarrier } from '../http/client-connection.ts';
import { grpcResponse, grpcTrailers, isGrpc } from '../http/grpc.ts';
import type { HttpError } from '../http/http-errors.ts';
import { HTTP_ERRORS, ownResponse } from '../http/http-errors.ts';
import type { ClientRequest, ClientResponse } from '../http/http-message.ts';
import type { ProblemResponse } from '../http/problem-response.ts';
import { READ_BYTES } from '../http/read-buffer.ts';
import { usesTokens } from '../limiter/costs/llm-tokens.ts';
import { withCharset } from '../limiter/problem.ts';
import type { RequestDecision } from '../limiter/request-decision.ts';
import { countedAddress } from '../request/key.ts';
import { loggedPath, NormalizedRequest } from '../request/normalized-request.ts';
import type { BodyFormat, NeededBody } from '../request/request-fields.ts';
import { failedFields, formatOf, readFields } from '../request/request-fields.ts';
import type { ActiveList } from './active-list.ts';
import type { ForwardingContext } from './forwarding/forwarding.ts';
import { Forwarding } from './forwarding/forwarding.ts';
import { changedFields } from './forwarding/header-changes.ts';
import { RequestBody } from './forwarding/request-body.ts';
import type { Route } from './router.ts';
import type { Snapshot } from './snapshot.ts';
import type { StepQueue } from './step-queue.ts';
import { redirectLocation } from './target-path.ts';

/** Heap bytes of a request in progress, without header and body. */
const EXCHANGE_BYTES = 4_000;
/** Largest body that limits can read. */
const MAX_READ_BYTES = 8_388_608;
const NOTHING: readonly string[] = [];

/** The dependencies that all exchanges of a gateway share. */
export interface ExchangeContext extends ForwardingContext {
  readonly errors: ErrorLog;
  /** undefined: requests are not traced. */
  readonly tracer: Tracer | undefined;
  readonly snapshot: Snapshot;
  /** Reads the fields of large request bodies. */
  readonly bodySteps: StepQueue;
}

/** A request whose decision waits for its body. */
interface PendingBody {
  readonly route: Route;
  readonly needed: NeededBody;
  readonly format: BodyFormat;
  /** Reads the fields once the body is complete. It is undefined until then. */
  steps: Steps<void> | undefined;
  /** The check without the body. It is undefined in the turn in which the request begins. */
  earlyCheck: Promise<void> | undefined;
}

/**
 * One request and its response: from the parsed header until the last byte is flushed and the
 * request is counted.
 */
export class Exchange implements CarrierUser {
  /** Neighbors in the `ActiveList`. */
  previous: Exchange | undefined = undefined;
  next: Exchange | undefined = undefined;
  readonly #context: ExchangeContext;
  readonly #snapshot: Snapshot;
  readonly #active: ActiveList;
  readonly #carrier: RequestCarrier;
  readonly received: ClientRequest;
  readonly request: NormalizedRequest;
  readonly response: ClientResponse;
  readonly trace: RequestTrace | undefined;
  #route: Route | undefined = undefined;
  /** The sender of the request. It is anonymous until the limits of the route have identified it. */
  #caller = ANONYMOUS;
  readonly #startedAt: number;
  /** The request body, if it is received before the decision. */
  body: RequestBody | undefined = undefined;
  #pendingBody: PendingBody | undefined = undefined;
  #bodyMovedAt = 0;
  #decision: RequestDecision | undefined = undefined;
  #forwarding: Forwarding | undefined = undefined;
  #error: HttpError | undefined = undefined;
  #status = 0;
  #decisionMs = 0;
  #responseBytes = 0;
  /**
   * Set once the response is complete: the bytes not flushed yet, and when their number last
   * changed.
   */
  #unflushed: { readonly bytes: number; readonly since: number } | undefined = undefined;
  #over = false;

  constructor(
    context: ExchangeContext,
    active: ActiveList,
    carrier: RequestCarrier,
    received: ClientRequest,
    response: ClientResponse,
  ) {
    this.#context = context;
    this.#snapshot = context.snapshot;
    this.#active = active;
    this.#carrier = carrier;
    this.received = received;
    this.response = response;
    this.#startedAt = context.clock.monotonic();
    this.trace = context.tracer?.begin(received.head.raw, this.#startedAt);
    const { client } = carrier;
    const { peer } = client;
    const { trustedProxies } = this.#snapshot.router;
    const isPeerTrusted = client.trustedBy(trustedProxies);
    const clientIp = isPeerTrusted ? trustedProxies.clientOf(peer, received.head) : peer;
    this.request = new NormalizedRequest(received, clientIp, client.certificate?.subject);
    this.request.isPeerTrusted = isPeerTrusted;
    this.request.peerIp = peer;
    carrier.beginExchange(this);
    active.add(this);
  }

  get buffered(): number {
    const forwarding = this.#forwarding;
    let bytes = EXCHANGE_BYTES + this.received.target.length + this.response.bufferBytes;
    bytes += (forwarding ?? this.body)?.buffered ?? 0;
    // The read buffer of the upstream connection, as far as the response has filled it.
    if (forwarding?.endedAt === 0 && forwarding.status !== 101)
      bytes += Math.min(forwarding.bytesOut, READ_BYTES);
    for (const text of this.received.head.raw) bytes += text.length;
    return bytes;
  }

  get mayPause(): boolean {
    const upstream = this.#route && this.#snapshot.upstreamOf(this.#route);
    return upstream?.options.http2 === true && isGrpc(this.received.head.raw);
  }

  get client(): ClientConnection {
    return this.#carrier.client;
  }

  start(): void {
    const { request } = this;
    const error = this.#messageError();
    if (this.client.isRedirected && error === undefined && request.error === undefined) {
      this.#redirect();
      return;
    }
    const route = error === undefined ? this.#snapshot.router.find(request) : undefined;
    this.#route = route;
    const { maxBodyBytes } = this.#context.server;
    if (route === undefined) this.respondWithError(error ?? request.error ?? HTTP_ERRORS.noRoute);
    else if (maxBodyBytes !== undefined && (request.head.contentLength ?? 0) > maxBodyBytes) {
      this.respondWithError(HTTP_ERRORS.bodyTooLarge);
    } else this.#identifyCaller(route);
  }

  #identifyCaller(route: Route): void {
    const needed = this.received.complete ? undefined : route.limits.body;
    const caller = route.limits.identify(this.request);
    if (caller instanceof Promise)
      void caller.then((found) => this.#identified(route, needed, found));
    else this.#identified(route, needed, caller);
  }

  /** @param needed the part of the body that limits read, if the body has yet to arrive */
  #identified(route: Route, needed: NeededBody | undefined, caller: Caller): void {
    this.#caller = caller;
    if (needed !== undefined && (this.#over || this.response.started)) return;

    // Blocked clients and invalid tokens are denied before their body is read.
    if (needed === undefined || caller.refusal !== undefined) this.#decide(route);
    else this.#receiveBody(route, needed);
  }

  /** Receives the body before the decision, because limits read it. */
  #receiveBody(route: Route, needed: NeededBody): void {
    const { head } = this.received;
    const format = formatOf(head.raw);
    if (format === undefined || (head.contentLength ?? 0) > MAX_READ_BYTES) {
      const error = format === undefined ? HTTP_ERRORS.mediaType : HTTP_ERRORS.bodyTooLarge;
      this.#decideAfterBody(route, error);
      return;
    }

    const pending: PendingBody = { route, needed, format, steps: undefined, earlyCheck: undefined };
    this.#pendingBody = pending;
    this.bodyMoved();
    // Most bodies are small and arrive in this turn. Their requests need only one check.
    this.#context.clock.endOfTurn(() => {
      if (this.#awaitsBody(pending)) pending.earlyCheck = this.#denyWithoutBody(pending);
    });
    this.body = new RequestBody(this, this.#context.server.maxBodyBytes, route);
    this.body.collect(this, MAX_READ_BYTES);
  }

  /** Responds to a client that is known to be denied, so that its body costs no memory or time. */
  async #denyWithoutBody(pending: PendingBody): Promise<void> {
    const denial = await pending.route.limits.deniesWithoutBody(this.request, this.#caller);
    if (!this.#awaitsBody(pending)) return;

    if (denial !== undefined) {
      this.#stopReadingBody();
      this.#decided(pending.route, denial);
    } else if (this.response.awaitsContinue) {
      this.response.writeContinue();
    }
  }

  #awaitsBody(pending: PendingBody): boolean {
    return this.#pendingBody === pending && !this.response.started;
  }

  #stopReadingBody(): void {
    const steps = this.#pendingBody?.steps;
    if (steps !== undefined) this.#context.bodySteps.remove(steps);
    this.#pendingBody = undefined;
  }

  bodyMoved(): void {
    this.#bodyMovedAt = this.#context.coarseNow;
  }

  bodyBuffered(content: Buffer): void {
    const pending = this.#pendingBody;
    if (pending === undefined) return;

    pending.steps = this.#readBody(pending, content);
    if (content.length <= STEP_BYTES) runAtOnce(pending.steps);
    else this.#context.bodySteps.add(pending.steps);
  }

  /** Reads the fields of the complete body, and asks for the decision. */
  *#readBody(pending: PendingBody, content: Buffer): Steps<void> {
    const { route, needed, format } = pending;
    const { request } = this;
    const isEmpty = content.length === 0;
    // Prompts contain URLs with any parameters, and LLM APIs do not read their JSON as a form.
    const fields = usesTokens(request) ? { ...needed, keyPaths: [] } : needed;
    try {
      request.body = isEmpty ? undefined : yield* readFields(format, content, fields);
    } catch (error) {
      request.body = failedFields(error);
    }

    const error = isEmpty || request.body !== undefined ? undefined : HTTP_ERRORS.body;
    const decide = (): void => {
      if (this.#awaitsBody(pending)) this.#decideAfterBody(route, error);
    };
    // Two checks at the same time would count a denial twice.
    if (pending.earlyCheck === undefined) decide();
    else void pending.earlyCheck.then(decide);
  }

  bodyStreams(): void {
    const pending = this.#pendingBody;
    if (pending === undefined) return;

    this.body?.pause();
    this.#decideAfterBody(pending.route, HTTP_ERRORS.bodyTooLarge);
  }

  /** @param error why limits cannot read the body */
  #decideAfterBody(route: Route, error: HttpError | undefined): void {
    this.#stopReadingBody();
    if (this.#over || this.response.started) return;

    // The decision itself does not include this time.
    this.#decisionMs = this.#context.clock.monotonic() - this.#startedAt;
    if (error !== undefined && route.limits.body?.isRequired === true) this.respondWithError(error);
    else this.#decide(route);
  }

  /** An error that is independent of the route. */
  #messageError(): HttpError | undefined {
    const { framing, head } = this.received;
    if (this.response.awaitsContinue && !/(?:^|\W)100-continue(?:$|\W)/i.test(head.expect ?? '')) {
      return HTTP_ERRORS.expectation;
    }
    const { registration, refusal } = this.client;
    if (registration.isOverLimit) return HTTP_ERRORS.connections;
    if (refusal !== undefined) return refusal;
    if (head.raw.length > this.#context.server.maxHeaderCount * 2)
      return HTTP_ERRORS.headersTooLarge;
    if (framing === 'malformed') return HTTP_ERRORS.framing;
    return framing === 'unsupported' ? HTTP_ERRORS.coding : undefined;
  }

  /** Sends an error response. */
  respondWithError(error: HttpError): void {
    this.#error = error;
    this.#respond(error.status, error);
  }

  /**
   * Checks the timeouts.
   * @param now monotonic milliseconds
   */
  tick(now: number): void {
    this.#forwarding?.tick(now);
    const idleMs = this.#context.server.streamIdleTimeoutMs;
    const isReceiving = this.#pendingBody !== undefined && !this.received.complete;
    const isIdle =
      isReceiving && idleMs > 0 && now - this.#bodyMovedAt - this.#context.tickMs > idleMs;
    if (isIdle && !this.response.started) this.respondWithError(HTTP_ERRORS.streamIdle);
    if (this.#unflushed === undefined) return;
    const left = this.response.unflushed;
    if (left !== this.#unflushed.bytes) this.#unflushed = { bytes: left, since: now };
    else if (idleMs > 0 && now - this.#unflushed.since > idleMs) {
      this.#error = HTTP_ERRORS.streamIdle;
      this.response.destroy();
      this.#finish();
    }
  }

  /** The response is complete, but possibly not flushed; or the tunnel has ended. */
  forwarded(): void {
    this.#status = this.#forwarding?.status ?? 0;
    this.#finishWhenFlushed();
  }

  /** Forwarding failed after the response header was sent. */
  aborted(error: HttpError): void {
    this.#cutShort(error);
    this.#error = error;
    this.#status = this.#forwarding?.status ?? 0;
    this.#finish();
  }

  clientDisconnected(): void {
    if (this.#over) return;
    // After an upgrade, closing the connection is the normal end.
    const error = this.#forwarding?.status === 101 ? undefined : HTTP_ERRORS.clientDisconnected;
    this.#forwarding?.abort(error);
    // Keeps the earlier error if the client disconnects before it receives the response.
    this.#error ??= error;
    if (this.#status === 0)
      this.#status = this.#forwarding?.status || HTTP_ERRORS.clientDisconnected.status;
    this.#finish();
  }

  requestFailed(error: HttpError): void {
    if (this.#over) return;
    this.#forwarding?.abort(error);
    if (this.response.started) {
      this.#status = this.#forwarding?.status || this.#status;
      this.#error ??= error;
      this.#cutShort(error);
      this.#finish();
    } else this.respondWithError(error);
  }

  /**
   * Ends a response that cannot be completed. gRPC clients get a status, others notice that a part
   * is missing.
   */
  #cutShort(error: HttpError): void {
    const { received, response } = this;
    const isHttp2 = received.version === '2' && response.unflushed === 0;
    const trailers = isHttp2 ? grpcTrailers(error, received.head.raw) : undefined;
    if (trailers === undefined) response.destroy();
    else response.end(trailers);
  }

  /** Closes the exchange at the end of the shutdown timeout. */
  abort(): void {
    if (this.#over) return;
    this.#forwarding?.abort(HTTP_ERRORS.drained);
    this.#error ??= HTTP_ERRORS.drained;
    if (this.#status === 0) this.#status = this.#forwarding?.status || HTTP_ERRORS.drained.status;
    this.#carrier.cutOff();
    this.#finish();
  }

  /** Redirects the client to HTTPS. The status keeps the method and the body. */
  #redirect(): void {
    const { host, forwardedPath, search } = this.request;
    const { publicPort } = this.#snapshot;
    const path = forwardedPath.startsWith('/') ? forwardedPath + search : '/';
    const location = `https://${host}${publicPort === 443 ? '' : `:${publicPort}`}${path}`;
    this.#respond(308, undefined, ['Location', location, 'Content-Length', '0']);
  }

  #decide(route: Route): void {
    const decision = route.limits.decide(this.request, this.trace, this.#caller);
    if (!(decision instanceof Promise)) {
      this.#decided(route, decision);
      return;
    }
    decision.then(
      (decided) => this.#decided(route, decided),
      (error: unknown) => {
        this.#context.errors.report('limiter', error, { route: route.name });
        if (!this.#over) this.respondWithError(HTTP_ERRORS.internal);
      },
    );
  }

  #decided(route: Route, decision: RequestDecision): void {
    if (this.#over) {
      decision.charges?.settle();
      return;
    }
    this.#decision = decision;
    const now = this.#context.clock.monotonic();
    this.#decisionMs = now - this.#startedAt - this.#decisionMs;
    this.trace?.decisionEnded(now, route.limits.names, this.#outcome());
    const denial = decision.response;
    if (denial !== undefined) {
      this.#respond(denial.status, denial);
      return;
    }
    const { head, method } = this.request;
    if (head.maxForwards === '0' && (method === 'OPTIONS' || method === 'TRACE')) {
      // Must not be forwarded (RFC 9110, 7.6.2). TRACE is not supported, because it would reflect
      // the request.
      if (method === 'TRACE') this.respondWithError(HTTP_ERRORS.method);
      else this.#respond(204, undefined);
      return;
    }
    const upstream = this.#snapshot.upstreamOf(route);
    if (upstream === undefined) {
      this.#respondFor(route);
      return;
    }
    const client = countedAddress(this.request.clientIp, this.#snapshot.ipv6Prefix);
    const forwarding = new Forwarding(this, this.#context, route, upstream, client, decision);
    this.#forwarding = forwarding;
    forwarding.start(now);
  }

  /** Sends the response of a route without an upstream. */
  #respondFor(route: Route): void {
    const { redirect, respond, usage } = route;
    if (redirect !== undefined) {
      const location = redirectLocation(this.request, route);
      this.#respond(redirect.status, undefined, ['Location', location, 'Content-Length', '0']);
    } else if (respond !== undefined) {
      const { status, body = '' } = respond;
      const hasBody = status !== 204 && status !== 304;
      const detail = STATUS_CODES[status] ?? '';
      this.#respond(
        status,
        hasBody
          ? { status, detail, body, contentType: withCharset(respond.contentType) }
          : undefined,
      );
    } else if (usage !== undefined) {
      void route.limits.quota(this.request, this.#caller).then((content) => {
        if (!this.#over) this.#respond(content.status, content, ['Cache-Control', 'no-store']);
      });
    }
  }

  /**
   * Sends a response that Sluice generates.
   * @param status as reported
   * @param fields flat
   */
  #respond(
    status: number,
    content: HttpError | ProblemResponse | undefined,
    fields: string[] = [],
  ): void {
    const res = this.response;
    if (res.started || res.destroyed) return;
    const added = this.#decision?.headers ?? NOTHING;
    const { raw } = this.received.head;
    const response =
      (content && grpcResponse(content, added, raw)) ??
      ownResponse(content ?? { status, body: '' }, added, raw);
    const { body } = response;
    if (content !== undefined) {
      fields.push(
        'Content-Type',
        response.contentType,
        'Content-Length',
        String(Buffer.byteLength(body)),
      );
    }
    fields.push(...response.fields);
    this.#status = status;
    this.#responseBytes = body.length;
    for (let i = 0; i < added.length; i++) fields.push(added[i] ?? '');
    const changed = changedFields(fields, this.#route?.responseHeaders);
    res.send(response.status, changed, Buffer.from(body).toString('latin1'));
    this.#finishWhenFlushed();
  }

  /** A response ends when the operating system has accepted all of its bytes. */
  #finishWhenFlushed(): void {
    const res = this.response;
    const bytes = res.unflushed;
    if (bytes === 0 || res.destroyed || this.#forwarding?.status === 101) {
      this.#finish(this.#forwarding?.endedAt ?? 0);
      return;
    }
    this.#unflushed = { bytes, since: this.#context.coarseNow };
    // TLS completes its writes at the end of the turn. To be notified of it would take another
    // write.
    this.#context.clock.endOfTurn(() => {
      if (res.unflushed === 0) this.#finish();
      else res.flushed(() => this.#finish());
    });
  }

  /** @param at now, in monotonic milliseconds; 0: unknown */
  #finish(at = 0): void {
    if (this.#over) return;
    this.#over = true;
    this.#stopReadingBody();
    this.#carrier.endExchange(this);
    this.#decision?.charges?.settle(this.#forwarding?.wasSent);
    const now = at || this.#context.clock.monotonic();
    const event = this.#event(now);
    this.#context.telemetry.requestFinished(event);
    const { authority, version } = this.request;
    this.trace?.finished(
      event,
      { scheme: this.client.scheme, authority, httpVersion: version, route: this.#route },
      now,
    );
    this.#active.remove(this);
  }

  #event(now: number): RequestEvent {
    const { method, spellings, clientIp } = this.request;
    const decision = this.#decision;
    const forwarding = this.#forwarding;
    const shadowed = decision?.shadowDenied ?? NOTHING;
    const violated = decision?.denied ?? NOTHING;
    return {
      route: this.#route?.name ?? '',
      outcome: this.#outcome(),
      status: this.#status,
      method,
      path: spellings.match || loggedPath(this.received.target),
      clientIp,
      violated: violated.length === 0 ? shadowed : violated,
      keys: decision?.keys,
      missingKeyPart: decision?.response?.missingKeyPart,
      upstream: forwarding === undefined ? undefined : this.#route?.upstream,
      durationMs: now - this.#startedAt,
      decisionMs: this.#decisionMs,
      upstreamMs: forwarding?.durationMs,
      bytesIn: forwarding?.bytesIn ?? 0,
      bytesOut:
        forwarding === undefined || forwarding.status === 0
          ? this.#responseBytes
          : forwarding.bytesOut,
      error: this.#error?.code ?? decision?.response?.code,
      upstreamError: forwarding?.attempts.error,
      traceId: this.trace?.traceId,
    };
  }

  #outcome(): RequestEvent['outcome'] {
    if (this.#error !== undefined) return 'error';
    const decision = this.#decision;
    // Those with a code are not decisions of a limit: the key or the cost of the request could not
    // be read.
    if (decision?.response !== undefined)
      return decision.response.code !== undefined ? 'error' : 'denied';
    return decision !== undefined && decision.shadowDenied.length > 0 ? 'shadow_denied' : 'allowed';
  }
}
