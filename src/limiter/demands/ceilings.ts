/**
 * Keeps one request from taking more of a shared limit than its sender could have on its own.
 *
 * Clients control what is reserved and estimated for them, by a Content-Length or a `max_tokens`.
 * Their own limits stop them after one such request, but that one could empty a shared budget.
 */
import type { Limit } from '../compiling/limit.ts';
import type { Demand } from './demands.ts';
import { smallestCapacity } from './demands.ts';
import { sourceOf } from './request-cost.ts';

/** Returns the demand with its ceiling, if other demands of the same request give it one. */
export function withCeiling(demand: Demand, all: readonly Demand[]): Demand {
  const own = all.filter((other) => isCappedBy(demand, other));
  const ceiling = Math.min(...own.map(({ rates }) => smallestCapacity(rates)));
  if (ceiling === Number.POSITIVE_INFINITY) return demand;

  const cost = Math.min(demand.cost, ceiling);
  const needs = demand.needs === undefined ? undefined : Math.min(demand.needs, ceiling);
  const senderPaysEstimate = own.some(
    (other) => other.limit.reserve !== 'max' && isNarrower(other, demand),
  );
  return { ...demand, cost, needs, ceiling, senderPaysEstimate };
}

/** Of two keys with the same rank, the one with the smaller quota is taken for the member. */
function isNarrower(own: Demand, shared: Demand): boolean {
  if (own.limit.clientRank > shared.limit.clientRank) return true;
  return smallestCapacity(own.rates) < smallestCapacity(shared.rates);
}

/**
 * Different keys of the same rank cap each other, because the name of a header does not show
 * whether it identifies an organization or a member.
 */
function isCappedBy(shared: Demand, own: Demand): boolean {
  const { clientRank, shadow } = own.limit;
  const isOwn = clientRank > 0 && clientRank >= shared.limit.clientRank && own.key !== shared.key;
  if (!isOwn || shadow || own.billedBy === 'nobody') return false;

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
