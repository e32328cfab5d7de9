/** What the limits know about an allowed request while its upstream works on it. */
import type { Policy } from '../../algorithms/policy.ts';
import type { KeyObserver } from '../../base/vocabulary/observers.ts';
import type { KeyGranularity } from '../../sharing/strategy.ts';

/** The key that one limit has found in a request. */
interface SenderKey {
  readonly limit: { readonly name: string; readonly clientRank: number };
  readonly keyId: string;
}

/** The fields of a `Demand` that are read after the decision. Importing it would be a cycle. */
export interface SenderDemand extends SenderKey {
  readonly limit: SenderKey['limit'] & {
    readonly shadow: boolean;
    readonly waitMs: number;
    granularityOf(key: string): KeyGranularity;
  };
  readonly key: string;
  readonly rates: readonly { readonly policy: Policy }[];
  readonly billedBy: 'evaluation' | 'meter' | 'nobody';
}

/**
 * The sender of an allowed request, as the keys of its limits know it. An evaluation has this
 * shape, so a request needs no additional object.
 */
export interface Sender {
  readonly limits: readonly { readonly demand: SenderDemand }[];
  readonly context: { readonly top: KeyObserver | undefined };
}

/** Returns the key that identifies the client best, unless clients share all of the keys. */
export function clientKeyOf({ limits }: Sender): SenderKey | undefined {
  let best: SenderKey | undefined;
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
