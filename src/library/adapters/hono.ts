/** Limits the requests of a Hono application on Node.js: `app.use(limiter.hono())`. */
import type { IncomingMessage } from 'node:http';
import { ServerResponse } from 'node:http';
import type { AdaptedExchange, AdapterContext } from '../request-limiter.ts';
import { CLIENT_LEFT, RequestLimiter } from '../request-limiter.ts';
import type { Adapters, HonoContextLike } from '../types/index.d.ts';
import { responseOf } from './fetch.ts';
import { nodeExchange } from './node-exchange.ts';

/** What `@hono/node-server` puts into the `env` of a context. */
interface NodeBindings {
  readonly incoming: IncomingMessage;
  /** An upgrade to WebSocket has no response object. */
  readonly outgoing: ServerResponse | undefined;
}

/**
 * Returns the method `hono` of a limiter. Its middleware rejects with a TypeError on other servers
 * than `@hono/node-server`, because it needs the connection and the end of the response.
 */
export function honoAdapter(context: AdapterContext): Adapters['hono'] {
  return (options) => {
    const limiter = new RequestLimiter(context, options);

    /** Resolves with the response to a denied request, or undefined if the request may go on. */
    async function decide(honoContext: HonoContextLike, exchange: AdaptedExchange) {
      const denial = await limiter.run(honoContext, exchange);
      if (denial === undefined) return undefined;
      if (denial === CLIENT_LEFT) return responseOf(denial);
      return (await options?.onDenied?.(honoContext, denial)) ?? responseOf(denial);
    }

    return async (honoContext, next) => {
      const { env } = honoContext;
      if (!isNodeBindings(env)) {
        throw new TypeError('hono: requires @hono/node-server (elsewhere, use fetch)');
      }

      const outgoing = env.outgoing ?? new ServerResponse(env.incoming);
      // Hono's own response shows the status even if the connection or the stream is gone.
      let hasResponded = false;
      const exchange = nodeExchange(env.incoming, outgoing);
      exchange.watchHandler = () => ({
        isComplete: () => env.incoming.complete,
        status: () => (hasResponded ? honoContext.res.status : undefined),
      });

      const refusal = await decide(honoContext, exchange);
      if (refusal === undefined) await next();
      hasResponded = true;
      if (env.outgoing !== undefined) return refusal;

      if (refusal !== undefined) honoContext.res = refusal;
      completeUpgrade(honoContext, outgoing);
      return honoContext.res;
    };
  };
}

/**
 * The server answers an upgrade only from Hono's response, so the limiter has worked with a
 * placeholder that is never sent. This function copies the limiter's headers to Hono's response,
 * and Hono's status to the placeholder, where limits with `charge` read it.
 */
function completeUpgrade(honoContext: HonoContextLike, placeholder: ServerResponse): void {
  for (const [name, value] of Object.entries(placeholder.getHeaders())) {
    // `RateLimit` and `RateLimit-Policy` are lists, to which several limiters add their limits.
    const isList = name.startsWith('ratelimit');
    if (isList || !honoContext.res.headers.has(name)) {
      honoContext.header(name, String(value), { append: true });
    }
  }
  placeholder.writeHead(honoContext.res.status);
}

function isNodeBindings(env: unknown): env is NodeBindings {
  if (typeof env !== 'object' || env === null) return false;

  const { incoming }: Partial<NodeBindings> = env;
  return incoming !== undefined;
}
