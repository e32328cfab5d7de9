/**
 * Lets other entry points, such as forward auth and Envoy's rate limit service, answer requests
 * with the HTTP/1.1 and HTTP/2 code of the proxy.
 */
import type { ListenerTls } from '../config/config.ts';
import type {
  CarrierUser,
  ClientConnection,
  ConnectionOwner,
  RequestCarrier,
} from '../http/connections/client-connection.ts';
import type { ClientRequest } from '../http/http-message.ts';
import type { HttpError } from '../http/problems/http-errors.ts';
import { HTTP_ERRORS, NO_STORE } from '../http/problems/http-errors.ts';

/**
 * Answers the requests to an address of its own, instead of the proxy. Only its first call of
 * `respond` has an effect. A service that responds later returns a {@link PendingRequest}.
 */
export type Service = (
  request: ClientRequest,
  client: ClientConnection,
  respond: Respond,
  // biome-ignore lint/suspicious/noConfusingVoidType: services that read no body return nothing
) => PendingRequest | void;

/** Counts toward the memory of connections, and responds if the request cannot be read. */
export type PendingRequest = Pick<CarrierUser, 'buffered' | 'requestFailed'> &
  Partial<Pick<CarrierUser, 'clientDisconnected'>>;

/** Heap bytes of a pending request with its stream, without header and body. */
const PENDING_BYTES = 3_000;

/**
 * Sends the complete response of a service. A bug closes the connection if the response has begun.
 * Otherwise it is thrown, so that the service can choose the status that its caller gets.
 *
 * @param fields alternating names and values, without Content-Length
 * @param body the bytes of the body, as Latin-1 text
 * @param trailers alternating names and values, which only HTTP/2 sends
 */
export type Respond = (
  status: number,
  fields: readonly string[],
  body: string,
  trailers?: readonly string[],
) => void;

/** How the listener of a service differs from that of the proxy. */
export interface ServiceOptions {
  /** Called for each connection. Without a result, the connection uses plain HTTP. */
  readonly tls?: (() => ListenerTls | undefined) | undefined;
  /**
   * Request headers of up to this size are accepted, even if `server.maxHeaderBytes` is smaller.
   */
  readonly headerBytes?: number;
  /** Whether requests get a 503 while memory is nearly full. Default: they are always served. */
  readonly shedsLoad?: boolean;
}

const PROBLEM_FIELDS = ['Content-Type', 'application/problem+json', ...NO_STORE];

/** Answers a request that is refused because memory is nearly full. */
export const refuseForMemory: Service = (_request, _client, respond) => {
  const { status, body } = HTTP_ERRORS.memory;
  respond(status, [...PROBLEM_FIELDS, 'Retry-After', '1'], body);
};

/** Returns the function with which the connections of a listener pass requests to `service`. */
export function serveWith(
  service: Service,
  memory: ConnectionOwner['memory'],
): ConnectionOwner['serve'] {
  return (carrier, request, response) => {
    const respond: Respond = (status, fields, body, trailers) => {
      const all = [...fields, 'Content-Length', String(body.length)];
      try {
        if (!response.started && !response.destroyed) response.send(status, all, body, trailers);
        carrier.endExchange(user);
      } catch (error) {
        if (!response.started) throw error;
        carrier.client.onBug(error);
      }
    };
    const user = new ServedRequest(carrier, request, respond);
    carrier.beginExchange(user);

    const { refusal } = carrier.client;
    if (refusal !== undefined) {
      respond(refusal.status, PROBLEM_FIELDS, refusal.body);
      return;
    }
    user.pending = service(request, carrier.client, respond) ?? undefined;
    // A few bytes of compressed headers open a stream, so received bytes do not show this memory.
    if (user.pending !== undefined && !request.complete) memory.added(PENDING_BYTES);
  };
}

/** A request to a service, as its connection sees it. */
class ServedRequest implements CarrierUser {
  readonly mayPause = false;
  readonly isWaiting = false;
  readonly waitedMs = 0;
  pending: PendingRequest | undefined = undefined;
  readonly #carrier: RequestCarrier;
  readonly #request: ClientRequest;
  readonly #respond: Respond;

  constructor(carrier: RequestCarrier, request: ClientRequest, respond: Respond) {
    this.#carrier = carrier;
    this.#request = request;
    this.#respond = respond;
  }

  get buffered(): number {
    if (this.pending === undefined) return 0;

    return PENDING_BYTES + this.#request.buffered + this.pending.buffered;
  }

  clientDisconnected(): void {
    this.pending?.clientDisconnected?.();
    this.#carrier.endExchange(this);
  }

  requestFailed(error: HttpError): void {
    if (this.pending === undefined) this.#respond(error.status, NO_STORE, '');
    else this.pending.requestFailed(error);
  }
}
