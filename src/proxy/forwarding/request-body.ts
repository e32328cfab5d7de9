/** Receives the body of a request, for the limits that read it and for the upstream. */
import type { Buffer } from 'node:buffer';
import type { Steps } from '../../base/steps.ts';
import type { CarrierUser } from '../../http/connections/client-connection.ts';
import type { BodyConsumer, ClientRequest } from '../../http/http-message.ts';
import { COLLECT_BYTES } from '../../http/http-message.ts';
import { forwardableTrailers } from '../../http/http-syntax.ts';
import { HTTP_ERRORS } from '../../http/problems/http-errors.ts';
import {
  BUFFER_OBJECT_BYTES,
  COPY_STEP_BYTES,
  concatInSteps,
  freeChunk,
  ownConcat,
} from '../../http/read-buffer.ts';
import type { UpstreamCall } from '../../http/upstream-client.ts';
import type { Route } from '../router.ts';

/**
 * Small chunks are joined in groups of up to this size, because each is an object, and clients can
 * send single bytes.
 */
const JOINED_CHUNKS = 128;
/** From this size on, the object of a chunk adds only 1% to its memory. */
const LARGE_CHUNK_BYTES = 16_384;

/** Follows the arrival of a request body. */
export interface BodyReader {
  /** Whether a streamed body ends without its trailers. */
  readonly dropsTrailers?: boolean;
  /** A part of the body, or its end, has arrived. */
  bodyMoved(): void;
  /** The body that was being collected is complete. */
  bodyBuffered(content: Buffer): void;
  /** Runs the steps that join a large body, and then call `bodyBuffered`. */
  runInSteps?(steps: Steps<void>): void;
  /** The body is too large to be collected. */
  bodyStreams(): void;
}

/**
 * The body of a request: buffered first, or streamed. Its first part is kept for retries until the
 * response begins.
 */
export class RequestBody implements BodyConsumer {
  readonly #user: CarrierUser;
  readonly #request: ClientRequest;
  /**
   * Gets the events of the body. It changes when limits have read the body and forwarding begins.
   */
  #reader: BodyReader | undefined = undefined;
  readonly #maxBytes: number;
  /** Decides which trailers are removed. It can change until the request is forwarded. */
  route: Route;
  /** Everything received so far. It is dropped once no retry can use it. */
  #chunks: Buffer[] | undefined = [];
  /** Chunks at the end that are not joined. */
  #looseChunks = 0;
  /** The most bytes to collect before the body is sent. It is 0 while the body is streamed. */
  #collectBytes = 0;
  #call: UpstreamCall | undefined;

  /** Creates the body. If it grows beyond `maxBytes`, the request fails with a 413. */
  constructor(
    request: ClientRequest,
    user: CarrierUser,
    maxBytes: number | undefined,
    route: Route,
  ) {
    this.#user = user;
    this.#request = request;
    this.#maxBytes = maxBytes ?? Number.POSITIVE_INFINITY;
    this.route = route;
  }

  /** The bytes that are held in memory. */
  get buffered(): number {
    if (this.#chunks === undefined) return 0;
    // After an HTTP/1.1 connection has written a collected body to the upstream, it frees the
    // body's memory with `freeChunk`. The only chunk then has a length of 0.
    if (this.#request.complete && this.#chunks[0]?.length === 0 && this.#chunks.length === 1)
      return 0;
    return this.#request.received + this.#chunks.length * BUFFER_OBJECT_BYTES;
  }

  /** Whether a retry can still send the whole body. */
  get isReplayable(): boolean {
    return this.#chunks !== undefined;
  }

  /**
   * Buffers the body and passes it to `reader.bodyBuffered`. If it has more than `maxBytes`, calls
   * `reader.bodyStreams` instead.
   */
  collect(reader: BodyReader, maxBytes: number): void {
    this.#reader = reader;
    this.#collectBytes = maxBytes;
    if (this.#request.complete) this.bodyEnd();
    else this.#request.consume(this);
  }

  /** Stops reading from the client until the next attempt is ready for the body. */
  pause(): void {
    this.#call = undefined;
    this.#request.pause();
  }

  /** Streams the body to the upstream, with backpressure. A retry gets it from the beginning. */
  pumpTo(call: UpstreamCall, reader: BodyReader): void {
    this.#call = call;
    this.#reader = reader;
    this.#collectBytes = 0;
    for (const chunk of this.#chunks ?? []) call.write(chunk, true);
    if (this.#request.complete) this.bodyEnd();
    else this.#request.consume(this);
  }

  /** Drops the buffered bytes, because the response has begun and there will be no retry. */
  forget(): void {
    this.#chunks = undefined;
  }

  /** Continues to read from the client, because the upstream accepts data again. */
  resume(): void {
    if (this.#call !== undefined) this.#request.resume();
  }

  /** Drops the body, and fails the request with a 413. */
  rejectAsTooLarge(): void {
    this.#chunks = undefined;
    this.#call = undefined;
    this.#request.pause();
    this.#user.requestFailed(HTTP_ERRORS.bodyTooLarge);
  }

  /** Buffers or forwards a part of the body that has arrived. */
  bodyData(chunk: Buffer): void {
    if (this.#request.received > this.#maxBytes) {
      this.rejectAsTooLarge();
      return;
    }

    this.#reader?.bodyMoved();
    const chunks = this.#chunks;
    if (chunks !== undefined) {
      if (this.#request.received > COLLECT_BYTES && this.#collectBytes === 0)
        this.#chunks = undefined;
      else this.#keep(chunks, chunk);
    }

    if (this.#collectBytes > 0) {
      if (this.#request.received > this.#collectBytes) this.#reader?.bodyStreams();
    } else if (this.#call?.write(chunk, this.isReplayable) === false) this.#request.pause();
  }

  #keep(chunks: Buffer[], chunk: Buffer): void {
    // A chunk that is a part of a larger buffer keeps all of that buffer in memory.
    const isCompact = chunk.length >= LARGE_CHUNK_BYTES && chunk.length === chunk.buffer.byteLength;
    if (isCompact || this.#looseChunks === JOINED_CHUNKS) {
      if (this.#looseChunks > 0) chunks.push(ownConcat(chunks.splice(-this.#looseChunks)));
      this.#looseChunks = 0;
    }

    chunks.push(chunk);
    if (!isCompact) this.#looseChunks++;
  }

  /** Ends the streamed request with its trailers, or hands over the collected body. */
  bodyEnd(): void {
    this.#reader?.bodyMoved();
    const { trailers } = this.#request;
    if (this.#collectBytes === 0) {
      const { requestHeaders, limits } = this.route;
      const removed = [...(requestHeaders?.names ?? []), ...(limits.credentials?.headers ?? [])];
      const hasTrailers = trailers.length > 0 && this.#reader?.dropsTrailers !== true;
      this.#call?.end(hasTrailers ? forwardableTrailers(trailers, removed) : []);
    } else if (this.#chunks !== undefined) {
      const [only] = this.#chunks;
      if (this.#chunks.length === 1 && only !== undefined) this.#handOver(only);
      else if (this.#request.received > COPY_STEP_BYTES && this.#reader?.runInSteps) {
        this.#reader.runInSteps(this.#joinInSteps(this.#chunks));
      } else this.#handOver(ownConcat(this.#chunks));
    }
  }

  /**
   * Joins a body that limits read, of which nothing has been sent. The chunks are freed only at the
   * end, because the steps can be abandoned, and the next reader then needs the chunks.
   */
  *#joinInSteps(chunks: readonly Buffer[]): Steps<void> {
    const content = yield* concatInSteps(chunks);
    for (const chunk of chunks) freeChunk(chunk);
    this.#handOver(content);
  }

  #handOver(content: Buffer): void {
    this.#chunks = [content];
    this.#reader?.bodyBuffered(content);
  }
}
