/** A minimal gRPC server on top of the gateway's HTTP/2 listener: calls without streaming or
 * compression (https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md). */
import { Buffer } from 'node:buffer';
import { isIP } from 'node:net';
import { fieldValue } from '../../../base/network/flat-fields.ts';
import { canonicalHost } from '../../../config/addresses/hosts.ts';
import { grpcTimeout, statusFields } from '../../../http/grpc.ts';
import { HeldBytes } from '../../../http/held-bytes.ts';
import type { BodyConsumer, ClientRequest } from '../../../http/http-message.ts';
import type { HttpError } from '../../../http/problems/http-errors.ts';
import { HTTP_ERRORS } from '../../../http/problems/http-errors.ts';
import type { PendingRequest, Respond, Service } from '../../../proxy/service.ts';

/** Ends a call with a status other than OK. */
export class GrpcError extends Error {
  readonly code: number;

  /** Takes one of the codes in https://grpc.io/docs/guides/status-codes. */
  constructor(code: number, message: string) {
    super(message);
    this.code = code;
  }
}

/**
 * Answers one message with another, which it returns as Latin-1 text.
 *
 * @param timeoutMs how long the client waits, if it has said so
 * @throws GrpcError
 */
export type UnaryMethod = (
  message: Buffer,
  timeoutMs: number | undefined,
) => string | Promise<string>;

/** Answers a plain HTTP request to one path. */
export type HttpEndpoint = (method: string, body: Buffer) => HttpReply | Promise<HttpReply>;

/** The complete response of an {@link HttpEndpoint}. */
export interface HttpReply {
  readonly status: number;
  readonly contentType: string;
  readonly body: string;
}

/** What a service does where no method or endpoint can answer. */
export interface ErrorHandlers {
  /**
   * Answers a request whose body is too large, too slow, or does not fit into memory. Returns a
   * message for a method, a reply for an endpoint, or undefined for an HTTP error.
   */
  readonly answerUnread?: (path: string, reason: string) => string | HttpReply | undefined;
  /** Reports what a method or endpoint has thrown unexpectedly. */
  readonly reportError?: (error: unknown) => void;
}

interface Handlers extends ErrorHandlers {
  readonly methods: ReadonlyMap<string, UnaryMethod>;
  readonly endpoints: ReadonlyMap<string, HttpEndpoint>;
}

/** Each message starts with one byte for its compression and four for its length. */
export const PREFIX_BYTES = 5;
/** The default of gRPC servers. Envoy can copy long header fields into several descriptors. */
const MAX_MESSAGE_BYTES = 4 * 1024 ** 2;
/** The status of gRPC for a malformed message. */
export const INTERNAL = 13;
const GRPC_FIELDS = ['Content-Type', 'application/grpc'];
const CROSS_SITE = 'Cross-site requests are not allowed. Use curl or a script.\n';
const UNREAD_REASONS = new Map<HttpError, string>([
  [HTTP_ERRORS.bodyTooLarge, `the call has more than ${MAX_MESSAGE_BYTES} bytes`],
  [HTTP_ERRORS.memory, 'unfinished calls have used up the memory for connections'],
  [HTTP_ERRORS.requestTimeout, 'the call did not arrive in time'],
]);

/** Answers calls of gRPC methods without streaming, and HTTP requests to a few other paths. */
export function grpcService(
  methods: ReadonlyMap<string, UnaryMethod>,
  endpoints: ReadonlyMap<string, HttpEndpoint>,
  errorHandlers: ErrorHandlers = {},
): Service {
  const handlers = { ...errorHandlers, methods, endpoints };
  return (request, _client, respond) => {
    if (isFromWebPage(request)) {
      respond(403, ['Content-Type', 'text/plain'], CROSS_SITE);
      return undefined;
    }

    const call = new Call(handlers, request, respond);
    if (request.complete) call.bodyEnd();
    else request.consume(call);
    return call;
  };
}

/** Puts the prefix of gRPC before an uncompressed message of less than 16 MiB, in Latin-1 text. */
export function withMessagePrefix(message: string): string {
  const { length } = message;
  return String.fromCharCode(0, 0, length >> 16, (length >> 8) & 0xff, length & 0xff) + message;
}

/** Collects the body of one request, and passes it to its method or endpoint. */
class Call implements BodyConsumer, PendingRequest {
  readonly #handlers: Handlers;
  readonly #request: ClientRequest;
  readonly #respond: Respond;
  readonly #path: string;
  /** Becomes undefined when the body is passed on or discarded. */
  #body: HeldBytes | undefined = new HeldBytes();

  constructor(handlers: Handlers, request: ClientRequest, respond: Respond) {
    this.#handlers = handlers;
    this.#request = request;
    this.#respond = respond;
    const query = request.target.indexOf('?');
    this.#path = query < 0 ? request.target : request.target.slice(0, query);
  }

  get buffered(): number {
    return this.#body?.size ?? 0;
  }

  bodyData(chunk: Buffer): void {
    if (this.#isTooLarge) this.#body = undefined;
    else this.#body?.push(chunk);
  }

  bodyEnd(): void {
    const body = this.#body?.takeAll();
    this.#body = undefined;
    if (body !== undefined) {
      this.#dispatch(body);
    } else if (this.#isTooLarge) {
      // The error waits for the end, because a client that is still sending may miss the response.
      this.requestFailed(HTTP_ERRORS.bodyTooLarge);
    }
  }

  requestFailed(error: HttpError): void {
    this.#body = undefined;
    const reason = UNREAD_REASONS.get(error);
    const { answerUnread } = this.#handlers;
    const answer = reason === undefined ? undefined : answerUnread?.(this.#path, reason);
    this.#send(answer ?? { status: error.status, contentType: 'text/plain', body: '' });
  }

  get #isTooLarge(): boolean {
    return this.#request.received > PREFIX_BYTES + MAX_MESSAGE_BYTES;
  }

  /**
   * Passes the body to its method or endpoint. This function is not async, because it would then
   * keep the body in memory while the answer is pending.
   */
  #dispatch(body: Buffer): void {
    const { methods, endpoints } = this.#handlers;
    const { method, head } = this.#request;
    const unary = methods.get(this.#path);
    try {
      const answer = unary
        ? unary(body.subarray(PREFIX_BYTES), grpcTimeout(head.raw))
        : endpoints.get(this.#path)?.(method, body);
      void this.#sendWhenReady(answer);
    } catch (error) {
      this.#sendError(error);
    }
  }

  async #sendWhenReady(pending: ReturnType<UnaryMethod | HttpEndpoint> | undefined): Promise<void> {
    try {
      // gRPC clients take 404 for UNIMPLEMENTED.
      this.#send((await pending) ?? { status: 404, contentType: 'text/plain', body: '' });
    } catch (error) {
      this.#sendError(error);
    }
  }

  #send(answer: string | HttpReply): void {
    if (typeof answer !== 'string') {
      const { status, contentType, body } = answer;
      this.#respond(status, ['Content-Type', contentType], Buffer.from(body).toString('latin1'));
      return;
    }
    this.#respond(200, GRPC_FIELDS, withMessagePrefix(answer), ['grpc-status', '0']);
  }

  #sendError(error: unknown): void {
    if (error instanceof GrpcError) {
      this.#respond(200, [...GRPC_FIELDS, ...statusFields(error.code, error.message)], '');
      return;
    }
    this.#handlers.reportError?.(error);
    this.#respond(500, [], '');
  }
}

/**
 * Whether a browser sends a body for a page of another site, which needs no CORS preflight. A page
 * can also point its own name at this address (DNS rebinding), so a matching name is not enough.
 */
function isFromWebPage({ method, head }: ClientRequest): boolean {
  if (method === 'GET' || method === 'HEAD') return false;

  const site = fieldValue(head.raw, 'sec-fetch-site');
  if (site !== undefined && site !== 'same-origin' && site !== 'none') return true;

  const origin = fieldValue(head.raw, 'origin');
  if (origin === undefined) return false;

  const url = URL.parse(origin);
  if (url === null || url.host !== fieldValue(head.raw, 'host')?.toLowerCase()) return true;
  // The canonical form of `localhost` is an address, too.
  return isIP(canonicalHost(url.hostname)) === 0;
}
