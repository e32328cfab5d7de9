/**
 * Part of the validation of a configuration: checks the settings `cost`, which say how many units
 * of a limit a request uses. A limit has a cost, and a route can replace it. A cost that depends on
 * the response, such as the tokens of an LLM, is corrected after the request was allowed.
 */

import { ALGORITHMS } from '../../algorithms/registry.ts';
import { TOO_MANY_REQUESTS } from '../../base/network/statuses.ts';
import { formatRate } from '../../base/vocabulary/rates.ts';
import { conditionMapsOf } from '../limits/conditions.ts';
import { writtenRoutes } from '../routes/alternative-routes.ts';
import type { LimitShape } from '../schema/shapes.ts';
import { checkMoney } from './check-money.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter, warner } from './validation-context.ts';

type Cost = LimitShape['cost'];

/** Reports costs that a limit cannot charge, and warns of costs that have no effect. */
export function checkCosts(context: ValidationContext): void {
  const { limits } = context.file;
  /** For each limit with a cost that depends on the response, the path of that cost. */
  const lateCostPaths = new Map<string, string>();

  for (const { route, path: routePath } of writtenRoutes(context.file)) {
    for (const [limitIndex, { name, cost }] of route.limits.entries()) {
      if (cost === undefined) continue;

      const path = `${routePath}/limits/${limitIndex}/cost`;
      if (dependsOnResponse(cost)) lateCostPaths.set(name, path);
      checkCost(cost, limits.get(name), path, context);
      checkCostOfRoute(cost, limits.get(name), path, context);
    }
  }

  for (const [name, limit] of limits) {
    const path = `limits/${name}`;
    if (dependsOnResponse(limit.cost)) lateCostPaths.set(name, `${path}/cost`);
    checkCost(limit.cost, limit, `${path}/cost`, context);
    warnIfChargesDenials(limit, `${path}/charge/status`, context);

    const correctionPath = lateCostPaths.get(name) ?? (limit.charge && `${path}/charge`);
    if (correctionPath !== undefined) {
      checkCorrection(limit, correctionPath, context);
      warnIfForwardAuthIgnores(correctionPath, context);
      continue;
    }

    const setting = settingThatNeedsBody(limit);
    if (setting !== undefined) warnIfForwardAuthIgnores(`${path}/${setting}`, context);
  }

  checkMoney(context);
}

/** Names the setting because of which a limit applies only to requests with a body, if any. */
function settingThatNeedsBody({ key, fair = [], match }: LimitShape): string | undefined {
  const entries = conditionMapsOf(match).flat();
  const partsBySetting = { key, fair, match: entries.map(({ part }) => part) };
  for (const [setting, parts] of Object.entries(partsBySetting)) {
    if (parts.flat().some(({ kind }) => kind === 'body')) return setting;
  }
  return undefined;
}

/** Whether a cost is known only after the response. */
export function dependsOnResponse({ response, llmTokens, llmPrice }: Cost): boolean {
  return (response ?? llmTokens ?? llmPrice) !== undefined;
}

/** Reports the first problem of a cost. `limit` is undefined if a route names an unknown limit. */
function checkCost(
  cost: Cost,
  limit: LimitShape | undefined,
  path: string,
  context: ValidationContext,
): void {
  const { request, response, llmTokens, llmPrice } = cost;
  const header = typeof request === 'object' && 'header' in request ? request.header : undefined;

  if (limit?.algorithm === 'concurrency' && request !== undefined && request !== 1) {
    const message = 'a concurrency limit cannot have a cost';
    const hint = 'every request counts as one; remove cost';
    reporter(context, 'concurrency-cost').atValue(path, message, hint);
  } else if (llmTokens !== undefined && (request !== undefined || response !== undefined)) {
    const message = 'llm-tokens cannot be combined with other costs';
    reporter(context, 'one-of').atValue(path, message, 'remove one of them');
  } else if (llmPrice !== undefined && (request ?? response ?? llmTokens) !== undefined) {
    const message = 'llm-price cannot be combined with other costs';
    reporter(context, 'one-of').atValue(path, message, 'remove one of them');
  } else if (limit?.reserve === 'max' && response !== undefined) {
    const hint = 'remove reserve: max; Sluice knows a maximum only for LLM tokens';
    reporter(context, 'idle-reserve').atValue(path, 'the maximum of this cost is unknown', hint);
  } else if (header !== undefined && context.file.trustedProxies.length === 0) {
    const message = `${header} is ignored and the cost is 1, because clients could forge it`;
    const hint =
      'add the proxy that sets it to trustedProxies, ' +
      `or let the upstream set it: cost: { response: header:${header} }`;
    warner(context, 'untrusted-cost').atValue(path, message, hint);
  }
}

/** Reports a fixed cost of a route that its limit can never allow. */
function checkCostOfRoute(
  { request }: Cost,
  limit: LimitShape | undefined,
  path: string,
  context: ValidationContext,
): void {
  if (limit === undefined || typeof request !== 'number') return;
  const exceeded = limit.rates?.find(({ count }) => request > (limit.burst ?? count));
  if (exceeded === undefined) return;

  const message = `every request would be denied: its cost exceeds ${formatRate(exceeded)}`;
  reporter(context, 'cost-too-high').atValue(path, message, 'lower the cost, or raise the limit');
}

/** A charge can be corrected only if the algorithm keeps it in a bucket of time. */
function checkCorrection(
  { algorithm }: LimitShape,
  path: string,
  context: ValidationContext,
): void {
  if ('bucketMs' in ALGORITHMS[algorithm]) return;

  const message = `${algorithm} cannot correct a charge after the response`;
  reporter(context, 'other-algorithm').atValue(path, message, 'use algorithm: sliding-window');
}

/** A denied request is never forwarded, so `charge` sees only the 429 of an upstream. */
function warnIfChargesDenials(
  { charge }: LimitShape,
  path: string,
  context: ValidationContext,
): void {
  if (!charge?.status.some(({ from }) => from === TOO_MANY_REQUESTS)) return;

  const message =
    'charge.status matches a 429 from the upstream, but not a 429 that Sluice itself sends';
  const hint = 'to lock out clients that exceed a limit, set ban on that limit';
  warner(context, 'unseen-denials').atValue(path, message, hint);
}

function warnIfForwardAuthIgnores(path: string, context: ValidationContext): void {
  if (context.file.forwardAuth === undefined) return;

  const message =
    'forward auth ignores this limit, because forward auth cannot see request bodies or responses';
  const hint =
    'send these requests through Sluice, or add a limit that needs neither the body nor the ' +
    'response';
  warner(context, 'idle-check').atValue(path, message, hint);
}
