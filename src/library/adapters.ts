/** Middleware for Express, Fastify and Hono, and a wrapper for handlers of the Fetch API. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { finished } from 'node:stream/promises';
import { systemClock } from '../core/clock.ts';
import { TrustedProxies } from '../request/trusted-proxies.ts';
import { UntrustedProxies } from '../request/untrusted-proxies.ts';
import type { KeyLimiter } from './engine.ts';
import type { LibraryConfig } from './options.ts';
import { NO_ADDRESS, peerAddressOf } from './peer-address.ts';
import type { AdaptedExchange, CheckContext, Denial } from './request-check.ts';
import { RequestCheck } from './request-check.ts';
import type { Adapters, ExpressRequest } from './types/index.d.ts';

/** What `@hono/node-server` puts into `context.env`. */
interface HonoBindings {
  readonly incoming?: IncomingMessage;
  readonly outgoing?: ServerResponse;
}

/** The statuses that the constructor of `Response` accepts. */
const MIN_STATUS = 200;
const MAX_STATUS = 599;

export function adaptersOf(limiter: KeyLimiter, settings: LibraryConfig): Adapters {
  const { config, logger } = settings;
  const context: CheckContext = {
    limiter,
    settings,
    trustedProxies: new TrustedProxies(config.trustedProxies, config.clientIpHeader),
    untrustedProxies: new UntrustedProxies(systemClock, logger),
    checked: new WeakMap(),
  };

  let hasWarned = false;
  const warnIfAllProxiesAreTrusted = ({ app }: ExpressRequest): void => {
    if (hasWarned || config.trustedProxies.length > 0 || app?.get?.('trust proxy') !== true) return;
    hasWarned = true;
    const hint = "app.set('trust proxy', 1)";
    logger.warn({ hint }, 'Express trusts all proxies, so clients can forge addresses');
  };

  return {
    express(options) {
      const check = new RequestCheck(context, options);
      return (incoming, response, next) => {
        const request = incoming as ExpressRequest;
        warnIfAllProxiesAreTrusted(request);
        check
          .run(request, nodeExchange(request, response))
          .then((denial) => {
            if (denial === undefined) next();
            else response.writeHead(denial.status, denial.headers).end(denial.body);
          })
          .catch((error: unknown) => next(asError(error)));
      };
    },

    fastify(options) {
      const check = new RequestCheck(context, options);
      // This hook is not async. After an async hook, Fastify runs the handler unless the reply has
      // been sent, and a denial stays unsent if the client leaves while an `onSend` hook waits.
      return (request, reply, done) => {
        check
          .run(request, nodeExchange(request.raw, reply.raw))
          .then((denial) => {
            if (denial === undefined) done();
            else reply.code(denial.status).headers(denial.headers).send(denial.body);
          })
          .catch((error: unknown) => done(asError(error)));
      };
    },

    hono(options) {
      const check = new RequestCheck(context, options);
      return async (honoContext, next) => {
        const { incoming, outgoing } = (honoContext.env ?? {}) as HonoBindings;
        if (incoming === undefined || outgoing === undefined) {
          throw new TypeError('hono: requires @hono/node-server (elsewhere, use fetch)');
        }

        const denial = await check.run(honoContext, nodeExchange(incoming, outgoing));
        if (denial !== undefined) return responseOf(denial);
        await next();
        return undefined;
      };
    },

    fetch(handler, options = {}) {
      if (options.clientIp === undefined && options.key === undefined) {
        throw new TypeError('fetch: requires clientIp or key');
      }

      const check = new RequestCheck(context, options);
      return async (request, ...rest) => {
        const ended = Promise.withResolvers<number>();
        const headers = new Map<string, string>();
        const denial = await check.run(request, {
          method: request.method,
          target: request.url,
          fields: [...request.headers].flat(),
          peer: NO_ADDRESS,
          ended: ended.promise,
          setHeader: (name, value) => void headers.set(name, value),
        });

        try {
          const response = denial ? responseOf(denial) : await handler(request, ...rest);
          // Without a response, the framework goes on with the request, which counts as a success.
          ended.resolve(response ? response.status : 200);
          return response && isCopyable(response) ? withHeaders(response, headers) : response;
        } catch (error) {
          ended.resolve(500);
          throw error;
        }
      };
    },
  };
}

/** Describes a request of `node:http`. Express keeps its whole target in `originalUrl`. */
function nodeExchange(
  request: IncomingMessage & Pick<ExpressRequest, 'originalUrl'>,
  response: ServerResponse,
): AdaptedExchange {
  const { method = '', url = '', originalUrl = url } = request;
  const statusIfSent = () => (response.headersSent ? response.statusCode : undefined);
  return {
    method,
    target: originalUrl,
    fields: request.rawHeaders,
    peer: peerAddressOf(request.socket),
    ended: finished(response).then(statusIfSent, statusIfSent),
    setHeader(name, value) {
      // Several limiters extend the lists, and the application's CORS fields stay.
      if (name.startsWith('Access-') && response.hasHeader(name)) return;
      if (name.startsWith('RateLimit')) response.appendHeader(name, value);
      else response.setHeader(name, value);
    },
  };
}

function responseOf({ status, headers, body }: Denial): Response {
  return new Response(body, { status, headers });
}

/** An upgrade to WebSocket and `Response.error()` cannot be copied. */
function isCopyable({ status }: Response): boolean {
  return status >= MIN_STATUS && status <= MAX_STATUS;
}

/** Adds the headers that a response does not have to a copy, because its own can be immutable. */
function withHeaders(response: Response, headers: ReadonlyMap<string, string>): Response {
  const copy = new Response(response.body, response);
  for (const [name, value] of headers) {
    if (!copy.headers.has(name)) copy.headers.set(name, value);
  }
  return copy;
}

/** Frameworks would go on with the request if a key function threw undefined or `'route'`. */
function asError(thrown: unknown): Error {
  if (typeof thrown === 'object' && thrown !== null) return thrown as Error;
  return new Error(`key or clientIp threw ${String(thrown)}`);
}
