/** A TCP relay that can interrupt the connections between a client and a server. */
import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { connect, createServer } from 'node:net';

export interface Relay extends AsyncDisposable {
  readonly port: number;
  /** Drops all data but keeps connections open, also new ones. */
  cut(): void;
  /**
   * Relays data again, on new connections. Closes the interrupted ones, because they have lost
   * data.
   */
  restore(): void;
  /** Closes all connections, and accepts new ones. */
  reset(): void;
  /** Keeps the next new connection open, but relays none of its data. */
  ignoreNext(): void;
  /** Relays new connections to another port, like a proxy after a failover. */
  switchTo(port: number): void;
}

/** Relays from `host` to `port` of 127.0.0.1. By default, the relay listens on a free port. */
export async function startRelay(port: number, host = '127.0.0.1', ownPort = 0): Promise<Relay> {
  const sockets = new Set<Socket>();
  let targetPort = port;
  let interrupted = false;
  let ignoresNext = false;
  const relay = (from: Socket, to: Socket | undefined): void => {
    sockets.add(from);
    from.on('data', (bytes: Buffer) => {
      if (!interrupted) to?.write(bytes);
    });
    from.on('close', () => {
      sockets.delete(from);
      if (!interrupted) to?.destroy();
    });
    from.on('error', () => from.destroy());
  };
  const server = createServer({ noDelay: true }, (client) => {
    const isIgnored = interrupted || ignoresNext;
    ignoresNext = false;
    if (isIgnored) return relay(client, undefined);

    const target = connect({ port: targetPort, host: '127.0.0.1', noDelay: true });
    relay(client, target);
    relay(target, client);
  });
  const reset = (): void => {
    for (const socket of sockets) socket.destroy();
  };
  server.listen(ownPort, host);
  await once(server, 'listening');
  return {
    port: (server.address() as AddressInfo).port,
    cut: () => {
      interrupted = true;
    },
    restore: () => {
      interrupted = false;
      reset();
    },
    reset,
    switchTo: (newPort) => {
      targetPort = newPort;
    },
    ignoreNext: () => {
      ignoresNext = true;
    },
    [Symbol.asyncDispose]: async () => {
      const closed = once(server, 'close');
      server.close();
      reset();
      await closed;
    },
  };
}
