/**
 * Keeps one request from taking more of a shared limit than its sender could have on its own.
 *
 * Clients control what is reserved and estimated for them, by a Content-Length or a `max_tokens`.
 * Their own limits stop them after one such request, but that one could empty a shared budget.
 */
import type { Limit } from '../limit.ts';
import type { Demand } from './demands.ts';
import { smallestCapacity } from './demands.ts';
import { sourceOf } from './request-cost.ts';

/** Returns the demand with its ceiling, if other demands of the same request give it one. */
export function withCeiling(demand: Demand, all: readonly Demand[]): Demand {
  let ceiling = Number.POSITIVE_INFINITY;
  for (const other of all) {
    if (isCappedBy(demand, other)) ceiling = Math.min(ceiling, smallestCapacity(other.rates));
  }
  if (ceiling === Number.POSITIVE_INFINITY) return demand;

  const cost = Math.min(demand.cost, ceiling);
  const needs = demand.needs === undefined ? undefined : Math.min(demand.needs, ceiling);
  return { ...demand, cost, needs, ceiling };
}

/**
 * Different keys of the same rank cap each other, because the name of a header does not tell the
 * key of an organization from that of a member.
 */
function isCappedBy(shared: Demand, own: Demand): boolean {
  const { clientRank, shadow } = own.limit;
  const isOwn = clientRank > 0 && clientRank >= shared.limit.clientRank && own.key !== shared.key;
  if (!isOwn || shadow) return false;

  const unit = meteredUnitOf(shared.limit);
  return unit !== undefined && unit === meteredUnitOf(own.limit);
}

/** Names what a limit counts, or returns `undefined` if the cost is certain from the start. */
function meteredUnitOf({ cost, isMoney }: Limit): string | undefined {
  const { request, response, llmTokens } = cost;
  if (llmTokens !== undefined) return isMoney ? 'money' : 'tokens';
  if (request === 'bytes' || response === 'bytes') return 'bytes';
  if (typeof response !== 'object') return undefined;
  return isMoney ? 'money' : sourceOf(response);
}
