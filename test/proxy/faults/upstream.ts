/** The application behind Sluice. It records on which connection each request has arrived. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { createServer as createHttp1Server } from 'node:http';
import { createServer as createHttp2Server } from 'node:http2';
import type { Socket } from 'node:net';
import { createServer } from 'node:net';
import type { Duplex, Readable, Writable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { createServer as createTlsServer } from 'node:tls';
import { WebSocketServer } from 'ws';
import type { KeyPair } from '../../support/inputs/certificates.ts';
import { decrypted } from './clients.ts';
import type { ListenAddress } from './connection-names.ts';
import { ConnectionNames, endpointOf, machineTime } from './connection-names.ts';

/** What a request asks the application to do. It is the last but one segment of the path. */
export type Action =
  | 'small'
  | 'large'
  | 'stream'
  | 'echo'
  | 'websocket'
  /** Begins a response, and then closes the connection or resets the stream. */
  | 'break'
  /** Never responds. */
  | 'hang'
  /** Begins an event stream, and never continues it. */
  | 'hold';

/** One arrival of a request. A request that Sluice retries has several. */
export interface Arrival {
  readonly connection: string;
  readonly acceptedAt: number;
}

const LARGE_BYTES = 300_000;
const STREAM_PARTS = 4;
const SWITCHING_PROTOCOLS =
  'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n';

/** Returns the correct body of a response. No two requests have the same. */
export function contentOf(action: Action, id: string): string {
  const line = `${action} ${id}\n`;
  if (action === 'small' || action === 'hold') return line;
  if (action === 'stream') return line.repeat(STREAM_PARTS);
  return line.repeat(Math.ceil(LARGE_BYTES / line.length));
}

/** What the responses of HTTP/1.1 and HTTP/2 have in common. */
interface Response extends Writable {
  setHeader(name: string, value: string | number): unknown;
}

/** The application's side of a request that the test answers itself. */
export interface Accepted {
  readonly input: Readable;
  readonly output: Writable;
  /** A tunnel has no response, because it is already established. */
  readonly response?: Response;
}

/** One server of the application. */
export class RecordingUpstream implements Disposable {
  /** The arrivals of each request, by the last segment of its path. */
  readonly arrivals = new Map<string, Arrival[]>();
  healthChecks = 0;
  /** The number of responses that have neither ended nor been canceled. */
  openResponses = 0;
  readonly #sockets = new Set<Socket>();
  readonly #awaited = new Map<string, (accepted: Accepted) => void>();
  readonly #names = new ConnectionNames();
  readonly #webSockets = new WebSocketServer({ noServer: true });
  readonly #listener = createServer({ noDelay: true }, (socket) => this.#accept(socket));
  readonly #protocol: 'http/1.1' | 'h2';
  readonly #tls: { cert: Buffer; key: Buffer } | undefined;

  constructor(protocol: 'http/1.1' | 'h2', tls: KeyPair | undefined) {
    this.#protocol = protocol;
    this.#tls = tls && { cert: readFileSync(tls.cert), key: readFileSync(tls.key) };
  }

  /** Listens on a Unix socket, or on a free port if there is no path. */
  async listen(path: string | undefined): Promise<this> {
    this.#listener.listen(path ?? { host: '127.0.0.1', port: 0 });
    await once(this.#listener, 'listening');
    return this;
  }

  get endpoint(): ListenAddress {
    return endpointOf(this.#listener);
  }

  /** The entry for the setting `servers`. */
  get url(): string {
    if (typeof this.endpoint === 'string') return `unix:${this.endpoint}`;
    return `${this.#tls ? 'https' : 'http'}://127.0.0.1:${this.endpoint}`;
  }

  /** Resolves when the request for `path` arrives, and leaves its bodies to the caller. */
  awaitRequest(path: string): Promise<Accepted> {
    return new Promise((resolve) => this.#awaited.set(path, resolve));
  }

  [Symbol.dispose](): void {
    this.#listener.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Gives each connection an HTTP server of its own, which knows the name of the connection. */
  #accept(raw: Socket): void {
    const connection = this.#names.next(this.endpoint, raw.remotePort);
    const arrival = { connection, acceptedAt: machineTime() };
    this.#sockets.add(raw);
    raw.on('close', () => this.#sockets.delete(raw)).on('error', () => {});

    const serve = (socket: Socket): void =>
      void this.#serverFor(arrival).emit('connection', socket);
    if (this.#tls === undefined) {
      serve(raw);
      return;
    }
    const options = { ...this.#tls, ALPNProtocols: [this.#protocol] };
    const server = createTlsServer(options, async (secure) => {
      secure.on('error', () => secure.destroy());
      serve(this.#protocol === 'h2' ? await decrypted(secure) : secure);
    });
    server.emit('connection', raw);
  }

  #serverFor(arrival: Arrival) {
    const respond = (request: Readable & { url?: string | undefined }, response: Response) =>
      void this.#respond(request, response, arrival).catch(() => response.destroy());
    // By default, Node.js refuses new requests while 10 MB of responses wait to be sent.
    if (this.#protocol === 'h2') return createHttp2Server({ maxSessionMemory: 1_000 }, respond);

    // The server never closes an idle connection, but its header makes Sluice do so after a second.
    const server = createHttp1Server({ keepAliveTimeout: 0 }, (request, response) => {
      response.setHeader('Keep-Alive', 'timeout=2');
      respond(request, response);
    });
    return server.on('upgrade', (request: IncomingMessage, socket: Duplex, head) => {
      if (this.#handOver(request.url, { input: socket, output: socket })) {
        socket.allowHalfOpen = true;
        socket.on('error', () => {}).write(SWITCHING_PROTOCOLS);
        return;
      }
      this.#record(request.url, arrival);
      this.#webSockets.handleUpgrade(request, socket, head, (webSocket) => {
        webSocket.on('message', (message) => webSocket.send(message)).on('error', () => {});
      });
    });
  }

  /** Returns false if nobody awaits the request. */
  #handOver(path = '', accepted: Accepted): boolean {
    this.#awaited.get(path)?.(accepted);
    return this.#awaited.delete(path);
  }

  #record(path: string | undefined, arrival: Arrival): { action: string; id: string } {
    const [action = '', id = ''] = (path ?? '').split('/').slice(-2);
    this.arrivals.set(id, [...(this.arrivals.get(id) ?? []), arrival]);
    return { action, id };
  }

  async #respond(
    request: Readable & { url?: string | undefined },
    response: Response,
    arrival: Arrival,
  ): Promise<void> {
    if (request.url === '/health') {
      this.healthChecks++;
      response.end();
      return;
    }

    response.on('error', () => {});
    if (this.#handOver(request.url, { input: request, output: response, response })) return;

    const { action, id } = this.#record(request.url, arrival);
    this.openResponses++;
    response.on('close', () => this.openResponses--);
    if (action === 'small' || action === 'large') {
      const content = contentOf(action, id);
      response.setHeader('Content-Length', content.length);
      response.end(content);
    } else if (action === 'echo') {
      response.end(await buffer(request));
    } else if (action === 'stream') {
      for (const line of contentOf(action, id).split(/(?<=\n)/)) {
        response.write(line);
        await nextIteration();
      }
      response.end();
    } else if (action === 'break') {
      response.write(contentOf(action, id).slice(0, 100), () => response.destroy(new Error('off')));
    } else if (action === 'hold') {
      response.setHeader('Content-Type', 'text/event-stream');
      response.write(contentOf(action, id));
    }
  }
}
