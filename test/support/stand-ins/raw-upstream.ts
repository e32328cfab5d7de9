/** A TCP server behind Sluice, for responses that no HTTP library would send. */
import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { createServer } from 'node:net';
import type { Upstream } from './upstream.ts';

export type RawUpstream = AsyncDisposable & Pick<Upstream, 'port' | 'url' | 'sockets' | 'close'>;

/** Starts a server on a free port, which passes each connection to `listener`. */
export async function startRawUpstream(listener: (socket: Socket) => void): Promise<RawUpstream> {
  const sockets = new Set<Socket>();
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    sockets.add(socket);
    socket.on('error', () => {});
    socket.on('close', () => sockets.delete(socket));
    socket.on('end', () => socket.end());
    listener(socket);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  const close = async (): Promise<void> => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  return { port, url: `http://127.0.0.1:${port}`, sockets, close, [Symbol.asyncDispose]: close };
}

/** An upstream that responds to each request header with the given bytes. */
export function respondWith(
  response: string | ((head: string) => string),
): (socket: Socket) => void {
  return (socket) => {
    let text = '';
    socket.on('data', (chunk) => {
      text += chunk.toString('latin1');
      for (;;) {
        const end = text.indexOf('\r\n\r\n');
        if (end === -1) return;
        const head = text.slice(0, end + 4);
        text = text.slice(end + 4);
        socket.write(typeof response === 'string' ? response : response(head), 'latin1');
      }
    });
  };
}
