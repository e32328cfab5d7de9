/**
 * Writes responses to clients that use HTTP/2. It implements `ClientResponse`, which documents the
 * methods, so the proxy need not know the HTTP version. `send` writes a whole response. `begin`,
 * `data` and `end` stream one, whose header is held back at first, so that an early failure of the
 * upstream can still replace it.
 */

import { Buffer } from 'node:buffer';
import { CONTINUE, isBodiless, NO_CONTENT } from '../../base/network/statuses.ts';
import type {
  ClientRequest,
  ClientResponse,
  ResponseContext,
  ResponseHead,
} from '../http-message.ts';
import { ERROR } from './frames.ts';
import type { Http2Stream } from './http2-stream.ts';

/**
 * A response on a stream of HTTP/2. The header and the body leave in one write if they are sent in
 * the same iteration of the event loop.
 */
export class Http2Response implements ClientResponse {
  readonly #stream: Http2Stream;
  readonly #request: ClientRequest;
  readonly #context: ResponseContext;
  awaitsContinue: boolean;
  started = false;
  /** The header while it is held back, together with the chunks of the body that have arrived. */
  #head: ResponseHead | undefined = undefined;
  #heldChunks: Buffer[] = [];
  /** Whether the stream still refers to a chunk, so that its buffer must not be reused. */
  #takesBuffer = false;
  #onDrained: (() => void) | undefined = undefined;
  #onFlushed: (() => void) | undefined = undefined;

  constructor(stream: Http2Stream, request: ClientRequest, context: ResponseContext) {
    this.#stream = stream;
    this.#request = request;
    this.#context = context;
    this.awaitsContinue = request.head.expect !== undefined;
  }

  get destroyed(): boolean {
    return this.#stream.isClosed && !this.#stream.isEnded;
  }

  get unflushed(): number {
    return this.#stream.queued;
  }

  get bufferBytes(): number {
    return 0;
  }

  send(
    status: number,
    fields: readonly string[],
    body: string,
    trailers: readonly string[] = [],
  ): void {
    if (this.#stream.isClosed) return;

    const isLast = body === '' || this.#hasNoBody(status);
    this.#stream.header(this.#encodeFinalHeader(status, fields, false), isLast);
    if (!isLast) this.#stream.write(Buffer.from(body, 'latin1'), trailers.length === 0);
    if (!isLast && trailers.length > 0) this.#stream.end(trailers);
    this.#ignoreRestOfRequest();
  }

  begin(head: ResponseHead): void {
    this.#head = head;
  }

  data(chunk: Buffer): boolean {
    if (this.#head !== undefined) {
      this.#heldChunks.push(chunk);
      return true;
    }
    if (this.#stream.write(chunk, false)) this.#takesBuffer = true;
    if (!this.#stream.isCongested) return true;
    this.#context.memory.added(chunk.length);
    return false;
  }

  flush(): boolean {
    const head = this.#head;
    if (head === undefined || this.#stream.isClosed) return true;
    this.#writeHead(head, false);
    for (const chunk of this.#takeBody(head)) this.data(chunk);
    return !this.#stream.isCongested;
  }

  end(trailers: readonly string[]): void {
    if (this.#stream.isClosed) return;
    const head = this.#head;
    const body = head === undefined ? [] : this.#takeBody(head);
    if (head !== undefined) this.#writeHead(head, body.length === 0 && trailers.length === 0);

    for (const [i, chunk] of body.entries()) {
      const isLast = trailers.length === 0 && i === body.length - 1;
      if (this.#stream.write(chunk, isLast)) this.#takesBuffer = true;
    }
    this.#stream.end(trailers);
    this.#ignoreRestOfRequest();
  }

  discard(): void {
    this.#head = undefined;
    this.#heldChunks = [];
  }

  destroy(): void {
    this.#stream.reset(ERROR.internal);
  }

  takesBuffer(): boolean {
    const taken = this.#takesBuffer;
    this.#takesBuffer = false;
    return taken;
  }

  writeContinue(): void {
    this.awaitsContinue = false;
    this.writeInformation(CONTINUE, []);
  }

  writeInformation(status: number, fields: readonly string[]): void {
    if (!this.#stream.isClosed) this.#stream.header(this.#encodeFields(status, fields), false);
  }

  drained(callback: () => void): void {
    this.#onDrained = callback;
    this.#stream.awaitDrain();
  }

  flushed(callback: () => void): void {
    this.#onFlushed = callback;
  }

  /** The stream calls this method when it has sent all data that had to wait. */
  streamDrained(): void {
    const drained = this.#onDrained;
    this.#onDrained = undefined;
    drained?.();

    if (!this.#stream.isEnded) return;
    this.#ignoreRestOfRequest();
    const flushed = this.#onFlushed;
    this.#onFlushed = undefined;
    flushed?.();
  }

  /** Stops reading a request body that is still arriving after the end of the response. */
  #ignoreRestOfRequest(): void {
    if (this.#stream.isEnded && !this.#stream.isRemoteEnded) this.#stream.ignoreRest();
  }

  #hasNoBody(status: number): boolean {
    return isBodiless(status, this.#request.method);
  }

  #takeBody(head: ResponseHead): Buffer[] {
    const held = this.#heldChunks;
    this.#heldChunks = [];
    return this.#hasNoBody(head.status) ? [] : held;
  }

  #writeHead(head: ResponseHead, isLast: boolean): void {
    this.#head = undefined;
    const { status, contentLength, trailer } = head;
    let block = this.#encodeFinalHeader(status, head.fields, head.hasDate);
    const { encoder } = this.#stream;
    if (contentLength !== undefined && status !== NO_CONTENT)
      block += encoder.field('content-length', String(contentLength));
    if (trailer !== undefined) block += encoder.field('trailer', trailer);
    this.#stream.header(block, isLast);
  }

  /** Encodes the header of the final response with a date, and marks the response as started. */
  #encodeFinalHeader(status: number, fields: readonly string[], hasDate: boolean): string {
    this.started = true;
    const block = this.#encodeFields(status, fields);
    return hasDate ? block : block + this.#stream.encoder.field('date', this.#context.httpDate());
  }

  #encodeFields(status: number, fields: readonly string[]): string {
    const { encoder } = this.#stream;
    let block = encoder.start() + encoder.status(status);
    for (let i = 0; i < fields.length; i += 2)
      block += encoder.field(fields[i] ?? '', fields[i + 1] ?? '');
    return block;
  }
}
