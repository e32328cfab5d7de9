/**
 * The state of a request to an upstream, from waiting for a connection to its end.
 *
 * Each server has a limited number of slots: connections, or streams of HTTP/2. The owner of a call
 * (`proxy/upstreams/fair-shares.ts`) divides them among clients. Once the call has a slot, it gets
 * a carrier, to which it passes the body. The handler receives the response.
 */
import type { Buffer } from 'node:buffer';
import type { TransferSource } from '../overload/transfer.ts';
import type { Guard } from './guard.ts';
import { runGuarded } from './guard.ts';
import type {
  FailureKind,
  OpenStream,
  StreamRefusal,
  UpstreamCall,
  UpstreamHandler,
  UpstreamRequest,
} from './upstream-client.ts';

/** The slots of a server that one client uses: connections, or streams of HTTP/2. */
export interface ClientShare {
  readonly client: string;
  /** Slots in use. */
  held: number;
  /** Slots that the client's WebSockets and event streams have returned while they go on. */
  returned: number;
}

/** What gives calls their slots. */
export interface CallOwner {
  /** The call was aborted before it had a carrier. */
  forget(call: PooledCall): void;
  /** See {@link UpstreamCall.beginStream}. */
  beginStream(call: PooledCall, stream: OpenStream): StreamRefusal | undefined;
}

/** What carries a request to the server: an HTTP/1.1 connection, or a stream of HTTP/2. */
export interface CallCarrier extends Guard, TransferSource {
  readonly buffered: number;
  writeBody(chunk: Buffer, isKept: boolean): boolean;
  endBody(trailers: readonly string[]): void;
  pause(): void;
  resume(): void;
  /** The request was aborted. */
  abandon(): void;
}

/** Ignores all events. */
export const NOOP_UPSTREAM_HANDLER: UpstreamHandler = {
  onReady: () => {},
  onInformation: () => {},
  onHead: () => {},
  onData: () => {},
  onEnd: () => {},
  onPause: () => {},
  takesBuffer: () => false,
  onUpgrade: (_fields, socket) => void socket.destroy(),
  onDrain: () => {},
  onFailure: () => {},
};

const NO_REQUEST: UpstreamRequest = {
  method: '',
  target: '',
  host: '',
  fields: [],
  upgrade: undefined,
  body: undefined,
  streaming: false,
  length: undefined,
  awaitsTrailers: false,
  fresh: false,
  session: undefined,
};
/** An upgrade can hold more slots than other requests, and has to return as many. */
const NO_UPGRADE: UpstreamRequest = { ...NO_REQUEST, upgrade: '' };

/**
 * One request that has a slot or waits for one. After it has ended, its methods have no effect.
 *
 * A bug in the carrier does not reach the caller, which works for a client connection. It closes
 * the connection to the server, and the call then fails as after an error of the network.
 */
export class PooledCall implements UpstreamCall {
  request: UpstreamRequest;
  handler: UpstreamHandler;
  readonly share: ClientShare;
  readonly #owner: CallOwner;
  carrier: CallCarrier | undefined = undefined;
  isSent = false;
  /** For the owner: the WebSocket or event stream as which the call counts. */
  stream: OpenStream | undefined = undefined;
  /** Whether the call has ended. */
  over = false;

  constructor(
    request: UpstreamRequest,
    handler: UpstreamHandler,
    share: ClientShare,
    owner: CallOwner,
  ) {
    this.request = request;
    this.handler = handler;
    this.share = share;
    this.#owner = owner;
  }

  get isWaiting(): boolean {
    return this.carrier === undefined;
  }

  get buffered(): number {
    return this.over ? 0 : (this.carrier?.buffered ?? 0);
  }

  /**
   * Removes the complete body from the request and returns it, so that a response that lasts for
   * minutes does not keep it in memory. A retry is another call, with a request of its own.
   */
  takeBody(): UpstreamRequest['body'] {
    const { body } = this.request;
    this.request.body = undefined;
    return body;
  }

  write(chunk: Buffer, isKept: boolean): boolean {
    let hasRoom = true;
    this.#withCarrier((carrier) => {
      hasRoom = carrier.writeBody(chunk, isKept);
    });
    return hasRoom;
  }

  end(trailers: readonly string[]): void {
    this.#withCarrier((carrier) => carrier.endBody(trailers));
  }

  pause(): void {
    this.#withCarrier((carrier) => carrier.pause());
  }

  resume(): void {
    this.#withCarrier((carrier) => carrier.resume());
  }

  stopReading(): () => void {
    const { carrier } = this;
    if (this.over || carrier === undefined) return () => {};

    const resumeReading = carrier.stopReading();
    return () => runGuarded(carrier, resumeReading);
  }

  #withCarrier(step: (carrier: CallCarrier) => void): void {
    const { carrier } = this;
    if (!this.over && carrier !== undefined) runGuarded(carrier, () => step(carrier));
  }

  beginStream(stream: OpenStream): StreamRefusal | undefined {
    return this.#owner.beginStream(this, stream);
  }

  handOver(handler: UpstreamHandler): void {
    this.handler = handler;
  }

  abort(): void {
    if (this.over) return;
    this.over = true;
    const { carrier } = this;
    if (carrier === undefined) this.#owner.forget(this);
    else runGuarded(carrier, () => carrier.abandon());
    if (!this.isSent) this.#forgetRequest();
  }

  /** A connection that is being opened keeps the call for its slot, but not the request. */
  #forgetRequest(): void {
    this.handler = NOOP_UPSTREAM_HANDLER;
    this.request = this.request.upgrade === undefined ? NO_REQUEST : NO_UPGRADE;
  }

  fail(kind: FailureKind, reused: boolean, cause: string, code: string): void {
    if (this.over) return;
    this.over = true;
    this.handler.onFailure({ kind, reused, cause, code });
  }
}
