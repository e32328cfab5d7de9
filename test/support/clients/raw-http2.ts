/** An HTTP/2 client that can violate the protocol. */
import assert from 'node:assert/strict';
import { Buffer } from 'node:buffer';
import type { TestContext } from 'node:test';
import type { HeaderField } from '../../../src/http/http2/hpack.ts';
import { HpackDecoder } from '../../../src/http/http2/hpack.ts';
import { eventually } from '../time/eventually.ts';
import { RawClient } from './raw-http.ts';

export const FRAMES = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  ping: 6,
  goaway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;
export const END_STREAM = 1;
export const END_HEADERS = 4;
export const PREFACE = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';

export interface Frame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Buffer;
}

/** A frame as Latin-1 text. */
export function frame(type: number, flags: number, stream: number, payload = ''): string {
  const header = Buffer.alloc(9);
  header.writeUIntBE(payload.length, 0, 3);
  header.writeUInt8(type, 3);
  header.writeUInt8(flags, 4);
  header.writeUInt32BE(stream, 5);
  return header.toString('latin1') + payload;
}

export function uint32(value: number): string {
  return String.fromCharCode(value >>> 24, (value >>> 16) & 255, (value >>> 8) & 255, value & 255);
}

/**
 * A header block without compression.
 * @param fields flat
 */
export function headerBlock(fields: readonly string[]): string {
  return fields.map((text, i) => (i % 2 === 0 ? '\0' : '') + length(text.length) + text).join('');
}

function length(size: number): string {
  if (size < 127) return String.fromCharCode(size);
  let text = '\x7f';
  let rest = size - 127;
  for (; rest >= 128; rest >>= 7) text += String.fromCharCode((rest & 127) | 128);
  return text + String.fromCharCode(rest);
}

export const GET = [':method', 'GET', ':scheme', 'http', ':path', '/', ':authority', 'h'];
export const POST = [':method', 'POST', ...GET.slice(2)];

/** The HEADERS frame of a request without a body. */
export function get(stream: number, path = '/'): string {
  return headers(stream, [':method', 'GET', ':scheme', 'http', ':path', path, ':authority', 'h']);
}

export function headers(stream: number, fields: readonly string[], flags = END_STREAM): string {
  return frame(FRAMES.headers, flags | END_HEADERS, stream, headerBlock(fields));
}

export class RawHttp2Client extends RawClient {
  readonly #decoder = new HpackDecoder();
  #read = 0;
  readonly #frames: Frame[] = [];
  readonly #fields = new Map<Frame, readonly HeaderField[]>();

  /** @param settings payload of the SETTINGS frame */
  static async connect(t: TestContext, port: number, settings = ''): Promise<RawHttp2Client> {
    const { socket } = await RawClient.open(t, port);
    socket.setNoDelay();
    const client = new RawHttp2Client(socket);
    client.send(PREFACE + frame(FRAMES.settings, 0, 0, settings));
    return client;
  }

  /** All complete frames received so far. */
  get frames(): readonly Frame[] {
    for (;;) {
      const header = Buffer.from(this.text.slice(this.#read, this.#read + 9), 'latin1');
      if (header.length < 9) return this.#frames;
      const end = this.#read + 9 + header.readUIntBE(0, 3);
      if (this.text.length < end) return this.#frames;
      const payload = Buffer.from(this.text.slice(this.#read + 9, end), 'latin1');
      const received = {
        type: header[3] ?? 0,
        flags: header[4] ?? 0,
        stream: header.readUInt32BE(5),
        payload,
      };
      this.#read = end;
      this.#frames.push(received);
      if (received.type === FRAMES.headers) {
        const decoded = this.#decoder.decode(payload, 1e9);
        assert.ok(decoded, 'a valid header block');
        this.#fields.set(received, decoded.fields);
      }
    }
  }

  ofType(type: number, stream?: number): Frame[] {
    return this.frames.filter(
      (each) => each.type === type && (stream === undefined || each.stream === stream),
    );
  }

  /** Waits for the first frame of a type. */
  async frame(type: number, stream?: number): Promise<Frame> {
    await eventually(
      () =>
        `frame ${type} on stream ${stream}; ` +
        `got ${this.frames.map((each) => `${each.type}/${each.stream}`)}`,
      () => this.ofType(type, stream).length > 0,
    );
    const [first] = this.ofType(type, stream);
    assert.ok(first);
    return first;
  }

  /**
   * Waits for the header of a response.
   * @returns its status
   */
  async status(stream: number): Promise<number> {
    const fields = this.#fields.get(await this.frame(FRAMES.headers, stream)) ?? [];
    return Number(fields.find(({ name }) => name === ':status')?.value);
  }

  /**
   * Waits for a reset of the stream.
   * @returns the error code
   */
  async resetError(stream: number): Promise<number> {
    return (await this.frame(FRAMES.reset, stream)).payload.readUInt32BE();
  }

  /**
   * Waits for GOAWAY and the end of the connection.
   * @returns the error code
   */
  async goawayError(): Promise<number> {
    await this.closed();
    return this.ofType(FRAMES.goaway).at(-1)?.payload.readUInt32BE(4) ?? -1;
  }
}
