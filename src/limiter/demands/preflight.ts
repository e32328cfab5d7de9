/** Recognizes CORS preflights, which limits count separately and more generously. */
import type { Policy } from '../../algorithms/policy.ts';
import { algorithmOf } from '../../algorithms/registry.ts';
import type { Caller } from '../../customers/callers.ts';
import { METHOD_OVERRIDES } from '../../http/http-syntax.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';
import { AmbiguousField } from '../../request/limited-request.ts';

/**
 * The limit for preflights is this many times higher. If a preflight is denied, the browser hides
 * the response to the actual request from the page. Preflights of throttled requests must therefore
 * still be allowed, so that the page can read the 429.
 */
const PREFLIGHT_FACTOR = 10;

/**
 * If clients share the key of a limit, one address may send only this many times the limit in
 * preflights. That limit is meant for all clients, so it still lets a page read its first 429s.
 */
export const PREFLIGHT_SHARE_FACTOR = 2;

/** The largest limit that every strategy counts exactly. No limit is multiplied beyond it. */
const MAX_PREFLIGHTS = 2 ** 32 - 1;

/**
 * Whether the request is a CORS preflight (Fetch standard, 4.8). Browsers send preflights without
 * credentials, body, upgrade or method override. A request with any of them is not treated as a
 * preflight: otherwise clients could bypass limits if an application ignores the method.
 *
 * @param caller reveals a credential in a header of `customers`. Whatever counts must pass it
 */
export function isPreflight(request: LimitedRequest, caller?: Caller): boolean {
  if (request.method !== 'OPTIONS' || caller?.hasKeyInOptions) return false;

  try {
    return (
      hasHeader(request, 'access-control-request-method') &&
      hasHeader(request, 'origin') &&
      !hasHeader(request, 'authorization') &&
      !hasHeader(request, 'cookie') &&
      !hasHeader(request, 'upgrade') &&
      !hasBody(request) &&
      !overridesMethod(request)
    );
  } catch (error) {
    if (error instanceof AmbiguousField) return false;
    throw error;
  }
}

/** Whether a preflight says that its actual request will have one of these headers. */
export function announcesHeader(request: LimitedRequest, names: readonly string[]): boolean {
  const lists = request.sentValues({ kind: 'header', name: 'access-control-request-headers' });
  const announced = lists.flatMap((list) => list.toLowerCase().split(','));
  return announced.some((name) => names.includes(name.trim()));
}

function hasHeader(request: LimitedRequest, name: string): boolean {
  return Boolean(request.header(name));
}

function overridesMethod(request: LimitedRequest): boolean {
  return METHOD_OVERRIDES.some(
    (name) => request.sentValues({ kind: 'header', name: name.toLowerCase() }).length > 0,
  );
}

function hasBody(request: LimitedRequest): boolean {
  if (request.isChunked || hasHeader(request, 'transfer-encoding')) return true;
  return hasHeader(request, 'content-length') && request.header('content-length') !== '0';
}

/** Returns the policy for the preflights of requests to which `policy` applies. */
export function preflightPolicy(policy: Policy, factor = PREFLIGHT_FACTOR): Policy {
  const algorithm = algorithmOf(policy);
  const scaled = algorithm.scale(policy, (units) => units * factor);
  if (!('windowMs' in scaled)) return scaled;

  const most = Math.max(scaled.limit, algorithm.capacity(scaled));
  const isExact = most <= MAX_PREFLIGHTS && most * scaled.windowMs <= Number.MAX_SAFE_INTEGER;
  return isExact ? scaled : policy;
}
