/** Writes responses to clients that use HTTP/1.0 or HTTP/1.1 (RFC 9112). */

import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import { isBodiless, NO_CONTENT } from '../../base/network/statuses.ts';
import { lastChunkText } from '../chunked.ts';
import { guardOf, runGuarded } from '../guard.ts';
import type {
  ClientRequest,
  ClientResponse,
  ResponseContext,
  ResponseHead,
} from '../http-message.ts';
import { SHARED_READ_BUFFER } from '../read-buffer.ts';
import { ResponseTexts, startText } from './response-texts.ts';

/**
 * Bodies of up to this size are sent in one string with the header, because a single write is
 * fastest.
 */
const STRING_BODY_BYTES = 16_384;
/**
 * If more than this remains of a request body, the connection is closed after the response.
 * Otherwise the rest is discarded.
 */
const DRAIN_BYTES = 65_536;
const CLOSE_FIELDS = 'Connection: close\r\n\r\n';
const CRLF = '\r\n';

/** All connections share the texts, because a flood arrives on many connections. */
const responseTexts = new ResponseTexts();

/** The connection of a response. */
export interface ResponseOwner {
  /** Whether a response that begins now with this status has to be the last one. */
  endsAfter(status: number): boolean;
  /** The whole response has been written to the socket, but not necessarily flushed. */
  responseEnded(response: Http1Response): void;
  /** Closes the connection immediately, so that the client sees an incomplete response. */
  cutOff(): void;
}

/**
 * A response over HTTP/1.x. If the body is complete when the header is written, both are sent in
 * one write, with a Content-Length. Otherwise the body is chunked, or for HTTP/1.0 delimited by the
 * end of the connection.
 */
export class Http1Response implements ClientResponse {
  readonly #socket: Socket;
  readonly #request: ClientRequest;
  readonly #context: ResponseContext;
  readonly #owner: ResponseOwner;
  /** Whether another request may follow on the connection. Final once the header is written. */
  shouldKeepAlive: boolean;
  awaitsContinue: boolean;
  started = false;
  ended = false;
  /** The body ends when the connection is closed. Final once the header is written. */
  isCloseDelimited = false;
  /** The header while it is held back, so that it can be sent with the start of the body. */
  #head: ResponseHead | undefined = undefined;
  /** The first chunk that is held back. Most bodies have no other chunk, and need no array. */
  #firstChunk: Buffer | undefined = undefined;
  /** All chunks that are held back, including the first, if there are several. */
  #allChunks: Buffer[] | undefined = undefined;
  #isChunked = false;
  /** Whether the socket has kept a chunk without a copy since the last {@link takesBuffer}. */
  #takesBuffer = false;
  #bufferBytes = 0;

  constructor(
    socket: Socket,
    request: ClientRequest,
    context: ResponseContext,
    shouldKeepAlive: boolean,
    owner: ResponseOwner,
  ) {
    this.#socket = socket;
    this.#request = request;
    this.#context = context;
    this.#owner = owner;
    this.shouldKeepAlive = shouldKeepAlive;
    this.awaitsContinue = request.version === '1.1' && request.head.expect !== undefined;
  }

  get destroyed(): boolean {
    return this.#socket.destroyed;
  }

  get unflushed(): number {
    return this.#socket.writableLength;
  }

  get bufferBytes(): number {
    return this.#socket.writableLength > 0 ? this.#bufferBytes : 0;
  }

  send(status: number, fields: readonly string[], body: string): void {
    const { complete, framing, head, version, received } = this.#request;
    const unreadBytes = (head.contentLength ?? 0) - received;
    const canDiscardRest = complete || (framing === 'length' && unreadBytes <= DRAIN_BYTES);
    if (!canDiscardRest || (version === '1.0' && status === NO_CONTENT))
      this.shouldKeepAlive = false;

    const text = responseTexts.textOf({
      status,
      fields,
      date: this.#context.httpDate(),
      connectionFields: this.#commitHeader(status),
      body: this.#hasNoBody(status) ? '' : body,
    });
    this.#finish(text);
  }

  begin(head: ResponseHead): void {
    this.#head = head;
  }

  data(chunk: Buffer): boolean {
    // In chunked framing, a chunk of size 0 would end the body.
    if (chunk.length === 0) return true;

    if (this.#head === undefined) return this.#write('', chunk);
    if (this.#firstChunk === undefined) this.#firstChunk = chunk;
    else if (this.#allChunks === undefined) this.#allChunks = [this.#firstChunk, chunk];
    else this.#allChunks.push(chunk);
    return true;
  }

  flush(): boolean {
    const head = this.#head;
    if (head === undefined) return true;
    const text = this.#headText(head, declaredLength(head), true);

    const body = this.#takeBody();
    if (body !== undefined && !this.#hasNoBody(head.status)) return this.#write(text, body);
    this.#socket.write(text, 'latin1');
    return true;
  }

  end(trailers: readonly string[]): void {
    const head = this.#head;
    const text = head === undefined ? '' : this.#releaseWholeResponse(head, trailers.length > 0);
    this.#finish(this.#isChunked ? text + lastChunkText(trailers) : text);
  }

  discard(): void {
    this.#head = undefined;
    this.#firstChunk = undefined;
    this.#allChunks = undefined;
  }

  destroy(): void {
    // A complete response is still delivered, even if its write is held.
    if (this.ended && this.#socket.writableCorked > 0) this.#socket.destroySoon();
    else this.#owner.cutOff();
  }

  takesBuffer(): boolean {
    const taken = this.#takesBuffer;
    this.#takesBuffer = false;
    return taken;
  }

  writeContinue(): void {
    this.awaitsContinue = false;
    this.#socket.write('HTTP/1.1 100 Continue\r\n\r\n', 'latin1');
  }

  writeInformation(status: number, fields: readonly string[]): void {
    this.#socket.write(startText(status, fields) + CRLF, 'latin1');
  }

  drained(callback: () => void): void {
    this.#socket.once('drain', callback);
  }

  flushed(callback: () => void): void {
    // After `end`, a write would be an error and close the connection.
    if (this.#socket.writableEnded) {
      this.#socket.once('finish', callback);
      return;
    }
    this.#socket.write('', (error) => {
      if (error === undefined || error === null) runGuarded(guardOf(this.#socket), callback);
    });
  }

  /**
   * Releases the header and the complete body, which were both held back, and returns the text that
   * remains to be written. A large body is written here with its header, and the text is empty.
   */
  #releaseWholeResponse(head: ResponseHead, hasTrailers: boolean): string {
    const body = this.#takeBody();
    const hasNoBody = this.#hasNoBody(head.status);
    const declared = declaredLength(head);

    // Only chunks can carry trailers.
    const needsChunks = hasTrailers && declared === undefined && this.#request.version !== '1.0';
    const bodyBytes = body === undefined ? 0 : body.length;
    const contentLength = hasNoBody || needsChunks ? declared : bodyBytes;
    const headText = this.#headText(head, contentLength, needsChunks);
    if (body === undefined || hasNoBody) return headText;

    if (bodyBytes > STRING_BODY_BYTES) {
      this.#write(headText, body);
      return '';
    }

    const bodyText = body.toString('latin1');
    if (this.#isChunked) return `${headText}${bodyBytes.toString(16)}\r\n${bodyText}\r\n`;
    return headText + bodyText;
  }

  #hasNoBody(status: number): boolean {
    return isBodiless(status, this.#request.method);
  }

  #takeBody(): Buffer | undefined {
    const body = this.#allChunks === undefined ? this.#firstChunk : Buffer.concat(this.#allChunks);
    this.#firstChunk = undefined;
    this.#allChunks = undefined;
    return body;
  }

  /**
   * Returns the text of the header, and chooses how the body is framed.
   *
   * @param length the value of Content-Length. Without it, the field is omitted
   */
  #headText(head: ResponseHead, length: number | undefined, mayChunk: boolean): string {
    this.#head = undefined;
    const { complete, version } = this.#request;
    let text = startText(head.status, head.fields);
    if (length !== undefined) text += `Content-Length: ${length}\r\n`;
    else if (!this.#hasNoBody(head.status)) {
      this.#isChunked = mayChunk && version !== '1.0';
      this.isCloseDelimited = !this.#isChunked;
      if (this.#isChunked && head.trailer !== undefined) text += `Trailer: ${head.trailer}\r\n`;
      if (this.#isChunked) text += 'Transfer-Encoding: chunked\r\n';
    }

    if (!complete || this.isCloseDelimited || (version === '1.0' && length === undefined))
      this.shouldKeepAlive = false;
    if (!head.hasDate) text += `Date: ${this.#context.httpDate()}\r\n`;
    return text + this.#commitHeader(head.status);
  }

  /**
   * Marks the response as started, and decides whether the connection is kept. Returns the end of
   * the header: the fields about the connection, and the empty line.
   */
  #commitHeader(status: number): string {
    this.started = true;
    // After a final response instead of 100 Continue, the client may or may not send the body, so
    // the next bytes are ambiguous.
    if (this.awaitsContinue || this.#owner.endsAfter(status)) this.shouldKeepAlive = false;
    return this.shouldKeepAlive ? this.#context.keepAliveFields : CLOSE_FIELDS;
  }

  /**
   * Writes `head` and a chunk of the body, without copying the chunk if possible. Returns false if
   * the caller should wait until the socket has drained.
   */
  #write(head: string, chunk: Buffer): boolean {
    const socket = this.#socket;
    const isQueued = socket.writableLength > 0;
    // TLS encrypts the chunk at once, unless it is queued.
    const isEncrypted = !isQueued && 'encrypted' in socket;
    // Copy a chunk that is queued behind other data. Otherwise a slow client would occupy many read
    // buffers.
    const mustCopy = isQueued || (!isEncrypted && chunk.buffer === SHARED_READ_BUFFER.buffer);
    const bytes = mustCopy ? Buffer.from(chunk) : chunk;

    const before = this.#isChunked ? `${head}${chunk.length.toString(16)}\r\n` : head;
    let hasRoom: boolean;
    if (before === '') hasRoom = socket.write(bytes);
    else {
      socket.cork();
      socket.write(before, 'latin1');
      hasRoom = socket.write(bytes);
      if (this.#isChunked) socket.write(CRLF, 'latin1');
      socket.uncork();
    }

    // Node.js also returns false for a large chunk that was flushed immediately.
    if (socket.writableLength === 0) return true;

    const takesBuffer = !mustCopy && !isEncrypted;
    if (takesBuffer) {
      this.#takesBuffer = true;
      this.#bufferBytes = chunk.buffer.byteLength;
    }
    this.#context.memory.added(takesBuffer ? this.#bufferBytes : chunk.length);
    return hasRoom;
  }

  #finish(text: string): void {
    if (text !== '') {
      this.#context.heldWrites.hold(this.#socket);
      this.#socket.write(text, 'latin1');
    }
    this.ended = true;
    this.#owner.responseEnded(this);
  }
}

/** Returns the Content-Length of a header. A 204 must not have one (RFC 9110, section 8.6). */
function declaredLength(head: ResponseHead): number | undefined {
  return head.status === NO_CONTENT ? undefined : head.contentLength;
}
