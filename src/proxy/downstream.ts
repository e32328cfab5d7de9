/** The side of an exchange that faces the client. All steps of the exchange work on it. */
import type { RequestTrace } from '../core/telemetry.ts';
import { ANONYMOUS } from '../customers/callers.ts';
import type { CarrierUser, ClientConnection } from '../http/connections/client-connection.ts';
import type { ClientRequest, ClientResponse } from '../http/http-message.ts';
import { NormalizedRequest } from '../request/normalized-request.ts';
import type { TrustedProxies } from '../request/trusted-proxies.ts';
import { RequestBody } from './forwarding/request-body.ts';
import type { LimiterWait } from './limiter-wait.ts';
import { RequestId } from './request-id.ts';
import type { Route } from './router.ts';

/** A request of a client, what is known about it so far, and the response that the client gets. */
export class Downstream {
  /** The exchange as its connection sees it: it holds memory, and ends if the request fails. */
  readonly user: CarrierUser;
  /** The connection on which the request has arrived. */
  readonly client: ClientConnection;
  /** The request as the client has sent it. */
  readonly received: ClientRequest;
  /** The request as routes and limits read it. */
  readonly request: NormalizedRequest;
  /** Under a limit with `fair`, a `BufferedResponse` replaces it before forwarding begins. */
  response: ClientResponse;
  /** It is undefined if requests are not traced. */
  readonly trace: RequestTrace | undefined;
  /** It is undefined without `requestIdHeader`. */
  readonly requestId: RequestId | undefined = undefined;
  /** The sender of the request. It is anonymous until the limits of the route identify it. */
  caller = ANONYMOUS;
  /** The request body, once a limit, a queue or forwarding has begun to receive it. */
  body: RequestBody | undefined = undefined;
  /** It is undefined as long as the limiter has answered without a promise. */
  limiterWait: LimiterWait | undefined = undefined;

  /** Finds the address of the client, which only `trustedProxies` may report in a header. */
  constructor(
    user: CarrierUser,
    client: ClientConnection,
    received: ClientRequest,
    response: ClientResponse,
    trace: RequestTrace | undefined,
    trustedProxies: TrustedProxies,
    requestIdHeader: string | undefined,
  ) {
    this.user = user;
    this.client = client;
    this.received = received;
    this.response = response;
    this.trace = trace;

    const { peer } = client;
    const isPeerTrusted = client.trustedBy(trustedProxies.addresses);
    const clientIp = isPeerTrusted ? trustedProxies.clientOf(peer, received.head) : peer;
    this.request = new NormalizedRequest(received, clientIp, client.certificate?.subject);
    this.request.isPeerTrusted = isPeerTrusted;
    this.request.peerIp = peer;
    if (requestIdHeader !== undefined) {
      this.requestId = new RequestId(requestIdHeader, received.head.raw, isPeerTrusted);
    }
  }

  /**
   * Returns the body that all steps share. If it grows beyond `maxBytes`, the request fails with a
   * 413.
   */
  heldBody(maxBytes: number | undefined, route: Route): RequestBody {
    this.body ??= new RequestBody(this.received, this.user, maxBytes, route);
    return this.body;
  }
}
