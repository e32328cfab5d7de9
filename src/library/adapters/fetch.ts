/** Limits the requests of a handler of the Fetch API, such as a route of Next.js. */
import { NO_ADDRESS } from '../peer-address.ts';
import type { AdapterContext } from '../request-limiter.ts';
import { CLIENT_LEFT, RequestLimiter } from '../request-limiter.ts';
import type { Adapters, Denial } from '../types/index.d.ts';

/** The statuses that the constructor of `Response` accepts. */
const MIN_STATUS = 200;
const MAX_STATUS = 599;

/** If a handler returns nothing, its framework goes on with the request. That is a success. */
const STATUS_WITHOUT_RESPONSE = 200;
const STATUS_AFTER_ERROR = 500;

/**
 * Returns the method `fetch` of a limiter, which wraps a handler. The method throws a TypeError
 * without the option `clientIp` or `key`, because a `Request` has no address of its client.
 */
export function fetchAdapter(context: AdapterContext): Adapters['fetch'] {
  return (handler, options = {}) => {
    if (options.clientIp === undefined && options.key === undefined) {
      throw new TypeError('fetch: requires clientIp or key');
    }
    const limiter = new RequestLimiter(context, options);

    async function respondTo(request: Parameters<typeof handler>[0], denial: Denial) {
      if (denial === CLIENT_LEFT) return responseOf(denial);
      return (await options.onDenied?.(request, denial)) ?? responseOf(denial);
    }

    return async (request, ...rest) => {
      const ended = Promise.withResolvers<number>();
      const limitHeaders = new Map<string, string>();
      try {
        const denial = await limiter.run(request, {
          method: request.method,
          target: request.url,
          fields: [...request.headers].flat(),
          peer: NO_ADDRESS,
          ended: ended.promise,
          departure: () => request.signal,
          setHeader(name, value) {
            limitHeaders.set(name, value);
          },
        });

        const response = denial
          ? await respondTo(request, denial)
          : await handler(request, ...rest);
        if (!response) {
          ended.resolve(STATUS_WITHOUT_RESPONSE);
          return response;
        }

        ended.resolve(response.status);
        return isCopyable(response) ? withHeaders(response, limitHeaders) : response;
      } catch (error) {
        ended.resolve(STATUS_AFTER_ERROR);
        throw error;
      }
    };
  };
}

/** Creates the default response to a denied request. */
export function responseOf({ status, headers, body }: Denial): Response {
  return new Response(body, { status, headers });
}

/** An upgrade to WebSocket and `Response.error()` cannot be copied. */
function isCopyable({ status }: Response): boolean {
  return status >= MIN_STATUS && status <= MAX_STATUS;
}

/**
 * Returns a copy of a response with the headers that it does not have yet. The headers of the
 * original can be immutable.
 */
function withHeaders(response: Response, headers: ReadonlyMap<string, string>): Response {
  const copy = new Response(response.body, response);
  for (const [name, value] of headers) {
    if (!copy.headers.has(name)) copy.headers.set(name, value);
  }
  return copy;
}
