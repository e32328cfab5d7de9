/** The echo service that `sluice` protects when it is started without any configuration. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { createServer } from '../../base/network/http.ts';

const MAX_MESSAGE_BYTES = 65_536;
/** How long an idle connection from the gateway stays open. */
const KEEP_ALIVE_MS = 120_000;

/** A running echo service. */
export interface DemoUpstream {
  /** `http://127.0.0.1:<port>` */
  readonly origin: string;
  close(): Promise<void>;
}

/**
 * Starts the service on a free port of loopback. It responds to each request with its method, URL
 * and headers, and returns the messages of WebSockets.
 */
export async function startDemoUpstream(): Promise<DemoUpstream> {
  const server = createServer(echoRequest);
  server.on('upgrade', echoMessages);
  server.keepAliveTimeout = KEEP_ALIVE_MS;
  await new Promise<void>((resolve, reject) => {
    server.once('error', reject);
    server.listen(0, '127.0.0.1', resolve);
  });

  const { port } = server.address() as AddressInfo;
  return {
    origin: `http://127.0.0.1:${port}`,
    close: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
}

function echoRequest(request: IncomingMessage, response: ServerResponse): void {
  request.resume();
  request.on('end', () => {
    const { method, url, headers } = request;
    const echo = { message: 'Hello from behind Sluice.', method, url, headers };
    const body = `${JSON.stringify(echo, undefined, 2)}\n`;
    response.writeHead(200, {
      'content-type': 'application/json',
      'content-length': Buffer.byteLength(body),
    });
    response.end(body);
  });
}

async function echoMessages(request: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
  socket.on('error', () => {});
  const { WebSocketServer } = await import('ws');
  const server = new WebSocketServer({ noServer: true, maxPayload: MAX_MESSAGE_BYTES });
  server.handleUpgrade(request, socket, head, (client) => {
    client.on('error', () => {});
    client.on('message', (data, binary) => {
      // Clients that do not read would fill the memory.
      client.pause();
      client.send(data, { binary }, () => client.resume());
    });
  });
}
