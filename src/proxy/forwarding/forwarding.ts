import type { Buffer } from 'node:buffer';
import type { Duplex } from 'node:stream';
import type { ServerConfig } from '../../config/config.ts';
import type { Clock } from '../../core/clock.ts';
import { fieldValue } from '../../core/http.ts';
import { grpcTimeout } from '../../http/grpc.ts';
import type { HttpError } from '../../http/http-errors.ts';
import { HTTP_ERRORS } from '../../http/http-errors.ts';
import type { ClientRequest, ClientResponse, HttpVersion } from '../../http/http-message.ts';
import { COLLECT_BYTES } from '../../http/http-message.ts';
import { forwardableTrailers } from '../../http/http-syntax.ts';
import type {
  UpstreamCall,
  UpstreamFailure,
  UpstreamHandler,
  UpstreamRequest,
} from '../../http/upstream-client.ts';
import type { Meter, RequestDecision } from '../../limiter/request-decision.ts';
import type { Exchange } from '../exchange.ts';
import type { Route } from '../router.ts';
import { targetPath } from '../target-path.ts';
import type { AttemptsContext } from '../upstreams/attempts.ts';
import { Attempts, ERRORS } from '../upstreams/attempts.ts';
import type { UpstreamServer } from '../upstreams/server-entry.ts';
import type { Upstream } from '../upstreams/upstream.ts';
import { changedFields, without, withValues } from './header-changes.ts';
import {
  ForwardedResponseHead,
  forwardedRequestFields,
  informationFields,
  switchingFields,
} from './proxy-headers.ts';
import { RequestBody } from './request-body.ts';
import { Tunnel } from './tunnel.ts';

/** Buffering the request body. */
const COLLECTING = 0;
/** The request is being sent; no response yet. */
const WAITING = 1;
/** Receiving the response. */
const STREAMING = 2;
const TUNNELLING = 3;
const OVER = 4;

/** A body of unknown length is streamed if it is incomplete after this time. */
const COLLECT_MS = 50;
/**
 * Most time in which a server seems to read nothing of a request body. If it reads 40 KB/s, the
 * operating system accepts more data only every 30 s. Until then, a disconnect of the client goes
 * unnoticed.
 */
const UNREAD_MS = 120_000;

/** Fields about a body that no longer hold if Sluice has changed it. */
const ABOUT_BODY = new Set([
  'content-length',
  'content-md5',
  'content-digest',
  'digest',
  'etag',
  'accept-encoding',
]);

/** Values of the Via field, by the version of the received message. */
const VIA: Readonly<Record<HttpVersion, string>> = {
  '1.0': '1.0 sluice',
  '1.1': '1.1 sluice',
  '2': '2 sluice',
};
/** Informational responses are dropped while more than this waits for the client. */
const MAX_UNREAD = 262_144;

/** Forwards one request to an upstream, and its response to the client. Includes retries. */
export class Forwarding implements UpstreamHandler {
  /**
   * Unless forwarding is aborted, exactly one of `forwarded`, `respondWithError` and `aborted` is
   * called, once.
   */
  readonly #owner: Exchange;
  readonly #context: ForwardingContext;
  readonly #route: Route;
  readonly #upstream: Upstream;
  readonly attempts: Attempts;
  /** Identifies the client, because clients share the upstream connections. */
  readonly #client: string;
  readonly #req: ClientRequest;
  readonly #res: ClientResponse;
  /** Response fields of the limiter, flat. */
  readonly #added: readonly string[];
  /** Follows the response if limits charge it; undefined: they do not. */
  readonly #meter: Meter | undefined;
  #phase = COLLECTING;
  /** Header fields for the upstream, flat. */
  #fields: readonly string[] = [];
  /** Replaces the host that the upstream would get. */
  #host: string | undefined = undefined;
  #body: RequestBody | undefined = undefined;
  #content: Buffer | undefined = undefined;
  #tunnel: Tunnel | undefined = undefined;
  #call: UpstreamCall | undefined = undefined;
  #ready = false;
  #slowClient = false;
  #lastMoved: number;
  #sentAt = 0;
  /**
   * When the client of a gRPC call stops waiting, in monotonic milliseconds. Replaces `timeout`.
   */
  #deadline: number | undefined = undefined;
  #bytesOut = 0;
  /** Status of the upstream's response; 0 before it. */
  status = 0;
  /** End of the response, in monotonic milliseconds; 0 before. */
  endedAt = 0;
  /** The server may still process a request to which it has not responded. */
  wasSent = false;
  /** Milliseconds from the first attempt to the end of the response. */
  durationMs: number | undefined = undefined;

  constructor(
    owner: Exchange,
    context: ForwardingContext,
    route: Route,
    upstream: Upstream,
    client: string,
    decision: RequestDecision,
  ) {
    this.#owner = owner;
    this.#context = context;
    this.#route = route;
    this.#upstream = upstream;
    this.attempts = new Attempts(upstream, context, owner.trace, owner.request);
    this.#client = client;
    this.#req = owner.received;
    this.#res = owner.response;
    this.#added = decision.headers;
    this.#meter = decision.charges?.meter;
    this.#lastMoved = context.coarseNow;
  }

  /** Bytes of request body received. */
  get bytesIn(): number {
    return this.status === 101 ? (this.#tunnel?.bytesIn ?? 0) : this.#req.received;
  }
  /** Bytes of response body forwarded. */
  get bytesOut(): number {
    return this.status === 101 ? (this.#tunnel?.bytesOut ?? 0) : this.#bytesOut;
  }
  /** Bytes held of the request body, and of the response by the connection to the upstream. */
  get buffered(): number {
    return (
      (this.#body?.buffered ?? 0) + (this.#meter?.body?.length ?? 0) + (this.#call?.buffered ?? 0)
    );
  }

  start(now: number): void {
    const { limits, requestHeaders } = this.#route;
    const { head, framing, version } = this.#req;
    const { client, request, trace } = this.#owner;
    const waitsFor = this.#upstream.options.http2 ? grpcTimeout(head.raw) : undefined;
    if (waitsFor !== undefined) this.#deadline = now + waitsFor;
    const fields = forwardedRequestFields(head, {
      client,
      isPeerTrusted: request.isPeerTrusted,
      authority: request.authority,
      via: VIA[version],
      isChunked: framing === 'chunked',
      isTraced: trace !== undefined,
      credentials: limits.credentials,
    });
    if (requestHeaders === undefined) this.#fields = fields;
    else {
      const { clientIp, host } = request;
      const scheme = fieldValue(fields, 'x-forwarded-proto') ?? client.scheme;
      const changes = withValues(requestHeaders, { clientIp, host, scheme });
      this.#fields = changedFields(fields, changes);
      this.#host = changes.host;
    }
    // The events of a compressed response could not be changed.
    if (this.#meter?.body)
      this.#fields = [...without(this.#fields, ABOUT_BODY), 'Accept-Encoding', 'identity'];
    if (framing === 'none' || head.contentLength === 0) this.#sendComplete(now);
    else {
      this.#body =
        this.#owner.body ??
        new RequestBody(this.#owner, this.#context.server.maxBodyBytes, this.#route);
      // Slow clients do not occupy upstream connections while they send a small body. Many
      // applications ignore a body without Content-Length, so Sluice adds it to small ones.
      const hasLength = framing === 'length';
      const isSmall = hasLength
        ? (head.contentLength ?? 0) <= COLLECT_BYTES
        : !this.#upstream.options.http2;
      if (isSmall || this.#req.complete) {
        this.#sendContinue();
        this.#body.collect(this, COLLECT_BYTES);
        if (!hasLength && this.#phase === COLLECTING)
          this.#context.clock.after(COLLECT_MS, () => this.bodyStreams());
      } else this.#send(now);
    }
  }

  /**
   * Stops forwarding without further callbacks, because the client has disconnected or the owner
   * responds.
   *
   * @param error undefined: the end is not an error
   */
  abort(error: HttpError | undefined): void {
    if (this.#phase === OVER) return;
    if (this.#phase === WAITING && error === HTTP_ERRORS.clientDisconnected)
      this.attempts.abandoned();
    this.#end(error);
    this.#call?.abort();
    this.#tunnel?.destroy();
  }

  /**
   * Checks the timeouts.
   * @param now monotonic milliseconds
   */
  tick(now: number): void {
    if (this.#phase === OVER) return;
    if (this.#tunnel?.moved === true) {
      this.#tunnel.moved = false;
      this.#lastMoved = now;
    }
    const idleFor = now - this.#lastMoved - this.#context.tickMs;
    const { complete, isFlowing } = this.#req;
    const { bodyTimeoutMs } = this.#upstream.options;
    const timeoutMs = this.#deadline === undefined ? this.#upstream.options.timeoutMs : 0;
    const idleMs = this.#context.server.streamIdleTimeoutMs;
    // The server may wait for more of the request.
    const awaitsClient = this.#slowClient || (!complete && isFlowing);
    const isUnread = this.#ready && !complete;
    const serverMs = isUnread ? Math.min(timeoutMs, UNREAD_MS) : timeoutMs;
    if (this.#deadline !== undefined && now > this.#deadline) {
      this.attempts.failed('no response within the deadline of the client', '');
      this.#fail(HTTP_ERRORS.deadline);
    } else if (this.#phase === WAITING && !awaitsClient && serverMs > 0 && idleFor > serverMs) {
      this.attempts.timedOut(this.#context.clock.monotonic(), serverMs, isUnread);
      this.#fail(HTTP_ERRORS.upstreamTimeout);
    } else if (this.#phase === STREAMING && !awaitsClient && idleFor > bodyTimeoutMs) {
      this.attempts.stalled();
      this.#fail(HTTP_ERRORS.truncated);
    } else if (idleMs > 0 && idleFor > idleMs && !(this.#phase === WAITING && complete)) {
      this.#fail(HTTP_ERRORS.streamIdle);
    }
  }

  #end(error?: HttpError): void {
    this.wasSent = this.#phase === WAITING && this.#call?.isWaiting === false;
    this.#phase = OVER;
    this.endedAt = this.#context.clock.monotonic();
    this.attempts.ended(this.endedAt, this.status, error?.code);
    if (this.#sentAt > 0) this.durationMs = this.endedAt - this.#sentAt;
  }

  /** Sends 100 Continue if the client expects it. */
  #sendContinue(): void {
    if (this.#res.awaitsContinue) this.#res.writeContinue();
  }

  /**
   * Sends a request whose end has arrived. What the client sends next belongs to the tunnel of an
   * upgrade.
   */
  #sendComplete(now: number): void {
    const { upgrade } = this.#req;
    if (upgrade !== undefined) {
      this.#tunnel = new Tunnel(upgrade.socket, upgrade.head, () => this.#tunnelClosed());
    }
    this.#send(now);
  }

  #send(now: number, fresh = false): void {
    if (this.#sentAt === 0) this.#sentAt = now;
    this.#lastMoved = now;
    this.#phase = WAITING;
    this.#ready = false;
    this.#call = undefined;
    const server = this.attempts.next(now, fresh);
    if (server === undefined) {
      this.#fail(HTTP_ERRORS.unreachable);
      return;
    }
    if (this.#req.complete) server.health.asked(now);
    const attempt = this.attempts.count;
    const call = server.client.dispatch(this.#requestTo(server, fresh), this, this.#client);
    // The attempt may have failed synchronously. Then the next attempt has already started, or the
    // request has ended.
    if (attempt !== this.attempts.count) return;
    if (this.#phase === OVER) call.abort();
    else {
      this.#call = call;
      if (this.#ready) this.#pump();
    }
  }

  #requestTo(server: UpstreamServer, fresh: boolean): UpstreamRequest {
    const { request } = this.#owner;
    const { head, framing, upgrade } = this.#req;
    const { traceFields } = this.attempts;
    const path = targetPath(request, this.#route);
    const { body = this.#content } = this.#meter ?? {};
    const keepsHost = this.#upstream.options.preserveHost && request.authority !== '';
    return {
      method: request.method,
      target: request.search === '' ? path : path + request.search,
      host: this.#host || (keepsHost ? request.authority : server.authority),
      fields: traceFields === undefined ? this.#fields : [...this.#fields, ...traceFields],
      upgrade: upgrade === undefined ? undefined : head.upgrade,
      body,
      streaming: this.#body !== undefined && this.#content === undefined,
      length: body?.length ?? (framing === 'length' ? head.contentLength : undefined),
      awaitsTrailers: this.#req.version === '2',
      fresh,
      session: this.#owner.client,
    };
  }

  #pump(): void {
    if (this.#body === undefined || this.#content !== undefined || this.#call === undefined) return;
    this.#sendContinue();
    this.#body.pumpTo(this.#call, this);
  }

  bodyBuffered(content: Buffer): void {
    if (this.#phase !== COLLECTING) return;
    // Trailers can only follow a body that is streamed, and a changed one is not.
    if (this.#req.trailers.length > 0 && this.#meter?.body === undefined) this.bodyStreams();
    else {
      this.#content = content;
      this.#sendComplete(this.#context.clock.monotonic());
    }
  }
  bodyStreams(): void {
    if (this.#phase !== COLLECTING) return;
    this.#body?.pause();
    this.#send(this.#context.clock.monotonic());
  }
  bodyMoved(): void {
    this.#lastMoved = this.#context.coarseNow;
    if (this.#req.complete) this.attempts.server?.health.asked(this.#lastMoved);
  }

  onReady(): void {
    this.#ready = true;
    if (this.#call !== undefined) this.#pump();
  }
  onDrain(): void {
    this.#body?.resume();
  }
  onInformation(status: number, fields: readonly string[]): void {
    // Sluice sends 100 Continue itself.
    if (status === 100 || status === 101 || this.#req.version === '1.0' || this.#res.started)
      return;
    if (this.#owner.client.socket.writableLength > MAX_UNREAD) return;
    this.#res.writeInformation(status, informationFields(fields));
  }

  onHead(status: number, fields: readonly string[]): void {
    this.attempts.succeeded();
    if ((status === 400 || status === 422) && this.#meter?.rejected() === true) {
      const now = this.#context.clock.monotonic();
      this.attempts.ended(now, status, undefined);
      this.#call?.abort();
      this.#send(now, true);
      return;
    }
    if (status === 421 && this.#upstream.options.preserveHost)
      this.attempts.failed('wrong host', 'preserve_host');
    this.status = status;
    this.#content = undefined;
    this.#owner.request.body = undefined;
    this.#body?.forget();
    this.#phase = STREAMING;
    this.#lastMoved = this.#context.coarseNow;
    const via = VIA[this.#upstream.options.http2 ? '2' : '1.1'];
    const received = this.#meter?.body === undefined ? fields : without(fields, ABOUT_BODY);
    this.#meter?.begin(status, fields);
    this.#res.begin(
      new ForwardedResponseHead(status, received, this.#added, via, this.#route.responseHeaders),
    );
  }

  onData(chunk: Buffer): void {
    if (this.#phase !== STREAMING) return;
    this.#lastMoved = this.#context.coarseNow;
    const bytes = this.#meter === undefined ? chunk : this.#meter.data(chunk);
    this.#bytesOut += bytes.length;
    if (bytes.length > 0 && !this.#res.data(bytes)) this.#awaitClient();
  }
  onPause(): void {
    if (this.#phase === STREAMING && !this.#res.flush()) this.#awaitClient();
  }
  takesBuffer(): boolean {
    return this.#res.takesBuffer();
  }

  onEnd(trailers: readonly string[]): void {
    if (this.#phase !== STREAMING) return;
    const rest = this.#meter?.end();
    this.#bytesOut += rest?.length ?? 0;
    if (rest !== undefined) this.#res.data(rest);
    this.#end();
    this.#res.end(
      trailers.length === 0
        ? trailers
        : forwardableTrailers(trailers, this.#route.responseHeaders?.names),
    );
    this.#owner.forwarded();
  }

  onUpgrade(fields: readonly string[], socket: Duplex, head: Buffer): void {
    const tunnel = this.#tunnel;
    if (this.#phase !== WAITING || tunnel === undefined) {
      socket.destroy();
      if (this.#phase !== OVER) this.#fail(HTTP_ERRORS.protocol);
      return;
    }
    this.attempts.succeeded();
    this.status = 101;
    this.#phase = TUNNELLING;
    this.#lastMoved = this.#context.coarseNow;
    this.#meter?.begin(101, fields);
    const switching = switchingFields(fields, this.#added, VIA['1.1']);
    this.#res.writeInformation(101, changedFields(switching, this.#route.responseHeaders));
    tunnel.connect(socket, head);
  }

  onFailure(failure: UpstreamFailure): void {
    if (this.#phase === OVER) return;
    const replayable = this.#phase === WAITING && this.#body?.isReplayable !== false;
    const now = this.#context.clock.monotonic();
    const again = this.attempts.retry(failure, this.#req.method, replayable, now);
    if (again !== undefined) {
      this.#body?.pause();
      this.#send(now, again.race);
      return;
    }
    this.#call = undefined;
    this.#fail(this.#phase === STREAMING ? HTTP_ERRORS.truncated : ERRORS[failure.kind]);
  }

  #fail(error: HttpError): void {
    const tunnelling = this.#phase === TUNNELLING;
    this.#end(error);
    this.#call?.abort();
    if (tunnelling) {
      this.#tunnel?.destroy();
      this.#owner.aborted(error);
    } else if (this.#res.started) this.#owner.aborted(error);
    else {
      // The header has not been sent yet, so an error response is still possible.
      this.#res.discard();
      this.#bytesOut = 0;
      this.status = 0;
      this.#owner.respondWithError(error);
    }
  }

  #awaitClient(): void {
    if (this.#slowClient) return;
    this.#slowClient = true;
    this.#call?.pause();
    this.#res.drained(() => {
      this.#slowClient = false;
      this.#lastMoved = this.#context.coarseNow;
      if (this.#phase === STREAMING) this.#call?.resume();
    });
  }

  #tunnelClosed(): void {
    if (this.#phase !== TUNNELLING) return;
    this.#end();
    this.#owner.forwarded();
  }
}

export interface ForwardingContext extends AttemptsContext {
  readonly clock: Clock;
  readonly server: ServerConfig;
  /** Monotonic milliseconds as of the last tick. Reading it is cheaper than reading the clock. */
  readonly coarseNow: number;
  /** Maximum age of `coarseNow`. */
  readonly tickMs: number;
}
