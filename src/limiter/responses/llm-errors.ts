/**
 * Makes refusals understandable to the official clients of OpenAI and Anthropic. These clients show
 * only the member `error` of a body, and many versions sleep for the whole `Retry-After` of a 429,
 * even for days, unless `x-should-retry` is `false`.
 */

import { TOO_MANY_REQUESTS } from '../../base/network/statuses.ts';
import type { HttpError } from '../../http/problems/http-errors.ts';
import { HTTP_ERRORS } from '../../http/problems/http-errors.ts';
import type { ProblemResponse } from '../../http/problems/problem-response.ts';
import type { AppliedRate } from '../deciding/applied-limit.ts';
import type { RequestDecision } from '../deciding/request-decision.ts';

const SHOULD_RETRY = 'x-should-retry';
/**
 * A rate whose window is longer than a minute counts as a quota. If a used-up quota asks for a wait
 * of more than a minute, an error is more useful to the client than a retry.
 */
const MINUTE_MS = 60_000;
const PAUSED = 'Requests are paused because the upstream has responded with 429.';

/** Why counters or a pause have denied a request. */
export interface DenialCause {
  /** The rates of all limits that apply to the request. */
  readonly rates: readonly AppliedRate[];
  readonly isPaused: boolean;
}

/** The members of `error` by which programs tell errors apart. */
interface ErrorKind {
  readonly type: string;
  readonly code: string;
}

/** The types are those of Anthropic's API. The codes of a 429 are those of OpenAI's API. */
const KINDS_BY_STATUS: ReadonlyMap<number, ErrorKind> = new Map([
  [400, { type: 'invalid_request_error', code: 'invalid_request' }],
  [401, { type: 'authentication_error', code: 'invalid_api_key' }],
  [403, { type: 'permission_error', code: 'blocked' }],
  [413, { type: 'request_too_large', code: 'request_too_large' }],
  [415, { type: 'invalid_request_error', code: 'invalid_request' }],
  [TOO_MANY_REQUESTS, { type: 'rate_limit_error', code: 'rate_limit_exceeded' }],
]);
const QUOTA_USED_UP: ErrorKind = { type: 'rate_limit_error', code: 'insufficient_quota' };
const UNAVAILABLE: ErrorKind = { type: 'api_error', code: 'unavailable' };
const NOT_FOUND: ErrorKind = { type: 'not_found_error', code: HTTP_ERRORS.noRoute.code };
const NO_ROUTE_HINT = 'Check the base URL, or ask the operator of the gateway to add a route.';

/** The 404 for a request without a route, with the member `error`. */
export const NO_ROUTE_FOR_LLM_CLIENTS: HttpError = withError(
  HTTP_ERRORS.noRoute,
  NOT_FOUND,
  `${HTTP_ERRORS.noRoute.detail} ${NO_ROUTE_HINT}`,
);

/**
 * Adds `error` to the problem details of a refusal, and `x-should-retry: false` to a 429 that is
 * not worth waiting for. A body or an `x-should-retry` from the configuration stays as it is.
 *
 * @param cause is missing if the request was refused before its limits were evaluated
 */
export function forLlmClients(decision: RequestDecision, cause?: DenialCause): RequestDecision {
  if (decision.kind === 'pass') return decision;
  const { response, headers, denied } = decision;

  // A 429 has no `Retry-After` if no retry can succeed.
  const canSucceed = headerValue(headers, 'retry-after') !== undefined;
  const isWorthWaiting = canSucceed && !cause?.rates.some(isSpentQuota);
  const status = response.replaces429 ? TOO_MANY_REQUESTS : response.status;
  const isFinal = status === TOO_MANY_REQUESTS && !isWorthWaiting;
  const forbidsRetry = isFinal && headerValue(headers, SHOULD_RETRY) === undefined;
  const isQuotaUsedUp = isFinal && response.missingKeyPart === undefined;
  const kind = isQuotaUsedUp ? QUOTA_USED_UP : KINDS_BY_STATUS.get(status);

  let message = response.detail;
  if (denied.length > 0) message += ` Limit: ${denied.join(', ')}.`;
  if (cause?.isPaused) message += ` ${PAUSED}`;
  return {
    ...decision,
    response: withError(response, kind ?? UNAVAILABLE, message),
    headers: forbidsRetry ? [...headers, SHOULD_RETRY, 'false'] : headers,
  };
}

/**
 * Whether a quota denies for more than a minute. The window is checked as well as the wait: with
 * leases, `mesh` or `gossip`, even a rate per minute can ask for a wait of a few seconds more than
 * a minute.
 */
function isSpentQuota({ policy, retryAfterMs }: AppliedRate): boolean {
  return retryAfterMs > MINUTE_MS && 'windowMs' in policy && policy.windowMs > MINUTE_MS;
}

/** Finds a header in a flat list of names and values. `name` is in lower case. */
function headerValue(headers: readonly string[], name: string): string | undefined {
  for (let i = 0; i < headers.length; i += 2) {
    if (headers[i]?.toLowerCase() === name) return headers[i + 1];
  }
  return undefined;
}

function withError<Problem extends ProblemResponse>(
  response: Problem,
  kind: ErrorKind,
  message: string,
): Problem {
  const { contentType, body, code = kind.code } = response;
  const isProblemDetails = contentType === undefined;
  if (!isProblemDetails) return response;

  const error = JSON.stringify({ message, type: kind.type, code });
  // `error` is inserted before the closing brace of the body, so that a flood of refused requests
  // causes no parsing of JSON.
  return { ...response, body: `${body.slice(0, -1)},"error":${error}}` };
}
