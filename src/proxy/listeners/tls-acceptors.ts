/** Starts TLS on the listeners of a gateway, with their certificates and shared ticket keys. */
import type { Buffer } from 'node:buffer';
import type { ListenerTls } from '../../config/config.ts';
import type {
  ClientConnection,
  ConnectionOwner,
} from '../../http/connections/client-connection.ts';
import { Http1ServerConnection } from '../../http/http1/http1-server-connection.ts';
import { createTicketKeys } from '../../http/tls/ticket-keys.ts';
import { TlsAcceptor } from '../../http/tls/tls-acceptor.ts';
import type { ServiceOptions } from '../service.ts';

/** Has the acceptor of the proxy, and creates the acceptors of services. */
export class TlsAcceptors {
  /** Kept when certificates change, so that clients can resume their sessions. */
  #ticketKeys: Buffer;
  /** Performs the handshakes of the proxy. It is undefined if clients use plain HTTP. */
  ofProxy: TlsAcceptor | undefined;

  constructor(tls: ListenerTls | undefined, ticketKeys: Buffer = createTicketKeys()) {
    this.#ticketKeys = ticketKeys;
    this.ofProxy = this.create(tls);
  }

  /** Returns an acceptor with the current ticket keys, or `undefined` for plain HTTP. */
  create(tls: ListenerTls | undefined): TlsAcceptor | undefined {
    return tls && new TlsAcceptor(tls, this.#ticketKeys);
  }

  /**
   * Returns the function that supplies the acceptor for each new connection of a service. The
   * acceptor is replaced when `tls` returns other settings.
   */
  forService(tls: ServiceOptions['tls']): () => TlsAcceptor | undefined {
    let options: ListenerTls | undefined;
    let acceptor: TlsAcceptor | undefined;
    return () => {
      const current = tls?.();
      if (current !== options) acceptor = this.create(current);
      options = current;
      acceptor?.useTicketKeys(this.#ticketKeys);
      return acceptor;
    };
  }

  /** Replaces the ticket keys. The acceptor of a service gets them with its next connection. */
  useTicketKeys(keys: Buffer): void {
    this.#ticketKeys = keys;
    this.ofProxy?.useTicketKeys(keys);
  }
}

/** Begins the TLS handshake, or reads plain HTTP immediately if there is no acceptor. */
export function startTls(
  client: ClientConnection,
  owner: ConnectionOwner,
  acceptor: TlsAcceptor | undefined,
): void {
  const startHttp = (): void => {
    client.protocol = new Http1ServerConnection(client, owner);
  };
  if (acceptor === undefined) startHttp();
  else acceptor.accept(client, owner, startHttp);
}
