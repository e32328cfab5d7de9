/** The responses with which the limiter turns requests away, as problem details (RFC 9457). */

import { BoundedCache } from '../../base/bounded-cache.ts';
import { formatMoney } from '../../base/money.ts';
import { STATUS_CODES } from '../../base/network/http.ts';
import type { RecordEnd } from '../../customers/records/record.ts';
import type { ProblemResponse } from '../../http/problems/problem-response.ts';
import type { Stopped } from '../deciding/request-decision.ts';
import { stopped } from '../deciding/request-decision.ts';
import { htmlPage } from './error-page.ts';
import { PROBLEMS, retrySeconds } from './rate-limit-headers.ts';
import { formatWait, RATE_LIMIT_EXCEEDED, retryAdvice, roundWait } from './throttled-response.ts';

/** In practice, few combinations of policies deny together. */
const MAX_POLICY_COMBINATIONS = 128;
/** `roundWait` has about 250 results for waits of up to a day. */
const MAX_WAITS = 512;

/**
 * Returns a 429 that says when to retry. Requests may share the object.
 *
 * @param policies names as in RateLimit-Policy, at least one
 * @param retryAfter the seconds until a retry can succeed
 * @param date when a calendar quota returns, which the text then names instead of the wait
 */
type RetryResponse = (
  policies: readonly string[],
  retryAfter: number,
  date?: string,
) => ProblemResponse;

/** Responses by their date, or else by their rounded wait in seconds. */
type CachedResponses = BoundedCache<string | number, ProblemResponse>;

/** Returns the 429 for an exceeded limit. */
export const quotaExceeded = retryResponse(RATE_LIMIT_EXCEEDED);

/**
 * Returns the 429 for an exceeded limit that clients share. Its page does not blame the visitor,
 * who may have sent only this request.
 */
export const sharedQuotaExceeded = retryResponse(RATE_LIMIT_EXCEEDED, 'This site is busy');

/** Returns the 429 for a banned key. */
export const keyBanned = retryResponse('This client is banned for exceeding a rate limit');

/**
 * Creates a function that returns the 429s for one cause, and caches them.
 *
 * @param cause the first sentence of the detail, without its period
 * @param heading the heading of the page for browsers
 */
function retryResponse(cause: string, heading = cause): RetryResponse {
  // By policies and wait. A flood needs few responses, again and again.
  const cache = new BoundedCache<string, CachedResponses>(MAX_POLICY_COMBINATIONS);

  function responsesOf(policies: readonly string[]): CachedResponses {
    // Most denials have a single policy, whose name saves the call of `join`.
    const [first] = policies;
    const key = first !== undefined && policies.length === 1 ? first : policies.join('\n');
    let responses = cache.get(key);
    if (responses === undefined) {
      responses = new BoundedCache(MAX_WAITS);
      cache.set(key, responses);
    }
    return responses;
  }

  return (policies, retryAfter, date) => {
    const wait = roundWait(retryAfter);
    const responses = responsesOf(policies);
    const cached = responses.get(date ?? wait);
    if (cached !== undefined) return cached;

    const advice = retryAdvice(wait, date);
    const members = { 'violated-policies': policies };
    const response = {
      ...problem(429, PROBLEMS.quotaExceeded, `${cause}. ${advice}`, members),
      page: () => htmlPage(heading, advice),
    };
    responses.set(date ?? wait, response);
    return response;
  };
}

/**
 * Creates the 429 for an exceeded budget.
 *
 * @param policies names as in RateLimit-Policy, at least one
 * @param advice the sentence that says when to retry
 * @param budget the quota and its rest, in millionths of a dollar
 */
export function budgetExceeded(
  policies: readonly string[],
  advice: string,
  budget: { readonly quota: number; readonly remaining: number },
): ProblemResponse {
  const rest = `${formatMoney(budget.remaining)} of ${formatMoney(budget.quota)} left`;
  const detail = `Budget exceeded: ${rest}. ${advice}`;
  const members = { 'violated-policies': policies };
  return problem(429, PROBLEMS.quotaExceeded, detail, members, 'Budget exceeded');
}

/** Creates the 429 for a request that has quota left, which requests in progress have reserved. */
export function quotaReserved(policies: readonly string[], retryAfter: number): ProblemResponse {
  const detail =
    'Requests in progress have reserved the rest of the quota. ' +
    `Retry in ${formatWait(retryAfter)}. To run more requests at the same time, set a lower ` +
    'maximum for their output.';
  const members = { 'violated-policies': policies };
  return problem(429, PROBLEMS.quotaExceeded, detail, members, RATE_LIMIT_EXCEEDED);
}

/** Creates the 429 for a request whose cost is above a limit, so that no retry can succeed. */
export function costTooHigh(policies: readonly string[]): ProblemResponse {
  const detail = 'This request costs more than its rate limit allows.';
  return problem(
    429,
    PROBLEMS.quotaExceeded,
    detail,
    { 'violated-policies': policies },
    RATE_LIMIT_EXCEEDED,
  );
}

/**
 * Creates the 503 for `onFailure: deny` while a store is unavailable. It is not a 429, because the
 * client has not used up its quota.
 */
export function reducedCapacity(limits: readonly string[]): ProblemResponse {
  const detail = 'Rate limiting is temporarily unavailable. Retry later.';
  const members = { 'violated-policies': limits };
  const response = problem(503, PROBLEMS.reducedCapacity, detail, members, 'Service unavailable');
  return { ...response, unavailable: 'counter' };
}

/** Creates the 429 for a request without the key of a limit with `whenMissing: deny`. */
export function keyMissing(limit: string, missing: string): ProblemResponse {
  const detail = `Missing from the request: ${missing}.`;
  const members = { 'violated-policies': [limit] };
  // Clients recognize the 429 of a limit by its type. The usual title would name a wrong cause.
  const type = { ...PROBLEMS.quotaExceeded, title: 'Request lacks the key of a rate limit' };
  const response = problem(429, type, detail, members, 'Request denied');
  return { ...response, missingKeyPart: missing };
}

/** Creates the 403 for a request that a limit with `deny` refuses. */
export function requestRefused(limit: string): Stopped {
  const type = { type: 'about:blank', title: 'Forbidden' };
  const members = { 'violated-policies': [limit] };
  return stopped(problem(403, type, 'This request is not allowed.', members));
}

/**
 * Creates the 403 for a blocked client.
 *
 * @param end when the block ends, unless it is permanent
 * @param limit the name of the limit, if one of its overrides blocks the key
 */
export function keyBlocked(end: RecordEnd | undefined, limit?: string): Stopped {
  const type = { type: 'about:blank', title: 'Forbidden' };
  const members = limit === undefined ? {} : { 'violated-policies': [limit] };
  if (end === undefined) {
    return stopped(problem(403, type, 'This client is blocked.', members));
  }

  const { expires, remainingMs } = end;
  const detail = `This client is blocked until ${expires}.`;
  const response = problem(403, type, detail, { ...members, expires });
  return stopped(response, ['Retry-After', String(retrySeconds(remainingMs))]);
}

/** Creates the 403 for a key that has been rotated, and whose grace period has ended. */
export function keyRotated(): Stopped {
  const type = { type: 'about:blank', title: 'Forbidden' };
  return stopped(problem(403, type, 'This key has been replaced by a new key.', {}));
}

/**
 * Creates the 401 for a request with an invalid token.
 *
 * @param reason a sentence without quotation marks
 */
export function invalidToken(reason: string): Stopped {
  const type = { type: 'about:blank', title: 'Unauthorized' };
  const challenge = `Bearer error="invalid_token", error_description="${reason}"`;
  return stopped(problem(401, type, reason, {}), ['WWW-Authenticate', challenge]);
}

/** Creates the 401 for a client without a record, on a route that requires a customer. */
export function unknownCustomer(): Stopped {
  const type = { type: 'about:blank', title: 'Unauthorized' };
  const detail = 'The request does not contain the credentials of a known customer.';
  const response = problem(401, type, detail, { code: 'unknown_customer' });
  return stopped(response, ['WWW-Authenticate', 'Bearer']);
}

/** Creates the 503 for a client that may be a customer whom this instance does not know yet. */
export function customersUnavailable(): Stopped {
  const type = { type: 'about:blank', title: 'Service Unavailable' };
  const detail = 'Customers cannot be identified yet. Retry in 1 second.';
  const response = problem(503, type, detail, { code: 'customers_unavailable' });
  return stopped({ ...response, unavailable: 'customers' }, ['Retry-After', '1']);
}

/** Creates the 503 for a token that may be valid or forged, for lack of its issuer's keys. */
export function issuerUnavailable(): Stopped {
  const type = { type: 'about:blank', title: 'Service Unavailable' };
  const detail = 'The token cannot be verified yet. Retry in 1 second.';
  const response = problem(503, type, detail, { code: 'issuer_unavailable' });
  return stopped({ ...response, unavailable: 'issuer' }, ['Retry-After', '1']);
}

/** Creates the 429 for a request whose token cannot even wait for its signature check. */
export function tooManyTokens(): Stopped {
  const type = { type: 'about:blank', title: 'Too Many Requests' };
  const detail = 'Too many new tokens are waiting for verification. Retry in 1 second.';
  return stopped(problem(429, type, detail, {}), ['Retry-After', '1']);
}

/**
 * Creates the 400, or another 4xx, for a request that is ambiguous or has no valid cost.
 *
 * @param code stable error code, also for the access log
 * @param detail what the client has to change
 */
export function badRequest(code: string, detail: string, status = 400): ProblemResponse {
  const title = STATUS_CODES[status] ?? 'Bad Request';
  return { ...problem(status, { type: 'about:blank', title }, detail, { code }), code };
}

/**
 * The decision on a request that cannot be checked because of a bug in Sluice. Clients may be able
 * to cause the bug, so it must not be a way around a limit.
 */
export const INTERNAL_ERROR = stopped({
  ...problem(
    500,
    { type: 'about:blank', title: 'Internal Server Error' },
    'The rate limiter encountered an internal error.',
    { code: 'internal' },
  ),
  code: 'internal',
});

/**
 * Creates problem details (RFC 9457), and a page for browsers.
 *
 * @param heading the heading of the page
 */
function problem(
  status: number,
  { type, title }: { readonly type: string; readonly title: string },
  detail: string,
  members: object,
  heading = title,
): ProblemResponse {
  return {
    status,
    detail,
    body: JSON.stringify({ type, title, status, detail, ...members }),
    page: () => htmlPage(heading, detail),
  };
}
