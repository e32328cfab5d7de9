import type { HeaderStyle, LimitConfig, RouteLimit } from '../config/config.ts';
import type { Clock } from '../core/clock.ts';
import { CREDENTIAL_NAMES } from '../core/credential-names.ts';
import { SluiceError } from '../core/errors.ts';
import type { Logger } from '../core/logger.ts';
import { ErrorLog } from '../core/logger.ts';
import type { DecisionTrace, DeniedKey, Telemetry } from '../core/telemetry.ts';
import type { FailurePolicy, SharingName } from '../core/types.ts';
import type { Caller, CallerNeeds, Callers } from '../customers/callers.ts';
import type { OverrideId } from '../customers/records/record.ts';
import type { Records } from '../customers/records/records.ts';
import type { CredentialNames } from '../http/credential-names.ts';
import type { ProblemResponse } from '../http/problem-response.ts';
import type { LimitedRequest } from '../request/key.ts';
import { AmbiguousField } from '../request/key.ts';
import type { NeededBody } from '../request/request-fields.ts';
import { LocalStrategy } from '../sharing/local/local-strategy.ts';
import type { Decision, Strategy } from '../sharing/strategy.ts';
import type { TopSummary } from '../telemetry/top-keys.ts';
import { ALL_LIMITS, TopKeys } from '../telemetry/top-keys.ts';
import { addAddressCharges } from './address-charges.ts';
import { LLM_REQUEST_PATHS } from './costs/llm-tokens.ts';
import type { MeteringContext } from './costs/metering.ts';
import { Metering } from './costs/metering.ts';
import type { AppliedRate, EvaluationContext } from './evaluation.ts';
import { Evaluation, strategiesOf } from './evaluation.ts';
import { explainLimit } from './explain.ts';
import type { KeyAdmin } from './key-admin.ts';
import { checkOf, LimitKeys } from './key-admin.ts';
import type { Limit } from './limit.ts';
import {
  compileLimit,
  findPlan,
  isPreflight,
  MAX_COST,
  readCost,
  sourceOf,
  withCost,
} from './limit.ts';
import { MissingKeyLog } from './missing-key-log.ts';
import {
  badRequest,
  costTooHigh,
  INTERNAL_ERROR,
  quotaExceeded,
  reducedCapacity,
} from './problem.ts';
import { RateLimitFields, withCostField } from './rate-limit-headers.ts';
import type { LimitExplanation, LimitSet, RequestDecision } from './request-decision.ts';
import { UNLIMITED } from './request-decision.ts';

/** Decides which requests are allowed. Independent of HTTP connections and the proxy. */
export interface Limiter {
  /**
   * Prepares the limits of a configuration. Call it again for each reload. Counters are kept. A
   * limit is compiled when it is first used, so that a reload can pause.
   * @param callers undefined: no client is blocked, exempt or a customer
   * @throws SluiceError SLUICE_CONFIG_INVALID if the sharing strategy of a limit is not running
   */
  compile(limits: Iterable<LimitConfig>, headers?: HeaderStyle, callers?: Callers): CompiledLimits;
}

/** The limits of one configuration. */
export interface CompiledLimits {
  /**
   * The limits of one route, in the order in which they are reported. Call this once per route, not
   * per request.
   * @param usage the limits whose remaining quota the route reports
   * @throws SluiceError SLUICE_CONFIG_INVALID for an unknown name
   */
  set(limits: readonly RouteLimit[], usage?: readonly string[]): LimitSet;
  readonly keys: KeyAdmin;
  /** The ID of the record that overrides the numbers of a key; undefined: unknown limit. */
  recordId(limit: string, key: string): OverrideId | undefined;
  /**
   * The busiest keys of a limit on this instance. Kept across reloads. undefined: unknown limit.
   */
  top(limit: string): TopSummary | undefined;
}

export interface LimiterDeps {
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly logger: Logger;
  /** Started and closed by the caller. */
  readonly strategies: ReadonlyMap<SharingName, Strategy>;
  readonly headers: HeaderStyle;
  /** Overrides made at run time. */
  readonly records?: Records | undefined;
  readonly usage?: EvaluationContext['usage'];
}

const MAX_FALLBACK_KEYS = 10_000;

export function createLimiter(deps: LimiterDeps): Limiter {
  const { clock, telemetry } = deps;
  const context: LimiterContext = {
    clock,
    telemetry,
    errors: new ErrorLog(clock, deps.logger),
    missingKeys: new MissingKeyLog(clock, deps.logger),
    top: new TopKeys(clock),
    estimates: new Map(),
    fallback: new LocalStrategy({ clock, telemetry, maxKeys: MAX_FALLBACK_KEYS }),
    usage: deps.usage,
  };
  return {
    compile(configs, headers = deps.headers, callers = undefined) {
      const limits = new Map<string, () => Limit>();
      const plans = new Set<string>();
      for (const config of configs) {
        const { name, sharing } = config;
        const strategy = deps.strategies.get(sharing);
        if (strategy === undefined)
          throw new SluiceError('SLUICE_CONFIG_INVALID', `sharing ${sharing} is not running`);
        let limit: Limit | undefined;
        limits.set(name, () => (limit ??= compileLimit(config, strategy, { ...deps, plans })));
        for (const plan of config.plans.keys()) plans.add(plan);
      }
      const limitNamed = (name: string): Limit => {
        const limit = limits.get(name)?.();
        if (limit === undefined)
          throw new SluiceError('SLUICE_CONFIG_INVALID', `no limit is called ${name}`);
        return limit;
      };
      context.top.keepOnly(limits);
      for (const name of context.estimates.keys())
        if (!limits.has(name)) context.estimates.delete(name);
      return {
        set(used, usage = []) {
          const chosen = new Map<string, Limit>();
          for (const { name, cost } of used) {
            const limit = limitNamed(name);
            if (chosen.has(name)) continue;
            const priced = cost === undefined ? limit : withCost(limit, cost);
            if (priced.isMetered || priced.cost.request !== 1) context.top.inUnits.add(name);
            chosen.set(name, priced);
          }
          return new RouteLimits(
            [...chosen.values()],
            headers,
            { ...context, callers },
            usage.map(limitNamed),
          );
        },
        keys: new LimitKeys(limits),
        recordId(name, key) {
          const limit = limits.get(name)?.();
          return limit?.plans.recordId(limit.key.normalize(key));
        },
        top: (name) => (limits.has(name) || name === ALL_LIMITS ? context.top.of(name) : undefined),
      };
    },
  };
}

/** The state that all requests of a limiter share. Kept across reloads. */
type LimiterContext = EvaluationContext &
  MeteringContext & {
    readonly callers?: Callers | undefined;
    readonly missingKeys: MissingKeyLog;
  };

/**
 * Finds the limits of a route that apply to a request, evaluates them, and creates the response.
 */
class RouteLimits implements LimitSet {
  readonly names: readonly string[];
  readonly body: NeededBody | undefined;
  readonly #limits: readonly Limit[];
  readonly #strategies: readonly Strategy[];
  readonly #headers: HeaderStyle;
  readonly #context: LimiterContext;
  readonly #credentials: CredentialNames | undefined;
  readonly #withApiKeys: CredentialNames | undefined;
  /** The limits in {@link quota}. */
  readonly #reported: readonly Limit[];
  readonly #callerNeeds: CallerNeeds;
  /** Output tokens for LLM calls that set no maximum; undefined: they stay without one. */
  readonly #maxOutput: number | undefined;

  constructor(
    limits: readonly Limit[],
    headers: HeaderStyle,
    context: LimiterContext,
    reported: readonly Limit[] = [],
  ) {
    this.names = limits.map((limit) => limit.name);
    this.#credentials = credentialsOf([...limits, ...reported], { headers: [], cookies: [] });
    this.#withApiKeys = credentialsOf([...limits, ...reported], {
      headers: ['x-api-key'],
      cookies: CREDENTIAL_NAMES,
    });
    this.body = neededBodyOf(limits);
    this.#limits = limits;
    this.#strategies = strategiesOf(limits);
    this.#headers = headers;
    this.#context = context;
    this.#reported = reported;
    this.#callerNeeds = callerNeedsOf([...limits, ...reported]);
    const bounded = limits.find(
      ({ cost, reserve, shadow }) => cost.llmTokens && reserve === 'max' && !shadow,
    );
    this.#maxOutput = bounded?.cost.llmTokens?.maxOutput;
  }

  get credentials(): CredentialNames | undefined {
    return this.#context.callers?.hasCredentials ? this.#withApiKeys : this.#credentials;
  }

  and(other: LimitSet, skipsMissing: boolean): LimitSet {
    if (!(other instanceof RouteLimits)) return this;
    const added = other.#limits.filter(({ name }) => !this.names.includes(name));
    const limits = skipsMissing
      ? added.map((limit) => ({ ...limit, whenMissing: undefined }))
      : added;
    return new RouteLimits([...this.#limits, ...limits], this.#headers, this.#context);
  }

  denies(
    request: LimitedRequest,
  ): RequestDecision | undefined | Promise<RequestDecision | undefined> {
    const { callers } = this.#context;
    if (callers === undefined || request.call !== undefined) return undefined;
    if (!callers.isNeeded(this.#callerNeeds)) return undefined;
    const known = ({ denial }: Caller): RequestDecision | undefined =>
      denial && { ...UNLIMITED, ...denial };
    try {
      const caller = request.caller ?? callers.find(request, this.#callerNeeds);
      if (!(caller instanceof Promise)) return known(caller);
      return caller.then(known, (error: unknown) => this.#denyUnidentified(request, error));
    } catch (error) {
      return this.#denyUnidentified(request, error);
    }
  }

  /** After an unexpected error in the search for the caller, the client may be a blocked one. */
  #denyUnidentified(request: LimitedRequest, error: unknown): RequestDecision {
    this.#context.errors.report('limiter', error);
    request.caller = { customer: undefined, isExempt: false, denial: INTERNAL_ERROR };
    return INTERNAL_ERROR;
  }

  async deniesWithoutBody(request: LimitedRequest): Promise<RequestDecision | undefined> {
    const evaluation = new Evaluation(this.#strategies, this.#context, undefined);
    try {
      if (isPreflight(request)) return undefined;
      for (const limit of this.#limits) {
        if (limit.shadow || limit.bodyKeys.length > 0) continue;
        const denied = this.#apply(limit, request, 'before-body', evaluation);
        if (denied !== undefined) return denied;
      }
      if (!(await evaluation.expectsDenial())) return undefined;

      // Only a real check has the numbers for the response. The check can still allow the request,
      // if units have just returned.
      await evaluation.run();
      if (evaluation.isDenied) return this.#respond(evaluation, this.#headers, request.route);
    } catch (error) {
      this.#context.errors.report('limiter', error);
    }
    evaluation.refund();
    return undefined;
  }

  decide(
    request: LimitedRequest,
    trace?: DecisionTrace,
  ): RequestDecision | Promise<RequestDecision> {
    const denial = this.denies(request);
    if (denial instanceof Promise) {
      return denial.then((denied) => this.#decideAfter(denied, request, trace));
    }
    return this.#decideAfter(denial, request, trace);
  }

  /** Decides once the caller is known. `denial` is the result of {@link denies}. */
  #decideAfter(
    denial: RequestDecision | undefined,
    request: LimitedRequest,
    trace: DecisionTrace | undefined,
  ): RequestDecision | Promise<RequestDecision> {
    if (denial === undefined) return this.#decide(request, trace);
    const { caller } = request;
    const isCharged = caller?.hasInvalidToken === true && !caller.isExempt;
    return isCharged ? this.#chargeInvalidToken(denial, request, trace) : denial;
  }

  /** Charges the client address. The 401 becomes a 429 when one of its limits is used up. */
  async #chargeInvalidToken(
    unauthorized: RequestDecision,
    request: LimitedRequest,
    trace: DecisionTrace | undefined,
  ): Promise<RequestDecision> {
    const evaluation = new Evaluation(this.#strategies, this.#context, trace);
    try {
      addAddressCharges(evaluation, this.#limits, request);
      await evaluation.run();
      const decision = this.#respond(evaluation, this.#headers, request.route);
      if (decision.response?.status === 429) return decision;
      // The 503 of `onFailure: deny` would suggest that a retry can succeed.
      if (decision.response !== undefined) return unauthorized;
      return { ...unauthorized, headers: [...unauthorized.headers, ...decision.headers] };
    } catch (error) {
      this.#context.errors.report('limiter', error);
      return unauthorized;
    }
  }

  #decide(
    request: LimitedRequest,
    trace: DecisionTrace | undefined,
  ): RequestDecision | Promise<RequestDecision> {
    const evaluation = new Evaluation(this.#strategies, this.#context, trace);
    if (request.call !== undefined) request.call.evaluation = evaluation;
    try {
      const preflight = isPreflight(request);
      for (const limit of this.#limits) {
        const denied = this.#apply(limit, request, preflight ? 'preflight' : 'request', evaluation);
        if (denied !== undefined) return denied;
      }
      const { limits, shadowDenied, failed } = evaluation;
      if (limits.length + shadowDenied.length + failed.length === 0) return UNLIMITED;
      // Preflights do not use the client's quota, so their responses do not report it.
      const headers = preflight || request.call !== undefined ? 'none' : this.#headers;
      const pending = evaluation.run();
      return pending === undefined
        ? this.#respond(evaluation, headers, request.route)
        : this.#respondLater(pending, evaluation, headers, request.route);
    } catch (error) {
      return this.#failed(error, evaluation);
    }
  }

  explain(request: LimitedRequest): readonly LimitExplanation[] {
    return this.#limits.map((limit) => explainLimit(limit, request));
  }

  async quota(request: LimitedRequest): Promise<ProblemResponse> {
    try {
      const limits = this.#reported.flatMap((limit) => {
        const { key = '', plan } = findPlan(limit, request, false) ?? {};
        return (plan?.rates ?? []).map(async (rate) => {
          const { remaining, resetMs } = await limit.strategy.peek(checkOf(limit, rate, key));
          const { policy, capacity: quota, description } = rate;
          // An unused counter has no time of its reset.
          const at =
            'end' in policy && resetMs === 0 ? policy.end : this.#context.clock.now() + resetMs;
          // To the second, because the clock of Redis differs a little.
          const resetsAt = new Date(Math.round(at / 1_000) * 1_000).toISOString();
          // `20/1m`, without the algorithm.
          return {
            limit: limit.name,
            rate: description.replace(/ .*/, ''),
            quota,
            remaining,
            resetsAt,
          };
        });
      });
      const body = JSON.stringify({ limits: await Promise.all(limits) });
      return { status: 200, detail: '', body, contentType: 'application/json' };
    } catch (error) {
      if (error instanceof AmbiguousField) return badRequest('ambiguous_credential', error.message);
      this.#context.errors.report('limiter', error);
      return reducedCapacity(this.#reported.map(({ name }) => name));
    }
  }

  /**
   * Adds the limit to the evaluation if it applies. Returns a decision if the request is denied
   * without a check.
   */
  #apply(
    limit: Limit,
    request: LimitedRequest,
    subject: Subject,
    evaluation: Evaluation,
  ): RequestDecision | undefined {
    const preflight = subject === 'preflight';
    if (request.isCheck && (limit.isMetered || limit.bodyKeys.length > 0)) return undefined;
    const isExempt = request.caller?.isExempt === true;
    const { call } = request;
    try {
      const found = findPlan(limit, request, preflight);
      if (found === undefined) {
        if (isExempt || call !== undefined) return undefined;
        return this.#applyWithoutKey(limit, request, evaluation);
      }
      const { key, plan } = found;
      if (plan.block !== undefined && !isExempt) return deny(limit, plan.block, key, evaluation);
      const planned = preflight ? plan.preflightRates : plan.rates;
      if ((isExempt || planned === undefined) && (preflight || plan.total === undefined))
        return undefined;
      // Without rates, the units only count as usage.
      const rates = (isExempt ? undefined : planned) ?? [];
      if (subject === 'before-body' && hasCostInBody(limit)) {
        this.#meterOf(request, evaluation).addUnread(limit, plan, rates, key);
        return undefined;
      }
      const cost = preflight
        ? 1
        : call === undefined
          ? readCost(limit.cost.request, request)
          : call.cost;
      if (cost === undefined) {
        if (limit.shadow) return undefined;
        const detail = `The ${sourceOf(limit.cost.request)} must be a whole number from 1 to ${MAX_COST}.`;
        return { ...UNLIMITED, response: badRequest('bad_cost', detail) };
      }
      if (!limit.isMetered || preflight || call !== undefined) {
        // An estimate above the limit would never be allowed.
        const most = call?.isEstimate ? Math.min(...rates.map(({ capacity }) => capacity)) : cost;
        const applied = evaluation.add(limit, plan, rates, key, Math.min(cost, most));
        if (preflight) applied.units = 0;
        return undefined;
      }
      const response = this.#meterOf(request, evaluation).add(limit, plan, rates, key, cost);
      return response && { ...UNLIMITED, response };
    } catch (error) {
      if (error instanceof AmbiguousField) {
        // Shadow limits never deny requests.
        if (limit.shadow) return undefined;
        return { ...UNLIMITED, response: badRequest('ambiguous_credential', error.message) };
      }
      // A client may be able to cause the error, so the other limits must still decide.
      this.#context.errors.report('limiter', error);
      if (!allowsAfterError(limit)) evaluation.failed.push(limit.name);
      return undefined;
    }
  }

  /** Returns the denial of a request without the key, if the limit has `whenMissing: deny`. */
  #applyWithoutKey(
    limit: Limit,
    request: LimitedRequest,
    evaluation: Evaluation,
  ): RequestDecision | undefined {
    if (limit.whenMissing === undefined) return undefined;

    // The keys that an application passes replace the parts in the configuration.
    const configuredPart = request.keys === undefined ? limit.key.missing(request) : undefined;
    const missing = configuredPart ?? `the key of the limit ${limit.name}`;
    if (!limit.shadow) this.#context.missingKeys.report(limit.name, missing);
    return deny(limit, limit.whenMissing(missing), undefined, evaluation);
  }

  #meterOf(request: LimitedRequest, evaluation: Evaluation): Metering {
    evaluation.meter ??= new Metering(evaluation, request, this.#context, this.#maxOutput);
    return evaluation.meter;
  }

  async #respondLater(
    pending: Promise<void>,
    evaluation: Evaluation,
    headers: HeaderStyle,
    route: string,
  ): Promise<RequestDecision> {
    try {
      await pending;
      return this.#respond(evaluation, headers, route);
    } catch (error) {
      return this.#failed(error, evaluation);
    }
  }

  /** Reports the decisions of the limits, and creates the response to the client. */
  #respond(evaluation: Evaluation, headers: HeaderStyle, route: string): RequestDecision {
    const { isDenied, shadowDenied, failed } = evaluation;
    if (!isDenied && failed.length > 0) {
      evaluation.refund();
      return { ...INTERNAL_ERROR, denied: failed };
    }

    evaluation.meter?.decided(isDenied);
    const fields = new RateLimitFields(headers, isDenied);
    const denied: string[] = [];
    const keys: DeniedKey[] = [];
    /** The first limit that denies the request by its counter, and not by its failure policy. */
    let throttling: Limit | undefined;
    for (const { limit, plan, key, keyId, rates } of evaluation.limits) {
      const result = resultOf(rates);
      const denies = result !== undefined && result !== 'allowed';
      const isThrottled = denies && result !== 'unavailable';
      this.#context.top.observe(limit.name, keyId, isThrottled ? route : undefined);
      this.#report(limit, rates, result, evaluation);
      if (denies) keys.push({ limit: limit.name, plain: key, hashed: keyId });
      if (limit.shadow) {
        // Not in the response headers, because a shadow limit must not affect clients.
        if (denies) shadowDenied.push(limit.name);
        continue;
      }
      if (denies) denied.push(limit.name);
      if (isThrottled) throttling ??= limit;
      if (
        rates.length === 0 ||
        rates.some(({ decision }) => decision !== undefined && !isCounted(decision))
      )
        continue;
      fields.addPolicies(plan.policyField);
      for (const { planned, decision, cost } of rates) {
        const item =
          cost === 1 || limit.isMetered ? planned.item : withCostField(planned.item, cost);
        if (decision === undefined) continue;
        fields.addDecision(item, decision, cost);
        if (!decision.allowed && cost > planned.capacity) fields.canRetry = false;
      }
    }
    const list = fields.list();
    if (!isDenied)
      return {
        response: undefined,
        headers: list,
        denied,
        shadowDenied,
        keys,
        charges: evaluation,
      };
    const { headers: own = [], problem } = throttling?.response ?? {};
    list.push(...own);
    const response =
      throttling === undefined
        ? reducedCapacity(denied)
        : (problem?.(fields.retryAfter) ??
          (fields.canRetry
            ? quotaExceeded(fields.denied, fields.retryAfter)
            : costTooHigh(fields.denied)));
    return { response, headers: list, denied, shadowDenied, keys, charges: undefined };
  }

  #report(
    limit: Limit,
    rates: readonly AppliedRate[],
    result: LimitResult | undefined,
    evaluation: Evaluation,
  ): void {
    const { telemetry } = this.#context;
    const used = usedRatio(rates);
    if (used !== undefined) telemetry.limitUsed(limit.name, used);
    const policy = failurePolicyOf(rates);
    if (policy !== undefined) evaluation.reportFallback(limit, policy);
    if (result === undefined) return;
    if (result === 'allowed') evaluation.report(limit, 'allowed');
    else if (limit.shadow) evaluation.report(limit, 'shadow_denied');
    else evaluation.report(limit, result === 'unavailable' ? 'denied' : result);
  }

  /** Decides after an unexpected error that belongs to no single limit, and so to all of them. */
  #failed(error: unknown, evaluation: Evaluation): RequestDecision {
    this.#context.errors.report('limiter', error);
    const denied = this.#limits.filter((limit) => !allowsAfterError(limit)).map(({ name }) => name);
    // Permits that the request may already hold are released when it ends.
    if (denied.length === 0 && !evaluation.isDenied) return { ...UNLIMITED, charges: evaluation };

    evaluation.refund();
    return { ...INTERNAL_ERROR, denied };
  }
}

/** What limits decide on. `before-body` is a request whose body has not been read yet. */
type Subject = 'request' | 'preflight' | 'before-body';

/** Whether a request may continue after an unexpected error in this limit. */
function allowsAfterError({ shadow, onFailure }: Limit): boolean {
  return shadow || onFailure === 'allow';
}

function hasCostInBody({ cost: { request, llmTokens } }: Limit): boolean {
  return llmTokens !== undefined || (typeof request === 'object' && 'body' in request);
}

/** Denies the request without a check. A shadow limit only reports that. */
function deny(
  limit: Limit,
  denial: Pick<RequestDecision, 'response' | 'headers'>,
  key: string | undefined,
  evaluation: Evaluation,
): RequestDecision | undefined {
  evaluation.report(limit, limit.shadow ? 'shadow_denied' : 'denied');
  if (limit.shadow) {
    evaluation.shadowDenied.push(limit.name);
    return undefined;
  }
  const { name } = limit;
  const keys = key === undefined ? [] : [{ limit: name, plain: key, hashed: limit.key.idOf(key) }];
  return { ...UNLIMITED, ...denial, denied: [name], keys };
}

/** `unavailable`: denied by `onFailure: deny`. */
type LimitResult = 'allowed' | 'denied' | 'cached_denial' | 'unavailable';

/** undefined: another limit has denied the request first. */
function resultOf(rates: readonly AppliedRate[]): LimitResult | undefined {
  let result: LimitResult | undefined = 'allowed';
  for (const { decision } of rates) {
    if (decision === undefined) result = result === 'allowed' ? undefined : result;
    else if (!decision.allowed && decision.by === 'deny') result = 'unavailable';
    else if (!decision.allowed) return decision.by === 'memory' ? 'cached_denial' : 'denied';
  }
  return result;
}

/** The failure policy that has decided on a limit; undefined: its counters have. */
function failurePolicyOf(rates: readonly AppliedRate[]): FailurePolicy | undefined {
  for (const { decision } of rates)
    if (decision?.by !== undefined && decision.by !== 'memory') return decision.by;
  return undefined;
}

function isCounted(decision: Decision | undefined): decision is Decision {
  return decision !== undefined && decision.remaining !== Number.POSITIVE_INFINITY;
}

/**
 * The fraction of the limit that the key has used, including this request. Above 1, the request is
 * denied. Of several rates, the highest fraction. undefined if nothing was counted.
 */
function usedRatio(rates: readonly AppliedRate[]): number | undefined {
  let highest: number | undefined;
  for (const { planned, cost, decision } of rates) {
    if (!isCounted(decision)) continue;
    const { capacity } = planned;
    // `remaining` does not include the cost of an allowed request, but that of a denied one.
    const used = (capacity - decision.remaining + (decision.allowed ? 0 : cost)) / capacity;
    if (highest === undefined || used > highest) highest = used;
  }
  return highest;
}

function callerNeedsOf(limits: readonly Limit[]): CallerNeeds {
  const enforced = limits.filter(({ shadow }) => !shadow);
  return {
    readsToken: limits.some(({ needsToken }) => needsToken),
    enforcesToken: enforced.some(({ needsToken }) => needsToken),
    enforcesCustomer: enforced.some(({ needsCustomer }) => needsCustomer),
  };
}

/** The headers and cookies that enforced limits use as keys or costs, and others. */
function credentialsOf(
  limits: readonly Limit[],
  others: CredentialNames,
): CredentialNames | undefined {
  const enforced = limits.filter((limit) => !limit.shadow);
  const costs = enforced.flatMap(({ cost: { request } }) =>
    typeof request === 'object' && 'header' in request ? [request.header] : [],
  );
  const headers = [
    ...new Set([
      ...enforced.flatMap((limit) => limit.credentials.headers),
      ...costs,
      ...others.headers,
    ]),
  ];
  const cookies = [
    ...new Set([...enforced.flatMap((limit) => limit.credentials.cookies), ...others.cookies]),
  ];
  return headers.length + cookies.length === 0 ? undefined : { headers, cookies };
}

function neededBodyOf(limits: readonly Limit[]): NeededBody | undefined {
  const paths = new Set<string>();
  let isRequired = false;
  for (const { bodyKeys, cost, reserve, shadow } of limits) {
    const { request, llmTokens } = cost;
    const own =
      typeof request === 'object' && 'body' in request ? [...bodyKeys, request.body] : bodyKeys;
    for (const path of [...own, ...(llmTokens === undefined ? [] : LLM_REQUEST_PATHS)])
      paths.add(path);
    if (!shadow && (own.length > 0 || (llmTokens !== undefined && reserve === 'max')))
      isRequired = true;
  }
  const keyPaths = limits.flatMap(({ bodyKeys }) => bodyKeys);
  return paths.size === 0 ? undefined : { isRequired, paths: [...paths], keyPaths };
}
