/** An HTTP server behind Sluice. For responses that are not valid HTTP, see `raw-upstream.ts`. */
import { once } from 'node:events';
import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http';
import { createServer } from 'node:http';
import type { AddressInfo, Socket } from 'node:net';

export interface Upstream extends AsyncDisposable {
  readonly port: number;
  /** `http://127.0.0.1:PORT` */
  readonly url: string;
  readonly server: Server;
  /** Number of requests so far. */
  readonly requests: number;
  /** Number of open connections. */
  readonly connections: number;
  /** The open connections. */
  readonly sockets: ReadonlySet<Socket>;
  close(): Promise<void>;
}

export type Handler = (request: IncomingMessage, response: ServerResponse) => unknown;

const ok: Handler = (_request, response) => void response.end('ok\n');

/**
 * A node:http server on `fixedPort` of `host`, or on a free port. Responds with 200 `ok` by
 * default.
 */
export async function startUpstream(
  handler: Handler = ok,
  host = '127.0.0.1',
  fixedPort = 0,
): Promise<Upstream> {
  let requests = 0;
  const sockets = new Set<Socket>();
  const server = createServer({ keepAliveTimeout: 60_000 }, (message, response) => {
    requests++;
    void (async () => handler(message, response))().catch((error: unknown) =>
      response.destroy(error as Error),
    );
  });
  server.on('connection', (socket: Socket) => {
    sockets.add(socket);
    socket.on('close', () => sockets.delete(socket));
  });
  server.listen(fixedPort, host);
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const close = async (): Promise<void> => {
    if (!server.listening) return;
    const closed = once(server, 'close');
    server.close();
    // Unlike `closeAllConnections`, this also ends upgraded connections.
    for (const socket of sockets) socket.destroy();
    await closed;
  };
  return {
    port,
    url: `http://${host}:${port}`,
    server,
    get requests(): number {
      return requests;
    },
    get connections(): number {
      return sockets.size;
    },
    sockets,
    close,
    [Symbol.asyncDispose]: close,
  };
}

/** An upstream that responds with the received request as JSON. */
export const echo: RequestListener = (req: IncomingMessage, res: ServerResponse) => {
  const chunks: Buffer[] = [];
  req.on('data', (chunk: Buffer) => chunks.push(chunk));
  req.on('end', () => {
    const { method, url, rawHeaders, rawTrailers } = req;
    const body = Buffer.concat(chunks).toString('latin1');
    res.setHeader('content-type', 'application/json');
    res.end(JSON.stringify({ method, url, rawHeaders, rawTrailers, body }));
  });
};

export interface Echoed {
  method: string;
  url: string;
  rawHeaders: string[];
  rawTrailers: string[];
  body: string;
}
