import { Buffer } from 'node:buffer';
import { HTTP_ERRORS } from '../../http/http-errors.ts';
import type { BodyConsumer, ClientRequest } from '../../http/http-message.ts';
import { COLLECT_BYTES } from '../../http/http-message.ts';
import { forwardableTrailers } from '../../http/http-syntax.ts';
import type { UpstreamCall } from '../../http/upstream-client.ts';
import type { Exchange } from '../exchange.ts';
import type { Route } from '../router.ts';
import type { Forwarding } from './forwarding.ts';

/**
 * Chunks are joined in groups of this size, because each costs 100 bytes, and clients can send
 * single bytes.
 */
const JOINED_CHUNKS = 128;

/**
 * The body of a request: buffered first, or streamed. Its first part is kept for retries until the
 * response begins.
 */
export class RequestBody implements BodyConsumer {
  readonly #owner: Exchange;
  readonly #req: ClientRequest;
  /** The owner if limits read the body before it is forwarded. */
  #reader: Exchange | Forwarding;
  readonly #limit: number;
  readonly #route: Route;
  /** Everything received so far; undefined if it is not needed or too large. */
  #chunks: Buffer[] | undefined = [];
  /** Chunks at the end that are not joined. */
  #loose = 0;
  /** Most bytes to buffer before the body is sent; 0: it is being sent. */
  #collects = 0;
  #call: UpstreamCall | undefined;

  /** @param limit maximum size in bytes; undefined: no limit */
  constructor(owner: Exchange, limit: number | undefined, route: Route) {
    this.#owner = owner;
    this.#req = owner.received;
    this.#reader = owner;
    this.#limit = limit ?? Number.POSITIVE_INFINITY;
    this.#route = route;
  }

  /** Bytes buffered. */
  get buffered(): number {
    return this.#chunks === undefined ? 0 : this.#req.received;
  }

  /** Whether a retry can still send all of it. */
  get isReplayable(): boolean {
    return this.#chunks !== undefined;
  }

  /**
   * Buffers the whole body.
   * @param most bytes
   */
  collect(reader: Exchange | Forwarding, most: number): void {
    this.#reader = reader;
    this.#collects = most;
    if (this.#req.complete) this.bodyEnd();
    else this.#req.consume(this);
  }

  /** A retry follows: stops reading until it is ready. */
  pause(): void {
    this.#call = undefined;
    this.#req.pause();
  }

  /** Streams the body to the upstream, with backpressure. A retry gets it from the beginning. */
  pumpTo(call: UpstreamCall, reader: Forwarding): void {
    this.#call = call;
    this.#reader = reader;
    this.#collects = 0;
    for (const chunk of this.#chunks ?? []) call.write(chunk);
    if (this.#req.complete) this.bodyEnd();
    else this.#req.consume(this);
  }

  /** The response has begun, so there will be no retry. */
  forget(): void {
    this.#chunks = undefined;
  }

  /** The upstream accepts data again. */
  resume(): void {
    if (this.#call !== undefined) this.#req.resume();
  }

  bodyData(chunk: Buffer): void {
    if (this.#req.received > this.#limit) {
      this.#chunks = undefined;
      this.#call = undefined;
      this.#req.pause();
      this.#owner.requestFailed(HTTP_ERRORS.bodyTooLarge);
      return;
    }
    this.#reader.bodyMoved();
    const chunks = this.#chunks;
    if (chunks !== undefined) {
      if (this.#req.received > COLLECT_BYTES && this.#collects === 0) this.#chunks = undefined;
      else this.#keep(chunks, chunk);
    }
    if (this.#collects > 0) {
      if (this.#req.received > this.#collects) this.#reader.bodyStreams();
    } else if (this.#call?.write(chunk) === false) this.#req.pause();
  }

  #keep(chunks: Buffer[], chunk: Buffer): void {
    chunks.push(chunk);
    if (++this.#loose < JOINED_CHUNKS) return;
    this.#loose = 0;
    chunks.push(Buffer.concat(chunks.splice(-JOINED_CHUNKS)));
  }

  bodyEnd(): void {
    this.#reader.bodyMoved();
    const { trailers } = this.#req;
    if (this.#collects === 0) {
      const { requestHeaders, limits } = this.#route;
      const removed = [...(requestHeaders?.names ?? []), ...(limits.credentials?.headers ?? [])];
      this.#call?.end(trailers.length === 0 ? trailers : forwardableTrailers(trailers, removed));
    } else if (this.#chunks !== undefined) {
      const [only] = this.#chunks;
      const content =
        this.#chunks.length === 1 && only !== undefined ? only : Buffer.concat(this.#chunks);
      this.#chunks = [content];
      this.#reader.bodyBuffered(content);
    }
  }
}
