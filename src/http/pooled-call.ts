/** The state of a request to an upstream, from waiting for a connection to its end. */
import type { Buffer } from 'node:buffer';
import type {
  FailureKind,
  UpstreamCall,
  UpstreamHandler,
  UpstreamRequest,
} from './upstream-client.ts';

/** The slots of a server that one client uses: connections, or streams of HTTP/2. */
export interface ClientShare {
  readonly client: string;
  /** Slots in use. */
  held: number;
}

/** What carries a request to the server: an HTTP/1.1 connection, or a stream of HTTP/2. */
export interface CallCarrier {
  readonly buffered: number;
  writeBody(chunk: Buffer): boolean;
  endBody(trailers: readonly string[]): void;
  pause(): void;
  resume(): void;
  /** The request was aborted. */
  abandon(): void;
}

/** Ignores all events. */
export const IGNORED: UpstreamHandler = {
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

/** One request that has a slot or waits for one. After it has ended, its methods have no effect. */
export class PooledCall implements UpstreamCall {
  readonly request: UpstreamRequest;
  handler: UpstreamHandler;
  readonly share: ClientShare;
  readonly #forget: (call: PooledCall) => void;
  carrier: CallCarrier | undefined = undefined;
  isSent = false;
  over = false;

  /** @param forget called if the request is aborted before it has a carrier */
  constructor(
    request: UpstreamRequest,
    handler: UpstreamHandler,
    share: ClientShare,
    forget: (call: PooledCall) => void,
  ) {
    this.request = request;
    this.handler = handler;
    this.share = share;
    this.#forget = forget;
  }

  get isWaiting(): boolean {
    return this.carrier === undefined;
  }

  get buffered(): number {
    return this.over ? 0 : (this.carrier?.buffered ?? 0);
  }

  write(chunk: Buffer): boolean {
    return this.over ? true : (this.carrier?.writeBody(chunk) ?? true);
  }

  end(trailers: readonly string[]): void {
    if (!this.over) this.carrier?.endBody(trailers);
  }

  pause(): void {
    if (!this.over) this.carrier?.pause();
  }

  resume(): void {
    if (!this.over) this.carrier?.resume();
  }

  handOver(handler: UpstreamHandler): void {
    this.handler = handler;
  }

  abort(): void {
    if (this.over) return;
    this.over = true;
    if (this.carrier === undefined) this.#forget(this);
    else this.carrier.abandon();
  }

  fail(kind: FailureKind, reused: boolean, cause: string, code: string): void {
    if (this.over) return;
    this.over = true;
    this.handler.onFailure({ kind, reused, cause, code });
  }
}
