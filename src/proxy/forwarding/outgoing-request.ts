/** Turns the request of a client into the request that a server of the upstream gets. */
import { without } from '../../base/network/flat-fields.ts';
import type { UpstreamConfig } from '../../config/config.ts';
import type { UpstreamRequest } from '../../http/upstream-client.ts';
import { needsResponseBody } from '../../limiter/deciding/needs-response.ts';
import type { Meter, Passed } from '../../limiter/deciding/request-decision.ts';
import type { Downstream } from '../downstream.ts';
import type { Route } from '../router.ts';
import { targetPath } from '../target-path.ts';
import type { Attempts } from '../upstreams/attempts.ts';
import type { UpstreamServer } from '../upstreams/servers.ts';
import { ABOUT_BODY, changedFields } from './header-changes.ts';
import { withValues } from './placeholder-values.ts';
import { forwardedRequestFields } from './proxy-headers.ts';
import { askForReadableResponse } from './readable-response.ts';
import type { Upload } from './upload.ts';

const CONTENT_ENCODING: ReadonlySet<string> = new Set(['content-encoding']);

/** The request for an upstream. Its method and its header fields are the same in all attempts. */
export class OutgoingRequest {
  readonly #downstream: Downstream;
  readonly #route: Route;
  readonly #preservesHost: boolean;
  /** It may replace the request body. */
  readonly #meter: Meter | undefined;
  /** It is GET for a HEAD whose cost is in the response body. */
  readonly method: string;
  /** The header fields, as alternating names and values. */
  readonly #fields: readonly string[];
  /** Replaces the host that the upstream would get. */
  readonly #host: string | undefined = undefined;

  constructor(downstream: Downstream, route: Route, options: UpstreamConfig, decision: Passed) {
    const meter = decision.charges?.meter;
    this.#downstream = downstream;
    this.#route = route;
    this.#preservesHost = options.preserveHost;
    this.#meter = meter;

    const { limits, requestHeaders } = route;
    const { head, framing } = downstream.received;
    const { client, request, trace, requestId } = downstream;
    let fields = forwardedRequestFields(head, {
      client,
      isPeerTrusted: request.isPeerTrusted,
      hidesNamedPaths: request.hidesNamedPaths,
      clientIp: request.receivedIp,
      authority: request.authority,
      isChunked: framing === 'chunked',
      isTraced: trace !== undefined,
      credentials: limits.credentials,
    });
    if (requestId !== undefined) fields = requestId.inRequest(fields);

    if (requestHeaders !== undefined) {
      const changes = withValues(requestHeaders, downstream, fields);
      fields = changedFields(fields, changes);
      this.#host = changes.host;
    }

    // The meter could not change the events of a compressed response.
    if (meter?.body) fields = [...without(fields, ABOUT_BODY), 'Accept-Encoding', 'identity'];

    this.method = request.method;
    this.#fields = fields;
    if (meter !== undefined && needsResponseBody(decision)) {
      const readable = askForReadableResponse({ method: request.method, fields });
      this.method = readable.method;
      this.#fields = readable.fields;
    }
  }

  /** Returns what the latest of the `attempts` sends to `server`. */
  to(server: UpstreamServer, attempts: Attempts, upload: Upload | undefined): UpstreamRequest {
    const { request, received } = this.#downstream;
    const { head, framing, upgrade } = received;
    const { traceFields } = attempts;
    const path = targetPath(request, this.#route);
    const collected = upload?.collected;
    const { body = collected } = this.#meter ?? {};
    // The meter changes the decompressed copy of a compressed body.
    const isDecompressed = this.#downstream.decompressedBytes > 0 && body !== collected;
    const fields = isDecompressed ? without(this.#fields, CONTENT_ENCODING) : this.#fields;
    const keepsHost = this.#preservesHost && request.authority !== '';
    return {
      method: this.method,
      target: request.search === '' ? path : path + request.search,
      host: this.#host || (keepsHost ? request.authority : server.authority),
      fields: traceFields === undefined ? fields : [...fields, ...traceFields],
      upgrade: upgrade === undefined ? undefined : head.upgrade,
      body,
      streaming: upload !== undefined && collected === undefined,
      length: body?.length ?? (framing === 'length' ? head.contentLength : undefined),
      awaitsTrailers: received.version === '2',
      fresh: attempts.isFresh,
      session: this.#downstream.client,
    };
  }

  /** Whether the server gets its own host, and the path that the client has sent. */
  get addressesServer(): boolean {
    const isRewritten = this.#host !== undefined || this.#route.replacePrefix !== undefined;
    return !this.#preservesHost && !isRewritten;
  }
}
