/** Describes the requests of frameworks that are built on `node:http`, for `RequestLimiter`. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { finished } from 'node:stream/promises';
import { peerAddressOf } from '../peer-address.ts';
import type { AdaptedExchange } from '../request-limiter.ts';

/** Express removes the mount path from `url`, and keeps the whole target in `originalUrl`. */
interface NodeRequest extends IncomingMessage {
  readonly originalUrl?: string;
  /** Only requests of `node:http2` have a stream. */
  readonly stream?: { readonly endAfterHeaders: boolean };
}

/** Describes a request of `node:http` and its future response. */
export function nodeExchange(request: NodeRequest, response: ServerResponse): AdaptedExchange {
  const { method = '', url = '', originalUrl = url } = request;
  const statusIfSent = () => (response.headersSent ? response.statusCode : undefined);
  const ended = finished(response).then(statusIfSent, statusIfSent);

  return {
    method,
    target: originalUrl,
    fields: request.rawHeaders,
    framing: hasUnannouncedBody(request) ? 'chunked' : undefined,
    peer: peerAddressOf(request.socket),
    ended,
    departure() {
      const controller = new AbortController();
      // The default reason is an exception, whose stack would be captured for every request.
      void ended.then(() => controller.abort('ended'));
      return controller.signal;
    },
    setHeader(name, value) {
      // The CORS headers of the application take precedence.
      if (name.startsWith('Access-') && response.hasHeader(name)) return;

      // `RateLimit` and `RateLimit-Policy` are lists, to which several limiters add their limits.
      if (name.startsWith('RateLimit')) response.appendHeader(name, value);
      else response.setHeader(name, value);
    },
  };
}

/** Over HTTP/2, a body needs neither Content-Length nor Transfer-Encoding. */
function hasUnannouncedBody({ stream, headers }: NodeRequest): boolean {
  return stream?.endAfterHeaders === false && headers['content-length'] === undefined;
}

/**
 * Turns what a function of the application has thrown into an argument for the callback of a
 * framework. With undefined or `'route'`, Express and Fastify would go on with the request. Objects
 * are passed on unchanged, because error handlers read properties such as `status` from them.
 */
export function asError(thrown: unknown): Error {
  if (typeof thrown === 'object' && thrown !== null) return thrown as Error;
  return new Error(`key, clientIp, plan or onDenied threw ${String(thrown)}`);
}
