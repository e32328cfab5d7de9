/**
 * Tells which route, limits and keys apply to a request, for the command line and the admin API.
 */
import { SluiceError } from '../base/errors.ts';
import { withoutCredentials } from '../base/text/without-credentials.ts';
import type { Caller } from '../customers/callers.ts';
import { ANONYMOUS, refusedCaller } from '../customers/callers.ts';
import { HTTP_ERRORS } from '../http/problems/http-errors.ts';
import type { Explanation } from '../limiter/deciding/request-decision.ts';
import { responseToCaller } from '../limiter/responses/response.ts';
import type { Route, Router } from '../proxy/router.ts';
import { redirectLocation } from '../proxy/target-path.ts';
import type { NormalizedRequest } from '../request/normalized-request.ts';
import { fieldsOf, normalizeDescribed } from '../request/normalized-request.ts';

/** The input of `sluice explain` and `POST /v1/explain`. */
export interface ExplainedRequest {
  readonly method: string;
  /** Absolute. */
  readonly url: string;
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string | readonly string[]>>;
  /** The address from which the request comes. The default is 127.0.0.1. */
  readonly clientIp: string | undefined;
}

/**
 * Explains how the gateway would handle the request if it came from `clientIp`. Does not charge any
 * counter.
 *
 * @throws SluiceError SLUICE_USAGE if the gateway would respond with 400
 */
export function explainRequest(router: Router, explained: ExplainedRequest): Explanation {
  const { request, route } = routeRequest(router, explained);
  return explanationOf(explained, request, route, route && callerOf(request, route));
}

/** Explains a request like {@link explainRequest}, but waits until its JWT has been verified. */
export async function verifyAndExplain(
  router: Router,
  explained: ExplainedRequest,
): Promise<Explanation> {
  const { request, route } = routeRequest(router, explained);
  const caller = await route?.limits.identify(request, 'explain');
  return explanationOf(explained, request, route, caller);
}

/** @throws SluiceError SLUICE_USAGE if the gateway would respond with 400 */
function routeRequest(
  router: Router,
  { method, url, headers, clientIp }: ExplainedRequest,
): { readonly request: NormalizedRequest; readonly route: Route | undefined } {
  // Do not use `URL`, because it would normalize the host and path before the gateway does.
  const [, authority = '', rest = ''] = /^https?:\/\/([^/?#]*)([^#]*)/i.exec(url) ?? [];
  const described = {
    method,
    target: rest.startsWith('/') ? rest : `/${rest}`,
    fields: fieldsOf({
      ...headers,
      host: joined(headers['host']) ?? (authority === '' ? undefined : authority),
    }),
    peer: clientIp ?? '127.0.0.1',
  };
  const request = normalizeDescribed(described, router.trustedProxies);
  const route = router.find(request);
  const { error } = request;
  if (error !== undefined && error !== HTTP_ERRORS.noRoute)
    throw new SluiceError('SLUICE_USAGE', error.detail);
  return { request, route };
}

function explanationOf(
  { method }: ExplainedRequest,
  request: NormalizedRequest,
  route: Route | undefined,
  caller: Caller | undefined,
): Explanation {
  const denied = caller?.refusal && responseToCaller(caller.refusal).response;
  // The limits show the key, for which an operator can add the record of a customer.
  const hidesLimits = denied !== undefined && caller?.refusal?.kind !== 'unknown-customer';
  return {
    method,
    host: request.host,
    path: request.path,
    clientIp: request.clientIp,
    route: route?.name,
    upstream: route?.upstream,
    ...(route?.priority && { priority: route.priority }),
    // The status must come first, because `sluice explain` reads it.
    response: denied ? `${denied.status} ${denied.detail}` : route && ownResponseOf(request, route),
    limits: route === undefined || hidesLimits ? [] : route.limits.explain(request, caller),
  };
}

/** Identifies the caller without waiting. A token that is not known to be valid proves nothing. */
function callerOf(request: NormalizedRequest, route: Route): Caller {
  const caller = route.limits.identify(request, 'explain');
  if (!(caller instanceof Promise)) return caller;
  return route.requireCustomer ? refusedCaller({ kind: 'unknown-customer' }) : ANONYMOUS;
}

function ownResponseOf(request: NormalizedRequest, route: Route): string | undefined {
  const { redirect, respond } = route;
  if (redirect === undefined) return respond && String(respond.status);

  // A query that the redirect takes from the explained request is not a secret of the route.
  const mayHaveSecret = redirect.to.query !== undefined || redirect.to.origin?.includes('@');
  const location = redirectLocation(request, route);
  return `${redirect.status} to ${mayHaveSecret ? withoutCredentials(location) : location}`;
}

function joined(value: string | readonly string[] | undefined): string | undefined {
  return typeof value === 'object' ? value.join(', ') : value;
}
