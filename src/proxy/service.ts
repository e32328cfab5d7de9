import type { ListenerTls } from '../config/config.ts';
import type { CarrierUser, ClientConnection, ConnectionOwner } from './http/client-connection.ts';
import type { ClientRequest } from './http/http-message.ts';

/** Answers the requests to an address of its own, instead of the proxy. Only its first call of `respond` has an effect. */
export type Service = (request: ClientRequest, client: ClientConnection, respond: Respond) => void;

/** @param fields flat, without Content-Length @param body Latin-1 @param trailers flat; only HTTP/2 has them */
export type Respond = (status: number, fields: readonly string[], body: string, trailers?: readonly string[]) => void;

/** How the listener of a service differs from that of the proxy. */
export interface ServiceOptions {
  /** Called for each connection. Without a result, the connection uses plain HTTP. */
  readonly tls?: (() => ListenerTls | undefined) | undefined;
  /** Request headers of up to this size are accepted, even if `server.maxHeaderBytes` is smaller. */
  readonly headerBytes?: number;
}

export function serveWith(service: Service): ConnectionOwner['serve'] {
  return (carrier, request, response) => {
    const end = (): void => carrier.endExchange(user);
    const user: CarrierUser = {
      buffered: 0,
      mayPause: false,
      clientDisconnected: end,
      requestFailed: ({ status }) => respond(status, [], ''),
    };
    carrier.beginExchange(user);
    const respond: Respond = (status, fields, body, trailers) => {
      const all = [...fields, 'Content-Length', String(body.length)];
      if (!response.started && !response.destroyed) response.send(status, all, body, trailers);
      end();
    };
    const { refusal } = carrier.client;
    if (refusal === undefined) service(request, carrier.client, respond);
    else respond(refusal.status, ['Content-Type', 'application/problem+json'], refusal.body);
  };
}
