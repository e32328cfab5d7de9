/**
 * Decides whether a call to an upstream goes on after its request has ended early. That happens if
 * the client has caused the end, and a limit needs the response. `abandoned-call.ts` says why.
 */
import type { ClientRequest } from '../../http/http-message.ts';
import type { HttpError } from '../../http/problems/http-errors.ts';
import { HTTP_ERRORS } from '../../http/problems/http-errors.ts';
import { outlivesClient } from '../../limiter/deciding/needs-response.ts';
import type { Meter, Passed } from '../../limiter/deciding/request-decision.ts';
import type { Phase } from './phase.ts';
import { mayBeDuplex } from './upload.ts';

/**
 * The errors by which a client can end its request at a time of its choice, and the revocations of
 * its access. The server is not at fault, and may keep working on the request.
 */
const CAUSED_BY_CLIENT: ReadonlySet<HttpError> = new Set([
  HTTP_ERRORS.blocked,
  HTTP_ERRORS.customerRemoved,
  HTTP_ERRORS.clientDisconnected,
  HTTP_ERRORS.evicted,
  HTTP_ERRORS.pipelining,
  HTTP_ERRORS.malformed,
  HTTP_ERRORS.bodyTooLarge,
  HTTP_ERRORS.requestTimeout,
  HTTP_ERRORS.deadline,
]);

/**
 * Whether an error means that the client is gone, has stopped reading, or has broken a rule.
 *
 * @param awaitsClient whether the client has to read the response, or to send more of its request
 */
export function hasClientLeft(
  error: HttpError,
  awaitsClient: boolean,
  meter: Meter | undefined,
): boolean {
  if (error === HTTP_ERRORS.streamIdle) return awaitsClient;
  // A client can provoke its own eviction. Its call needs little memory without the client.
  if (error === HTTP_ERRORS.memory) return meter?.awaitsMoney === true;
  return CAUSED_BY_CLIENT.has(error);
}

/** Whether a limit needs a part of the response that is still to come in this `phase`. */
export function isResponseNeeded(
  phase: Phase,
  request: ClientRequest,
  decision: Passed,
  isToHttp2: boolean,
): boolean {
  // The usage is in the response body, which a server only sends for a complete request.
  const isBeingAnswered = (phase === 'waiting' && request.complete) || phase === 'streaming';
  if (isBeingAnswered && decision.charges?.meter?.awaitsUsage === true) return true;
  if (phase !== 'waiting') return false;

  return outlivesClient(decision, {
    method: request.method,
    isComplete: request.complete,
    looksLikeGrpc: isToHttp2 && mayBeDuplex(request, isToHttp2),
  });
}
