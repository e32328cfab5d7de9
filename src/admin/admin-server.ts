import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import swagger from '@fastify/swagger';
import type {
  FastifyBaseLogger,
  FastifyError,
  FastifyInstance,
  FastifyReply,
  FastifyRequest,
  RawReplyDefaultExpression,
  RawRequestDefaultExpression,
  RawServerDefault,
} from 'fastify';
import { fastify } from 'fastify';
import { reasonOf } from '../core/errors.ts';
import { STATUS_CODES } from '../core/http.ts';
import { canonicalIp } from '../core/ip-address.ts';
import { ErrorLog } from '../core/logger.ts';
import type { AccessRules } from '../http/access-rules.ts';
import { checkAccess, TOKEN_HEADER } from '../http/access-rules.ts';
import type { OpenConnection } from '../http/connection-limits.ts';
import { ConnectionLimits } from '../http/connection-limits.ts';
import type { Problem } from '../http/problem-error.ts';
import { PROBLEM_TYPE, ProblemError, problemBody } from '../http/problem-error.ts';
import { countedAddress } from '../request/counted-address.ts';
import { checkNotForwarded } from './access.ts';
import type { AdminDeps } from './admin-deps.ts';
import type { TypeBoxProvider } from './problems.ts';
import { ProblemSchema, sendProblem } from './problems.ts';

export type AdminApp = FastifyInstance<
  RawServerDefault,
  RawRequestDefaultExpression,
  RawReplyDefaultExpression,
  FastifyBaseLogger,
  TypeBoxProvider
>;

declare module 'fastify' {
  interface FastifyReply {
    problem(problem: Problem): FastifyReply;
  }
}

const BODY_LIMIT = 64 * 1024;
const MAX_PARAMETER = 4096;
/** Proxies that use forward auth keep several connections open each. */
const MAX_CONNECTIONS = 4096;
const MAX_CONNECTIONS_PER_CLIENT = 1024;
const IPV6_PREFIX = 56;
const HEADERS_TIMEOUT_MS = 5_000;

/**
 * Creates a server without routes. It authenticates requests, limits their size, and describes its
 * routes with OpenAPI.
 */
export async function createServer(deps: AdminDeps): Promise<AdminApp> {
  const app = fastify({
    logger: false,
    bodyLimit: BODY_LIMIT,
    requestTimeout: 10_000,
    keepAliveTimeout: 65_000,
    http: { headersTimeout: HEADERS_TIMEOUT_MS, connectionsCheckingInterval: 1_000 },
    // During shutdown, requests are handled as usual. readyz sends its own 503, with the reason.
    return503OnClosing: false,
    routerOptions: { maxParamLength: MAX_PARAMETER },
    // The schemas are constants, so checking them at each start is not necessary.
    ajv: {
      customOptions: {
        removeAdditional: false,
        coerceTypes: false,
        useDefaults: false,
        validateSchema: false,
      },
    },
    // Compiling a serializer for each response would take a fifth of the start time of an instance.
    schemaController: { compilersFactory: { buildSerializer: () => () => JSON.stringify } },
    rewriteUrl: ({ url = '/' }) => (url.split('?', 1)[0] === deps.metricsPath ? '/metrics' : url),
    clientErrorHandler: sendMalformed,
    frameworkErrors: (error, _request, reply) =>
      sendProblem(reply, { status: 400, detail: reasonOf(error) }),
  }).withTypeProvider<TypeBoxProvider>();

  limitConnections(app.server, deps);
  app.decorateReply('problem', function problem(this: FastifyReply, what: Problem) {
    return sendProblem(this, what);
  });
  guard(app, deps);
  // JSON only: pages of other sites can send text/plain without a CORS preflight.
  app.removeContentTypeParser('text/plain');
  const parseJson = app.getDefaultJsonParser('error', 'error');
  app.addContentTypeParser<string>(
    'application/json',
    { parseAs: 'string' },
    (request, body, done) => (body === '' ? done(null) : parseJson(request, body, done)),
  );
  app.addSchema(ProblemSchema);
  const methods = new MethodTable();
  app.addHook('onRoute', (route) => methods.add(route.url, route.method));
  const errors = new ErrorLog(deps.clock, deps.logger);
  app.setErrorHandler((error: FastifyError, request, reply) =>
    sendError(error, request, reply, errors),
  );
  app.setNotFoundHandler((request, reply) => sendNotFound(request, reply, methods));
  await app.register(swagger, {
    refResolver: {
      buildLocalReference: (schema, _base, _fragment, i) => String(schema['$id'] ?? `schema-${i}`),
    },
    openapi: {
      openapi: '3.1.0',
      info: {
        title: 'Sluice admin API',
        version: deps.version,
        description: 'Inspects and controls one Sluice instance.',
        license: { name: 'Apache-2.0', identifier: 'Apache-2.0' },
      },
      components: {
        securitySchemes: {
          token: {
            type: 'http',
            scheme: 'bearer',
            description: 'admin.token or one of admin.tokens, if configured.',
          },
          page: { type: 'http', scheme: 'basic', description: 'Any user, the token as password.' },
          proxyToken: { type: 'apiKey', in: 'header', name: 'X-Sluice-Token' },
        },
      },
      security: [{ token: [] }, {}],
    },
  });
  return app;
}

/** Closes idle connections if there are too many, so that health probes can still connect. */
function limitConnections(server: Server, { clock, logger }: AdminDeps): void {
  const limits = new ConnectionLimits({
    listener: 'admin',
    maxConnections: MAX_CONNECTIONS,
    maxConnectionsPerClient: MAX_CONNECTIONS_PER_CLIENT,
    clientHint: undefined,
    clock,
    logger,
    closed: () => {},
  });
  const open = new WeakMap<Socket, OpenConnection>();
  server.on('connection', (socket) => {
    const client = countedAddress(canonicalIp(socket.remoteAddress ?? '') ?? '', IPV6_PREFIX);
    const connection = limits.add(client, () => socket.destroy());
    open.set(socket, connection);
    socket.on('close', () => connection.remove());
    if (connection.isOverLimit) socket.destroy();
  });
  server.on('request', (request, response) => {
    const connection = open.get(request.socket);
    connection?.begin();
    response.once('close', () => connection?.end());
  });
}

function sendError(
  error: FastifyError,
  request: FastifyRequest,
  reply: FastifyReply,
  errors: ErrorLog,
): FastifyReply {
  if (error instanceof ProblemError) return sendProblem(reply, error.problem);
  const status = error.validation === undefined ? (error.statusCode ?? 500) : 400;
  if (status >= 400 && status < 500) {
    const hint = status === 415 ? 'send content-type: application/json' : undefined;
    return sendProblem(reply, { status, detail: reasonOf(error), hint });
  }
  errors.report('admin API', error, { route: request.routeOptions.url });
  return sendProblem(reply, { status: 500, detail: 'internal error, see the log of Sluice' });
}

function sendNotFound(
  request: FastifyRequest,
  reply: FastifyReply,
  methods: MethodTable,
): FastifyReply {
  const [path = ''] = request.url.split('?', 1);
  const allowed = methods.of(path);
  if (allowed.length === 0) {
    return sendProblem(reply, {
      status: 404,
      detail: 'no such route',
      hint: 'GET /openapi.json lists all routes',
    });
  }
  reply.header('allow', allowed.join(', '));
  return sendProblem(reply, {
    status: 405,
    detail: `${request.method} is not allowed for this path`,
    hint: `use ${allowed.join(', ')}`,
  });
}

/** Responds to invalid HTTP. */
function sendMalformed(error: Error & { readonly code?: string }, socket: Socket): void {
  if (error.code === 'ECONNRESET' || !socket.writable) {
    socket.destroy();
    return;
  }
  const status =
    error.code === 'HPE_HEADER_OVERFLOW'
      ? 431
      : error.code === 'ERR_HTTP_REQUEST_TIMEOUT'
        ? 408
        : 400;
  const body = problemBody({ status, detail: 'malformed HTTP request' });
  socket.end(
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nContent-Type: ${PROBLEM_TYPE}\r\nContent-Length: ${Buffer.byteLength(body)}\r\nConnection: close\r\n\r\n${body}`,
  );
}

/** The methods of each path, to distinguish 405 from 404 (RFC 9110, section 15.5). */
class MethodTable {
  readonly #routes: { readonly pattern: RegExp; readonly methods: readonly string[] }[] = [];

  /** @param url a route as Fastify writes it: `/v1/limits/:limit` */
  add(url: string, methods: string | readonly string[]): void {
    const pattern = new RegExp(
      `^${url.replace(/[.*+?^${}()|[\]\\]/g, '\\$&').replace(/:\w+/g, '[^/]+')}$`,
    );
    this.#routes.push({ pattern, methods: typeof methods === 'string' ? [methods] : methods });
  }

  /** Empty if no route matches. */
  of(path: string): string[] {
    return [
      ...new Set(this.#routes.filter((r) => r.pattern.test(path)).flatMap((r) => r.methods)),
    ].sort();
  }
}

/**
 * How a route authenticates requests if a token is configured. Default: `Authorization: Bearer`.
 */
export type Access =
  /** No authentication. */
  | 'public'
  /** `X-Sluice-Token`, because Authorization is a field of the original request. */
  | 'proxy'
  /** Also `Authorization: Basic` with the token as password, for browsers. */
  | 'page';

declare module 'fastify' {
  interface FastifyContextConfig {
    access?: Access;
  }
  interface FastifyRequest {
    /** The name of its token, for the log. undefined: none is configured. */
    by?: string;
  }
}

const SECURITY_HEADERS = {
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
};

/**
 * Checks before every route:
 * - The token, if one is configured.
 * - Without a token, the Host must be an address or `localhost`. This prevents DNS rebinding
 *   attacks.
 * - Without a token, a request that would need one must not come through a proxy.
 * - Changes must not come from pages of other sites, according to Sec-Fetch-Site and Origin.
 */
function guard(app: FastifyInstance, deps: AdminDeps): void {
  app.decorateRequest('by');
  app.addHook('onRequest', async (request, reply) => {
    const { access } = request.routeOptions.config;
    reply.header('cache-control', 'no-store');
    // Proxies may forward the response to their client, so it contains only the headers of the
    // limits.
    if (access !== 'proxy') reply.headers(SECURITY_HEADERS);

    const found = authenticate(request, deps.access());
    if (typeof found === 'object') {
      if (found.status === 401) reply.header('www-authenticate', challenge(access));
      return sendProblem(reply, found);
    }
    const crossSite = access === 'proxy' ? undefined : checkSite(request);
    if (crossSite !== undefined) return sendProblem(reply, crossSite);
    if (found !== undefined) request.by = found;
  });
}

/**
 * Returns the name of the request's token, a problem, or undefined if the request needs no token.
 */
function authenticate(request: FastifyRequest, rules: AccessRules): string | Problem | undefined {
  const { access } = request.routeOptions.config;
  const { host, [TOKEN_HEADER]: proxyToken } = request.headers;
  if (access === 'proxy') return checkAccess(rules, host, proxyToken, 'X-Sluice-Token: TOKEN');
  if (access === 'public' && !rules.isOpen) return undefined;

  if (access !== 'public' && rules.isOpen) {
    const forwarded = checkNotForwarded(request.raw);
    if (forwarded !== undefined) return forwarded;
  }
  const token = credentials(request, access === 'page');
  return checkAccess(rules, host, token, 'Authorization: Bearer TOKEN');
}

function challenge(access: Access | undefined): string {
  return access === 'page' ? 'Basic realm="sluice", charset="UTF-8"' : 'Bearer realm="sluice"';
}

function credentials(request: FastifyRequest, basicToo: boolean): string | undefined {
  const [, scheme = '', value = ''] =
    /^(\w+) +(\S+) *$/.exec(request.headers.authorization ?? '') ?? [];
  if (scheme.toLowerCase() === 'bearer') return value;
  if (!basicToo || scheme.toLowerCase() !== 'basic') return undefined;
  const pair = Buffer.from(value, 'base64').toString('utf8');
  return pair.slice(pair.indexOf(':') + 1);
}

function checkSite(request: FastifyRequest): Problem | undefined {
  if (request.method === 'GET' || request.method === 'HEAD') return undefined;
  const { origin, host } = request.headers;
  const site = request.headers['sec-fetch-site'];
  const ownSite = site === undefined || site === 'same-origin' || site === 'none';
  const ownOrigin = origin === undefined || hostOf(origin) === host?.toLowerCase();
  if (ownSite && ownOrigin) return undefined;
  return {
    status: 403,
    detail: 'cross-site requests cannot change anything',
    hint: 'use curl or a script',
  };
}

function hostOf(origin: string): string | undefined {
  return URL.parse(origin)?.host;
}
