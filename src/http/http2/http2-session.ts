import { Buffer } from 'node:buffer';
import type { Socket } from 'node:net';
import type { Clock } from '../../core/clock.ts';
import { SHARED_READ_BUFFER } from '../read-buffer.ts';
import type { FrameHandler } from './frames.ts';
import {
  ACK,
  CONTINUATION,
  DATA,
  END_HEADERS,
  END_STREAM,
  ERROR,
  FrameReader,
  frameHeader,
  GOAWAY,
  goawayFrame,
  HEADERS,
  headersFrames,
  MAX_FRAME_BYTES,
  PING,
  PREFACE,
  PRIORITY,
  PUSH_PROMISE,
  RST_STREAM,
  rstStreamFrame,
  SETTINGS,
  settingsFrame,
  WINDOW_UPDATE,
  windowUpdateFrame,
} from './frames.ts';
import { HeldBytes } from './held-bytes.ts';
import type { HeaderField } from './hpack.ts';
import { HpackDecoder, HpackEncoder } from './hpack.ts';

const HEADER_TABLE_SIZE = 1;
const ENABLE_PUSH = 2;
const MAX_CONCURRENT_STREAMS = 3;
const INITIAL_WINDOW_SIZE = 4;
const MAX_FRAME_SIZE = 5;
const MAX_HEADER_LIST_SIZE = 6;

const DEFAULT_WINDOW = 65_535;
const MAX_WINDOW = 2 ** 31 - 1;
/**
 * Most bytes of a message body that the peer may send before they are consumed: per stream, and in
 * total.
 */
const STREAM_WINDOW = 262_144;
const CONNECTION_WINDOW = 1_048_576;
/** Most streams at a time. */
const MAX_STREAMS = 100;
/**
 * Proxies open many on a new connection before they know the maximum, and do not always retry those
 * that are refused.
 */
const MAX_SHARED_STREAMS = 10_000;
/** Most output that is collected within a turn of the event loop. */
const MAX_COLLECTED = 65_536;
/**
 * How long the peer may still send a message that was answered early. Some clients lose the
 * response if a reset follows at once (curl 7), or cannot read it before they have sent everything
 * (httpx).
 */
const LINGER_MS = 1_000;
/** Streams that this side has reset, for which frames may still be on their way. */
const MAX_RESET = 1_000;
/**
 * Frames that a connection may send in one turn of the event loop, so that other connections get
 * theirs.
 */
const FRAMES_PER_TURN = 1_000;
/**
 * Opening a stream takes as long as this many frames, and a frame as long as this many bytes of a
 * header.
 */
const FRAMES_PER_STREAM = 50;
const BYTES_PER_FRAME = 64;
/** With more output that the peer has not read, no further streams are opened. */
export const MAX_UNREAD = 262_144;
/**
 * A header block may be this many times as long as the fields that are accepted, so that the peer
 * gets an answer.
 */
const MAX_BLOCK_FACTOR = 4;
/**
 * At least for shared connections, because closing them would affect other clients. Other proxies
 * accept up to 128 KiB.
 */
const MAX_SHARED_BLOCK = 262_144;
/** How long it takes to refill an allowance that is used up, and one unit of it. */
const ALLOWANCE_MS = 10_000;
const UNIT_MS = 10;
/**
 * A reset wastes a request, also if an invalid frame makes this side reset the stream
 * (CVE-2025-8671). Pages that abort 500 requests at once are allowed.
 */
const RESET_COST = 2;
/** Smaller frames achieve little, unless the message is small. */
const SMALL_FRAME_BYTES = 256;

export interface SessionOwner {
  readonly clock: Clock;
  /** Limit for the fields of a message, as RFC 9113 counts them (6.5.2). */
  readonly maxHeaderBytes: number;
  /** Whether many clients share the connection. The resets of one of them must not close it. */
  readonly isShared: boolean;
  /**
   * For servers: the peer has opened a stream.
   * @returns what receives its further events
   */
  opened?(stream: Http2Stream, message: HeaderBlock): StreamHandler;
  /** All frames that have arrived were delivered. */
  wasRead?(): void;
  /** The peer accepts no more streams, and has not processed those after `lastStream`. */
  peerEnded(lastStream: number): void;
  /**
   * The peer violated the protocol, or flooded the connection. It was told so; the connection has
   * to be closed.
   */
  failed(error: number, reason: string): void;
}

export interface HeaderBlock {
  readonly fields: readonly HeaderField[];
  /** Fields are missing, because the header exceeds the limit. */
  readonly isTooLarge: boolean;
  /** The message has no further content. */
  readonly isLast: boolean;
}

/** Receives the events of one stream. */
export interface StreamHandler {
  /**
   * For streams that this side has opened: the header of a response.
   * @returns whether it is the final one
   */
  header?(message: HeaderBlock): boolean;
  data(chunk: Buffer): void;
  /** The message of the peer is complete. */
  ended(trailers: readonly HeaderField[]): void;
  /**
   * The stream was reset, by the peer or because the peer sent something invalid. No further
   * events.
   */
  reset(error: number, isInvalid?: boolean): void;
  /** More can be sent after `write` has returned false. */
  drained(): void;
}

/**
 * One side of an HTTP/2 connection (RFC 9113): frames, header compression and flow control. Output
 * is collected, and leaves in one write per turn of the event loop. Knows neither requests nor
 * responses.
 */
export class Http2Session implements FrameHandler {
  readonly #socket: Socket;
  readonly #owner: SessionOwner;
  readonly #reader = new FrameReader(this);
  readonly encoder = new HpackEncoder();
  readonly #decoder = new HpackDecoder();
  readonly #streams = new Map<number, Http2Stream>();
  /** The last stream that was opened. */
  #lastStream = 0;
  /** Streams that this side has reset, oldest first. */
  readonly #reset = new Set<number>();
  /** Frames to send at the end of this turn. */
  #output = '';
  #isScheduled = false;
  /**
   * Bytes that may be sent on the connection now, the most that it ever was, and those for a new
   * stream.
   */
  #sendWindow = DEFAULT_WINDOW;
  #wholeWindow = DEFAULT_WINDOW;
  #initialWindow = DEFAULT_WINDOW;
  /** Bytes that the peer may send, and those consumed since it was last told. */
  #receiveWindow = CONNECTION_WINDOW;
  #consumed = 0;
  /** Streams that have something to send, and a window for it. Each sends one frame in turn. */
  readonly #waiting = new Set<Http2Stream>();
  /**
   * Streams whose peer still sends a message that was answered, and until when it may do so. Oldest
   * first.
   */
  readonly #lingering = new Map<Http2Stream, number>();
  /** A header block that continues in the next frame. */
  #block:
    | { readonly stream: number; readonly flags: number; readonly parts: HeldBytes }
    | undefined = undefined;
  #hasSettings = false;
  /**
   * When the allowance is full again for frames that cost more than they achieve: pings, settings,
   * empty frames (CVE-2019-9511 to 9518). Completed streams and transferred data refill it earlier.
   */
  #framesFullAt = 0;
  /**
   * The same for streams that were opened in vain (CVE-2023-44487). Only completed streams refill
   * it earlier.
   */
  #resetsFullAt = 0;
  /** Frames received since the last output. */
  #work = 0;
  #isPaused = false;
  /** Most streams that this side may open at a time. */
  maxStreams = MAX_STREAMS;
  /** Complete frames and header blocks. */
  received = 0;
  isClosing = false;

  /** @param role the server accepts streams, the client opens them */
  constructor(socket: Socket, owner: SessionOwner, role: 'server' | 'client') {
    this.#socket = socket;
    this.#owner = owner;
    const settings = settingsFrame([
      role === 'client' ? [ENABLE_PUSH, 0] : [MAX_CONCURRENT_STREAMS, MAX_STREAMS],
      [INITIAL_WINDOW_SIZE, STREAM_WINDOW],
      [MAX_HEADER_LIST_SIZE, owner.maxHeaderBytes],
    ]);
    const preface = role === 'client' ? PREFACE : '';
    this.#send(preface + settings + windowUpdateFrame(0, CONNECTION_WINDOW - DEFAULT_WINDOW));
  }

  /** Opens a stream, whose first frame has to be a header. */
  open(handler: StreamHandler): Http2Stream {
    this.#lastStream = this.#lastStream === 0 ? 1 : this.#lastStream + 2;
    const stream = new Http2Stream(this, this.#lastStream, this.#initialWindow, false);
    stream.handler = handler;
    stream.awaitsHeader = true;
    this.#streams.set(stream.id, stream);
    return stream;
  }

  /** Bytes of incomplete frames and header blocks. */
  get buffered(): number {
    return this.#reader.buffered + (this.#block?.parts.size ?? 0);
  }

  /** Whether the peer has to send the rest of a frame or header block. */
  get isIncomplete(): boolean {
    return (this.buffered > 0 || this.#block !== undefined) && !this.#isPaused;
  }

  read(chunk: Buffer): void {
    this.#reader.read(chunk);
    this.#owner.wasRead?.();
  }

  /** The socket accepts data again. */
  drained(): void {
    this.#resume();
    this.#pump();
  }

  #worked(frames: number): void {
    this.#work += frames;
    if (this.#work >= FRAMES_PER_TURN) this.#pause();
  }

  /** Reads no more until the next turn, or until a client has read its responses. */
  #pause(): void {
    this.#isPaused = true;
    this.#reader.pause();
    this.#socket.pause();
    this.#schedule();
  }

  #resume(): void {
    if (!this.#isPaused || this.isClosing) return;
    // A server may have to send its responses before it reads further requests.
    if (this.#owner.opened !== undefined && this.#socket.writableLength > MAX_UNREAD) return;
    this.#isPaused = false;
    this.#reader.resume();
    this.#owner.wasRead?.();
    if (!this.#isPaused) this.#socket.resume();
  }

  /** Resets streams that were answered a while ago. */
  endLingering(): void {
    for (const [stream, end] of this.#lingering) {
      if (this.#owner.clock.monotonic() < end) break;
      stream.reset(ERROR.none);
    }
  }

  /**
   * Announces that the connection will be closed. Streams are served until then, because some may
   * be on their way.
   */
  announceEnd(): void {
    this.#send(goawayFrame(MAX_WINDOW, ERROR.none));
  }

  /** Aborts all streams, and sends all output. The connection can then be closed. */
  close(error: number, reason = ''): void {
    if (this.isClosing) return;
    this.#output += goawayFrame(this.#lastStream, error, reason);
    this.#flush();
    this.isClosing = true;
    this.#reader.stop();
    for (const stream of this.#streams.values()) stream.wasReset(error);
  }

  // Output

  #send(frames: string): void {
    if (this.isClosing) return;
    this.#output += frames;
    if (this.#output.length >= MAX_COLLECTED) this.#flush();
    else this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#owner.clock.endOfTurn(this.#flushScheduled);
  }

  readonly #flushScheduled = (): void => {
    this.#isScheduled = false;
    this.#work = 0;
    this.#flush();
    this.#resume();
  };

  #flush(): void {
    const output = this.#output;
    if (output === '') return;
    this.#output = '';
    if (!this.#socket.destroyed) this.#socket.write(output, 'latin1');
  }

  get isCongested(): boolean {
    return this.#socket.writableNeedDrain;
  }

  /**
   * For streams: sends a header or trailers.
   * @param fields see `HpackEncoder.field`
   */
  sendHeader(stream: Http2Stream, block: string, isLast: boolean): void {
    this.#send(headersFrames(stream.id, block, isLast));
  }

  sendReset(id: number, error: number): void {
    if (this.#reset.size >= MAX_RESET)
      for (const oldest of this.#reset) if (this.#reset.delete(oldest)) break;
    this.#reset.add(id);
    this.#send(rstStreamFrame(id, error));
  }

  /** Whether much of the window is left for further streams. */
  get hasRoom(): boolean {
    return this.#sendWindow > this.#wholeWindow / 16;
  }

  /**
   * Most bytes that a stream can send now. Many peers reopen the window of the connection only for
   * what was read. If clients share it, a stream fills at most three times as much of it as it
   * leaves to the others.
   *
   * @param window how much the stream itself may send
   */
  sendable(window: number): number {
    if (this.isCongested) return 0;
    const most = Math.min(window, this.#sendWindow);
    if (!this.#owner.isShared) return most;
    const unread = Math.min(this.#initialWindow - window, this.#wholeWindow - this.#sendWindow);
    return Math.min(most, Math.ceil((3 * this.#sendWindow - unread) / 4));
  }

  /**
   * For streams: sends as much as fits into the windows.
   * @returns whether the chunk is still being written, so that its buffer must not be reused
   */
  sendData(stream: Http2Stream, chunk: Buffer, isLast: boolean): boolean {
    if (this.isClosing) return false;
    this.#sendWindow -= chunk.length;
    if (chunk.length <= MAX_FRAME_BYTES) {
      this.#send(
        frameHeader(chunk.length, DATA, isLast ? END_STREAM : 0, stream.id) +
          chunk.toString('latin1'),
      );
      return false;
    }
    const socket = this.#socket;
    const isCopied = socket.writableLength > 0 || chunk.buffer === SHARED_READ_BUFFER.buffer;
    const bytes = isCopied ? Buffer.from(chunk) : chunk;
    socket.cork();
    for (let at = 0; at < bytes.length; at += MAX_FRAME_BYTES) {
      const part = bytes.subarray(at, at + MAX_FRAME_BYTES);
      const isEnd = isLast && at + part.length === bytes.length;
      socket.write(
        this.#output + frameHeader(part.length, DATA, isEnd ? END_STREAM : 0, stream.id),
        'latin1',
      );
      this.#output = '';
      socket.write(part);
    }
    socket.uncork();
    return !isCopied && socket.writableLength > 0;
  }

  /** The stream has something to send, or its handler waits for `drained`. */
  wait(stream: Http2Stream): void {
    this.#waiting.add(stream);
  }

  /** Lets each waiting stream send a frame in turn. */
  #pump(): void {
    for (const stream of this.#waiting) {
      if (this.isCongested || this.#sendWindow <= 0) return;
      if (stream.isBlocked) continue;
      this.#waiting.delete(stream);
      if (stream.sendNext()) this.#waiting.add(stream);
    }
  }

  /** For streams: what the peer still sends is ignored. */
  linger(stream: Http2Stream): void {
    this.#lingering.set(stream, this.#owner.clock.monotonic() + LINGER_MS);
  }

  /**
   * For streams: it is closed.
   * @param unconsumed bytes that are not needed any more
   */
  remove(stream: Http2Stream, unconsumed: number): void {
    this.#streams.delete(stream.id);
    this.#waiting.delete(stream);
    this.#lingering.delete(stream);
    this.consumed(unconsumed);
  }

  /**
   * Data was transferred, for which the peer may send `frames`. A peer that does not read gets no
   * more replies for it.
   */
  progressed(frames = 1): void {
    if (!this.isCongested) this.#framesFullAt -= frames * UNIT_MS;
  }

  /** For streams: both messages are complete. */
  completed(): void {
    this.progressed();
    this.#resetsFullAt -= UNIT_MS;
  }

  /** For streams: bytes of a body were consumed, or are not needed. */
  consumed(bytes: number): void {
    if (!this.#owner.isShared) this.#accept(bytes);
  }

  /** Lets the peer send as much again, once it is worth a frame. */
  #accept(bytes: number): void {
    this.#consumed += bytes;
    if (this.#consumed < CONNECTION_WINDOW / 2) return;
    this.#receiveWindow += this.#consumed;
    this.#send(windowUpdateFrame(0, this.#consumed));
    this.#consumed = 0;
  }

  updateWindow(stream: Http2Stream, bytes: number): void {
    this.#send(windowUpdateFrame(stream.id, bytes));
  }

  // Input

  invalidFrame(error: number, reason: string): void {
    if (this.isClosing) return;
    this.close(error, reason);
    this.#owner.failed(error, reason);
  }

  /**
   * Uses up an allowance.
   * @returns when it is full again
   */
  #use(fullAt: number, cost: number): number {
    const now = this.#owner.clock.monotonic();
    const next = Math.max(fullAt, now) + cost * UNIT_MS;
    if (next > now + ALLOWANCE_MS)
      this.invalidFrame(ERROR.enhanceYourCalm, 'too many frames that achieve nothing');
    return next;
  }

  /** The peer has sent a frame that achieves little. */
  #charge(cost: number): void {
    this.#framesFullAt = this.#use(this.#framesFullAt, cost);
  }

  /** The peer has opened a stream in vain. */
  wasted(cost = RESET_COST): void {
    if (!this.#owner.isShared) this.#resetsFullAt = this.#use(this.#resetsFullAt, cost);
  }

  dataFrame(id: number, length: number, padding: number, isLast: boolean): void {
    if (this.#block !== undefined || id === 0 || id > this.#lastStream) {
      this.invalidFrame(ERROR.protocol, 'an unexpected DATA frame');
      return;
    }
    this.#receiveWindow -= length + padding;
    if (this.#receiveWindow < 0) {
      this.invalidFrame(ERROR.flowControl, 'more data than the connection accepts');
      return;
    }
    // At once, because otherwise a client that does not read would block the others. The windows of
    // the streams limit what is held.
    if (this.#owner.isShared) this.#accept(length + padding);
    this.received++;
    this.#worked(1);
    if (length === 0 && !isLast) this.#charge(1);
    else this.progressed();
    const stream = this.#streams.get(id);
    if (stream !== undefined) stream.receiving(length, padding);
    else if (!this.#reset.has(id)) {
      this.#charge(RESET_COST);
      this.sendReset(id, ERROR.streamClosed);
    }
    if (padding > 0) this.consumed(padding);
  }

  data(id: number, chunk: Buffer): void {
    const stream = this.#streams.get(id);
    if (stream === undefined) this.consumed(chunk.length);
    else stream.receive(chunk);
  }

  dataFrameEnd(id: number, isLast: boolean): void {
    if (isLast) this.#streams.get(id)?.remoteEnded(NO_FIELDS);
  }

  frame(type: number, flags: number, id: number, payload: Buffer): void {
    const block = this.#block;
    if (type !== CONTINUATION || (flags & END_HEADERS) !== 0) this.received++;
    this.#worked(1 + payload.length / BYTES_PER_FRAME);
    if (!this.#hasSettings && type !== SETTINGS)
      this.invalidFrame(ERROR.protocol, 'no SETTINGS frame at the start');
    else if (block !== undefined && (type !== CONTINUATION || id !== block.stream)) {
      this.invalidFrame(ERROR.protocol, 'a header block without its end');
    } else if (type === HEADERS) this.#header(id, flags, payload);
    else if (type === CONTINUATION) this.#continuation(flags, payload);
    else if (type === WINDOW_UPDATE) this.#windowUpdate(id, payload);
    else if (type === SETTINGS) this.#settings(id, flags, payload);
    else if (type === PING) this.#ping(id, flags, payload);
    else if (type === RST_STREAM) this.#rstStream(id, payload);
    else if (type === PRIORITY) this.#priority(id, payload);
    else if (type === GOAWAY) this.#goaway(id, payload);
    else if (type === PUSH_PROMISE) this.invalidFrame(ERROR.protocol, 'a PUSH_PROMISE frame');
    else this.#charge(1);
  }

  #header(id: number, flags: number, payload: Buffer): void {
    if (id % 2 === 0) {
      this.invalidFrame(ERROR.protocol, 'a HEADERS frame on an invalid stream');
      return;
    }
    if ((flags & END_HEADERS) !== 0) this.#headerBlock(id, (flags & END_STREAM) !== 0, payload);
    else {
      this.#block = { stream: id, flags, parts: new HeldBytes() };
      this.#block.parts.push(payload);
    }
  }

  #continuation(flags: number, payload: Buffer): void {
    const block = this.#block;
    if (block === undefined) {
      this.invalidFrame(ERROR.protocol, 'a CONTINUATION frame without a header');
      return;
    }
    if (payload.length < SMALL_FRAME_BYTES && (flags & END_HEADERS) === 0) this.#charge(1);
    block.parts.push(payload);
    const { maxHeaderBytes, isShared } = this.#owner;
    if (
      block.parts.size >
      Math.max(maxHeaderBytes * MAX_BLOCK_FACTOR, isShared ? MAX_SHARED_BLOCK : 0)
    ) {
      this.invalidFrame(ERROR.enhanceYourCalm, 'a header that is much too large');
    } else if ((flags & END_HEADERS) !== 0) {
      this.#block = undefined;
      this.#headerBlock(block.stream, (block.flags & END_STREAM) !== 0, block.parts.takeAll());
    }
  }

  #headerBlock(id: number, isLast: boolean, bytes: Buffer): void {
    const decoded = this.#decoder.decode(bytes, this.#owner.maxHeaderBytes);
    const stream = this.#streams.get(id);
    if (decoded === undefined) this.invalidFrame(ERROR.compression, 'a malformed header block');
    else if (stream !== undefined) {
      if (stream.isRemoteEnded) stream.fail(ERROR.streamClosed);
      else if (decoded.isTooLarge) stream.fail(ERROR.protocol);
      else if (stream.awaitsHeader) stream.received({ ...decoded, isLast });
      else if (isLast) stream.remoteEnded(decoded.fields);
      else stream.fail(ERROR.protocol);
    } else if (id > this.#lastStream) this.#open(id, { ...decoded, isLast });
    else if (this.#reset.has(id)) this.wasted(1);
    else this.invalidFrame(ERROR.streamClosed, 'a header on a closed stream');
  }

  #open(id: number, message: HeaderBlock): void {
    if (this.#owner.opened === undefined) {
      this.invalidFrame(ERROR.protocol, 'a HEADERS frame on an idle stream');
      return;
    }
    this.#lastStream = id;
    this.#worked(FRAMES_PER_STREAM);
    if (this.#socket.writableLength > MAX_UNREAD) this.#pause();
    if (this.#streams.size >= (this.#owner.isShared ? MAX_SHARED_STREAMS : MAX_STREAMS)) {
      this.wasted(1);
      this.sendReset(id, ERROR.refusedStream);
      return;
    }
    if (message.isTooLarge) this.wasted();
    const stream = new Http2Stream(this, id, this.#initialWindow, message.isLast);
    this.#streams.set(id, stream);
    stream.handler = this.#owner.opened(stream, message);
  }

  #windowUpdate(id: number, payload: Buffer): void {
    if (payload.length !== 4) {
      this.invalidFrame(ERROR.frameSize, 'a WINDOW_UPDATE frame of the wrong size');
      return;
    }
    const increment = payload.readUInt32BE() & 0x7fffffff;
    // Some peers send two for each frame that they receive. Servers in older versions of Go send
    // them for each read.
    if (increment < SMALL_FRAME_BYTES && !this.#owner.isShared) this.#charge(0.5);
    if (id !== 0) {
      const stream = this.#streams.get(id);
      if (id > this.#lastStream)
        this.invalidFrame(ERROR.protocol, 'a WINDOW_UPDATE frame on an idle stream');
      else if (increment === 0) stream?.fail(ERROR.protocol);
      else stream?.widen(increment);
    } else if (increment === 0)
      this.invalidFrame(ERROR.protocol, 'a WINDOW_UPDATE frame of 0 bytes');
    else {
      this.#sendWindow += increment;
      this.#wholeWindow = Math.max(this.#wholeWindow, this.#sendWindow);
      if (this.#sendWindow > MAX_WINDOW)
        this.invalidFrame(ERROR.flowControl, 'a window above 2^31 - 1');
    }
    this.#pump();
  }

  #settings(id: number, flags: number, payload: Buffer): void {
    this.#hasSettings = true;
    const isAck = (flags & ACK) !== 0;
    this.#charge(1 + payload.length / 60);
    if (id !== 0) this.invalidFrame(ERROR.protocol, 'a SETTINGS frame on a stream');
    else if (payload.length % 6 !== 0 || (isAck && payload.length > 0)) {
      this.invalidFrame(ERROR.frameSize, 'a SETTINGS frame of the wrong size');
    } else if (!isAck) {
      for (let at = 0; at < payload.length; at += 6) {
        this.#setting(payload.readUInt16BE(at), payload.readUInt32BE(at + 2));
      }
      this.#send(frameHeader(0, SETTINGS, ACK, 0));
      this.#pump();
    }
  }

  #setting(id: number, value: number): void {
    if (id === HEADER_TABLE_SIZE) this.encoder.limit(value);
    else if (id === MAX_CONCURRENT_STREAMS) this.maxStreams = Math.min(value, MAX_STREAMS);
    else if (id === INITIAL_WINDOW_SIZE) {
      if (value > MAX_WINDOW) {
        this.invalidFrame(ERROR.flowControl, 'a window above 2^31 - 1');
        return;
      }
      const difference = value - this.#initialWindow;
      this.#initialWindow = value;
      for (const stream of this.#streams.values()) stream.widen(difference);
    } else if (
      (id === 2 && value > 1) ||
      (id === MAX_FRAME_SIZE && (value < MAX_FRAME_BYTES || value >= 2 ** 24))
    ) {
      this.invalidFrame(ERROR.protocol, 'an invalid setting');
    }
  }

  #ping(id: number, flags: number, payload: Buffer): void {
    this.#charge(1);
    if (id !== 0) this.invalidFrame(ERROR.protocol, 'a PING frame on a stream');
    else if (payload.length !== 8)
      this.invalidFrame(ERROR.frameSize, 'a PING frame of the wrong size');
    else if ((flags & ACK) === 0)
      this.#send(frameHeader(8, PING, ACK, 0) + payload.toString('latin1'));
  }

  #rstStream(id: number, payload: Buffer): void {
    if (payload.length !== 4)
      this.invalidFrame(ERROR.frameSize, 'an RST_STREAM frame of the wrong size');
    else if (id === 0 || id > this.#lastStream)
      this.invalidFrame(ERROR.protocol, 'an RST_STREAM frame on an idle stream');
    else {
      const stream = this.#streams.get(id);
      // The rest of a request that was answered need not be sent, and a response may be long.
      if (stream?.isAnswered !== true) this.wasted(stream === undefined ? 1 : RESET_COST);
      stream?.wasReset(payload.readUInt32BE());
    }
  }

  /** Priorities are obsolete (RFC 9113, 5.3), but still checked. */
  #priority(id: number, payload: Buffer): void {
    this.#charge(1);
    if (id === 0) this.invalidFrame(ERROR.protocol, 'a PRIORITY frame without a stream');
    else if (payload.length !== 5)
      this.invalidFrame(ERROR.frameSize, 'a PRIORITY frame of the wrong size');
    else if ((payload.readUInt32BE() & 0x7fffffff) === id) {
      this.invalidFrame(ERROR.protocol, 'a stream that depends on itself');
    }
  }

  #goaway(id: number, payload: Buffer): void {
    this.#charge(1);
    if (id !== 0) this.invalidFrame(ERROR.protocol, 'a GOAWAY frame on a stream');
    else if (payload.length < 8)
      this.invalidFrame(ERROR.frameSize, 'a GOAWAY frame of the wrong size');
    else this.#owner.peerEnded(payload.readUInt32BE() & MAX_WINDOW);
  }
}

/** One stream: a message in each direction. */
export class Http2Stream {
  readonly id: number;
  readonly session: Http2Session;
  handler: StreamHandler = IGNORED;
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
  #sendWindow: number;
  #receiveWindow = STREAM_WINDOW;
  /** Content that the handler has received and not consumed. */
  #unconsumed = 0;
  /** Consumed since the peer was last told. */
  #consumed = 0;
  /** The rest of the message of the peer is not needed. */
  #isIgnored = false;
  /** Content that waits for the windows, oldest first. */
  #queue: Buffer[] = [];
  /** Bytes in the queue. */
  queued = 0;
  /** Flat; set if the message ends behind the queue. */
  #trailers: readonly string[] | undefined = undefined;

  constructor(session: Http2Session, id: number, sendWindow: number, isRemoteEnded: boolean) {
    this.session = session;
    this.id = id;
    this.#sendWindow = sendWindow;
    this.isRemoteEnded = isRemoteEnded;
  }

  /**
   * Sends a header. Not for closed streams.
   * @param block from `session.encoder`, which the peer has to decode in the same order
   */
  header(block: string, isLast: boolean): void {
    this.session.sendHeader(this, block, isLast);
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
    const size =
      this.queued > 0 ? 0 : Math.min(chunk.length, this.session.sendable(this.#sendWindow));
    const isWhole = size === chunk.length;
    let isHeld = false;
    if (size > 0) {
      this.#sendWindow -= size;
      isHeld = this.session.sendData(
        this,
        isWhole ? chunk : chunk.subarray(0, size),
        isLast && isWhole,
      );
    }
    if (!isWhole) {
      this.#queue.push(Buffer.from(chunk.subarray(Math.max(size, 0))));
      this.queued += chunk.length - Math.max(size, 0);
      if (isLast) this.#trailers = [];
      this.session.wait(this);
    } else if (isLast) this.#end();
    // To measure the connection, gRPC clients may send a WINDOW_UPDATE and a PING for each message.
    else this.session.progressed(2);
    return isHeld;
  }

  /**
   * Ends the message.
   * @param trailers flat
   */
  end(trailers: readonly string[]): void {
    if (this.isClosed || this.isEnded) return;
    if (this.queued > 0) this.#trailers = trailers;
    else this.#sendEnd(trailers);
  }

  /**
   * The message to the peer is complete, so the rest of the other one is not needed (RFC 9113,
   * 8.1).
   */
  ignoreRest(): void {
    if (this.isClosed || this.#isIgnored) return;
    this.handler = IGNORED;
    this.consumed(this.#unconsumed);
    this.#isIgnored = true;
    this.session.linger(this);
  }

  /** Aborts both messages. The handler is not told. */
  reset(error: number): void {
    if (this.isClosed) return;
    this.session.sendReset(this.id, error);
    this.#close();
  }

  /** Whether no more should be written now. */
  get isCongested(): boolean {
    return this.queued > 0 || this.session.isCongested;
  }

  /** The handler needs that much content no more. The peer may send the same again. */
  consumed(bytes: number): void {
    if (this.isClosed || this.#isIgnored) return;
    this.#unconsumed -= bytes;
    this.session.consumed(bytes);
    this.#widenFor(bytes);
  }

  /** Lets the peer send as much again, once it is worth a frame. */
  #widenFor(bytes: number): void {
    this.#consumed += bytes;
    if (this.isRemoteEnded || this.#consumed < STREAM_WINDOW / 2) return;
    this.#receiveWindow += this.#consumed;
    this.session.updateWindow(this, this.#consumed);
    this.#consumed = 0;
  }

  // For the session

  /** The queue waits for a window. */
  get isBlocked(): boolean {
    return this.queued > 0 && this.session.sendable(this.#sendWindow) <= 0;
  }

  /**
   * Sends a frame of the queue.
   * @returns whether there is more
   */
  sendNext(): boolean {
    const [chunk] = this.#queue;
    if (chunk !== undefined) {
      const size = Math.min(chunk.length, this.session.sendable(this.#sendWindow), MAX_FRAME_BYTES);
      if (size >= SMALL_FRAME_BYTES) this.session.progressed();
      if (size === chunk.length) this.#queue.shift();
      else this.#queue[0] = chunk.subarray(size);
      this.queued -= size;
      this.#sendWindow -= size;
      const isLast = this.queued === 0 && this.#trailers?.length === 0;
      this.session.sendData(this, chunk.subarray(0, size), isLast);
      if (this.queued > 0) return true;
      if (isLast) this.#end();
      else if (this.#trailers !== undefined) this.#sendEnd(this.#trailers);
    }
    this.handler.drained();
    return false;
  }

  /** The peer accepts more, or less after a change of its settings. */
  widen(bytes: number): void {
    this.#sendWindow += bytes;
    if (this.#sendWindow > MAX_WINDOW) this.fail(ERROR.flowControl);
  }

  /** A DATA frame begins. */
  receiving(length: number, padding: number): void {
    this.#receiveWindow -= length + padding;
    if (this.isRemoteEnded) this.fail(ERROR.streamClosed);
    else if (this.awaitsHeader) this.fail(ERROR.protocol);
    else if (this.#receiveWindow < 0) this.fail(ERROR.flowControl);
    else this.#widenFor(padding);
  }

  /** Content of the DATA frame arrives. */
  receive(chunk: Buffer): void {
    if (this.#isIgnored) {
      this.session.consumed(chunk.length);
      this.#widenFor(chunk.length);
      return;
    }
    this.#unconsumed += chunk.length;
    this.handler.data(chunk);
  }

  /** The response to a stream that this side has opened. */
  received(message: HeaderBlock): void {
    this.awaitsHeader = this.handler.header?.(message) !== true;
    if (message.isLast) this.remoteEnded(NO_FIELDS);
  }

  remoteEnded(trailers: readonly HeaderField[]): void {
    this.isRemoteEnded = true;
    this.handler.ended(trailers);
    if (this.isEnded) this.#complete();
  }

  /** The peer violated the protocol on this stream. */
  fail(error: number): void {
    if (this.isClosed) return;
    this.reset(error);
    this.handler.reset(error, true);
    this.session.wasted();
  }

  /** The peer has reset the stream. */
  wasReset(error: number): void {
    this.#close();
    this.handler.reset(error);
  }

  #sendEnd(trailers: readonly string[]): void {
    if (trailers.length === 0) this.session.sendData(this, NO_DATA, true);
    else {
      const { encoder } = this.session;
      let block = encoder.start();
      for (let i = 0; i < trailers.length; i += 2)
        block += encoder.field(trailers[i] ?? '', trailers[i + 1] ?? '');
      this.session.sendHeader(this, block, true);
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
    this.session.completed();
    this.#close();
  }

  #close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.#queue = [];
    this.queued = 0;
    this.session.remove(this, this.#unconsumed);
  }
}

const NO_FIELDS: readonly HeaderField[] = [];
const NO_DATA = Buffer.alloc(0);
/** Ignores everything. */
export const IGNORED: StreamHandler = {
  data: () => {},
  ended: () => {},
  reset: () => {},
  drained: () => {},
};
