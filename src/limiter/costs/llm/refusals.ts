/** Refuses the calls to LLM APIs that would escape a limit, and tells the client why. */
import type { Unmetered } from '../../../base/vocabulary/limit-options.ts';
import type { LimitedRequest } from '../../../request/limited-request.ts';
import type { Limit } from '../../compiling/limit.ts';
import type { InvalidRequest } from '../../demands/demands.ts';
import { endpointOf } from './endpoint.ts';
import { LlmRequest, mayBeTrue, opensWebSocket } from './llm-request.ts';
import { adviceOnFilter } from './response-filters.ts';
import { refuseUnreadBody } from './unread-body.ts';

const SUBJECTS: Readonly<Record<Unmetered, string>> = {
  background: 'background responses, which are generated after the request has ended',
  batches: 'batches, which are processed after the request has ended',
  'binary-streams': 'the binary event streams of Bedrock',
  'fine-tuning': 'fine-tuning jobs, which run after the request has ended',
  realtime: 'Realtime sessions, which do not pass through the gateway',
  'response-filters': 'calls that remove the token counts from their response',
  runs: 'runs of assistants, agents, evals and containers, which go on after the request has ended',
  videos: 'videos, which are generated after the request has ended',
  websockets: 'WebSocket connections',
};

const OBSTACLES: Readonly<Record<NonNullable<LlmRequest['obstacle']>, string>> = {
  signed:
    'Set max_tokens, or its equivalent for this endpoint. The ' +
    'gateway cannot add it to a signed body.',
  'not-json': 'Send the body with Content-Type: application/json.',
};

/**
 * Returns the refusal of a complete request by a limit that counts LLM tokens, if there is one.
 *
 * @throws AmbiguousField if a field that matters is repeated
 */
export function refusalOfLlmCall(
  limit: Limit,
  request: LimitedRequest,
): InvalidRequest | undefined {
  if (limit.shadow) return undefined;

  if (opensWebSocket(request) && !limit.allowUnmetered.includes('websockets')) {
    return unmetered(limit, 'websockets');
  }
  if (request.method !== 'POST') return undefined;

  return (
    refuseUnreadBody(limit, request) ??
    refuseUnmetered(limit, request) ??
    refuseFiltered(limit, request) ??
    refuseUnbounded(limit, request)
  );
}

function refuseFiltered(limit: Limit, request: LimitedRequest): InvalidRequest | undefined {
  if (limit.allowUnmetered.includes('response-filters')) return undefined;

  const advice = adviceOnFilter(request, endpointOf(request));
  return advice === undefined ? undefined : unmetered(limit, 'response-filters', `${advice} `);
}

function refuseUnmetered(limit: Limit, request: LimitedRequest): InvalidRequest | undefined {
  const { unmetered: kind, background, isBackgroundRare } = endpointOf(request);
  if (kind !== undefined && !limit.allowUnmetered.includes(kind)) return unmetered(limit, kind);
  if (background === undefined || limit.allowUnmetered.includes('background')) return undefined;

  const { body } = request;
  if (body?.json !== undefined) {
    return mayBeTrue(body, background) ? unmetered(limit, 'background') : undefined;
  }

  if (isBackgroundRare || request.header('content-length') === '0') return undefined;
  const advice =
    'The gateway cannot tell whether this body asks for a background ' +
    'response. Send valid JSON as application/json, uncompressed. ';
  return unmetered(limit, 'background', advice);
}

function unmetered({ name }: Limit, kind: Unmetered, advice = ''): InvalidRequest {
  const detail =
    `The limit ${name} cannot count the tokens of ${SUBJECTS[kind]}. ${advice}The operator ` +
    `can allow such requests with limits.${name}.allowUnmetered: [${kind}].`;
  return { kind: 'invalid', code: 'unmetered_request', detail };
}

/** With `reserve: max`, refuses a request that needs a maximum and cannot be given one. */
function refuseUnbounded(limit: Limit, request: LimitedRequest): InvalidRequest | undefined {
  if (limit.reserve !== 'max') return undefined;

  const { obstacle } = new LlmRequest(request, limit.cost.llmTokens?.maxOutput);
  if (obstacle === undefined) return undefined;

  const fix = OBSTACLES[obstacle];
  const detail = `The limit ${limit.name} needs a maximum number of output tokens. ${fix}`;
  return { kind: 'invalid', code: 'maximum_required', detail };
}
