import type { ResponseConfig } from '../config/config.ts';
import type { ProblemResponse } from '../http/problem-response.ts';
import { PROBLEMS } from './rate-limit-headers.ts';
import type { RequestDecision } from './request-decision.ts';
import { UNLIMITED } from './request-decision.ts';

const QUOTA_EXCEEDED = 'Rate limit exceeded. Retry in ';

/**
 * Cached default bodies for each combination of policies: the parts before and after the retry
 * time.
 */
const quotaBodies = new Map<string, readonly [string, string]>();
/** Combinations that deny together are few in practice. This limits the memory. */
const MAX_QUOTA_BODIES = 1_024;

/**
 * The 429 response when a limit is exceeded.
 * @param policies names as in RateLimit-Policy, at least one
 * @param retryAfter seconds
 */
export function quotaExceeded(policies: readonly string[], retryAfter: number): ProblemResponse {
  const [before, after] = quotaBody(policies);
  const time = formatWait(retryAfter);
  return {
    status: 429,
    detail: `${QUOTA_EXCEEDED}${time}.`,
    body: before + time + after,
    page: () => htmlPage('Rate limit exceeded', `Retry in ${time}.`),
  };
}

function quotaBody(policies: readonly string[]): readonly [string, string] {
  const key = policies.length === 1 ? (policies[0] ?? '') : policies.join('\n');
  const cached = quotaBodies.get(key);
  if (cached !== undefined) return cached;
  const { body } = problem(429, PROBLEMS.quotaExceeded, `${QUOTA_EXCEEDED}.`, {
    'violated-policies': policies,
  });
  const end = body.indexOf(QUOTA_EXCEEDED) + QUOTA_EXCEEDED.length;
  const parts = [body.slice(0, end), body.slice(end)] as const;
  if (quotaBodies.size < MAX_QUOTA_BODIES) quotaBodies.set(key, parts);
  return parts;
}

/** Formats a duration and rounds it up: `4 seconds`, `90 seconds`, `5 minutes`. */
function formatWait(seconds: number): string {
  if (seconds === 1) return '1 second';
  if (seconds <= 120) return `${seconds} seconds`;
  if (seconds <= 7_200) return `${Math.ceil(seconds / 60)} minutes`;
  return `${Math.ceil(seconds / 3_600)} hours`;
}

/** The 429 response to a request whose cost is above a limit, so that no retry can succeed. */
export function costTooHigh(policies: readonly string[]): ProblemResponse {
  const detail = 'This request costs more than its rate limit allows.';
  return problem(
    429,
    PROBLEMS.quotaExceeded,
    detail,
    { 'violated-policies': policies },
    'Rate limit exceeded',
  );
}

/** The 503 response when the store is unavailable and `onFailure` is `deny`. */
export function reducedCapacity(limits: readonly string[]): ProblemResponse {
  const detail = 'Rate limiting is temporarily unavailable. Retry later.';
  return problem(
    503,
    PROBLEMS.reducedCapacity,
    detail,
    { 'violated-policies': limits },
    'Service unavailable',
  );
}

/** The 429 response to a request without the key of a limit with `whenMissing: deny`. */
export function keyMissing(limit: string, missing: string): ProblemResponse {
  const detail = `Missing from the request: ${missing}.`;
  const members = { 'violated-policies': [limit] };
  const response = problem(429, PROBLEMS.quotaExceeded, detail, members, 'Request denied');
  return { ...response, missingKeyPart: missing };
}

/**
 * The 403 response to a blocked client.
 * @param limit the one with an override that blocks the key
 */
export function keyBlocked(limit?: string): ProblemResponse {
  const type = { type: 'about:blank', title: 'Forbidden' };
  return problem(
    403,
    type,
    'This client is blocked.',
    limit === undefined ? {} : { 'violated-policies': [limit] },
  );
}

/**
 * The 401 response to a request with an invalid token.
 * @param reason a sentence without quotation marks
 */
export function invalidToken(reason: string): Pick<RequestDecision, 'response' | 'headers'> {
  const type = { type: 'about:blank', title: 'Unauthorized' };
  const challenge = `Bearer error="invalid_token", error_description="${reason}"`;
  return { response: problem(401, type, reason, {}), headers: ['WWW-Authenticate', challenge] };
}

/** The 429 response to a request whose token cannot even wait for its signature check. */
export function tooManyTokens(): Pick<RequestDecision, 'response' | 'headers'> {
  const type = { type: 'about:blank', title: 'Too Many Requests' };
  const detail = 'Too many new tokens are waiting for verification. Retry in 1 second.';
  return { response: problem(429, type, detail, {}), headers: ['Retry-After', '1'] };
}

/**
 * The 400 response to a request that is ambiguous or has an invalid cost.
 * @param code stable error code, also for the access log
 * @param detail what the client has to change
 */
export function badRequest(code: string, detail: string): ProblemResponse {
  return { ...problem(400, { type: 'about:blank', title: 'Bad Request' }, detail, { code }), code };
}

/** The decision on a request that cannot be checked because of a bug in Sluice. */
export const INTERNAL_ERROR: RequestDecision = {
  ...UNLIMITED,
  response: {
    ...problem(
      500,
      { type: 'about:blank', title: 'Internal Server Error' },
      'The rate limiter encountered an internal error.',
      { code: 'internal' },
    ),
    code: 'internal',
  },
};

/**
 * Creates problem details (RFC 9457), and a page for browsers.
 * @param heading heading of the page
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

/** The 429 response as configured by the `response` setting of a limit. */
export interface ThrottledResponse {
  /** Additional headers, flat. */
  readonly headers: readonly string[];
  /**
   * undefined: the default body.
   * @param retryAfter seconds
   */
  readonly problem: ((retryAfter: number) => ProblemResponse) | undefined;
}

/** Placeholder in the configured body. Replaced by the seconds until a retry can succeed. */
const RETRY_AFTER = '{retryAfter}';

export function throttledResponse(config: ResponseConfig | undefined): ThrottledResponse {
  if (config === undefined) return { headers: [], problem: undefined };
  const headers = Object.entries(config.headers).flat();
  if (config.body === undefined) return { headers, problem: undefined };
  const pieces = config.body.split(RETRY_AFTER);
  const contentType = withCharset(config.contentType);
  return {
    headers,
    problem: (retryAfter) => ({
      status: 429,
      detail: `${QUOTA_EXCEEDED}${formatWait(retryAfter)}.`,
      contentType,
      body: pieces.join(String(retryAfter)),
    }),
  };
}

/**
 * Adds the charset to the media type of a text, because browsers decode it as Latin-1 otherwise.
 */
export function withCharset(contentType: string): string {
  return /^text\/[^;]*$/i.test(contentType) ? `${contentType}; charset=utf-8` : contentType;
}

/** A small HTML page without external resources. Supports light and dark mode. */
function htmlPage(title: string, text: string): string {
  return `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>${escapeHtml(title)}</title>
<style>
:root { color-scheme: light dark; font: 1.125rem/1.5 system-ui, sans-serif }
body { max-width: 32rem; margin: 20vh auto 0; padding: 0 1.5rem }
h1 { margin: 0; font-size: 1.75rem; line-height: 1.25 }
</style>
<main>
<h1>${escapeHtml(title)}</h1>
<p>${escapeHtml(text)}</p>
</main>
</html>
`;
}

const ESCAPES: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
};

function escapeHtml(text: string): string {
  return text.replace(/[&<>"]/g, (character) => ESCAPES[character] ?? character);
}
