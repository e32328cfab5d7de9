/** What the entry points have in common, so that the same requests can be played through each. */
import type { DescribedRequest } from '../../../../src/request/normalized-request.ts';
import { fieldsOf } from '../../../../src/request/normalized-request.ts';
import { values } from '../../../support/clients/raw-http.ts';
import { CONFIGURED_FIELD } from '../drawn-limits.ts';
import type { ClientRequest, TimedRequest } from '../drawn-requests.ts';
import { headersOf, TRUSTED_PROXY } from '../drawn-requests.ts';
import type { Settings } from '../settings.ts';

/** What the limits decide of a response. */
export interface Answer {
  readonly status: number;
  readonly retryAfter: string | undefined;
  readonly rateLimit: string | undefined;
  readonly rateLimitPolicy: string | undefined;
  /** Whether the setting `response` of a limit has supplied the response. */
  readonly isConfigured: boolean;
}

/** Starts an entry point with empty counters, and returns its answer to each request. */
export type Play<A = Answer> = (
  settings: Settings,
  requests: readonly TimedRequest[],
) => Promise<A[]>;

/** Reads an answer from a status and a flat list of header fields. */
export function answerOf(status: number, fields: readonly string[]): Answer {
  return {
    status,
    retryAfter: values(fields, 'retry-after')[0],
    rateLimit: values(fields, 'ratelimit')[0],
    rateLimitPolicy: values(fields, 'ratelimit-policy')[0],
    isConfigured: values(fields, CONFIGURED_FIELD).length > 0,
  };
}

/** Describes a request for an entry point that does not receive it itself. */
export function described(request: ClientRequest): DescribedRequest {
  const fields = fieldsOf(headersOf(request));
  return { method: request.method, target: request.path, fields, peer: TRUSTED_PROXY };
}
