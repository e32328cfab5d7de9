/**
 * Protects all routes of the admin API: authenticates each request by its token, and checks that
 * the token has a scope (a permission such as `read`) that the route accepts.
 */
import { Readable } from 'node:stream';
import type { FastifyContextConfig, FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import type { Logger } from '../base/logger.ts';
import type { AdminScope } from '../base/vocabulary/admin-scopes.ts';
import type { AccessRules } from '../http/access-rules.ts';
import { checkAccess } from '../http/access-rules.ts';
import type { Problem } from '../http/problems/problem-error.ts';
import { ProblemError } from '../http/problems/problem-error.ts';
import { checkNotForwarded, mayBeRebinding } from './access.ts';
import type { AdminDeps } from './admin-deps.ts';
import { isNavigation, sendLoginPage } from './login-page.ts';
import { sendProblem } from './problems.ts';

/**
 * How a route authenticates requests. By default, it requires `Authorization: Bearer` if a token is
 * configured.
 */
export type Access =
  /** Serves requests that fail authentication, so that probes and Prometheus need no token. */
  | 'public'
  /** Also `Authorization: Basic` with the token as password, for browsers. */
  | 'page';

declare module 'fastify' {
  interface FastifyContextConfig {
    access?: Access;
    /** Makes a public route a `page` for requests that may use DNS rebinding. */
    preventsRebinding?: true;
    /** A token needs one of these scopes, or `all`. Without this list, only `all` is enough. */
    scopes?: readonly AdminScope[];
  }
  interface FastifyRequest {
    /** The name of the token of the request, for the log. It is missing if no token was needed. */
    by?: string;
    /** The scopes of the request. It has `all` on an open listener, and none if it is anonymous. */
    may: readonly AdminScope[];
  }
}

const SECURITY_HEADERS = {
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
};

/**
 * Checks before every route. On a public route, a request that fails one of the first three checks
 * is served without scopes.
 * - The token, if one is configured.
 * - Without a token, the Host must be an address or `localhost`. This prevents DNS rebinding
 *   attacks.
 * - Without a token, the request must not come through a proxy.
 * - Changes must not come from pages of other sites, according to Sec-Fetch-Site and Origin.
 * - The token must have a scope that the route names.
 */
export function guard(app: FastifyInstance, deps: AdminDeps): void {
  app.decorateRequest('by');
  app.decorateRequest('may');
  app.addHook('onRequest', async (request, reply) => {
    reply.header('cache-control', 'no-store');
    reply.headers(SECURITY_HEADERS);
    return admit(request, reply, deps);
  });

  // A client decides when it sends its body, and how slowly it reads a long response. A reload may
  // remove its token in the meantime.
  app.addHook('preValidation', async (request, reply) => admit(request, reply, deps));
  app.addHook('onSend', async (request, _reply, payload) => {
    const isExport = payload instanceof Readable && accessOf(request) !== 'public';
    return isExport ? Readable.from(whileAdmitted(payload, request, deps)) : payload;
  });
}

/**
 * Sets `by` and `may` of a request. Returns the reply if it has refused the request.
 * @throws ProblemError 403 if the token lacks the scope of the route
 */
function admit(
  request: FastifyRequest,
  reply: FastifyReply,
  deps: AdminDeps,
): FastifyReply | undefined {
  const { config } = request.routeOptions;
  const access = accessOf(request);
  const rules = deps.access();
  const found = authenticate(request, rules);
  if (typeof found === 'object' && access !== 'public') return refuse(request, reply, found);

  const crossSite = checkSite(request);
  if (crossSite !== undefined) return sendProblem(reply, crossSite);

  if (typeof found === 'string') {
    request.by = found;
    request.may = rules.scopes.get(found) ?? [];
  } else {
    request.may = found === undefined ? ['all'] : [];
  }
  if (access === 'public' || request.is404) return undefined;

  const lack = checkScope(request, scopesOf(config), deps.logger);
  if (lack === undefined) return undefined;
  // After a 403, a browser would keep sending this token, and never ask for another one.
  if (isUserOfPage(request)) return refuse(request, reply, { ...lack, status: 401 });
  throw new ProblemError(lack);
}

/** Responds to a request that has failed authentication. */
function refuse(request: FastifyRequest, reply: FastifyReply, problem: Problem): FastifyReply {
  if (problem.status === 401) reply.header('www-authenticate', challenge(request));
  return isUserOfPage(request) ? sendLoginPage(reply, problem) : sendProblem(reply, problem);
}

/** Returns whether a person will read the response in a browser, and can log in there. */
function isUserOfPage(request: FastifyRequest): boolean {
  return accessOf(request) === 'page' && isNavigation(request);
}

function accessOf({ routeOptions: { config }, raw }: FastifyRequest): Access | undefined {
  return config.preventsRebinding && mayBeRebinding(raw) ? 'page' : config.access;
}

/** Yields the chunks of a response, and aborts it if a reload removes its token. */
async function* whileAdmitted(
  chunks: Readable,
  request: FastifyRequest,
  deps: AdminDeps,
): AsyncGenerator<unknown> {
  for await (const chunk of chunks) {
    const found = authenticate(request, deps.access());
    if (typeof found === 'object') throw new ProblemError(found);
    yield chunk;
  }
}

/** Returns the scopes of a route that is not public. Each of them is enough. */
export function scopesOf({ scopes = ['all'] }: FastifyContextConfig): readonly AdminScope[] {
  return scopes;
}

/** What a check of scopes needs to know about a request. */
export type ScopedRequest = Pick<FastifyRequest, 'by' | 'may' | 'method' | 'routeOptions'>;

/** Returns whether a request has `all`, or one of the scopes. */
export function hasScope({ may }: ScopedRequest, scopes: readonly AdminScope[]): boolean {
  return may.some((scope) => scope === 'all' || scopes.includes(scope));
}

/**
 * Refuses and logs a request whose token has neither `all` nor one of the scopes.
 *
 * @param because why this request needs more than other requests to its route
 * @throws ProblemError 403 that names the missing scope
 */
export function requireScope(
  request: ScopedRequest,
  scopes: readonly AdminScope[],
  logger: Logger,
  because?: string,
): void {
  const lack = checkScope(request, scopes, logger, because);
  if (lack !== undefined) throw new ProblemError(lack);
}

/** Logs and returns the problem of a request whose token lacks all of the scopes. */
function checkScope(
  request: ScopedRequest,
  scopes: readonly AdminScope[],
  logger: Logger,
  because?: string,
): Problem | undefined {
  if (hasScope(request, scopes)) return undefined;

  const { by, method, routeOptions } = request;
  const missing = scopes.map((scope) => `"${scope}"`).join(' or ');
  const lack = `the token ${by} lacks the scope ${missing}`;
  const detail = because === undefined ? lack : `${lack}, which is needed because ${because}`;
  const hint = `use another token, or add the scope to admin.tokens.${by}.may`;
  logger.warn(
    { by, method, route: routeOptions.url, cause: detail, hint },
    'admin request refused',
  );
  return { status: 403, detail, hint };
}

/**
 * Returns the name of the request's token, a problem, or undefined if the request needs no token.
 */
function authenticate(request: FastifyRequest, rules: AccessRules): string | Problem | undefined {
  if (rules.isOpen) {
    const forwarded = checkNotForwarded(request.raw);
    if (forwarded !== undefined) return forwarded;
  }
  const token = credentials(request, accessOf(request) === 'page');
  const place = isUserOfPage(request)
    ? 'the password when the browser asks you to log in, with any user name'
    : 'Authorization: Bearer TOKEN';
  return checkAccess(rules, request.headers.host, token, place);
}

/**
 * A browser answers `Basic` with its login dialog, and holds the request until that is closed. The
 * dashboard's script marks its requests, because it must see the 401 to report a changed token.
 */
function challenge(request: FastifyRequest): string {
  const mayAskUser =
    accessOf(request) === 'page' && request.headers['x-requested-with'] !== 'fetch';
  return mayAskUser ? 'Basic realm="sluice", charset="UTF-8"' : 'Bearer realm="sluice"';
}

/** Returns the bearer token, or the password of basic authentication if that is accepted. */
function credentials(request: FastifyRequest, acceptsBasic: boolean): string | undefined {
  const [, scheme = '', value = ''] =
    /^(\w+) +(\S+) *$/.exec(request.headers.authorization ?? '') ?? [];
  if (scheme.toLowerCase() === 'bearer') return value;
  if (!acceptsBasic || scheme.toLowerCase() !== 'basic') return undefined;
  const pair = Buffer.from(value, 'base64').toString('utf8');
  return pair.slice(pair.indexOf(':') + 1);
}

/** Rejects a change that a browser sends on behalf of another site. */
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
