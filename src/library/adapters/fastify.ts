/** Limits the requests of a Fastify application: `app.addHook('onRequest', limiter.fastify())`. */
import type { IncomingMessage } from 'node:http';
import type { AdapterContext } from '../request-limiter.ts';
import { CLIENT_LEFT, RequestLimiter } from '../request-limiter.ts';
import type { Adapters, FastifyRequestLike } from '../types/index.d.ts';
import { asError, endUnanswered, nodeExchange } from './node-exchange.ts';

/** An address that is reserved for documentation (RFC 5737), so no real proxy has it. */
const UNKNOWN_PROXY = '192.0.2.1';
const FORGED_CLIENT = '192.0.2.2';
/** More proxies than a `trustProxy` that counts hops would trust. */
const FORGED_HOPS = 16;

/**
 * Returns the method `fastify` of a limiter. Its hook answers a denied request itself, and passes
 * what the functions in its options throw to the error handler of the application.
 */
export function fastifyAdapter(context: AdapterContext): Adapters['fastify'] {
  const { logger } = context.settings;
  let hasCheckedProxies = false;

  function warnIfAllProxiesAreTrusted(request: FastifyRequestLike): void {
    if (hasCheckedProxies) return;
    hasCheckedProxies = true;
    if (!trustsAllProxies(request)) return;

    const hint = "set trustProxy to the addresses of your proxies, such as '10.0.0.0/24'";
    logger.warn({ hint }, 'Fastify trusts all proxies, so clients can forge addresses');
  }

  return (options) => {
    const limiter = new RequestLimiter(context, options);

    // This hook is not async. After an async hook, Fastify runs the handler unless the reply has
    // been sent, and a denial stays unsent if the client leaves while an `onSend` hook waits.
    return (request, reply, done) => {
      if (limiter.usesAddressOfFramework) warnIfAllProxiesAreTrusted(request);

      limiter
        .run(request, nodeExchange(request.raw, reply.raw, isComplete))
        .then(async (denial) => {
          if (denial === undefined) return done();
          if (denial === CLIENT_LEFT) return endUnanswered(reply.raw);

          reply.code(denial.status);
          // The headers of a reply win over those of its raw response, and an earlier hook, such as
          // that of @fastify/caching, may have allowed caching.
          reply.headers({ 'Cache-Control': String(reply.raw.getHeader('Cache-Control')) });
          if (options?.onDenied === undefined) reply.headers(denial.headers).send(denial.body);
          else await options.onDenied(request, reply, denial);
        })
        .catch((error: unknown) => done(asError(error)));
    };
  };
}

/**
 * Returns whether Fastify gets the whole body of a request whose client has left. Node.js discards
 * a body that is still unread by then, as during an asynchronous hook. If a parser begins to read
 * afterwards, it waits forever, and the handler never runs. Without a parser, the handler does run.
 */
function isComplete(request: IncomingMessage): boolean {
  const isDiscarded = request.destroyed && !request.readableEnded;
  const isParserStuck = isDiscarded && request.listenerCount('data') > 0;
  return request.complete && !isParserStuck;
}

/**
 * Fastify does not expose its option `trustProxy`, so this function tests whether Fastify believes
 * a forged `X-Forwarded-For` in a copy of the request.
 */
function trustsAllProxies(request: FastifyRequestLike): boolean {
  const raw = {
    headers: { 'x-forwarded-for': FORGED_CLIENT + `, ${UNKNOWN_PROXY}`.repeat(FORGED_HOPS) },
    socket: { remoteAddress: UNKNOWN_PROXY },
  };
  try {
    const forged: FastifyRequestLike = Object.create(request, { raw: { value: raw } });
    return forged.ip === FORGED_CLIENT;
  } catch {
    // A plugin can replace `ip` with a getter that needs a real request.
    return false;
  }
}
