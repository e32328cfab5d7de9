import type { DecisionTrace, DeniedKey } from '../core/telemetry.ts';
import type { FailurePolicy, Mode, SharingName } from '../core/types.ts';
import type { CredentialNames } from '../http/credential-names.ts';
import type { ProblemResponse } from '../http/problem-response.ts';
import type { LimitedRequest } from '../request/key.ts';
import type { NeededBody } from '../request/request-fields.ts';

/** The limits of one route. The interface between the limiter and its callers. */
export interface LimitSet {
  readonly names: readonly string[];
  /** undefined: the limits use neither headers nor cookies. */
  readonly credentials: CredentialNames | undefined;
  /**
   * What limits read of the request body; undefined: they do not need it, so `decide` before it
   * arrives.
   */
  readonly body?: NeededBody | undefined;
  /**
   * Checks and charges one request. Returns a promise only if a limit needs I/O. Never throws or
   * rejects.
   */
  decide(
    request: LimitedRequest,
    trace?: DecisionTrace,
  ): RequestDecision | Promise<RequestDecision>;
  /**
   * Finds a denial that no body can change, without asking Redis or a leader. Call it after
   * `denies`. Charges nothing, and never rejects.
   *
   * @returns undefined if no denial is known, so that the request needs `decide`
   */
  deniesWithoutBody(request: LimitedRequest): Promise<RequestDecision | undefined>;
  /**
   * These limits and those of another route, each once.
   * @param skipsMissing whether the added limits ignore `whenMissing: deny`
   */
  and(other: LimitSet, skipsMissing: boolean): LimitSet;
  /** Explains how each limit applies. Does not read or charge any counter. */
  explain(request: LimitedRequest): readonly LimitExplanation[];
  /**
   * Identifies the caller, and sets it on the request. Never throws or rejects. `decide` does this
   * itself.
   * @returns the denial of a blocked client or an invalid token
   */
  denies(
    request: LimitedRequest,
  ): RequestDecision | undefined | Promise<RequestDecision | undefined>;
  /**
   * The response of a route with `usage`: what is left to the caller that `decide` has identified.
   * Charges nothing. Never rejects.
   */
  quota(request: LimitedRequest): Promise<ProblemResponse>;
}

export interface RequestDecision {
  /** The response to a denied request; undefined: forward the request. */
  readonly response: ProblemResponse | undefined;
  /** Headers to add to any response, flat: [name, value, name, value]. */
  readonly headers: readonly string[];
  /** Limits that denied the request. Empty for status 400. */
  readonly denied: readonly string[];
  /** Limits in shadow mode that would have denied it. */
  readonly shadowDenied: readonly string[];
  /** The keys that these limits have denied. */
  readonly keys?: readonly DeniedKey[] | undefined;
  /** What the request has been charged; undefined: nothing. */
  readonly charges: Charges | undefined;
}

export interface Charges {
  /** undefined: the cost of the request is known before its response. */
  readonly meter?: Meter | undefined;
  /**
   * The exchange has ended.
   * @param wasSent without a response: whether an upstream may still work on the request
   */
  settle(wasSent?: boolean): void;
}

/**
 * Follows the response of the upstream to a request whose cost depends on it. Without `end`, it was
 * cut short.
 */
export interface Meter {
  /** The request body to send; undefined: the original one. */
  readonly body: Buffer | undefined;
  /**
   * The server has rejected `body` with 400 or 422.
   * @returns whether to send the request again, with the new `body`
   */
  rejected(): boolean;
  /**
   * The header of the upstream's response, except informational and rejected ones.
   * @param fields flat
   */
  begin(status: number, fields: readonly string[]): void;
  /**
   * @returns what the client gets, usually the chunk itself, which is only valid during the call
   */
  data(chunk: Buffer): Buffer;
  /**
   * The response is complete.
   * @returns what was held back
   */
  end(): Buffer | undefined;
}

/** The decision on a request to which no limit applies. */
export const UNLIMITED: RequestDecision = {
  response: undefined,
  headers: [],
  denied: [],
  shadowDenied: [],
  charges: undefined,
};

/** How one limit applies to a request. */
export interface LimitExplanation {
  readonly limit: string;
  readonly applies: boolean;
  /** Why the limit does not apply. */
  readonly reason: string | undefined;
  /** The key as an operator writes it in `/v1/limits/{limit}/keys/{key}`; undefined if missing. */
  readonly key: string | undefined;
  /** undefined: it depends on the response. */
  readonly cost: number | undefined;
  /** Pattern of the override that applies. */
  readonly override: string | undefined;
  /** One for each counter: `100/1m sliding-window, 36 buckets`. */
  readonly policies: readonly string[];
  readonly sharing: SharingName;
  readonly mode: Mode;
  readonly onFailure: FailurePolicy;
  /** Names of the counters, without the key prefix of the store. */
  readonly counters: readonly string[];
}

/** Route, upstream, client and limits of one request. */
export interface Explanation {
  readonly method: string;
  readonly host: string;
  /** Normalized. */
  readonly path: string;
  readonly clientIp: string;
  /** undefined: no route matches (404). */
  readonly route: string | undefined;
  readonly upstream: string | undefined;
  /**
   * What Sluice responds itself, unless a limit denies the request: `308 to https://example.com/`,
   * or a 403 or 401.
   */
  readonly response: string | undefined;
  readonly limits: readonly LimitExplanation[];
}
