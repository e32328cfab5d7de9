/** The side of an exchange that faces the client. All steps of the exchange work on it. */

import { isDeepStrictEqual } from 'node:util';
import type { ErrorLog } from '../base/logger.ts';
import { countedAddress } from '../base/network/counted-address.ts';
import type { RequestTrace } from '../base/vocabulary/telemetry.ts';
import type { ServerConfig } from '../config/config.ts';
import type { Caller } from '../customers/callers.ts';
import { ANONYMOUS } from '../customers/callers.ts';
import type { CarrierUser, ClientConnection } from '../http/connections/client-connection.ts';
import { grpcTrailers } from '../http/grpc.ts';
import type { Guard } from '../http/guard.ts';
import type { ClientRequest, ClientResponse } from '../http/http-message.ts';
import type { HttpError } from '../http/problems/http-errors.ts';
import type { BodyClaim } from '../overload/body-memory.ts';
import type { NeededBody } from '../request/body/request-fields.ts';
import { NormalizedRequest } from '../request/normalized-request.ts';
import { blockedCallerOf, isLarge, shortened } from './blocked-address.ts';
import { RequestBody } from './forwarding/request-body.ts';
import { LimiterWait } from './limiter-wait.ts';
import { RequestId } from './request-id.ts';
import type { Route } from './router.ts';
import type { RoutingSnapshot } from './routing-snapshot.ts';
import { targetPath } from './target-path.ts';

/** What the requests of a gateway share. */
export interface DownstreamContext {
  readonly errors: ErrorLog;
  /** The active configuration. A reload replaces it. */
  readonly snapshot: RoutingSnapshot;
}

/** What limits have read of a body. If it could not be read, `request.bodyError` says why. */
interface BodyReading {
  readonly needed: NeededBody | undefined;
  /** The path decides whether the body is read as a call of an LLM. */
  readonly upstreamPath: string | undefined;
}

/** A request of a client, what is known about it so far, and the response that the client gets. */
export class Downstream {
  /** The exchange: it holds memory, and ends if the request fails or one of its steps has a bug. */
  readonly user: CarrierUser & Guard;
  /** The connection on which the request has arrived. */
  readonly client: ClientConnection;
  /** The request as the client has sent it. */
  readonly received: ClientRequest;
  /** The request as routes and limits read it. */
  readonly request: NormalizedRequest;
  /** Under a limit with `fair`, a `BufferedResponse` replaces the response in step 8. */
  response: ClientResponse;
  /** The trace of the request, if requests are traced. */
  readonly trace: RequestTrace | undefined;
  /** The ID of the request, if `requestIdHeader` is set. */
  readonly requestId: RequestId | undefined = undefined;
  /** The sender of the request. It is anonymous until the limits of the route identify it. */
  caller = ANONYMOUS;
  /**
   * It is set if the request is large and comes from a blocked address. `request` then has only the
   * start of the target, and must not be forwarded.
   */
  readonly blockedCaller: Caller | undefined;
  /** The request body, once a limit, a queue or forwarding has begun to receive it. */
  body: RequestBody | undefined = undefined;
  /** The memory of a large or compressed body that limits read. */
  bodyClaim: BodyClaim | undefined = undefined;
  /** The size of the decompressed copy of the body, which is kept until the response begins. */
  decompressedBytes = 0;
  /** The `bodySizeOfReadings` of the matched route. It also applies on an alternative route. */
  bodySizeOfReadings: number | undefined = undefined;
  /** The last parsing of the body, which a second decision reuses if it needs the same fields. */
  bodyReading: BodyReading | undefined = undefined;
  /** The wait for the limiter, once the limiter has answered with a promise. */
  limiterWait: LimiterWait | undefined = undefined;
  readonly #errors: ErrorLog;

  /** Finds the address of the client, which only `trustedProxies` may report in a header. */
  constructor(
    user: CarrierUser & Guard,
    client: ClientConnection,
    received: ClientRequest,
    response: ClientResponse,
    trace: RequestTrace | undefined,
    { errors, snapshot }: DownstreamContext,
  ) {
    this.user = user;
    this.client = client;
    this.received = received;
    this.response = response;
    this.trace = trace;
    this.#errors = errors;

    const { router, requestIdHeader, ipv6Prefix } = snapshot;
    const { peer } = client;
    const { trustedProxies } = router;
    const isPeerTrusted = client.trustedBy(trustedProxies.addresses);
    const clientIp = isPeerTrusted ? trustedProxies.clientOf(peer, received.head) : peer;
    this.blockedCaller = isLarge(received) ? blockedCallerOf(clientIp, snapshot) : undefined;
    const read = this.blockedCaller === undefined ? received : shortened(received);
    this.request = new NormalizedRequest(read, clientIp, client.certificate?.subject);
    this.request.isPeerTrusted = isPeerTrusted;
    this.request.peerIp = peer;
    if (isPeerTrusted && !received.complete) {
      received.proxiedAddress = countedAddress(clientIp, ipv6Prefix);
    }
    if (requestIdHeader !== undefined) {
      this.requestId = new RequestId(requestIdHeader, received.head.raw, isPeerTrusted);
    }
  }

  /** Returns the largest body that the request may have on a route, if there is a limit. */
  #maxBodyBytes(route: Route, server: ServerConfig): number | undefined {
    const own = route.maxBodyBytes ?? server.maxBodyBytes;
    const ofReadings = this.bodySizeOfReadings;
    return ofReadings === undefined ? own : Math.min(own ?? ofReadings, ofReadings);
  }

  /**
   * Returns the body that all steps share. If it grows beyond its largest size, the request
   * fails with a 413. The first call sets that size, so a reload does not change it for a body that
   * Sluice has begun to read.
   */
  heldBody(route: Route, server: ServerConfig): RequestBody {
    const maxBytes = this.#maxBodyBytes(route, server);
    this.body ??= new RequestBody(this.received, this.user, maxBytes, route);
    return this.body;
  }

  /** Whether Content-Length is above the largest body that the request may have on a route. */
  announcesTooMuch(route: Route, server: ServerConfig): boolean {
    if (this.received.head.contentLength === undefined) return false;
    return this.announcesMoreThan(this.#maxBodyBytes(route, server));
  }

  /** Whether Content-Length is above a limit. Bodies without a length are measured on arrival. */
  announcesMoreThan(maxBytes: number | undefined): boolean {
    const { contentLength } = this.received.head;
    return maxBytes !== undefined && contentLength !== undefined && contentLength > maxBytes;
  }

  /** Shows limits the path and credentials that the upstream will get, to price an LLM call. */
  describeForwarding(route: Route): void {
    const { request } = this;
    const changedNames = route.requestHeaders?.names ?? [];
    const losesAuthorization = changedNames.some((name) => /^authorization$/i.test(name));
    request.setForwarding(targetPath(request, route, 'compared'), losesAuthorization);
  }

  /** Whether the caller and the body fields found for `previous` also hold for a new route. */
  isPreparedFor({ limits }: Route, previous: Route): boolean {
    const { request, caller } = this;
    const needed = limits.bodyOf(request, caller);
    const hasBodyFields =
      needed === undefined || isDeepStrictEqual(needed, previous.limits.bodyOf(request, caller));
    return hasBodyFields && isDeepStrictEqual(limits.identify(request), caller);
  }

  /**
   * Ends a response that cannot be completed. A gRPC client gets a status, and other clients notice
   * that a part of the response is missing.
   */
  cutShort(error: HttpError): void {
    const { received, response } = this;
    const isHttp2 = received.version === '2' && response.unflushed === 0;
    const trailers = isHttp2 ? grpcTrailers(error, received.head.raw) : undefined;
    if (trailers === undefined) response.destroy();
    else response.end(trailers);
  }

  /**
   * Runs a step when `waited` resolves. Never rejects: a rejection of `waited`, or an exception of
   * the step, is a bug that ends the request.
   *
   * If the request ends before it is forwarded, the step is dropped, and the returned promise never
   * resolves. `onUnwanted` gets the result instead, and must not refer to the request.
   */
  resumeAfter<Result>(
    waited: Promise<Result>,
    step: (result: Result) => void,
    onUnwanted?: (result: Result) => void,
  ): Promise<void> {
    this.limiterWait ??= new LimiterWait(this.request, this.#errors);
    return this.limiterWait
      .unlessAbandoned(waited, onUnwanted)
      .then(step)
      .catch((error: unknown) => this.user.onBug(error));
  }

  /** Runs a step when the token of the caller has been verified, even if the request has ended. */
  resumeAfterIdentification(caller: Promise<Caller>, step: (caller: Caller) => void): void {
    this.limiterWait ??= new LimiterWait(this.request, this.#errors);
    this.limiterWait
      .afterIdentification(caller, step)
      .catch((error: unknown) => this.user.onBug(error));
  }
}
