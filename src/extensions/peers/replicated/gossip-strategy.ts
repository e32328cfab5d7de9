/** The strategy `gossip`, in which instances relay counts to a few peers at a time. */

import { ShuffledRoundRobin } from '../membership/member-list.ts';
import type { Member } from '../peer.ts';
import { Delta } from './delta.ts';
import type { ReplicatedOptions } from './replicated-strategy.ts';
import { ReplicatedStrategy, SYNC_ALL, SYNC_OWN } from './replicated-strategy.ts';
import { levelsFor, positionOf, sharedLevels } from './subtrees.ts';

/** The options of a {@link GossipStrategy}. */
export interface GossipOptions extends ReplicatedOptions {
  /** Number of peers to which each instance sends per interval, 1 or more. */
  readonly fanout: number;
}

/** An instance stops relaying counts after (ln N) / 2 + this many peers have returned them. */
const EXTRA_ECHOES = 3;
/** With more peer counts than this, periodic syncs cover only own counts, to limit their size. */
const MAX_SYNCED_COUNTS = 20_000;
/** A change is relayed for at most log₂ N + this many rounds. */
const EXTRA_ROUNDS = 2;
/** The fanout with which the propagation of changes was measured. */
const MEASURED_FANOUT = 3;
/** Peers are assumed to miss a change for this part of the time until half of them have it. */
const UNSEEN_PART = 0.6;
/** Peers are assumed to miss a change for at least this many intervals, as with `mesh`. */
const MIN_UNSEEN_INTERVALS = 0.67;

/**
 * Epidemic broadcast (A. Demers et al., Epidemic Algorithms for Replicated Database Maintenance,
 * PODC 1987). In each interval, an instance sends recent changes, both its own and those of peers,
 * to `fanout` peers. It relays a change for log₂ N + 2 rounds, or until (ln N) / 2 + 3 peers have
 * returned it unchanged, which means that nearly all instances have it ("rumor death by counting").
 * If messages are lost, fewer peers return the change, and instances relay it for longer. The few
 * instances that miss a change receive it with the next one, or with the full sync every 10 s. This
 * takes at most fanout × N messages per interval.
 *
 * From 32 instances on, a receiver in another subtree gets totals instead of single counts, because
 * the traffic for a key that all instances count would grow with N². An instance selects its peers
 * in rotation from all instances, from its own subtree of level 1, and so on: the total of a
 * subtree is only complete once one instance in it has all counts.
 *
 * Staleness τ: the number of rounds until all N instances have a change, times interval plus
 * network delay. With a fanout of 3, that is log₄ N + ln N / 3 + 1 rounds on average, and one
 * more for each level of subtrees; a message loss of 5% adds a third of a round. With D units
 * requested per second, no window exceeds its limit L (token bucket: B + L × τ) by more than
 * min(D × τ, (N − 1) × L).
 */
export class GossipStrategy extends ReplicatedStrategy {
  readonly sharing = 'gossip';
  readonly #fanout: number;
  /** All peers, those in the same subtree of level 1, and so on. */
  #areas: readonly ShuffledRoundRobin<Member>[] = [];
  #nextArea = 0;
  #rounds = EXTRA_ROUNDS;

  constructor(options: GossipOptions) {
    super(options, true);
    this.#fanout = options.fanout;
    this.peersChanged();
  }

  protected broadcast(): void {
    const { now, monotonic } = this.now();
    const { changes, levels } = this.replica;
    const since = changes.round - this.#rounds;
    const recent = changes.recent(this.#rounds);
    const peers = this.#selectPeers();

    // Without totals of subtrees, all peers get the same message, which is built only once.
    const hasNoTotals = levels === 0 && recent.every(({ depth }) => depth === 0);
    const audiences = hasNoTotals ? [peers] : peers.map((peer) => [peer]);
    for (const to of audiences) {
      const delta = new Delta(this.replica, now, monotonic, to[0]);
      for (const bucket of recent) delta.addAll(bucket, since);
      this.send(to, delta.message());
    }
  }

  /** Selects up to `fanout` different peers, taking them from each area in rotation. */
  #selectPeers(): Member[] {
    const selected = new Set<Member>();
    const count = Math.min(this.#fanout, this.#areas[0]?.size ?? 0);
    while (selected.size < count) {
      const peer = this.#areas[this.#nextArea % this.#areas.length]?.next();
      this.#nextArea++;
      if (peer !== undefined) selected.add(peer);
    }
    return [...selected];
  }

  protected override periodicSync(): void {
    if (this.replica.peerCounts <= MAX_SYNCED_COUNTS)
      this.syncWithOneOf(this.options.membership.peers, SYNC_ALL);
    else this.syncWithOneOf(this.#areas.at(-1)?.some(1) ?? [], SYNC_OWN);
  }

  protected peersChanged(): void {
    const { membership, intervalMs, random } = this.options;
    const { self } = this.replica;
    const instances = membership.peers.length + 1;
    const logN = Math.log(instances);
    this.#rounds = Math.ceil(Math.log2(instances)) + EXTRA_ROUNDS;

    const levels = levelsFor(instances);
    this.replica.levels = levels;
    this.#areas = Array.from({ length: levels + 1 }, (_, level) => {
      const area = new ShuffledRoundRobin<Member>(random);
      for (const peer of membership.peers) {
        if (sharedLevels(self.position, positionOf(peer.address)) >= level) area.add(peer);
      }
      return area;
    });
    this.replica.maxEchoes = Math.ceil(logN / 2) + EXTRA_ECHOES;

    // Number of rounds until half of the instances have a change, and until all have it. Measured
    // with a fanout of 3, and extrapolated to others.
    const untilHalfKnow = logN / Math.log(this.#fanout + 1) + levels;
    const untilAllKnow = Math.ceil(
      untilHalfKnow + logN / Math.min(MEASURED_FANOUT, this.#fanout) + 1,
    );
    this.decisions.propagation = {
      horizonMs: (untilAllKnow + 1) * intervalMs,
      unseenMs: Math.max(MIN_UNSEEN_INTERVALS, UNSEEN_PART * untilHalfKnow) * intervalMs,
    };
  }
}
