/** Writes responses to clients that use HTTP/2. */

import { Buffer } from 'node:buffer';
import type {
  ClientRequest,
  ClientResponse,
  ResponseContext,
  ResponseHead,
} from '../http-message.ts';
import { isBodiless, NO_CONTENT } from '../statuses.ts';
import { ERROR } from './frames.ts';
import type { Http2Stream } from './http2-stream.ts';

/**
 * A response on a stream. What belongs together leaves in one write, as everything that is sent in
 * one turn of the event loop.
 */
export class Http2Response implements ClientResponse {
  readonly #stream: Http2Stream;
  readonly #request: ClientRequest;
  readonly #context: ResponseContext;
  awaitsContinue: boolean;
  started = false;
  /** Held back, with the body that arrived so far. */
  #head: ResponseHead | undefined = undefined;
  #held: Buffer[] = [];
  #takesBuffer = false;
  #drained: (() => void) | undefined = undefined;
  #flushed: (() => void) | undefined = undefined;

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
    this.#stream.header(this.#header(status, fields, false), isLast);
    if (!isLast) this.#stream.write(Buffer.from(body, 'latin1'), trailers.length === 0);
    if (!isLast && trailers.length > 0) this.#stream.end(trailers);
    this.#ended();
  }

  begin(head: ResponseHead): void {
    this.#head = head;
  }

  data(chunk: Buffer): boolean {
    if (this.#head !== undefined) {
      this.#held.push(chunk);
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
      if (this.#stream.write(chunk, trailers.length === 0 && i === body.length - 1))
        this.#takesBuffer = true;
    }
    this.#stream.end(trailers);
    this.#ended();
  }

  discard(): void {
    this.#head = undefined;
    this.#held = [];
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
    this.writeInformation(100, []);
  }

  writeInformation(status: number, fields: readonly string[]): void {
    if (!this.#stream.isClosed) this.#stream.header(this.#block(status, fields), false);
  }

  drained(callback: () => void): void {
    this.#drained = callback;
    this.#stream.session.wait(this.#stream);
  }

  flushed(callback: () => void): void {
    this.#flushed = callback;
  }

  /** For the stream: everything was sent that had to wait. */
  streamDrained(): void {
    const drained = this.#drained;
    this.#drained = undefined;
    drained?.();
    if (!this.#stream.isEnded) return;
    this.#ended();
    const flushed = this.#flushed;
    this.#flushed = undefined;
    flushed?.();
  }

  #ended(): void {
    if (this.#stream.isEnded && !this.#stream.isRemoteEnded) this.#stream.ignoreRest();
  }

  #hasNoBody(status: number): boolean {
    return isBodiless(status, this.#request.method);
  }

  #takeBody(head: ResponseHead): Buffer[] {
    const held = this.#held;
    this.#held = [];
    return this.#hasNoBody(head.status) ? [] : held;
  }

  #writeHead(head: ResponseHead, isLast: boolean): void {
    this.#head = undefined;
    const { status, contentLength, trailer } = head;
    let block = this.#header(status, head.fields, head.hasDate);
    const { encoder } = this.#stream.session;
    if (contentLength !== undefined && status !== NO_CONTENT)
      block += encoder.field('content-length', String(contentLength));
    if (trailer !== undefined) block += encoder.field('trailer', trailer);
    this.#stream.header(block, isLast);
  }

  #header(status: number, fields: readonly string[], hasDate: boolean): string {
    this.started = true;
    const block = this.#block(status, fields);
    return hasDate
      ? block
      : block + this.#stream.session.encoder.field('date', this.#context.httpDate());
  }

  #block(status: number, fields: readonly string[]): string {
    const { encoder } = this.#stream.session;
    let block = encoder.start() + encoder.status(status);
    for (let i = 0; i < fields.length; i += 2)
      block += encoder.field(fields[i] ?? '', fields[i + 1] ?? '');
    return block;
  }
}
