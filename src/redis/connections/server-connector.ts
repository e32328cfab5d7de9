/**
 * Opens the sockets of ioredis: to a single server, to sentinels and to the nodes of a cluster,
 * including the short-lived sockets with which ioredis reads the slot map. Only the socket to the
 * primary that sentinels have named is opened elsewhere, in `sentinels.ts`.
 */
import type { LookupFunction, Socket } from 'node:net';
import { connect as connectTcp } from 'node:net';
import type { ConnectionOptions as TlsOptions } from 'node:tls';
import { connect as connectTls } from 'node:tls';
import type { RedisOptions } from 'ioredis';
import { AbstractConnector } from 'ioredis';
import { serverNameOf } from '../../config/addresses.ts';
import type { StoreLookups } from '../../core/network/store-lookups.ts';

/** What the connectors of Sluice need besides the options of ioredis, which passes it on. */
export interface ConnectorOptions {
  readonly lookups: StoreLookups;
}

/** The options of a client, in which ioredis has filled in its defaults. */
type ClientOptions = RedisOptions &
  ConnectorOptions & {
    readonly host: string;
    readonly port: number;
    readonly disconnectTimeout: number;
  };

/** Replaces the connector of ioredis, which sends no server name and misses errors of sockets. */
export class ServerConnector extends AbstractConnector {
  readonly #options: ClientOptions;

  constructor(options: unknown) {
    const clientOptions = options as ClientOptions;
    super(clientOptions.disconnectTimeout);
    this.#options = clientOptions;
  }

  async connect(): Promise<Socket> {
    this.connecting = true;
    // A client that is disconnected right away opens no socket.
    await new Promise((resolve) => process.nextTick(resolve));
    if (!this.connecting) throw new Error('Connection is closed.');

    const lookup = this.#options.lookups.forAttempt(() => socket.writable);
    const socket: Socket = openSocket(this.#options, lookup);
    this.stream = socket;
    ignoreFurtherErrors(socket);
    // ioredis reports this error if the socket has failed before ioredis listens to it.
    socket.once('error', (error) => {
      this.firstError = error;
    });
    return socket;
  }
}

function openSocket(
  { host, port, family, path, tls }: ClientOptions,
  lookup: LookupFunction,
): Socket {
  if (path) return tls ? connectTls({ path, ...tls }) : connectTcp({ path });

  const address = { host, port, family, lookup };
  return tls ? connectTls({ ...address, ...tlsOptionsFor(host, tls) }) : connectTcp(address);
}

/** Adds the server name (SNI) of a host, unless the options have one. */
export function tlsOptionsFor(host: string, tls: TlsOptions): TlsOptions {
  return { ...tls, servername: tls.servername ?? serverNameOf(host) };
}

/**
 * ioredis handles only the first error of a socket. A TLS socket can report more, also after its
 * client has been discarded, and an error without a listener would end the process.
 */
export function ignoreFurtherErrors(socket: Socket): void {
  socket.on('error', () => {});
}
