/**
 * The frames of HTTP/2 (RFC 9113, 4 and 6): their numbers, a reader, and writers that return
 * Latin-1 text.
 */
import { Buffer } from 'node:buffer';

/** What a client sends first (RFC 9113, 3.4). */
export const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';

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

export const END_STREAM = 0x1;
export const ACK = 0x1;
export const END_HEADERS = 0x4;
const PADDED = 0x8;
const HAS_PRIORITY = 0x20;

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

/** For messages: `REFUSED_STREAM`. */
export function errorName(error: number): string {
  const name = Object.entries(ERROR).find(([, code]) => code === error)?.[0];
  return name === undefined
    ? `code ${error}`
    : name.replace(/[A-Z]/g, (letter) => `_${letter}`).toUpperCase();
}

/**
 * Largest payload that each side accepts unless it says otherwise. Sluice neither raises nor uses a
 * higher one.
 */
export const MAX_FRAME_BYTES = 16_384;
const HEADER_BYTES = 9;
const NO_BYTES = Buffer.alloc(0);

export interface FrameHandler {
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
  /** Of the DATA frame in progress: content and padding still to come. */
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

  /** Bytes that were not read. */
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

  resume(): void {
    this.#isPaused = false;
    if (this.#partial !== undefined) this.read(NO_BYTES);
  }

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
    // A copy, because the rest would keep the whole read buffer in memory.
    if (at < bytes.length && !this.#isStopped) this.#partial = Buffer.from(bytes.subarray(at));
  }

  /**
   * @returns the index behind the frame, or behind the header of a DATA frame; `at` if it is
   *   incomplete
   */
  #readFrame(bytes: Buffer, at: number): number {
    const available = bytes.length - at;
    if (available < HEADER_BYTES) return at;
    const length = bytes.readUIntBE(at, 3);
    const type = bytes[at + 3] ?? 0;
    const flags = bytes[at + 4] ?? 0;
    const stream = bytes.readUInt32BE(at + 5) & 0x7fffffff;
    if (length > MAX_FRAME_BYTES) {
      this.#handler.invalidFrame(ERROR.frameSize, `a frame of ${length} bytes`);
      return at;
    }
    const isPadded = (flags & PADDED) !== 0 && (type === DATA || type === HEADERS);
    let start = at + HEADER_BYTES;
    let end = start + length;
    if (type === DATA ? isPadded && available === HEADER_BYTES : available < HEADER_BYTES + length)
      return at;
    if (isPadded) {
      end -= bytes[start] ?? 0;
      start++;
    }
    if (type === HEADERS && (flags & HAS_PRIORITY) !== 0) {
      if (bytes.readUInt32BE(Math.min(start, bytes.length - 4)) << 1 === stream << 1) {
        this.#handler.invalidFrame(ERROR.protocol, 'a stream that depends on itself');
        return at;
      }
      start += 5;
    }
    if (start > end) {
      this.#handler.invalidFrame(ERROR.protocol, 'a frame with more padding than content');
      return at;
    }
    if (type !== DATA) {
      this.#handler.frame(type, flags, stream, bytes.subarray(start, end));
      return at + HEADER_BYTES + length;
    }
    this.#dataStream = stream;
    this.#isLast = (flags & END_STREAM) !== 0;
    this.#contentLeft = end - start;
    this.#paddingLeft = at + HEADER_BYTES + length - end;
    this.#isInData = true;
    this.#handler.dataFrame(stream, end - start, length - (end - start), this.#isLast);
    return start;
  }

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

export function frameHeader(length: number, type: number, flags: number, stream: number): string {
  return (
    String.fromCharCode(length >> 16, (length >> 8) & 0xff, length & 0xff, type, flags) +
    uint32(stream)
  );
}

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

/** @param settings pairs of identifier and value (RFC 9113, 6.5) */
export function settingsFrame(settings: readonly (readonly [number, number])[]): string {
  const payload = settings
    .map(([id, value]) => String.fromCharCode(id >> 8, id & 0xff) + uint32(value))
    .join('');
  return frameHeader(payload.length, SETTINGS, 0, 0) + payload;
}

export function rstStreamFrame(stream: number, error: number): string {
  return frameHeader(4, RST_STREAM, 0, stream) + uint32(error);
}

export function windowUpdateFrame(stream: number, increment: number): string {
  return frameHeader(4, WINDOW_UPDATE, 0, stream) + uint32(increment);
}

/** @param lastStream the last stream of the peer that is or was served */
export function goawayFrame(lastStream: number, error: number, reason = ''): string {
  return frameHeader(8 + reason.length, GOAWAY, 0, 0) + uint32(lastStream) + uint32(error) + reason;
}
