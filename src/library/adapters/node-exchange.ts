/** Describes the requests of frameworks that are built on `node:http`, for `RequestLimiter`. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Http2Stream } from 'node:http2';
import type { Socket } from 'node:net';
import { finished } from 'node:stream/promises';
import { onClose } from '../../base/network/on-close.ts';
import type { HandlerWatch } from '../abandoned-requests.ts';
import { peerAddressOf } from '../peer-address.ts';
import type { AdaptedExchange } from '../request-limiter.ts';
import { CLIENT_LEFT } from '../request-limiter.ts';

/** Express removes the mount path from `url`, and keeps the whole target in `originalUrl`. */
interface NodeRequest extends IncomingMessage {
  readonly originalUrl?: string;
  /** Whether Node.js has handed the connection to a listener for `upgrade`, such as `ws`. */
  readonly upgrade?: boolean;
  /** Only requests of `node:http2` have a stream. */
  readonly stream?: Http2Stream;
}

/**
 * Describes a request of `node:http` and its future response.
 *
 * @param isComplete implements {@link HandlerWatch.isComplete} for the framework
 */
export function nodeExchange(
  request: NodeRequest,
  response: ServerResponse,
  isComplete = ({ complete }: IncomingMessage): boolean => complete,
): AdaptedExchange {
  const { method = '', url = '', originalUrl = url } = request;
  const statusIfSent = () => (response.headersSent ? response.statusCode : undefined);
  const ended = endOf(request, response).then(statusIfSent, statusIfSent);

  return {
    method,
    target: originalUrl,
    fields: request.rawHeaders,
    framing: hasUnannouncedBody(request) ? 'chunked' : undefined,
    peer: peerAddressOf(request.socket),
    ended,
    watchHandler() {
      // Over HTTP/2, a response whose stream is closed ignores what the handler writes. Express and
      // Fastify give an upgrade only to the handlers of WebSockets, which write no response.
      if (request.httpVersionMajor === 2 || request.upgrade) return undefined;
      return { isComplete: () => isComplete(request), status: watchStatus(response) };
    },
    departure() {
      const controller = new AbortController();
      // The default reason is an exception, whose stack would be captured for every request.
      const abort = (): void => controller.abort('ended');
      void ended.then(abort);

      // Node.js no longer closes the connection of an upgrade when the client closes its side.
      if (request.upgrade) finished(request.socket, { writable: false }).then(abort, abort);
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

/** Ends the response of a client that has left a queue, because earlier limiters wait for that. */
export function endUnanswered(response: ServerResponse): void {
  // Other middleware may have responded, for example after its timeout.
  if (response.headersSent) return;

  response.statusCode = CLIENT_LEFT.status;
  response.end();
}

/**
 * Watches for the ways in which a handler responds. After a disconnect, neither `end` nor a piped
 * stream, such as a file, writes the header.
 */
function watchStatus(response: ServerResponse): HandlerWatch['status'] {
  let isPiped = false;
  response.once('pipe', () => {
    isPiped = true;
  });

  return () => {
    const hasResponded = response.headersSent || response.writableEnded || isPiped;
    return hasResponded ? response.statusCode : undefined;
  };
}

/**
 * Settles when the response has been sent, or the client has left. Permits, refunds and entries in
 * queues depend on it, so it must also settle if the response never emits `finish` or `close`.
 */
function endOf(request: NodeRequest, response: ServerResponse): Promise<void> {
  const { upgrade, socket, stream, httpVersionMajor } = request;
  // The client has left while earlier middleware ran.
  if (socket.destroyed) return Promise.resolve();

  // A WebSocket lasts as long as its connection. Its placeholder response may never end.
  if (upgrade) return Promise.race([finished(response), finished(socket)]);

  // Over HTTP/2, the response to HEAD does not report that the client has canceled the stream.
  // The version is checked because an application may have its own property `stream`.
  const isHttp2 = httpVersionMajor === 2 && stream !== undefined;
  if (isHttp2) return new Promise((resolve) => stream.once('close', resolve));

  const isPipelined = response.socket === null;
  return isPipelined ? endOfPipelined(response, socket) : finished(response);
}

/** Settles when a response that waits behind another response is sent, or its connection closes. */
function endOfPipelined(response: ServerResponse, socket: Socket): Promise<void> {
  return new Promise((resolve, reject) => {
    const removeCallback = onClose(socket, resolve);
    finished(response).finally(removeCallback).then(resolve, reject);
  });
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
