/** Sums up what the limits of a route need: from a request, and for their evaluation. */
import { CREDENTIAL_NAMES } from '../../base/vocabulary/credential-names.ts';
import type { CallerNeeds } from '../../customers/callers.ts';
import type { CredentialNames } from '../../http/credential-names.ts';
import type { NeededBody } from '../../request/body/request-fields.ts';
import type { ConditionSubject } from '../conditions/condition.ts';
import { mayHold } from '../costs/hold-counter.ts';
import { costMayDependOnBody, isJsonLlmCall } from '../costs/llm/endpoint.ts';
import { LLM_REQUEST_PATHS } from '../costs/llm/llm-request.ts';
import { UNSEEN_COSTS } from '../costs/llm/unseen-costs.ts';
import type { MeteringContext } from '../costs/metering.ts';
import type { DemandContext } from '../demands/request-demands.ts';
import type { EvaluationContext, RouteContext } from '../evaluation.ts';
import type { Limit } from './limit.ts';
import { allowsAfterError, bodyPathsOf, isRemote, needsOnlyHeader } from './limit.ts';
import type { LimitComposition } from './limit-composition.ts';

/** What the steps of a decision need to know about a route. It is computed once per route. */
export interface RouteNeeds {
  readonly caller: CallerNeeds;
  readonly demandContext: DemandContext;
  readonly routeContext: RouteContext;
  /** The limits that need neither the body nor the response. */
  readonly headerLimits: readonly Limit[];
  /** The limits that can deny a request before its body has arrived. */
  readonly limitsBeforeBody: readonly Limit[];
  /** Whether a limit has `match` or `except`. */
  readonly hasConditions: boolean;
  /** Whether a limit has `follow`. */
  readonly follows: boolean;
  /** The headers and cookies that the limits read, if there are any. */
  readonly credentials: CredentialNames | undefined;
  /** The names in `credentials`, and those that can carry a blocked or exempt API key. */
  readonly credentialsWithApiKeys: CredentialNames | undefined;
}

const NO_CREDENTIALS: CredentialNames = { headers: [], cookies: [] };
const API_KEYS: CredentialNames = { headers: ['x-api-key'], cookies: CREDENTIAL_NAMES };

/** Computes the needs of a route from its limits, and from what all routes share. */
export function routeNeedsOf(
  composition: LimitComposition,
  shared: EvaluationContext & MeteringContext,
): RouteNeeds {
  const { limits, usageLimits, earlierLimits, otherwise } = composition;
  const { errors, telemetry, memories } = shared;
  const reroutingLimits = otherwise.size === 0 ? undefined : [...otherwise.keys()];
  const readingLimits = [...limits, ...usageLimits, ...earlierLimits];
  return {
    caller: callerNeedsOf([...limits, ...usageLimits], composition),
    demandContext: { errors, telemetry, memories, outputLimits: limits.filter(boundsLlmOutput) },
    routeContext: { ...routeContextOf(limits, shared), reroutingLimits },
    headerLimits: limits.filter(needsOnlyHeader),
    // A limit with `otherwise` must wait for the body, because its alternative route may need it.
    limitsBeforeBody: limits
      .filter(({ name }) => !otherwise.has(name))
      .filter((limit) => isEnforced(limit) && bodyPathsOf(limit).length === 0),
    hasConditions: limits.some(({ condition }) => condition !== undefined),
    follows: limits.some(({ follow }) => follow),
    credentials: credentialsOf(readingLimits, NO_CREDENTIALS),
    credentialsWithApiKeys: credentialsOf(readingLimits, API_KEYS),
  };
}

/** Adds what evaluations need to know about the limits of a route to the shared context. */
export function routeContextOf(limits: readonly Limit[], shared: EvaluationContext): RouteContext {
  // Strategies in memory come first, because their denials save a network round trip.
  const strategies = [...new Set(limits.map(({ strategy }) => strategy))];
  strategies.sort((a, b) => Number(isRemote(a)) - Number(isRemote(b)));
  shared.bans.refundedLimits.addRoute(limits, strategies);

  const strictLimits = limits.filter((limit) => !allowsAfterError(limit)).map(({ name }) => name);
  return { ...shared, strategies, strictLimits };
}

/** Returns what a route with these limits needs to know about the sender of a request. */
function callerNeedsOf(
  limits: readonly Limit[],
  { requiresCustomer, namesCustomer }: LimitComposition,
): CallerNeeds {
  const enforced = limits.filter(isEnforced);
  const strict = enforced.filter(({ onFailure }) => onFailure !== 'allow');
  return {
    readsToken: limits.some(({ needsToken }) => needsToken),
    enforcesToken: enforced.some(({ needsToken }) => needsToken),
    enforcesCustomer:
      requiresCustomer || namesCustomer || enforced.some(({ needsCustomer }) => needsCustomer),
    awaitsToken: strict.some(({ needsToken }) => needsToken),
    awaitsCustomer: namesCustomer || strict.some(({ needsCustomer }) => needsCustomer),
    requiresCustomer,
    namesCustomer,
  };
}

/**
 * Returns the headers and cookies that enforced limits use as keys or costs, together with
 * `additional`, or `undefined` if there are none.
 */
function credentialsOf(
  limits: readonly Limit[],
  additional: CredentialNames,
): CredentialNames | undefined {
  const enforced = limits.filter(isEnforced);
  const keyHeaders = enforced.flatMap(({ credentials }) => credentials.headers);
  const keyCookies = enforced.flatMap(({ credentials }) => credentials.cookies);
  const costHeaders = enforced.flatMap(costHeadersOf);

  const headers = [...new Set([...keyHeaders, ...costHeaders, ...additional.headers])];
  const cookies = [...new Set([...keyCookies, ...additional.cookies])];
  return headers.length + cookies.length === 0 ? undefined : { headers, cookies };
}

/**
 * Returns the fields of the request body that the limits read, if there are any.
 *
 * @param subject the request, if it is known
 */
export function neededBodyOf(
  limits: readonly Limit[],
  subject?: ConditionSubject,
): NeededBody | undefined {
  const paths = new Set<string>();
  let isRequired = false;
  for (const limit of limits) {
    const ofLlmCalls = limit.cost.llmTokens === undefined ? [] : LLM_REQUEST_PATHS;
    for (const path of [...bodyPathsOf(limit), ...costFieldsOf(limit), ...ofLlmCalls])
      paths.add(path);

    if (requiresFields(limit, subject)) isRequired = true;
  }
  if (paths.size === 0) return undefined;

  const keyAndConditionPaths = limits.flatMap(bodyPathsOf);
  const countsTokens = limits.some(({ cost }) => cost.llmTokens !== undefined);
  // Ollama and llama.cpp ignore Content-Type. If the body is required, a wrong type is refused.
  const isAlwaysJson = countsTokens && !isRequired ? isJsonLlmCall : undefined;
  const isLlmCall = countsTokens && !limits.some(readsKeyOrCost) ? costMayDependOnBody : undefined;
  return {
    isRequired,
    paths: [...paths],
    keyAndConditionPaths,
    conditionPaths: limits.flatMap(({ condition }) => condition?.bodyPaths ?? []),
    needsFiles: countsTokens,
    signs: countsTokens ? UNSEEN_COSTS : undefined,
    isAlwaysJson,
    isLlmCall,
  };
}

/** Whether a client could escape a limit with a body whose fields cannot be read. */
function requiresFields(limit: Limit, subject: ConditionSubject | undefined): boolean {
  if (readsKeyOrCost(limit)) return true;
  return isEnforced(limit) && limit.condition?.refusesUnreadableBody(subject) === true;
}

/** Whether an enforced limit takes its key or its cost from a field of the body. */
function readsKeyOrCost(limit: Limit): boolean {
  return isEnforced(limit) && (limit.bodyKeys.length > 0 || costFieldsOf(limit).length > 0);
}

/** Whether a limit reserves the most that an LLM call can cost, which needs a maximum. */
function boundsLlmOutput(limit: Limit): boolean {
  return isEnforced(limit) && limit.cost.llmTokens !== undefined && limit.reserve === 'max';
}

/** Whether an enforced limit counts LLM calls. A shadow limit must not change any response. */
export function hasLlmClients(limits: readonly Limit[]): boolean {
  return limits.some((limit) => isEnforced(limit) && limit.cost.llmTokens !== undefined);
}

/** Whether a request may have to wait for a limit: by its `wait`, or for the holds of others. */
export function mayDelay(limit: Limit): boolean {
  return limit.waitMs > 0 || (isEnforced(limit) && mayHold(limit) && limit.holdWaitMs > 0);
}

function isEnforced({ shadow }: Limit): boolean {
  return !shadow;
}

function costHeadersOf({ cost: { request } }: Limit): string[] {
  return typeof request === 'object' && 'header' in request ? [request.header] : [];
}

function costFieldsOf({ cost: { request } }: Limit): string[] {
  return typeof request === 'object' && 'body' in request ? [request.body] : [];
}
