/**
 * Forward auth on a listener of its own (`forwardAuth.listen`). Another proxy describes a request
 * in header fields, and gets a 200 if it is allowed, or else the response for its client.
 */
import { Buffer } from 'node:buffer';
import type { Clock } from '../../base/clock.ts';
import { LogThrottle } from '../../base/log-throttle.ts';
import type { ErrorLog, Logger } from '../../base/logger.ts';
import { OutageLog } from '../../base/logger.ts';
import { fieldValue } from '../../base/network/flat-fields.ts';
import { ANONYMOUS } from '../../customers/callers.ts';
import type { AccessRules } from '../../http/access-rules.ts';
import { checkAccess, TOKEN_HEADER } from '../../http/access-rules.ts';
import { NO_STORE } from '../../http/problems/http-errors.ts';
import { PROBLEM_TYPE, ProblemError, problemBody } from '../../http/problems/problem-error.ts';
import { INTERNAL_ERROR } from '../../limiter/responses/problem.ts';
import { LimiterWait } from '../../proxy/limiter-wait.ts';
import type { PendingRequest, Respond, Service } from '../../proxy/service.ts';
import { customerFields } from './customer-fields.ts';
import type { AuthDecision, RequestDecider, WaitFactory } from './forward-auth.ts';
import { statusFor } from './forward-auth.ts';
import { nginxFields } from './nginx-fields.ts';
import { AmbiguousOriginal, originalRequest } from './original-request.ts';

/** Heap bytes of a request in the limiter: its fields, its demands and its promises. */
const DECISION_BYTES = 4_000;
/** Clients can cause ambiguous auth requests, so they are logged at most once in this time. */
const AMBIGUITY_LOG_INTERVAL_MS = 60_000;

/**
 * Answers forward auth with the HTTP code of the proxy. All paths are equal, because this is the
 * only service at its address.
 *
 * @param access returns the rules of the active configuration
 */
export function forwardAuthService(
  decide: RequestDecider,
  access: () => AccessRules,
  deps: { readonly clock: Clock; readonly logger: Logger; readonly errors: ErrorLog },
): Service {
  const { errors } = deps;
  // Proxies such as nginx do not show the response to anyone.
  const log = new OutageLog({
    ...deps,
    failing: 'forward auth: invalid request from the proxy',
    working: 'forward auth: the requests from the proxy are valid again',
  });
  const throttle = new LogThrottle(deps.clock, { intervalMs: AMBIGUITY_LOG_INTERVAL_MS });

  function logRejection(error: ProblemError): void {
    const { detail, hint } = error.problem;
    if (!(error instanceof AmbiguousOriginal)) {
      log.failed(hint === undefined ? detail : `${detail} (${hint})`);
    } else if (throttle.tryAcquire('ambiguous')) {
      const message = 'forward auth: rejected a request with contradictory headers';
      deps.logger.warn({ reason: detail, hint }, message);
    }
  }

  return ({ target, head }, client, respond) => {
    const is403 = target.endsWith('?deniedStatus=403');
    const send = (
      status: number,
      headers: readonly string[],
      type = PROBLEM_TYPE,
      text = '',
    ): void => {
      const fields = text === '' ? headers : [...headers, 'Content-Type', type];
      respond(status, is403 ? nginxFields(fields) : fields, Buffer.from(text).toString('latin1'));
    };

    const decided = ({ response: denial, headers, charges, caller }: AuthDecision): void => {
      charges?.settle();
      if (denial === undefined) {
        send(200, [...headers, ...customerFields(caller ?? ANONYMOUS)]);
        return;
      }

      // The configuration of nginx turns the 403 back into a 503 if it finds this field.
      const fields =
        is403 && denial.status === 503 ? [...headers, 'Sluice-Status', '503'] : headers;
      send(statusFor(denial, is403), fields, denial.contentType, denial.body);
    };

    // A bug gets `deniedStatus`, because proxies may be configured to allow a request after a 500.
    const onBug = (error: unknown): void => {
      errors.report('forward auth', error);
      try {
        decided({ ...INTERNAL_ERROR, headers: NO_STORE });
      } catch (nextError) {
        client.onBug(nextError);
      }
    };

    let wait: LimiterWait | undefined;
    const createWait: WaitFactory = (request) => {
      wait = new LimiterWait(request, errors);
      return wait;
    };

    try {
      const rules = access();
      const given = rules.isOpen ? undefined : fieldValue(head.raw, TOKEN_HEADER);
      const problem = checkAccess(rules, head.host, given, 'X-Sluice-Token: TOKEN');
      if (typeof problem === 'object') throw new ProblemError(problem);

      const decision = decide(originalRequest(head, client.peer), createWait);
      log.works();
      if (decision instanceof Promise) {
        decision.then(decided).catch(onBug);
        return pendingDecision(wait, respond);
      }
      decided(decision);
    } catch (error) {
      if (!(error instanceof ProblemError)) {
        onBug(error);
        return undefined;
      }

      logRejection(error);
      send(statusFor(error.problem, is403), NO_STORE, PROBLEM_TYPE, problemBody(error.problem));
    }
    return undefined;
  };
}

/** Counts an auth request while the limiter decides, and lets go of it if it ends before that. */
function pendingDecision(wait: LimiterWait | undefined, respond: Respond): PendingRequest {
  return {
    buffered: DECISION_BYTES + (wait?.request.buffered ?? 0),
    clientDisconnected: () => wait?.abandon(),
    requestFailed: ({ status }) => {
      wait?.abandon();
      respond(status, NO_STORE, '');
    },
  };
}
