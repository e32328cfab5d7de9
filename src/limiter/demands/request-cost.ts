/** Reads the part of a cost that is known from the request, before any response. */
import type { Amount, CostConfig } from '../../config/config.ts';
import type { LimitedRequest } from '../../request/limited-request.ts';

/** The maximum cost of a request, in units. */
export const MAX_COST = 2 ** 31;

/** The cost of a request that does not state its own. */
const DEFAULT_COST = 1;

const DIGITS = /^\d{1,16}$/;

/**
 * Returns the units that the request determines, or `undefined` if the request states a cost that
 * is not a whole number from 1 to {@link MAX_COST}. Without a Content-Length, `bytes` is only the
 * part of the body that has arrived so far.
 *
 * @throws AmbiguousField if the header or field with the cost is repeated
 */
export function readCost(cost: Amount, request: LimitedRequest): number | undefined {
  if (typeof cost === 'number') return cost;
  if (cost === 'bytes') return request.bodyBytes ?? 0;
  if ('body' in cost) return parseCost(request.body?.field(cost.body));

  // The header counts only from a trusted proxy, because a client could state any price in it.
  return request.isPeerTrusted ? parseCost(request.header(cost.header)) : DEFAULT_COST;
}

function parseCost(stated: string | number | boolean | undefined): number | undefined {
  if (stated === undefined) return DEFAULT_COST;
  if (!DIGITS.test(String(stated))) return undefined;

  const units = Number(stated);
  return units >= 1 && units <= MAX_COST ? units : undefined;
}

/** Describes where a cost is read from, such as `header x-cost`. */
export function sourceOf(cost: Amount): string {
  if (typeof cost !== 'object') return 'body';
  return 'header' in cost ? `header ${cost.header}` : `field ${cost.body} of the body`;
}

/** Whether the cost cannot even be estimated without reading the request body. */
export function hasCostInBody({ request, llmTokens }: CostConfig): boolean {
  return llmTokens !== undefined || (typeof request === 'object' && 'body' in request);
}
