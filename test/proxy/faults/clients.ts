/** Clients that report exactly how much of a response has arrived, and never retry. */
import { once } from 'node:events';
import type { ClientHttp2Session } from 'node:http2';
import { constants } from 'node:http2';
import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer } from 'node:net';
import { TLSSocket } from 'node:tls';
import { WebSocket } from 'ws';

export interface Request {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly body?: string;
  /** If true, the request does not announce the length of its body. */
  readonly isChunked?: boolean;
}

export interface ObservedReply {
  /** The status is 0 if no complete header has arrived. */
  readonly status: number;
  readonly body: string;
  /** A response to HTTP/1.0 may end with its connection, which hides whether it is whole. */
  readonly end: 'complete' | 'broken' | 'unknown';
}

export const NO_REPLY: ObservedReply = { status: 0, body: '', end: 'broken' };

/** Formats a request of HTTP/1.x. Each of the additional `fields` ends with CRLF. */
export function http1Text(request: Request, version = '1.1', fields = ''): string {
  const { method, path, body, isChunked } = request;
  const start = `${method} ${path} HTTP/${version}\r\nHost: localhost\r\n${fields}`;
  if (body === undefined) return `${start}\r\n`;
  if (!isChunked || version === '1.0')
    return `${start}Content-Length: ${body.length}\r\n\r\n${body}`;
  const chunks = `${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`;
  return `${start}Transfer-Encoding: chunked\r\n\r\n${chunks}`;
}

/** Reads the responses of an HTTP/1.x connection, one after the other. */
export class Http1Reader {
  #input = '';
  #isClosed: boolean;
  #wake = (): void => {};

  constructor(socket: Socket) {
    this.#isClosed = socket.destroyed;
    socket.on('data', (chunk: Buffer) => {
      this.#input += chunk.toString('latin1');
      this.#wake();
    });
    socket.on('close', () => {
      this.#isClosed = true;
      this.#wake();
    });
  }

  async reply(): Promise<ObservedReply> {
    const head = await this.#readUntil('\r\n\r\n');
    if (head === undefined) return NO_REPLY;

    const status = Number(/^HTTP\/1\.[01] (\d{3}) /.exec(head)?.[1]);
    if (/^transfer-encoding: chunked/im.test(head)) return this.#readChunks(status);

    const length = /^content-length: (\d+)/im.exec(head)?.[1];
    const body = await this.#read(Number(length ?? Infinity));
    if (length === undefined) return { status, body, end: 'unknown' };
    return { status, body, end: body.length === Number(length) ? 'complete' : 'broken' };
  }

  async #readChunks(status: number): Promise<ObservedReply> {
    let body = '';
    for (;;) {
      const sizeLine = await this.#readUntil('\r\n');
      if (sizeLine === undefined) return { status, body, end: 'broken' };
      const size = Number.parseInt(sizeLine, 16);
      body += await this.#read(size);
      if ((await this.#readUntil('\r\n')) === undefined) return { status, body, end: 'broken' };
      if (size === 0) return { status, body, end: 'complete' };
    }
  }

  /** Returns fewer bytes if the connection closes first. */
  async #read(length: number): Promise<string> {
    await this.#waitFor(() => this.#input.length >= length);
    const bytes = this.#input.slice(0, length);
    this.#input = this.#input.slice(length);
    return bytes;
  }

  /** Returns undefined if the connection closes first. */
  async #readUntil(delimiter: string): Promise<string | undefined> {
    await this.#waitFor(() => this.#input.includes(delimiter));
    const at = this.#input.indexOf(delimiter);
    return at === -1 ? undefined : this.#read(at + delimiter.length);
  }

  async #waitFor(hasArrived: () => boolean): Promise<void> {
    while (!hasArrived() && !this.#isClosed) {
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }
}

/**
 * Returns a TCP socket that carries the content of a TLS socket, and ends after it.
 *
 * `node:http2` needs such a socket to survive a reset. It stops reading while it writes, and a TLS
 * write that meets a reset may never complete (https://github.com/nodejs/node/issues/55804). On a
 * stream without a native handle, it can fail an internal assertion of Node.js instead.
 */
export async function decrypted(secure: TLSSocket): Promise<Socket> {
  const server = createServer({ noDelay: true }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const plain = connect({ port, host: '127.0.0.1', noDelay: true }).on('error', () => {});
  const [[relay]] = await Promise.all([once(server, 'connection'), once(plain, 'connect')]);
  server.close();

  relay.on('error', () => secure.destroy());
  secure.pipe(relay, { end: false }).pipe(secure);
  void closed(secure).then(() => relay.unpipe().resume().end());
  return plain;
}

/** Sends one request on an HTTP/2 connection. */
export async function http2Reply(
  session: ClientHttp2Session,
  request: Request,
): Promise<ObservedReply> {
  if (session.closed || session.destroyed) return NO_REPLY;

  const { method, path, body: upload, isChunked } = request;
  const length = upload === undefined || isChunked ? {} : { 'content-length': upload.length };
  const stream = session.request({ ':method': method, ':path': path, ...length });
  let status = 0;
  let body = '';
  stream.on('response', (headers) => {
    status = Number(headers[':status']);
  });
  stream.on('data', (chunk: Buffer) => {
    body += chunk.toString('latin1');
  });
  stream.on('error', () => {});
  if (upload !== undefined) stream.end(upload);

  await new Promise((resolve) => stream.on('close', resolve));
  const isReset = stream.rstCode !== constants.NGHTTP2_NO_ERROR;
  const isComplete = status !== 0 && !isReset && !session.destroyed;
  return { status, body, end: isComplete ? 'complete' : 'broken' };
}

/**
 * Resolves when the TLS handshake of a new socket has completed or failed. Await it immediately
 * before passing the socket to `node:http`. In Node.js 24.24, a request fails with "socket hang up"
 * if its connected socket has unread bytes, even if they belong to the handshake or to a session
 * ticket.
 */
export async function handshakeEnded(socket: Socket): Promise<void> {
  if (!(socket instanceof TLSSocket) || socket.destroyed) return;
  await new Promise((resolve) => socket.once('secureConnect', resolve).once('close', resolve));
}

/** Opens a WebSocket, sends `message`, and closes the WebSocket when a message has come back. */
export async function webSocketReply(
  socket: Socket,
  path: string,
  message: string,
): Promise<ObservedReply> {
  await handshakeEnded(socket);
  if (socket.destroyed) return NO_REPLY;

  const webSocket = new WebSocket(`ws://localhost${path}`, { createConnection: () => socket });
  let reply = NO_REPLY;
  webSocket.on('open', () => webSocket.send(message));
  webSocket.on('message', (echo) => {
    reply = { status: 101, body: String(echo), end: 'complete' };
    webSocket.close();
  });
  await once(webSocket, 'close').catch(() => {});
  return reply;
}

/** Resolves when the socket is closed. It discards what arrives until then. */
export async function closed(socket: Socket): Promise<void> {
  if (!socket.destroyed) await new Promise((resolve) => socket.on('close', resolve).resume());
}
