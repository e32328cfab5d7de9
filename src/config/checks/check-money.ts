/**
 * Checks that the rates and costs of a limit are either all in money, or none of them. A mix would
 * be wrong by a factor of a million.
 */

import { formatRate } from '../../base/vocabulary/rates.ts';
import type { LlmPriceConfig } from '../config.ts';
import { countsMoney } from '../config.ts';
import { writtenRoutes } from '../routes/alternative-routes.ts';
import type { LimitShape } from '../schema/shapes.ts';
import type { ValidationContext } from './validation-context.ts';
import { reporter } from './validation-context.ts';

/** Reports the rates and costs of each limit whose unit differs from that of its first rate. */
export function checkMoney(context: ValidationContext): void {
  const { limits } = context.file;
  /** The limits that a route applies without replacing their cost. */
  const withOwnCost = new Set<string>();

  for (const { route, path: routePath } of writtenRoutes(context.file)) {
    for (const [index, { name, cost }] of route.limits.entries()) {
      const limit = limits.get(name);
      const path = `${routePath}/limits/${index}/cost`;
      if (cost === undefined) withOwnCost.add(name);
      else if (limit !== undefined) checkUnitOfCost(cost, limit, path, context);
    }
  }

  for (const [name, limit] of limits) {
    const path = `limits/${name}`;
    checkRates(limit, path, context);
    if (context.places.written(`${path}/cost`)) {
      checkUnitOfCost(limit.cost, limit, `${path}/cost`, context);
    } else if (withOwnCost.has(name)) {
      checkUnitOfCost(limit.cost, limit, `${path}/rate`, context);
    }
  }
}

function checkUnitOfCost(
  { llmPrice }: LimitShape['cost'],
  limit: LimitShape,
  path: string,
  context: ValidationContext,
): void {
  if (llmPrice !== undefined) checkPrices(llmPrice, `${path}/llm-price/prices`, context);

  if (llmPrice === undefined && countsMoney(limit)) {
    const message = 'the rate of the limit is in dollars, but the cost is not';
    const hint = 'set cost: llm-price, or write the rate without $';
    reporter(context, 'mixed-units').atValue(path, message, hint);
  } else if (llmPrice !== undefined && !countsMoney(limit)) {
    const message = 'llm-price is in dollars, but the rate of the limit is not';
    const hint = 'write the rate as in $50/1mo, or use cost: llm-tokens';
    reporter(context, 'mixed-units').atValue(path, message, hint);
  }
}

function checkRates(limit: LimitShape, path: string, context: ValidationContext): void {
  const isMoney = countsMoney(limit);
  const blocks = [
    [path, limit] as const,
    ...Array.from(limit.plans, ([plan, block]) => [`${path}/plans/${plan}`, block] as const),
    ...limit.overrides.map((block, index) => [`${path}/overrides/${index}`, block] as const),
  ];

  for (const [blockPath, { rates = [] }] of blocks) {
    for (const [index, rate] of rates.entries()) {
      if ((rate.isMoney === true) === isMoney) continue;

      const inList = `${blockPath}/rate/${index}`;
      const at = context.places.written(inList) ? inList : `${blockPath}/rate`;
      const message = isMoney
        ? `${formatRate(rate)} is not in dollars, but the limit counts money`
        : `${formatRate(rate)} is in dollars, but the limit does not count money`;
      const hint = `write all of its rates ${isMoney ? 'with' : 'without'} $, or use two limits`;
      reporter(context, 'mixed-units').atValue(at, message, hint);
    }
  }
}

function checkPrices({ prices }: LlmPriceConfig, path: string, context: ValidationContext): void {
  const models = prices.map(({ model }) => model.toLowerCase());
  for (const [index, model] of models.entries()) {
    const at = `${path}/${index}/model`;
    if (model.includes('*')) {
      const hint = 'name each model, or set defaultPrice';
      reporter(context, 'bad-cost').atValue(at, 'patterns are not supported here', hint);
    } else if (models.indexOf(model) < index) {
      const message = `${model} already has a price`;
      reporter(context, 'duplicate-entry').atValue(at, message, 'remove one of them');
    }
  }
}
