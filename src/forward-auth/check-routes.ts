/**
 * Forward auth on the admin listener. `check-service.ts` answers the same requests in less CPU
 * time.
 */

import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { Type } from 'typebox';
import { METHODS } from '../core/network/http.ts';
import { RequestHead } from '../http/http-message.ts';
import { problems } from '../admin/openapi-problems.ts';
import { PROBLEM_TYPE, ProblemError } from '../http/problems/problem-error.ts';
import { nameAt, valueAt } from '../request/flat-fields.ts';
import type { DescribedRequest } from '../request/normalized-request.ts';
import type { Check } from './forward-auth.ts';
import { statusFor } from './forward-auth.ts';
import { originalRequest } from './original-request.ts';

const Query = Type.Object({
  deniedStatus: Type.Optional(
    Type.Literal('403', {
      description:
        'Return this status for all denied requests and invalid checks, except for a 401. ' +
        'For nginx, which does not support 429.',
    }),
  ),
});

const field = (description: string) => Type.Optional(Type.String({ description }));
const Headers = Type.Object({
  'x-forwarded-method': field('Required, or X-Original-Method instead.'),
  'x-forwarded-host': field('Required, or X-Original-URL instead.'),
  'x-forwarded-uri': field(
    'Path and query. Required, or X-Original-URI or X-Original-URL instead.',
  ),
  'x-forwarded-for': field('Required. The last address is the client.'),
  'x-sluice-token': field('An admin token with the scope all, if one is configured.'),
});

const schema = {
  tags: ['decisions'],
  summary: 'Check a request for another proxy',
  description:
    'Checks and charges the request that the proxy has received. ' +
    'The response has the same RateLimit fields and body as a response of the gateway.',
  querystring: Query,
  headers: Headers,
  response: {
    200: { description: 'The request is allowed.', type: 'null' },
    ...problems(400, 401, 403, 429, 503),
  },
};

/**
 * The request that a check describes.
 *
 * @throws ProblemError with a status that the calling proxy treats as a denial
 */
function describedBy({ raw }: FastifyRequest, is403: boolean): DescribedRequest {
  try {
    return originalRequest(new RequestHead(raw.rawHeaders), raw.socket.remoteAddress ?? '');
  } catch (error) {
    if (!(error instanceof ProblemError)) throw error;
    throw new ProblemError({ ...error.problem, status: statusFor(error.problem, is403) });
  }
}

/** Adds the route `/v1/check`, for all methods, to a server that authenticates its callers. */
export async function checkRoutes(parent: FastifyInstance, check: Check): Promise<void> {
  const decide = async (
    request: FastifyRequest<{ Querystring: { deniedStatus?: string } }>,
    reply: FastifyReply,
  ): Promise<FastifyReply> => {
    const is403 = request.query.deniedStatus !== undefined;
    const { response, headers, charges } = await check(describedBy(request, is403));
    charges?.settle();
    for (let i = 0; i < headers.length; i += 2)
      reply.header(nameAt(headers, i), valueAt(headers, i));
    if (response === undefined) return reply.send();
    return reply
      .code(statusFor(response, is403))
      .header('content-type', response.contentType ?? PROBLEM_TYPE)
      .send(response.body);
  };

  await parent.register((app, _options, registered) => {
    // Proxies may forward the body of the original request. Read and discard it.
    app.removeAllContentTypeParsers();
    app.addContentTypeParser('*', (_request, payload, done) => {
      payload.resume();
      done(null);
    });
    const common = { config: { access: 'proxy' as const }, handler: decide };
    app.route({
      ...common,
      url: '/v1/check',
      method: 'GET',
      schema: { ...schema, operationId: 'check' },
    });
    app.route({
      ...common,
      url: '/v1/check',
      method: 'POST',
      schema: { ...schema, operationId: 'checkPost' },
    });
    // Traefik can be configured to keep the original method.
    const others = METHODS.filter((method) => !['GET', 'HEAD', 'POST', 'CONNECT'].includes(method));
    for (const method of others)
      if (!app.supportedMethods.includes(method)) app.addHttpMethod(method);
    app.route({ ...common, url: '/v1/check', method: others, schema: { ...schema, hide: true } });
    registered();
  });
}
