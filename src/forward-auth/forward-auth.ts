/**
 * Decisions for other proxies (forward auth). A 2xx response allows the original request. Traefik
 * and Caddy forward other responses to the client. nginx turns a 429 into a 500, so it gets a 403
 * with `?deniedStatus=403`, and its configuration replaces that by a 429. Invalid checks get the
 * 403, too: clients can cause them, and nginx may be configured to allow a request after a 500.
 *
 * `concurrency` limits have no effect here, because proxies do not report the end of the original
 * request. Neither have limits that need its body or response.
 *
 * Proxies describe the original request in these fields:
 *
 * | | method | host | URI | client |
 * | --- | --- | --- | --- | --- |
 * | Traefik forwardAuth | X-Forwarded-Method | X-Forwarded-Host | X-Forwarded-Uri | X-Forwarded-For |
 * | Caddy forward_auth | the same | the same | the same | the same |
 * | ingress-nginx | X-Original-Method | X-Original-URL | X-Original-URL (absolute) | X-Forwarded-For |
 * | nginx auth_request | set in its configuration, with either set of names; its manual uses X-Original-URI |||
 *
 * Proxies also forward the header fields of the client, so a client can forge each field that its
 * proxy does not overwrite, and select another route or key. Requests are therefore rejected if a
 * part is missing, repeated, or differs between two fields.
 */

import type { ErrorLog } from '../core/logger.ts';
import { TOKEN_HEADER } from '../http/access-rules.ts';
import { HTTP_ERRORS, ownResponse } from '../http/http-errors.ts';
import type { RequestHead } from '../http/http-message.ts';
import { ProblemError } from '../http/problem-error.ts';
import type { CompiledLimits } from '../limiter/limiter.ts';
import { badRequest, INTERNAL_ERROR } from '../limiter/problem.ts';
import type { LimitSet, RequestDecision } from '../limiter/request-decision.ts';
import { UNLIMITED } from '../limiter/request-decision.ts';
import type { Router } from '../proxy/router.ts';
import { otherSpelling } from '../request/credential-spellings.ts';
import type { DescribedRequest, NormalizedRequest } from '../request/normalized-request.ts';
import { normalizeDescribed, normalizeHost, parseTarget } from '../request/normalized-request.ts';

/** Checks and charges a request that another proxy has received. Never throws or rejects. */
export type Check = (original: DescribedRequest) => RequestDecision | Promise<RequestDecision>;

/**
 * The required fields, and the nginx variable for each. Other proxies send these fields by default.
 */
const NGINX_VARIABLES = [
  ['X-Forwarded-Method', '$request_method'],
  ['X-Forwarded-Host', '$host'],
  ['X-Forwarded-Uri', '$request_uri'],
  ['X-Forwarded-For', '$remote_addr'],
] as const;

/** Fields that describe the original request, and may occur once. */
const SINGLE: ReadonlySet<string> = new Set([
  ...['x-forwarded-method', 'x-forwarded-host', 'x-forwarded-uri'],
  ...['x-original-method', 'x-original-url', 'x-original-uri'],
]);

/**
 * The largest header of a check, in bytes, unless `server.maxHeaderBytes` is larger. By default,
 * nginx accepts 32 KiB from a client, and a check repeats the target and the host.
 */
export const MAX_CHECK_HEADER_BYTES = 65_536;

/** The path segment `.` or `..`, also with escaped dots. */
const DOT_SEGMENT = /\/(?:\.|%2e){1,2}(?:\/|$)/i;

/**
 * The request that the fields of a check describe.
 *
 * @param caller address of the proxy that sends the check. It is trusted, and has added the last
 *   X-Forwarded-For
 * @throws ProblemError 400 if the fields do not identify the request
 */
export function originalRequest(
  { raw, forwardedFor = '' }: RequestHead,
  caller: string,
): DescribedRequest {
  const single = new Map<string, string>();
  const fields: string[] = [];
  for (let i = 0; i < raw.length; i += 2) {
    const name = raw[i] ?? '';
    const value = raw[i + 1] ?? '';
    const known = name.toLowerCase();
    if (known === 'host' || known === TOKEN_HEADER) continue;
    fields.push(name, value);
    if (!SINGLE.has(known)) continue;
    if (single.has(known)) throw ambiguous(`${known} is repeated`);
    single.set(known, value);
  }
  /** An empty field counts as missing. */
  const field = (name: string): string | undefined => single.get(name) || undefined;
  const url = parseOriginalUrl(field('x-original-url'));
  const method = sameValue('method', field('x-forwarded-method'), field('x-original-method'));
  const uri = sameValue('URI', field('x-forwarded-uri'), field('x-original-uri'), url?.uri);
  // Caddy sends an empty X-Forwarded-Host for HTTP/1.0 requests without Host.
  const host = sameHost(field('x-forwarded-host'), url?.host) ?? single.get('x-forwarded-host');
  if (method === undefined || host === undefined || uri === undefined || forwardedFor === '') {
    const found = [method, host, uri, forwardedFor || undefined];
    const missing = NGINX_VARIABLES.filter((_, i) => found[i] === undefined);
    throw new ProblemError({
      status: 400,
      detail: `the proxy did not send all fields of the original request; missing: ${missing.map(([name]) => name).join(', ')}`,
      hint: `nginx: ${missing.map(([name, variable]) => `proxy_set_header ${name} ${variable};`).join(' ')}`,
    });
  }
  if (host !== '') fields.push('host', host);
  return {
    method: method.toUpperCase(),
    target: uri,
    fields,
    peer: forwardedFor.slice(forwardedFor.lastIndexOf(',') + 1).trim() || caller,
  };
}

/** The value that all fields have in common; undefined if all are missing. */
function sameValue(
  part: string,
  ...candidates: readonly (string | undefined)[]
): string | undefined {
  const common = candidates.find((value) => value !== undefined);
  if (candidates.every((value) => value === undefined || value === common)) return common;
  throw ambiguous(`X-Forwarded-* and X-Original-* have different values for the ${part}`);
}

/** Compares without the port, because nginx's `$host` does not include it. */
function sameHost(forwarded: string | undefined, original: string | undefined): string | undefined {
  if (forwarded === undefined || original === undefined) return forwarded ?? original;
  const bare = (host: string): string => host.replace(/:\d+$/, '').toLowerCase();
  sameValue('host', bare(forwarded), bare(original));
  return forwarded;
}

function parseOriginalUrl(url: string | undefined): { host: string; uri: string } | undefined {
  if (url === undefined) return undefined;
  const [, host, uri] = /^https?:\/\/([^/?#]+)([^#]*)$/i.exec(url) ?? [];
  if (host === undefined) throw ambiguous('X-Original-URL is not an absolute http URL');
  return { host, uri: uri?.startsWith('/') ? uri : `/${uri ?? ''}` };
}

function ambiguous(detail: string): ProblemError {
  return new ProblemError({
    status: 400,
    detail,
    hint: 'let the proxy set every field that it uses, and remove the others',
  });
}

/**
 * Checks and charges a request as if the gateway had received it. Never throws or rejects.
 * @param limits creates those of requests without a route, which deny blocked clients
 */
export function decideForProxy(
  router: Router,
  original: DescribedRequest,
  limits?: CompiledLimits,
): RequestDecision | Promise<RequestDecision> {
  const { fields } = original;
  const request = normalizeDescribed(original, router.trustedProxies);
  const route = router.find(request);
  const applied = route?.limits ?? limits?.set([]);
  const problem = targetProblem(original, request) ?? problemOf(request, applied);
  if (problem !== undefined) {
    return withOwnResponse({ ...UNLIMITED, response: badRequest('bad_request', problem) }, fields);
  }
  const decision = applied?.decideOnHeader(request) ?? UNLIMITED;
  if (decision instanceof Promise)
    return decision.then((decided) => withOwnResponse(decided, fields));
  return withOwnResponse(decision, fields);
}

/**
 * Turns an unexpected error of a check into a denial. It must get `deniedStatus`, because proxies
 * may be configured to allow a request after a 500.
 */
export function denyingAfterErrors(check: Check, errors: ErrorLog): Check {
  const deny = (error: unknown): RequestDecision => {
    errors.report('forward auth', error);
    return INTERNAL_ERROR;
  };
  return (original) => {
    try {
      const decision = check(original);
      return decision instanceof Promise ? decision.catch(deny) : decision;
    } catch (error) {
      return deny(error);
    }
  };
}

/**
 * The status of a denial or an invalid check for the calling proxy.
 *
 * @param is403 whether the proxy supports only 401 and 403
 */
export function statusFor({ status }: { readonly status: number }, is403: boolean): number {
  return is403 && status !== 401 ? 403 : status;
}

/** Adds what the client needs to a denial, because the calling proxy forwards it. */
function withOwnResponse(decision: RequestDecision, received: readonly string[]): RequestDecision {
  const { response, headers } = decision;
  if (response === undefined) return decision;
  const { contentType, body, fields } = ownResponse(response, headers, received);
  return {
    ...decision,
    headers: [...headers, ...fields],
    response: { ...response, contentType, body },
  };
}

/** The reason for a 400 if the application could read the target as one with another route. */
function targetProblem(
  { method, target }: DescribedRequest,
  request: NormalizedRequest,
): string | undefined {
  const parsed = parseTarget(method, target);
  // The normalized request has the error for an invalid target.
  if (parsed === undefined) return undefined;

  // Caddy and Traefik route `GET http:http://other/` by its Host field, and report an absolute URI.
  const { head, host } = request;
  if (parsed.authority !== undefined && head.hostCount > 0 && normalizeHost(head.host) !== host) {
    return 'The request target names another host than the request. Send only the path and the query.';
  }
  if (DOT_SEGMENT.test(parsed.path)) {
    return 'The path has the segment "." or "..", which only some servers resolve. Send the resolved path.';
  }
  return undefined;
}

/**
 * The reason for a 400. The proxy forwards the request unchanged, so anything that the gateway
 * would rewrite is an error.
 */
function problemOf(request: NormalizedRequest, limits: LimitSet | undefined): string | undefined {
  const { error, head, forwardedPath, spellings } = request;
  if (error !== undefined && error !== HTTP_ERRORS.noRoute) return error.detail;
  if (forwardedPath !== spellings.forward) {
    return 'The path starts with several slashes, which some servers read as a host. Remove them.';
  }
  const credentials = limits?.credentials;
  const other =
    credentials === undefined ? undefined : otherSpelling(head.raw, credentials.headers);
  if (other === undefined) return undefined;
  return `The header ${other} could be read as one that a rate limit depends on. Remove it.`;
}
