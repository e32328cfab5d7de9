/**
 * Decides what happens to an LLM call whose body Sluice has not been able to read. The body could
 * name any model, ask for a stream without usage, or expand to a long prompt. The call is refused,
 * unless its path and its response are enough to charge the real cost.
 */
import type { HttpError } from '../../../http/problems/http-errors.ts';
import { HTTP_ERRORS } from '../../../http/problems/http-errors.ts';
import { MAX_EXPANSION } from '../../../request/body/compressed-body.ts';
import { isCompressed, MAX_LLM_BODY_BYTES } from '../../../request/body/request-fields.ts';
import type { LimitedRequest } from '../../../request/limited-request.ts';
import type { Limit } from '../../compiling/limit.ts';
import type { InvalidRequest } from '../../demands/demands.ts';
import { costMayDependOnBody, endpointOf, isKnownAndMetered, modelInPath } from './endpoint.ts';
import type { Endpoint } from './providers.ts';
import { OTHER_ENDPOINT } from './providers.ts';

const MAX_SIZE = `${MAX_LLM_BODY_BYTES / 1024 ** 2} MiB`;

/** Returns the refusal of a call by an enforced limit that needs its unread body. */
export function refuseUnreadBody(
  limit: Limit,
  request: LimitedRequest,
): InvalidRequest | undefined {
  const { bodyError } = request.original ?? request;
  if (bodyError === undefined || !costMayDependOnBody(request)) return undefined;

  // The path alone decides on a call that cannot be metered.
  const endpoint = endpointOf(request);
  if (endpoint.unmetered !== undefined) return undefined;

  // The size of a compressed body says nothing about its tokens, so it allows no estimate.
  const hidesSize = isCompressed(request.header('content-encoding') ?? '');
  // An unknown endpoint may take a body that has no fields, such as raw audio.
  const hasFields = bodyError === HTTP_ERRORS.bodyTooLarge || isKnownAndMetered(endpoint);
  const isNeeded = hasFields && needsFields(limit, request, endpoint);
  if (!hidesSize && !isNeeded) return undefined;

  const { code, advice } = explain(bodyError, hidesSize, endpoint);
  const detail = `The limit ${limit.name} must read the body to learn what it costs. ${advice}`;
  return { kind: 'invalid', code, status: bodyError.status, detail };
}

/** Whether the body names the price or the maximum, or can keep the usage out of the response. */
function needsFields(limit: Limit, request: LimitedRequest, endpoint: Endpoint): boolean {
  if (limit.isMoney && modelInPath(request, endpoint) === undefined) return true;
  if (limit.reserve === 'max' && endpoint !== OTHER_ENDPOINT && !endpoint.isUpload) return true;
  if (endpoint.needsIncludeUsage || endpoint.hasResponseFields) return true;
  return endpoint.background !== undefined && !limit.allowUnmetered.includes('background');
}

function explain(
  error: HttpError,
  wasCompressed: boolean,
  { isUpload }: Endpoint,
): { code: InvalidRequest['code']; advice: string } {
  if (error === HTTP_ERRORS.bodyTooLarge) {
    const expansion = `, and expand to at most ${MAX_EXPANSION} times its compressed size`;
    const advice =
      `The body may have at most ${MAX_SIZE}${wasCompressed ? expansion : ''}. ` +
      "Upload larger files through the provider's Files API.";
    return { code: 'body_too_large', advice };
  }
  if (error === HTTP_ERRORS.mediaType) {
    const advice = wasCompressed
      ? 'Send it uncompressed, or as JSON that is compressed with gzip, deflate or zstd.'
      : 'Send it as application/json or multipart/form-data, in UTF-8.';
    return { code: 'unsupported_media_type', advice };
  }

  const format = isUpload ? 'JSON or form data' : 'JSON';
  const advice = `Send valid ${format}, in UTF-8 and without a byte order mark.`;
  return { code: 'bad_body', advice };
}
