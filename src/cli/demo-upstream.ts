import type { AddressInfo } from 'node:net';
import { createServer } from '../core/http.ts';

export interface DemoUpstream {
  /** `http://127.0.0.1:<port>` */
  readonly origin: string;
  close(): Promise<void>;
}

/**
 * An upstream for a first try without a configuration. Responds to each request with its method,
 * URL and headers, and returns the messages of WebSockets.
 */
export async function startDemoUpstream(): Promise<DemoUpstream> {
  const server = createServer((req, res) => {
    req.resume();
    req.on('end', () => {
      const body = `${JSON.stringify({ message: 'Hello from behind Sluice.', method: req.method, url: req.url, headers: req.headers }, undefined, 2)}\n`;
      res.writeHead(200, {
        'content-type': 'application/json',
        'content-length': Buffer.byteLength(body),
      });
      res.end(body);
    });
  });
  server.on('upgrade', async (req, socket, head) => {
    socket.on('error', () => {});
    const { WebSocketServer } = await import('ws');
    new WebSocketServer({ noServer: true, maxPayload: 65_536 }).handleUpgrade(
      req,
      socket,
      head,
      (client) => {
        client.on('error', () => {});
        client.on('message', (data, binary) => {
          // Clients that do not read would fill the memory.
          client.pause();
          client.send(data, { binary }, () => client.resume());
        });
      },
    );
  });
  server.keepAliveTimeout = 120_000;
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
