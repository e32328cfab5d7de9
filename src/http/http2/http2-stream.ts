/**
 * One stream of an HTTP/2 connection: its state (RFC 9113, 5.1) and its flow control (5.2).
 *
 * A stream carries one request and its response. A window is the number of bytes that a side may
 * still send; the receiver raises it with WINDOW_UPDATE frames. The peer is the other end of the
 * connection: a client or an upstream.
 */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import { BUFFER_OBJECT_BYTES, ownCopy } from '../read-buffer.ts';
import { SMALL_FRAME_BYTES } from './flood-guard.ts';
import { ERROR, headersFrames, MAX_FRAME_BYTES, MAX_WINDOW, windowUpdateFrame } from './frames.ts';
import type { DecodedBlock, HeaderField, HpackEncoder } from './hpack.ts';
import type { Multiplexer } from './multiplexer.ts';

/** The bytes of a body that the peer may send on one stream before they are consumed. */
export const STREAM_WINDOW = 262_144;
/** To measure the connection, gRPC peers may send a WINDOW_UPDATE and a PING for each message. */
const FRAMES_PER_MESSAGE = 2;
/** Heap bytes of an open stream, without its handler. */
const STREAM_BYTES = 500;
const NO_DATA = Buffer.alloc(0);

/** The trailers of a message that has none. */
export const NO_FIELDS: readonly HeaderField[] = [];

/** The handler of streams whose events nobody needs. */
export const NOOP_STREAM_HANDLER: StreamHandler = {
  data: () => {},
  ended: () => {},
  reset: () => {},
  drained: () => {},
};

/** The decoded header of a request or response. */
export interface HeaderBlock extends DecodedBlock {
  /** The message has no further content. */
  readonly isLast: boolean;
}

/** Receives the events of one stream. */
export interface StreamHandler {
  /** Whether the stream carries a gRPC call that is old enough for its deadline to expire. */
  readonly mayHaveMissedDeadline?: boolean;
  /**
   * Receives the header of a response, on a stream that this side has opened. Returns whether it is
   * the final header, and not an interim response.
   */
  header?(message: HeaderBlock): boolean;
  /** Receives content. The peer may send more after `Http2Stream.consumed` was called for it. */
  data(chunk: Buffer): void;
  /** The message of the peer is complete. */
  ended(trailers: readonly HeaderField[]): void;
  /**
   * Reports that the peer has reset the stream, or has sent something invalid. No further events
   * follow.
   */
  reset(error: number, isInvalid?: boolean): void;
  /** Reports that the stream is no longer congested, so more can be written. */
  drained(): void;
}

/**
 * Carries one message in each direction. Content that exceeds the windows of the peer waits in a
 * queue, from which the session takes one frame at a time.
 */
export class Http2Stream {
  readonly id: number;
  readonly #mux: Multiplexer<Http2Stream>;
  handler: StreamHandler = NOOP_STREAM_HANDLER;
  /** The message of the peer is complete. */
  isRemoteEnded: boolean;
  /** The message of the peer has not begun. */
  awaitsHeader = false;
  /** The message to the peer is complete. */
  isEnded = false;
  /** The message to the peer is complete, or some of its content was sent. */
  isAnswered = false;
  /** Both messages are complete, or the stream was reset: nothing more is sent or received. */
  isClosed = false;
  /** The bytes that this side may send now. Negative if the peer has shrunk the window. */
  #sendWindow: number;
  /** The bytes that the peer may send now. */
  #receiveWindow = STREAM_WINDOW;
  /** The bytes that the handler has received and not consumed. */
  #unconsumed = 0;
  /** Further such bytes, which no longer occupy the window of the connection. */
  #setAside = 0;
  /** The bytes that were consumed since the last WINDOW_UPDATE frame. */
  #consumed = 0;
  /** Whether WINDOW_UPDATE frames are withheld, because the message waits for other transfers. */
  #withholdsWindow = false;
  /** The rest of the message of the peer is not needed. */
  #isIgnored = false;
  /** Content that waits for the windows, oldest first. */
  #queue: Buffer[] = [];
  /** Bytes in the queue. */
  queued = 0;
  /** The names and values that follow the queue. Only set once the message has ended. */
  #trailers: readonly string[] | undefined = undefined;

  constructor(
    mux: Multiplexer<Http2Stream>,
    id: number,
    sendWindow: number,
    isRemoteEnded: boolean,
  ) {
    this.#mux = mux;
    this.id = id;
    this.#sendWindow = sendWindow;
    this.isRemoteEnded = isRemoteEnded;
  }

  /** The bytes of memory that the stream holds, without those of its handler. */
  get buffered(): number {
    // The part of the first chunk that was sent stays in memory until the rest is sent, too.
    const sentBytes = this.#queue[0]?.byteOffset ?? 0;
    return STREAM_BYTES + this.#queue.length * BUFFER_OBJECT_BYTES + sentBytes + this.queued;
  }

  /** Encodes the headers of all streams of the connection. */
  get encoder(): HpackEncoder {
    return this.#mux.writer.encoder;
  }

  /**
   * Sends a header. The stream must not be closed.
   * @param block from {@link encoder}; the peer has to decode blocks in the order of encoding
   */
  header(block: string, isLast: boolean): void {
    this.#mux.writer.send(headersFrames(this.id, block, isLast));
    if (isLast) this.#end();
  }

  /**
   * Sends what the windows allow, and queues a copy of the rest.
   * @returns whether the chunk is still being written, so that its buffer must not be reused
   */
  write(chunk: Buffer, isLast: boolean): boolean {
    if (this.isClosed || chunk.length === 0) {
      if (isLast) this.end([]);
      return false;
    }
    this.isAnswered = true;

    const size = this.#sendableOf(chunk);
    if (size === chunk.length) {
      const isHeld = this.#sendData(chunk, isLast);
      this.#mux.progressed(FRAMES_PER_MESSAGE);
      if (isLast) this.#end();
      return isHeld;
    }

    const isHeld = size > 0 && this.#sendData(chunk.subarray(0, size), false);
    this.#queue.push(ownCopy(chunk.subarray(size)));
    this.queued += chunk.length - size;
    if (isLast) this.#trailers = [];
    this.#mux.wait(this);
    return isHeld;
  }

  /**
   * Ends the message with chunks that are queued without a copy, and then sent frame by frame.
   * @param chunks must not change afterwards. There is at least one, and none is empty.
   */
  endWith(chunks: readonly Buffer[]): void {
    if (this.isClosed) return;
    this.isAnswered = true;

    for (const chunk of chunks) {
      this.#queue.push(chunk);
      this.queued += chunk.length;
    }
    this.#trailers = [];
    this.#mux.progressed(FRAMES_PER_MESSAGE * chunks.length);

    while (this.queued > 0 && !this.isBlocked) this.sendNext();
    if (this.queued > 0) this.#mux.wait(this);
  }

  /** Returns how many bytes of a new chunk can be sent now. They must not overtake the queue. */
  #sendableOf(chunk: Buffer): number {
    if (this.queued > 0) return 0;
    return Math.max(0, Math.min(chunk.length, this.#mux.sendable(this.#sendWindow)));
  }

  #sendData(chunk: Buffer, isLast: boolean): boolean {
    this.#sendWindow -= chunk.length;
    return this.#mux.sendData(this, chunk, isLast);
  }

  /**
   * Ends the message after all queued content.
   * @param trailers names and values, alternating
   */
  end(trailers: readonly string[]): void {
    if (this.isClosed || this.isEnded) return;
    if (this.queued > 0) this.#trailers = trailers;
    else this.#sendEnd(trailers);
  }

  /**
   * Ignores the rest of the peer's message, because the response to it is complete (RFC 9113, 8.1).
   */
  ignoreRest(): void {
    if (this.isClosed || this.#isIgnored) return;
    this.handler = NOOP_STREAM_HANDLER;
    this.consumed(this.#unconsumed + this.#setAside);
    this.#isIgnored = true;
    this.#mux.linger(this);
  }

  /** Aborts both messages. The handler is not told. */
  reset(error: number): void {
    if (this.isClosed) return;
    this.#mux.sendReset(this.id, error);
    this.#close();
  }

  /** Whether no more should be written now. */
  get isCongested(): boolean {
    return this.queued > 0 || this.#mux.writer.isCongested;
  }

  /** Asks for a call of the handler's `drained` when more can be written. */
  awaitDrain(): void {
    this.#mux.wait(this);
  }

  /**
   * Reports that the handler has consumed content, so that the peer may send as many bytes again.
   */
  consumed(bytes: number): void {
    if (this.isClosed || this.#isIgnored) return;
    const setAside = Math.min(bytes, this.#setAside);
    this.#setAside -= setAside;
    this.#unconsumed -= bytes - setAside;
    this.#mux.consumed(bytes - setAside);
    this.#widenFor(bytes);
  }

  /**
   * Leaves the window of the connection to other streams, because the handler will not consume its
   * content soon. The window of this stream still bounds what the handler holds.
   */
  setAside(): void {
    if (this.isClosed) return;
    this.#mux.consumed(this.#unconsumed);
    this.#setAside += this.#unconsumed;
    this.#unconsumed = 0;
  }

  /**
   * Lets the peer send no more than the rest of its window, until the returned function is called.
   * Unlike stopping the socket, this does not delay the other streams of the connection.
   */
  withholdWindow(): () => void {
    this.#withholdsWindow = true;
    return () => {
      this.#withholdsWindow = false;
      if (!this.isClosed) this.#widenFor(0);
    };
  }

  /** Lets the peer send as much again, once it is worth a frame. */
  #widenFor(bytes: number): void {
    this.#consumed += bytes;
    if (this.isRemoteEnded || this.#withholdsWindow || this.#consumed < STREAM_WINDOW / 2) return;
    this.#receiveWindow += this.#consumed;
    this.#mux.writer.send(windowUpdateFrame(this.id, this.#consumed));
    this.#consumed = 0;
  }

  // The remaining public members are for the session.

  /** The queue waits for a window. */
  get isBlocked(): boolean {
    return this.queued > 0 && this.#mux.sendable(this.#sendWindow) <= 0;
  }

  /** Sends one frame of the queue. Returns whether more content is queued. */
  sendNext(): boolean {
    const [chunk] = this.#queue;
    if (chunk !== undefined) {
      const size = Math.min(chunk.length, this.#mux.sendable(this.#sendWindow), MAX_FRAME_BYTES);
      assert(size > 0, 'the session lets a blocked stream send');
      if (size >= SMALL_FRAME_BYTES) this.#mux.progressed();

      if (size === chunk.length) this.#queue.shift();
      else this.#queue[0] = chunk.subarray(size);
      this.queued -= size;

      const isLast = this.queued === 0 && this.#trailers?.length === 0;
      this.#sendData(chunk.subarray(0, size), isLast);
      if (this.queued > 0) return true;

      if (isLast) this.#end();
      else if (this.#trailers !== undefined) this.#sendEnd(this.#trailers);
    }

    this.handler.drained();
    return false;
  }

  /** Adds `bytes` to the window for sending. They are negative if new settings have shrunk it. */
  widen(bytes: number): void {
    this.#sendWindow += bytes;
    if (this.#sendWindow > MAX_WINDOW) this.fail(ERROR.flowControl);
  }

  /** Checks the start of a DATA frame against the state and the window of the stream. */
  receiving(length: number, padding: number): void {
    this.#receiveWindow -= length + padding;
    if (this.isRemoteEnded) this.fail(ERROR.streamClosed);
    else if (this.awaitsHeader) this.fail(ERROR.protocol);
    else if (this.#receiveWindow < 0) this.fail(ERROR.flowControl);
    else this.#widenFor(padding);
  }

  /** Passes content of a DATA frame to the handler. */
  receive(chunk: Buffer): void {
    if (this.#isIgnored) {
      this.#mux.consumed(chunk.length);
      this.#widenFor(chunk.length);
      return;
    }
    this.#unconsumed += chunk.length;
    this.handler.data(chunk);
  }

  /** Passes on the header of a response, on a stream that this side has opened. */
  received(message: HeaderBlock): void {
    this.awaitsHeader = this.handler.header?.(message) !== true;
    if (message.isLast) this.remoteEnded(NO_FIELDS);
  }

  /** Tells the handler that the message of the peer is complete. */
  remoteEnded(trailers: readonly HeaderField[]): void {
    this.isRemoteEnded = true;
    this.handler.ended(trailers);
    if (this.isEnded) this.#complete();
  }

  /** Resets the stream because the peer has violated the protocol on it, and tells the handler. */
  fail(error: number): void {
    if (this.isClosed) return;
    this.reset(error);
    this.handler.reset(error, true);
    this.#mux.wasted();
  }

  /** Closes the stream because the peer has reset it, and tells the handler. */
  wasReset(error: number): void {
    this.#close();
    this.handler.reset(error);
  }

  #sendEnd(trailers: readonly string[]): void {
    if (trailers.length === 0) this.#mux.sendData(this, NO_DATA, true);
    else {
      const { encoder } = this;
      let block = encoder.start();
      for (let i = 0; i < trailers.length; i += 2)
        block += encoder.field(trailers[i] ?? '', trailers[i + 1] ?? '');
      this.#mux.writer.send(headersFrames(this.id, block, true));
    }
    this.#end();
  }

  #end(): void {
    this.isEnded = true;
    this.isAnswered = true;
    if (this.isRemoteEnded) this.#complete();
  }

  #complete(): void {
    if (this.isClosed) return;
    this.#mux.completed();
    this.#close();
  }

  #close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#queue = [];
    this.queued = 0;
    this.#mux.remove(this, this.#unconsumed);
  }
}
