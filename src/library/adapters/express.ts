/** Limits the requests of an Express application: `app.use(limiter.express())`. */
import type { AdapterContext } from '../request-limiter.ts';
import { CLIENT_LEFT, RequestLimiter } from '../request-limiter.ts';
import type { Adapters, ExpressRequest } from '../types/index.d.ts';
import { asError, endUnanswered, nodeExchange } from './node-exchange.ts';

/**
 * Returns the method `express` of a limiter. Its middleware answers a denied request itself, and
 * passes what the functions in its options throw to the error handlers of the application.
 */
export function expressAdapter(context: AdapterContext): Adapters['express'] {
  const { logger } = context.settings;
  let hasWarned = false;

  function warnIfAllProxiesAreTrusted({ app }: ExpressRequest): void {
    if (hasWarned || app?.get?.('trust proxy') !== true) return;

    hasWarned = true;
    const hint = "app.set('trust proxy', 1)";
    logger.warn({ hint }, 'Express trusts all proxies, so clients can forge addresses');
  }

  return (options) => {
    const limiter = new RequestLimiter(context, options);

    return (incoming, response, next) => {
      // The public type accepts any request of `node:http`, to fit all versions of Express.
      const request = incoming as ExpressRequest;
      if (limiter.usesAddressOfFramework) warnIfAllProxiesAreTrusted(request);

      limiter
        .run(request, nodeExchange(request, response))
        .then((denial) => {
          if (denial === undefined) return next();
          if (denial === CLIENT_LEFT) return endUnanswered(response);
          if (options?.onDenied === undefined) {
            // These calls are not chained, because the `writeHead` of express-ws returns nothing.
            response.writeHead(denial.status, denial.headers);
            return response.end(denial.body);
          }

          response.statusCode = denial.status;
          return options.onDenied(request, response, denial);
        })
        .catch((error: unknown) => next(asError(error)));
    };
  };
}
