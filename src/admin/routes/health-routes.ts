/** The routes for machines: health probes, Prometheus metrics, and the OpenAPI document. */
import { Readable } from 'node:stream';
import { Type } from 'typebox';
import type { AdminDeps } from '../admin-deps.ts';
import type { AdminApp } from '../admin-server.ts';
import { hasScope } from '../guard.ts';
import { problems } from '../openapi-problems.ts';
import { content } from '../schemas.ts';

/** Adds the probes `GET /healthz` for liveness and `GET /readyz` for readiness. */
export function healthRoutes(app: AdminApp, deps: AdminDeps): void {
  app.get(
    '/healthz',
    {
      config: { access: 'public' },
      schema: {
        tags: ['health'],
        operationId: 'healthz',
        summary: 'Liveness probe',
        response: {
          200: Type.Object(
            { status: Type.Literal('alive') },
            { description: 'The process is alive.' },
          ),
          ...problems(),
        },
      },
    },
    () => ({ status: 'alive' as const }),
  );

  app.get(
    '/readyz',
    {
      config: { access: 'public' },
      schema: {
        tags: ['health'],
        operationId: 'readyz',
        summary: 'Readiness probe: 503 while the instance starts or stops',
        description:
          'An instance is not ready while it starts or drains. A new instance waits up to ' +
          '`startupTimeout` for its customers, blocks and the keys of JWT issuers. If a route ' +
          'has `requireCustomer`, or if `customers` and `redis` are set and `startupTimeout` is ' +
          'not, the wait for the customers has no timeout. Only a caller ' +
          'with the scope `read` learns what the instance waits for.',
        response: {
          200: Type.Object(
            { status: Type.Literal('ready') },
            { description: 'The instance accepts requests.' },
          ),
          ...problems(503),
        },
      },
    },
    (request, reply) => {
      const { ready, reasons, transition } = deps.readiness();
      if (ready) return { status: 'ready' as const };

      // The reasons quote connection errors, with the addresses of Redis and of JWT issuers.
      if (transition === undefined && !hasScope(request, ['read'])) {
        const hint = 'sluice status and the log show why';
        return reply.problem({ status: 503, detail: 'not ready', hint });
      }
      return reply.problem({
        status: 503,
        detail: reasons.join('; ') || 'not ready',
        errors: reasons,
      });
    },
  );
}

/** Adds `GET /metrics`, which Prometheus scrapes. */
export function metricsRoutes(app: AdminApp, deps: AdminDeps): void {
  app.get(
    '/metrics',
    {
      config: { access: 'public', preventsRebinding: true, scopes: ['read'] },
      schema: {
        tags: ['health'],
        operationId: 'metrics',
        summary: 'Metrics for Prometheus',
        description:
          'In the Prometheus text format. A browser that uses a host name other than ' +
          '`localhost` needs a token with the scope `read`, which prevents DNS rebinding.',
        response: {
          200: content('The metrics.', 'text/plain', Type.String()),
          ...problems(401),
        },
      },
    },
    (_request, reply) =>
      reply
        .header('content-type', 'text/plain; version=0.0.4; charset=utf-8')
        .send(Readable.from(deps.metrics.render())),
  );
}

/** Adds `GET /openapi.json`, which describes all routes. */
export function openApiRoutes(app: AdminApp): void {
  app.get(
    '/openapi.json',
    {
      config: { access: 'page', scopes: ['read'] },
      schema: {
        tags: ['page'],
        operationId: 'openapi',
        summary: 'This API as an OpenAPI document',
        response: {
          200: Type.Object({}, { description: 'OpenAPI 3.1.', additionalProperties: true }),
          ...problems(401),
        },
      },
    },
    () => app.swagger(),
  );
}
