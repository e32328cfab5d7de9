/** Gives a connection the same name at both of its ends, although they are in two processes. */
import type { Server } from 'node:net';

/** Where a server listens: a port of 127.0.0.1, or the path of a Unix socket. */
export type ListenAddress = number | string;

/** Returns the endpoint of a server that is listening. */
export function endpointOf(server: Server): ListenAddress {
  const address = server.address();
  return typeof address === 'string' ? address : (address?.port ?? 0);
}

/**
 * Names the connections that one process opens and accepts.
 *
 * A TCP connection is named after its two ports. The client of a Unix socket has no address, so
 * these connections are numbered. Both ends arrive at the same numbers, because the kernel hands
 * connections to the server in the order in which the only client has opened them.
 */
export class ConnectionNames {
  readonly #counts = new Map<string, number>();

  /** Call this once for each connection. `clientPort` is ignored for a Unix socket. */
  next(endpoint: ListenAddress, clientPort: number | undefined): string {
    if (typeof endpoint === 'number') return `${endpoint} from port ${clientPort}`;

    const count = (this.#counts.get(endpoint) ?? 0) + 1;
    this.#counts.set(endpoint, count);
    return `${endpoint} number ${count}`;
  }
}

/** Returns milliseconds of a clock that all processes of the machine share. */
export function machineTime(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}
