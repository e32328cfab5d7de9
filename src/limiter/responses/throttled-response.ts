/** The wording of a 429, and what the `response` setting of a limit changes about it. */
import { TOO_MANY_REQUESTS } from '../../base/network/statuses.ts';
import type { ResponseConfig } from '../../config/config.ts';
import type { ProblemResponse } from '../../http/problems/problem-response.ts';

/** The first sentence of an ordinary 429, without its period. */
export const RATE_LIMIT_EXCEEDED = 'Rate limit exceeded';

/** Waits up to these lengths are written in seconds and in minutes. */
const MAX_WAIT_IN_SECONDS = 120;
export const MAX_WAIT_IN_MINUTES = 120;

/** Rounds seconds up to the unit in which `formatWait` writes them, and returns seconds. */
export function roundWait(seconds: number): number {
  if (seconds <= MAX_WAIT_IN_SECONDS) return seconds;

  const unit = seconds <= MAX_WAIT_IN_MINUTES * 60 ? 60 : 3_600;
  return Math.ceil(seconds / unit) * unit;
}

/** Formats a duration and rounds it up: `4 seconds`, `90 seconds`, `5 minutes`. */
export function formatWait(seconds: number): string {
  if (seconds === 1) return '1 second';
  if (seconds <= MAX_WAIT_IN_SECONDS) return `${seconds} seconds`;

  const minutes = Math.ceil(seconds / 60);
  if (minutes <= MAX_WAIT_IN_MINUTES) return `${minutes} minutes`;
  return `${Math.ceil(seconds / 3_600)} hours`;
}

/**
 * Returns the sentence that says when to retry.
 *
 * @param date when a calendar quota returns, from `quota-date.ts`. It replaces the seconds
 */
export function retryAdvice(seconds: number, date: string | undefined): string {
  return date === undefined ? `Retry in ${formatWait(seconds)}.` : `Retry on ${date}.`;
}

/** The 429 response as configured by the `response` setting of a limit. */
export interface ThrottledResponse {
  /** The status that replaces 429, if any. {@link withStatusOf} applies it. */
  readonly status: number | undefined;
  /** Additional headers, as a flat list of names and values. */
  readonly headers: readonly string[];
  /** Creates the response for a wait in seconds. Without it, the default body is sent. */
  readonly problem: ((retryAfter: number, date?: string) => ProblemResponse) | undefined;
}

/** Placeholder in the configured body. Replaced by the seconds until a retry can succeed. */
const RETRY_AFTER = '{retryAfter}';

/** Prepares the `response` setting of a limit. */
export function throttledResponse(config: ResponseConfig | undefined): ThrottledResponse {
  if (config === undefined) return { status: undefined, headers: [], problem: undefined };

  const status = config.status === TOO_MANY_REQUESTS ? undefined : config.status;
  const headers = Object.entries(config.headers).flat();
  if (config.body === undefined) return { status, headers, problem: undefined };

  const pieces = config.body.split(RETRY_AFTER);
  const contentType = withCharset(config.contentType);
  return {
    status,
    headers,
    problem: (retryAfter, date) => ({
      status: 429,
      detail: `${RATE_LIMIT_EXCEEDED}. ${retryAdvice(retryAfter, date)}`,
      contentType,
      body: pieces.join(String(retryAfter)),
    }),
  };
}

/** Gives a 429 the status that its limit is configured with, also in the problem details. */
export function withStatusOf(
  { status }: ThrottledResponse,
  response: ProblemResponse,
): ProblemResponse {
  if (status === undefined) return response;

  const isProblemDetails = response.contentType === undefined;
  // Replacing the text saves parsing JSON for each request of a flood.
  const body = isProblemDetails
    ? response.body.replace(`"status":${response.status}`, `"status":${status}`)
    : response.body;
  return { ...response, status, body, replaces429: true };
}

/**
 * Adds the charset to the media type of a text, because browsers decode it as Latin-1 otherwise.
 */
export function withCharset(contentType: string): string {
  return /^text\/[^;]*$/i.test(contentType) ? `${contentType}; charset=utf-8` : contentType;
}
