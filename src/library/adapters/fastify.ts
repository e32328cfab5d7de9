/** Limits the requests of a Fastify application: `app.addHook('onRequest', limiter.fastify())`. */
import type { AdapterContext } from '../request-limiter.ts';
import { CLIENT_LEFT, RequestLimiter } from '../request-limiter.ts';
import type { Adapters } from '../types/index.d.ts';
import { asError, nodeExchange } from './node-exchange.ts';

/**
 * Returns the method `fastify` of a limiter. Its hook answers a denied request itself, and passes
 * what the functions in its options throw to the error handler of the application.
 */
export function fastifyAdapter(context: AdapterContext): Adapters['fastify'] {
  return (options) => {
    const limiter = new RequestLimiter(context, options);

    // This hook is not async. After an async hook, Fastify runs the handler unless the reply has
    // been sent, and a denial stays unsent if the client leaves while an `onSend` hook waits.
    return (request, reply, done) => {
      limiter
        .run(request, nodeExchange(request.raw, reply.raw))
        .then(async (denial) => {
          if (denial === undefined) return done();
          if (denial === CLIENT_LEFT) return;

          reply.code(denial.status);
          if (options?.onDenied === undefined) reply.headers(denial.headers).send(denial.body);
          else await options.onDenied(request, reply, denial);
        })
        .catch((error: unknown) => done(asError(error)));
    };
  };
}
