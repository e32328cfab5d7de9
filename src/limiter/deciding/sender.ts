/** What the limits know about an allowed request while its upstream works on it. */
import type { KeyObserver } from '../../base/vocabulary/observers.ts';
import type { Demand } from '../demands/demands.ts';

/**
 * The sender of an allowed request, as the keys of its limits know it. An evaluation has this
 * shape, so a request needs no additional object.
 */
export interface Sender {
  readonly limits: readonly { readonly demand: Demand }[];
  readonly context: { readonly top: KeyObserver | undefined };
}

/** Returns the demand whose key identifies the client best, unless clients share all keys. */
export function clientKeyOf({ limits }: Sender): Demand | undefined {
  let best: Demand | undefined;
  let bestRank = 0;
  for (const { demand } of limits) {
    if (demand.limit.clientRank <= bestRank) continue;
    best = demand;
    bestRank = demand.limit.clientRank;
  }
  return best;
}

/** Counts milliseconds of the upstream in the top keys of each limit. `now` is monotonic. */
export function countUpstreamTime({ limits, context }: Sender, ms: number, now: number): void {
  for (const { demand } of limits) {
    context.top?.of(demand.limit.name).countUpstreamTime(demand.keyId, ms, now);
  }
}
