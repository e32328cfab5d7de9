/**
 * The frames of HTTP/2 (RFC 9113, 4 and 6): their numbers, a reader, and writers that return
 * Latin-1 text.
 */
import { Buffer } from 'node:buffer';
import { ownCopy } from '../read-buffer.ts';

/** What a client sends first (RFC 9113, 3.4). */
export const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';

// The types of frames.
export const DATA = 0;
export const HEADERS = 1;
export const PRIORITY = 2;
export const RST_STREAM = 3;
export const SETTINGS = 4;
export const PUSH_PROMISE = 5;
export const PING = 6;
export const GOAWAY = 7;
export const WINDOW_UPDATE = 8;
export const CONTINUATION = 9;

// The flags of frames.
export const END_STREAM = 0x1;
export const ACK = 0x1;
export const END_HEADERS = 0x4;
const PADDED = 0x8;
const HAS_PRIORITY = 0x20;

/** The stream ID of frames that concern the whole connection. */
export const CONNECTION_ID = 0;
/** The highest stream ID. */
export const MAX_STREAM_ID = 2 ** 31 - 1;

/** The identifiers in a SETTINGS frame (RFC 9113, 6.5.2). */
export const SETTING = {
  headerTableSize: 1,
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6,
} as const;

/** The bytes that flow control allows on a new connection or stream, and at most (6.9). */
export const DEFAULT_WINDOW = 65_535;
export const MAX_WINDOW = 2 ** 31 - 1;

// The sizes of payloads. A setting has an identifier of two bytes and a value of four.
export const SETTING_ID_BYTES = 2;
export const SETTING_BYTES = 6;
export const PING_BYTES = 8;
export const PRIORITY_BYTES = 5;
export const RST_STREAM_BYTES = 4;
export const WINDOW_UPDATE_BYTES = 4;
export const GOAWAY_BYTES = 8;

/** Error codes (RFC 9113, 7). */
export const ERROR = {
  none: 0,
  protocol: 1,
  internal: 2,
  flowControl: 3,
  streamClosed: 5,
  frameSize: 6,
  refusedStream: 7,
  cancel: 8,
  compression: 9,
  enhanceYourCalm: 11,
} as const;

/** Returns the name of an error code for messages, such as `REFUSED_STREAM`. */
export function errorName(error: number): string {
  const name = Object.entries(ERROR).find(([, code]) => code === error)?.[0];
  return name === undefined
    ? `code ${error}`
    : name.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase();
}

/**
 * The largest payload that each side accepts unless its settings allow more. Sluice neither
 * announces nor sends larger ones.
 */
export const MAX_FRAME_BYTES = 16_384;

// The header of a frame: length (3 bytes), type, flags, stream ID (4 bytes).
const LENGTH_BYTES = 3;
const TYPE_OFFSET = 3;
const FLAGS_OFFSET = 4;
const STREAM_OFFSET = 5;
const STREAM_BYTES = 4;
const HEADER_BYTES = 9;

const NO_BYTES = Buffer.alloc(0);

/** Receives the frames that a {@link FrameReader} finds. */
export interface FrameHandler {
  /** Comes before each frame. If it returns false, the frame is kept, and offered again later. */
  mayRead(type: number): boolean;
  /**
   * A DATA frame begins.
   * @param length of its content
   * @param padding further bytes that flow control counts
   */
  dataFrame(stream: number, length: number, padding: number, isLast: boolean): void;
  /** Content of the DATA frame, in pieces. */
  data(stream: number, chunk: Buffer): void;
  /** The DATA frame is complete. */
  dataFrameEnd(stream: number, isLast: boolean): void;
  /** Any other frame. The payload is valid until this returns; padding and priority are removed. */
  frame(type: number, flags: number, stream: number, payload: Buffer): void;
  /** The input is not a valid frame. Nothing more is read. */
  invalidFrame(error: number, reason: string): void;
}

/** Splits the input into frames. Only DATA frames are passed on before they are complete. */
export class FrameReader {
  readonly #handler: FrameHandler;
  /** The start of an incomplete frame. */
  #partial: Buffer | undefined = undefined;
  // The DATA frame in progress, with the bytes of content and padding that are still to come.
  #contentLeft = 0;
  #paddingLeft = 0;
  #dataStream = 0;
  #isInData = false;
  #isLast = false;
  #isStopped = false;
  #isPaused = false;

  constructor(handler: FrameHandler) {
    this.#handler = handler;
  }

  /** The number of bytes that have arrived but were not passed on yet. */
  get buffered(): number {
    return this.#partial?.length ?? 0;
  }

  /** Ignores all further input. */
  stop(): void {
    this.#isStopped = true;
    this.#partial = undefined;
  }

  /** Keeps all input behind the current frame until `resume`. */
  pause(): void {
    this.#isPaused = true;
  }

  /** Passes on the input that was kept since `pause`. */
  resume(): void {
    this.#isPaused = false;
    // Even without input, the end of an empty DATA frame may be left to pass on.
    this.read(NO_BYTES);
  }

  /** Passes the frames in `chunk` to the handler, and keeps a copy of an incomplete rest. */
  read(chunk: Buffer): void {
    const bytes = this.#partial === undefined ? chunk : Buffer.concat([this.#partial, chunk]);
    this.#partial = undefined;

    let at = 0;
    while (!this.#isStopped && !this.#isPaused) {
      if (this.#isInData) {
        at = this.#readData(bytes, at);
        if (this.#isInData) break;
      } else {
        const next = this.#readFrame(bytes, at);
        if (next === at) break;
        at = next;
      }
    }

    // The rest is copied, because it would keep the whole read buffer in memory.
    if (at < bytes.length && !this.#isStopped) this.#partial = ownCopy(bytes.subarray(at));
  }

  /**
   * Reads a whole frame, or the header of a DATA frame. Returns the index behind what it has read,
   * or `at` if the frame is incomplete or invalid, or has to wait.
   */
  #readFrame(bytes: Buffer, at: number): number {
    if (bytes.length - at < HEADER_BYTES) return at;

    const length = bytes.readUIntBE(at, LENGTH_BYTES);
    const type = bytes.readUInt8(at + TYPE_OFFSET);
    const flags = bytes.readUInt8(at + FLAGS_OFFSET);
    const stream = readUint31(bytes, at + STREAM_OFFSET);
    if (length > MAX_FRAME_BYTES) {
      this.#handler.invalidFrame(ERROR.frameSize, `a frame of ${length} bytes`);
      return at;
    }

    const payloadAt = at + HEADER_BYTES;
    const frameEnd = payloadAt + length;
    const isPadded = (flags & PADDED) !== 0 && (type === DATA || type === HEADERS);
    // A padded frame begins with one byte for the length of its padding.
    let start = isPadded ? payloadAt + 1 : payloadAt;
    const neededEnd = type === DATA ? start : frameEnd;
    if (bytes.length < neededEnd || !this.#handler.mayRead(type)) return at;

    // An empty HEADERS frame lacks that byte, and is rejected below.
    const end = isPadded ? frameEnd - (bytes[payloadAt] ?? 0) : frameEnd;
    if (type === HEADERS && (flags & HAS_PRIORITY) !== 0) {
      const dependency = readUint31(bytes, Math.min(start, bytes.length - STREAM_BYTES));
      if (dependency === stream) {
        this.#handler.invalidFrame(ERROR.protocol, 'a stream that depends on itself');
        return at;
      }
      start += PRIORITY_BYTES;
    }
    if (start > end) {
      this.#handler.invalidFrame(ERROR.protocol, 'a frame with more padding than content');
      return at;
    }

    if (type !== DATA) {
      this.#handler.frame(type, flags, stream, bytes.subarray(start, end));
      return frameEnd;
    }

    const contentBytes = end - start;
    this.#dataStream = stream;
    this.#isLast = (flags & END_STREAM) !== 0;
    this.#contentLeft = contentBytes;
    this.#paddingLeft = frameEnd - end;
    this.#isInData = true;
    this.#handler.dataFrame(stream, contentBytes, length - contentBytes, this.#isLast);
    return start;
  }

  /** Reads content and padding of the DATA frame in progress. Returns the index behind them. */
  #readData(bytes: Buffer, at: number): number {
    const end = Math.min(bytes.length, at + this.#contentLeft);
    if (end > at) {
      this.#contentLeft -= end - at;
      this.#handler.data(
        this.#dataStream,
        at === 0 && end === bytes.length ? bytes : bytes.subarray(at, end),
      );
    }

    const behind = Math.min(bytes.length, end + this.#paddingLeft);
    this.#paddingLeft -= behind - end;
    if (this.#contentLeft + this.#paddingLeft === 0) {
      this.#isInData = false;
      this.#handler.dataFrameEnd(this.#dataStream, this.#isLast);
    }
    return behind;
  }
}

/** Reads a stream ID or a window size: four bytes, of which the first bit is reserved. */
export function readUint31(bytes: Buffer, at: number): number {
  return bytes.readUInt32BE(at) & 0x7fffffff;
}

/** Returns the nine bytes in front of a payload of `length` bytes. */
export function frameHeader(length: number, type: number, flags: number, stream: number): string {
  return (
    String.fromCharCode(length >> 16, (length >> 8) & 0xff, length & 0xff, type, flags) +
    uint32(stream)
  );
}

/** Returns a number as four bytes, the most significant first. */
export function uint32(value: number): string {
  return String.fromCharCode(value >>> 24, (value >> 16) & 0xff, (value >> 8) & 0xff, value & 0xff);
}

/** The frames of a header block: it continues in further frames if it is too long for one. */
export function headersFrames(stream: number, block: string, isLast: boolean): string {
  const flags = isLast ? END_STREAM : 0;
  if (block.length <= MAX_FRAME_BYTES)
    return frameHeader(block.length, HEADERS, flags | END_HEADERS, stream) + block;

  let frames =
    frameHeader(MAX_FRAME_BYTES, HEADERS, flags, stream) + block.slice(0, MAX_FRAME_BYTES);
  for (let at = MAX_FRAME_BYTES; at < block.length; at += MAX_FRAME_BYTES) {
    const part = block.slice(at, at + MAX_FRAME_BYTES);
    const isEnd = at + MAX_FRAME_BYTES >= block.length;
    frames += frameHeader(part.length, CONTINUATION, isEnd ? END_HEADERS : 0, stream) + part;
  }
  return frames;
}

/** Returns a SETTINGS frame with pairs of identifier and value (RFC 9113, 6.5). */
export function settingsFrame(settings: readonly (readonly [number, number])[]): string {
  const payload = settings
    .map(([id, value]) => String.fromCharCode(id >> 8, id & 0xff) + uint32(value))
    .join('');
  return frameHeader(payload.length, SETTINGS, 0, CONNECTION_ID) + payload;
}

/** Returns the frame that aborts a stream with a code of {@link ERROR}. */
export function rstStreamFrame(stream: number, error: number): string {
  return frameHeader(RST_STREAM_BYTES, RST_STREAM, 0, stream) + uint32(error);
}

/** Returns the frame that lets the peer send `increment` more bytes. */
export function windowUpdateFrame(stream: number, increment: number): string {
  return frameHeader(WINDOW_UPDATE_BYTES, WINDOW_UPDATE, 0, stream) + uint32(increment);
}

/**
 * Returns the frame that ends a connection.
 * @param lastStream the last stream of the peer that is or was served
 */
export function goawayFrame(lastStream: number, error: number, reason = ''): string {
  const header = frameHeader(GOAWAY_BYTES + reason.length, GOAWAY, 0, CONNECTION_ID);
  return header + uint32(lastStream) + uint32(error) + reason;
}
