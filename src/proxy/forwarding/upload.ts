/** Decides whether the body of a request is collected or streamed, and passes it to the server. */
import type { Buffer } from 'node:buffer';
import type { Clock } from '../../base/clock.ts';
import type { ServerConfig, UpstreamConfig } from '../../config/config.ts';
import { isConnectStream, isGrpc } from '../../http/grpc.ts';
import type { Guard } from '../../http/guard.ts';
import { runGuarded } from '../../http/guard.ts';
import type { ClientRequest } from '../../http/http-message.ts';
import { COLLECT_BYTES } from '../../http/http-message.ts';
import type { UpstreamCall } from '../../http/upstream-client.ts';
import { outlivesClient } from '../../limiter/deciding/needs-response.ts';
import type { Passed } from '../../limiter/deciding/request-decision.ts';
import type { Downstream } from '../downstream.ts';
import type { Route } from '../router.ts';
import type { BodyReader, RequestBody } from './request-body.ts';

/** A body of unknown length is streamed if it is incomplete after this time. */
const COLLECT_MS = 50;

/** What an upload needs from the forwarding of its request. */
export interface UploadHandler {
  /** Whether the request still waits for its body. It is false once it is sent, or has ended. */
  readonly isCollecting: boolean;
  /** Sends the request, with its collected body or to stream it. `now` is monotonic. */
  send(now: number): void;
  /** A part of the body, or its end, has arrived. */
  bodyMoved(): void;
}

/**
 * The way of one request body to the upstream. A small body is collected first, and a large one is
 * streamed. Slow clients then do not occupy upstream connections while they send a small body. It
 * also gets a Content-Length, without which many applications ignore it.
 */
export class Upload implements BodyReader {
  readonly #handler: UploadHandler;
  readonly #downstream: Downstream;
  readonly #clock: Clock;
  readonly #options: UpstreamConfig;
  readonly #decision: Passed;
  readonly body: RequestBody;
  /** The body, if it was collected completely and is sent in one piece. */
  collected: Buffer | undefined = undefined;

  constructor(
    handler: UploadHandler,
    downstream: Downstream,
    { clock, server }: { readonly clock: Clock; readonly server: ServerConfig },
    route: Route,
    options: UpstreamConfig,
    decision: Passed,
  ) {
    this.#handler = handler;
    this.#downstream = downstream;
    this.#clock = clock;
    this.#options = options;
    this.#decision = decision;
    this.body = downstream.heldBody(route, server);
    this.body.route = route;
  }

  /**
   * Begins to collect the body, or lets the handler send the request immediately.
   *
   * @param guard gets the bugs that occur in a timer
   */
  start(now: number, guard: Guard): void {
    const { received } = this.#downstream;
    const length = received.framing === 'length' ? received.head.contentLength : undefined;
    const { http2, requestBufferBytes } = this.#options;
    const needsLength = length === undefined && requestBufferBytes !== undefined;
    if (needsLength && !mayBeDuplex(received, http2)) {
      this.#collectWhole(requestBufferBytes);
      return;
    }

    const maybeSmall = length === undefined ? !http2 : length <= COLLECT_BYTES;
    if (!maybeSmall && !received.complete) {
      this.#handler.send(now);
      return;
    }

    this.#sendContinue();
    this.body.collect(this, COLLECT_BYTES);
    if (length === undefined && this.#handler.isCollecting) {
      this.#clock.after(COLLECT_MS, () => runGuarded(guard, () => this.bodyStreams()));
    }
  }

  /**
   * Collects a body for a server that needs Content-Length. The body is never streamed, so its
   * trailers are dropped, and the request gets a 413 if the body has more than `maxBytes`.
   */
  #collectWhole(maxBytes: number): void {
    const reader: BodyReader = {
      bodyMoved: () => this.bodyMoved(),
      bodyStreams: () => this.body.rejectAsTooLarge(),
      bodyBuffered: (content) => {
        if (!this.#handler.isCollecting) return;
        // A limit or a queue may have collected the body already, with a higher bound.
        if (content.length > maxBytes) this.body.rejectAsTooLarge();
        else this.#sendCollected(content);
      },
    };
    this.#sendContinue();
    this.body.collect(reader, maxBytes);
  }

  /** Sends 100 Continue if the client expects it. */
  #sendContinue(): void {
    const { response } = this.#downstream;
    if (response.awaitsContinue) response.writeContinue();
  }

  #sendCollected(content: Buffer): void {
    this.collected = content;
    this.#handler.send(this.#clock.monotonic());
  }

  /** Streams the body to the server, unless it was sent in one piece. */
  pumpTo(call: UpstreamCall): void {
    if (this.collected !== undefined) return;
    this.#sendContinue();
    this.body.pumpTo(call, this);
  }

  /** Frees the memory of the body, because there will be no retry. */
  forget(): void {
    this.collected = undefined;
    this.body.forget();
  }

  /**
   * Trailers that are too large for an HTTP/2 server cancel the call, which releases its permits.
   * An upload may end early anyway. A GET or HEAD whose response a limit needs must not, so such a
   * request loses its trailers.
   */
  get dropsTrailers(): boolean {
    const { method } = this.#downstream.received;
    const unfinished = { method, isComplete: false, looksLikeGrpc: false };
    return this.#options.http2 && outlivesClient(this.#decision, unfinished);
  }

  /** Sends the request, whose body has been collected completely. */
  bodyBuffered(content: Buffer): void {
    if (!this.#handler.isCollecting) return;

    // Trailers can only follow a body that is streamed, and a changed one is not.
    const hasTrailers = this.#downstream.received.trailers.length > 0;
    if (hasTrailers && this.#decision.charges?.meter?.body === undefined) this.bodyStreams();
    else this.#sendCollected(content);
  }

  /** Stops collecting a body that is too large or too slow, and streams it instead. */
  bodyStreams(): void {
    if (!this.#handler.isCollecting) return;
    this.body.pause();
    this.#handler.send(this.#clock.monotonic());
  }

  bodyMoved(): void {
    this.#handler.bodyMoved();
  }
}

/** Whether the client may wait for a response before it ends its body. */
export function mayBeDuplex({ head }: ClientRequest, isToHttp2: boolean): boolean {
  return isGrpc(head.raw) || (isToHttp2 && isConnectStream(head.raw));
}
