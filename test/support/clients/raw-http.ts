/**
 * A client for tests whose subject is the bytes on a connection. It sends any text, and keeps all
 * that it receives, even if that is not valid HTTP. Other tests use `http.ts`.
 */
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import type { TestContext } from 'node:test';
import { eventually } from '../time/eventually.ts';

/** All values of a field in a flat list. */
export function values(raw: readonly string[], name: string): string[] {
  const out: string[] = [];
  for (let i = 0; i < raw.length; i += 2)
    if (raw[i]?.toLowerCase() === name) out.push(raw[i + 1] ?? '');
  return out;
}

/** A client that writes raw bytes. */
export class RawClient {
  readonly socket: Socket;
  text = '';
  ended = false;
  failed = false;
  constructor(socket: Socket) {
    this.socket = socket;
    socket.on('data', (chunk) => {
      this.text += chunk.toString('latin1');
    });
    socket.on('end', () => {
      this.ended = true;
    });
    socket.on('error', () => {
      this.failed = true;
    });
  }
  static async open(t: TestContext, port: number, localAddress = '127.0.0.1'): Promise<RawClient> {
    const socket = connect({ port, host: '127.0.0.1', localAddress, allowHalfOpen: true });
    t.after(() => socket.destroy());
    await new Promise<void>((resolve, reject) => {
      socket.once('connect', resolve);
      socket.once('error', reject);
    });
    return new RawClient(socket);
  }
  send(text: string): void {
    this.socket.write(text, 'latin1');
  }
  /** Waits until the received text meets the condition. */
  async until(done: (text: string) => boolean, what = 'a response'): Promise<string> {
    await eventually(
      () => `${what}; got: ${JSON.stringify(this.text)}`,
      () => done(this.text),
    );
    return this.text;
  }
  /** Waits until the peer has closed the connection. */
  async closed(): Promise<string> {
    await eventually(
      () => `the end; got: ${JSON.stringify(this.text)}`,
      () => this.ended || this.failed || this.socket.destroyed,
    );
    return this.text;
  }
}

export interface RawResponse {
  readonly status: number;
  readonly head: string;
  readonly body: string;
  readonly fields: string[];
}

/** Sends bytes, and returns the first complete response. */
export async function rawRequest(
  t: TestContext,
  port: number,
  request: string,
): Promise<RawResponse> {
  const client = await RawClient.open(t, port);
  client.send(request);
  await eventually(
    () => `a response; got: ${JSON.stringify(client.text)}`,
    () => isWhole(client.text, request.startsWith('HEAD')) || client.ended || client.failed,
  );
  client.socket.destroy();
  return parseResponse(client.text);
}

/** Whether a text contains one complete response with Content-Length or chunks. */
export function isWhole(text: string, bodiless = false): boolean {
  const end = text.indexOf('\r\n\r\n');
  if (end === -1) return false;
  const head = text.slice(0, end).toLowerCase();
  const status = Number(text.slice(9, 12));
  if (status < 200 && status !== 101) return isWhole(text.slice(end + 4), bodiless);
  if (bodiless || status === 204 || status === 304 || status === 101) return true;
  const length = /\r\ncontent-length: (\d+)/.exec(head);
  if (length !== null) return text.length >= end + 4 + Number(length[1]);
  return head.includes('transfer-encoding: chunked') && /\r\n0\r\n([^\r\n]+\r\n)*\r\n$/.test(text);
}

export function parseResponse(text: string): RawResponse {
  const end = text.indexOf('\r\n\r\n');
  const head = end === -1 ? text : text.slice(0, end);
  const fields: string[] = [];
  for (const line of head.split('\r\n').slice(1)) {
    const colon = line.indexOf(':');
    fields.push(line.slice(0, colon), line.slice(colon + 1).trim());
  }
  const status = Number(text.slice(9, 12));
  const body = end === -1 ? '' : text.slice(end + 4);
  return {
    status: text.startsWith('HTTP/1.1 ') ? status : 0,
    head,
    body: dechunk(head, body),
    fields,
  };
}

function dechunk(head: string, body: string): string {
  if (!/\r\ntransfer-encoding: chunked/i.test(head)) return body;
  let out = '';
  let at = 0;
  for (;;) {
    const line = body.indexOf('\r\n', at);
    if (line === -1) return out;
    const size = Number.parseInt(body.slice(at, line), 16);
    if (!(size > 0)) return out;
    out += body.slice(line + 2, line + 2 + size);
    at = line + 4 + size;
  }
}
