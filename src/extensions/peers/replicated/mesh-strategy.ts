/** The strategy `mesh`, in which every instance sends its counts directly to all peers. */
import type { ReplicatedOptions } from './replicated-strategy.ts';
import { ReplicatedStrategy, SYNC_ALL } from './replicated-strategy.ts';

/** Each change is broadcast in this many consecutive intervals, in case a message is lost. */
const BROADCASTS_PER_CHANGE = 2;
/** A change waits half an interval on average. Peers are assumed to miss it a little longer. */
const UNSEEN_INTERVALS = 0.67;

/**
 * Every instance broadcasts its own counts to all peers. This takes N × (N − 1) messages per
 * interval if all instances have changes, and none if nothing changes.
 *
 * Staleness τ: one interval plus the network delay. A lost message adds one interval; two
 * consecutive lost messages add the time until the next full sync. With N instances and D units
 * requested per second, no window exceeds its limit L (token bucket: B + L × τ) by more than
 * min(D × τ, (N − 1) × L). The reason is that the instance that charges the last unit has
 * received all charges older than τ.
 */
export class MeshStrategy extends ReplicatedStrategy {
  readonly sharing = 'mesh';

  constructor(options: ReplicatedOptions) {
    super(options, false);

    const { intervalMs } = options;
    this.decisions.propagation = {
      horizonMs: 2 * intervalMs,
      unseenMs: UNSEEN_INTERVALS * intervalMs,
    };
  }

  protected broadcast(): void {
    this.send(this.options.membership.peers, this.ownDelta(BROADCASTS_PER_CHANGE));
  }

  protected peersChanged(): void {}

  /** No peer relays counts, so each of them needs a sync. */
  protected override spreadMovedCounts(): void {
    for (const peer of this.options.membership.peers) {
      this.inBackground(this.fullSync(peer, SYNC_ALL));
    }
  }
}
