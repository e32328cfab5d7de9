/** Limits the requests of a Hono application on Node.js: `app.use(limiter.hono())`. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AdapterContext } from '../request-limiter.ts';
import { CLIENT_LEFT, RequestLimiter } from '../request-limiter.ts';
import type { Adapters } from '../types/index.d.ts';
import { responseOf } from './fetch.ts';
import { nodeExchange } from './node-exchange.ts';

/** What `@hono/node-server` puts into the `env` of a context. */
interface NodeBindings {
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
}

/**
 * Returns the method `hono` of a limiter. Its middleware rejects with a TypeError on other servers
 * than `@hono/node-server`, because it needs the connection and the end of the response.
 */
export function honoAdapter(context: AdapterContext): Adapters['hono'] {
  return (options) => {
    const limiter = new RequestLimiter(context, options);

    return async (honoContext, next) => {
      const { env } = honoContext;
      if (!isNodeBindings(env)) {
        throw new TypeError('hono: requires @hono/node-server (elsewhere, use fetch)');
      }

      const denial = await limiter.run(honoContext, nodeExchange(env.incoming, env.outgoing));
      if (denial === CLIENT_LEFT) return responseOf(denial);
      if (denial !== undefined) {
        return (await options?.onDenied?.(honoContext, denial)) ?? responseOf(denial);
      }

      await next();
      return undefined;
    };
  };
}

function isNodeBindings(env: unknown): env is NodeBindings {
  if (typeof env !== 'object' || env === null) return false;

  const { incoming, outgoing }: Partial<NodeBindings> = env;
  return incoming !== undefined && outgoing !== undefined;
}
