/** The interface between the limiter and the entry points that ask it about HTTP requests. */

import type { Priority } from '../base/vocabulary/limit-options.ts';
import type { DecisionTrace } from '../base/vocabulary/telemetry.ts';
import type { RouteCopy } from '../config/config.ts';
import type { Caller } from '../customers/callers.ts';
import type { CredentialNames } from '../http/credential-names.ts';
import type { ProblemResponse } from '../http/problems/problem-response.ts';
import type { NeededBody } from '../request/body/request-fields.ts';
import type { LimitedRequest } from '../request/limited-request.ts';
import type { LimitComposition } from './compiling/limit-composition.ts';
import type {
  GivenSender,
  LimitExplanation,
  RequestDecision,
} from './deciding/request-decision.ts';

/** The limits of one route. `route-limits.ts` implements them. */
export interface LimitSet {
  readonly names: readonly string[];
  /** The headers and cookies that the limits read, if there are any. */
  readonly credentials: CredentialNames | undefined;
  /** What limits read of the request body. If they read nothing, `decide` need not await it. */
  readonly body?: NeededBody | undefined;
  /** Returns the part of `body` for the limits whose conditions may hold. Never throws. */
  bodyOf(request: LimitedRequest, caller: Caller): NeededBody | undefined;
  /** Whether an enforced limit has `wait`. If none has, {@link Waiting} has no effect. */
  readonly mayWait: boolean;
  /** Whether an enforced limit has `fair`. */
  readonly hasFair?: boolean | undefined;
  /** Whether an enforced limit counts the tokens or the price of LLM calls. */
  readonly hasLlmClients?: boolean | undefined;
  /**
   * The routes in the `otherwise` of the limits, if any. The field is undefined on an alternative
   * route, which creates its own alternatives only when a limit denies.
   */
  readonly alternatives?: Alternatives | undefined;
  /**
   * Finds out who sends a request. Returns a promise only to verify a JWT. Never fails.
   *
   * @param purpose with `explain`, the request does not count as a use of its customer
   */
  identify(request: LimitedRequest, purpose?: 'explain'): Caller | Promise<Caller>;
  /**
   * Checks and charges one request. Returns a promise only if it needs I/O or waits. Never throws
   * or rejects. Only a call with `alternatives` can reroute the request.
   */
  decide(request: LimitedRequest, options: DecideOptions & Rerouting): Outcome | Promise<Outcome>;
  decide(
    request: LimitedRequest,
    options?: DecideOptions,
  ): RequestDecision | Promise<RequestDecision>;
  /**
   * Finds a denial that no body can change, for a caller who is not refused. Resolves with
   * `undefined` if this instance knows of none, so that the request needs `decide`. Charges
   * only an invalid request, as `chargeAddress` does, and never rejects.
   */
  deniesWithoutBody(request: LimitedRequest, caller: Caller): Promise<RequestDecision | undefined>;
  /**
   * Charges a refused request to the limits that count by address, unless its caller is exempt.
   * `decide` does this for its own refusals. Never throws or rejects.
   *
   * @returns a 429 if one of these limits is used up, or else `refused` with their headers
   */
  chargeAddress(
    refused: RequestDecision,
    subject: { readonly request: LimitedRequest; readonly caller: Caller },
    trace?: DecisionTrace,
  ): RequestDecision | Promise<RequestDecision>;
  /** Explains how each limit applies. Does not read or charge any counter. */
  explain(request: LimitedRequest, caller?: Caller): readonly LimitExplanation[];
  /**
   * Creates the response of a route with `usage`, which shows what is left to the caller. Charges
   * nothing, and never rejects.
   */
  quota(request: LimitedRequest, caller: Caller): Promise<ProblemResponse>;
  /** The limits and route settings of this set. The router derives other compositions from them. */
  readonly composition: LimitComposition;
  /** Returns a set that decides by another composition, in the same configuration as this set. */
  recompose(composition: LimitComposition): LimitSet;
}

/** What an entry point knows about a request, and what it can do with it. */
export type DecideOptions = CommonOptions & (WholeRequest | HeaderOnly);

interface CommonOptions extends GivenSender {
  /** The result of `identify`. Without this option, `decide` identifies the caller first. */
  readonly caller?: Caller | undefined;
  readonly trace?: DecisionTrace | undefined;
}

interface WholeRequest {
  readonly seesOnlyHeader?: false;
  /** Without this option, the request never waits. */
  readonly waiting?: Waiting | undefined;
}

/** Another proxy has the request. Limits that need its body or its response do not apply. */
interface HeaderOnly {
  readonly seesOnlyHeader: true;
  readonly waiting?: undefined;
}

/** The option of an entry point that can decide once more, on an alternative route. */
export interface Rerouting {
  /**
   * The alternatives that the request can take. Other denials are final. For a request that waits
   * through a reload, `all` means those of its new route.
   */
  readonly alternatives: Alternatives | 'all' | undefined;
}

/** What an entry point passes to the limits about a request that it can keep waiting. */
export interface Waiting {
  /** Signals that the client has left. The request then leaves its queue without a charge. */
  readonly signal?: AbortSignal | undefined;
  /** Replaces the priority of the route. */
  readonly priority?: Priority | undefined;
  /** The milliseconds that the request has already waited, if it is decided for a second time. */
  readonly waitedMs?: number | undefined;
  /** Is called at most once, when the request first joins a queue. */
  onQueued?(): void;
  /**
   * Returns the limits that apply to the request after a reload. Without the method, or if it
   * returns `undefined`, the request keeps the limits that it has.
   */
  current?(): LimitSet | undefined;
}

/** What an entry point must do with a request. */
export type Outcome = RequestDecision | Rerouted;

/** A limit with `otherwise` has denied. The request holds nothing, and is decided once more. */
export interface Rerouted {
  readonly kind: 'reroute';
  readonly route: AlternativeRoute;
  readonly waitedMs?: number | undefined;
}

/**
 * The route in the `otherwise` of a limit, with all limits that apply there. Decide on this route
 * with `alternatives: 'all'`, because a second limit with an equal `otherwise` may deny, too. The
 * request is then rerouted to the same route without that second limit.
 */
export type AlternativeRoute = Omit<RouteCopy, 'limits'> & { readonly limits: LimitSet };

/** The alternatives of a route, by the name of the limit whose denials they get. */
export type Alternatives = ReadonlyMap<string, AlternativeRoute>;
