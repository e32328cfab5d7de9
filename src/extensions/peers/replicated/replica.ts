/**
 * One instance's copy of the counters of all instances. The strategies `mesh` and `gossip` decide
 * from this copy, without a central store, and exchange their counts in the background.
 */

import { BanDurations } from '../../../sharing/ban-durations.ts';
import type { CounterMemory } from '../../../sharing/counter-map.ts';
import { CounterMap } from '../../../sharing/counter-map.ts';
import type { Peer } from '../peer.ts';
import { MAX_CLOCK_GAP_MS } from '../wire/replay-guard.ts';
import type { BucketId, CounterMessage, OriginCounts } from './counter-message.ts';
import type { ReplicaPeer } from './peer-counts.ts';
import { PeerCounts, ReplicaPeers } from './peer-counts.ts';
import type { ReplicaBucket } from './replica-counter.ts';
import { counterBytes, NEVER, ReplicaCounter } from './replica-counter.ts';

/** The identity, the memory bounds and the listeners of a {@link Replica}. */
export interface ReplicaOptions {
  readonly self: Peer;
  /** Maximum number of counters. */
  readonly maxCounters: number;
  readonly memory?: CounterMemory | undefined;
  /** Maximum number of peer counts over all buckets; default 16 × `maxCounters`. */
  readonly maxPeerCounts?: number;
  /** Whether the strategy relays the counts that it receives to other peers. */
  readonly relays: boolean;
  /**
   * Called for each eviction of a counter or of a peer's counts, whose units can then be charged
   * again.
   */
  readonly onEvict: () => void;
  /** Called after a merge, for each peer with new counts, with their age. */
  readonly onMerge: (ageMs: number) => void;
}

/** Maximum number of peers in one bucket. */
const MAX_PEERS = 20_000;

/**
 * A replica of all counters, with the counts of each instance: a state-based grow-only counter for
 * each bucket (M. Shapiro, N. Preguiça, C. Baquero, M. Zawirski, A comprehensive study of
 * Convergent and Commutative Replicated Data Types, INRIA 2011). Each instance increases its own
 * numbers only, and numbers are merged by maximum, so messages may arrive late, twice, or in any
 * order.
 *
 * A restarted instance is a new peer. Its earlier counts remain until their buckets expire. A reset
 * raises the epoch of the buckets, which invalidates all counts of lower epochs. Buckets are
 * numbered by Unix time, so all instances use the same numbers. `now` is Unix milliseconds.
 */
export class Replica {
  readonly self: ReplicaPeer;
  readonly changes = new ReplicaChanges();
  readonly banDurations = new BanDurations();
  /**
   * Counts that peers have returned this many times have reached nearly all peers, and are no
   * longer relayed.
   */
  maxEchoes = Number.POSITIVE_INFINITY;
  /** Number of levels on which this instance adds up counts. */
  levels = 0;
  readonly #options: ReplicaOptions;
  readonly #counters: CounterMap<ReplicaCounter>;
  readonly #peers = new ReplicaPeers();
  /**
   * Peers whose reference count has dropped to zero. They are removed if it is still zero after the
   * merge.
   */
  readonly #unreferenced: ReplicaPeer[] = [];
  readonly #maxPeerCounts: number;
  #peerCounts = 0;

  constructor(options: ReplicaOptions) {
    const { self, maxCounters, maxPeerCounts = 16 * maxCounters, memory, onEvict } = options;
    this.#options = options;
    this.self = this.#peers.get(self);
    this.self.references++;
    this.#maxPeerCounts = maxPeerCounts;
    this.#counters = new CounterMap(
      maxCounters,
      onEvict,
      ({ buckets }) => this.#remove(buckets),
      memory,
    );
  }

  /** Number of counters in memory. */
  get size(): number {
    return this.#counters.size;
  }

  /** Number of peer counts in memory, over all buckets. */
  get peerCounts(): number {
    return this.#peerCounts;
  }

  find(counter: string): ReplicaCounter | undefined {
    return this.#counters.get(counter);
  }

  /** In no particular order. */
  counters(): IterableIterator<ReplicaCounter> {
    return this.#counters.values();
  }

  /**
   * Returns the counter for a check, and creates it if necessary. Replaces one whose buckets
   * differ, as after a reload.
   */
  counter(name: string, bucketMs: number, bucketCount: number): ReplicaCounter {
    const found = this.#counters.get(name);
    if (found !== undefined && found.bucketMs === bucketMs && found.bucketCount === bucketCount)
      return found;
    return this.#create({ counter: name, bucketMs, bucketCount });
  }

  /**
   * Records a check: clients requested `requested` units, and this instance charged `charged` of
   * them.
   */
  charge(
    counter: ReplicaCounter,
    index: number,
    requested: number,
    charged: number,
    now: number,
  ): void {
    const bucket = counter.find(index) ?? this.#addBucket(counter, index, now);
    bucket.requested += requested;
    bucket.charged += charged;
    if (charged > 0) counter.ownIndex = index;
    this.changes.own(bucket, now);
  }

  /** Refunds up to `units`. Has no effect if the bucket has expired or was reset. */
  refund(counter: ReplicaCounter, index: number, units: number, now: number): void {
    const bucket = counter.find(index);
    const refunded = bucket === undefined ? 0 : Math.min(units, bucket.charged - bucket.refunded);
    if (bucket === undefined || refunded <= 0) return;
    bucket.refunded += refunded;
    counter.netChanged(index);
    this.changes.own(bucket, now);
  }

  /** Invalidates all current counts, here and on each peer that receives the reset. */
  reset(counter: ReplicaCounter, now: number): void {
    counter.ownIndex = -1;
    const newest = Math.floor(now / counter.bucketMs);
    for (let index = newest - counter.bucketCount + 1; index <= newest; index++) {
      if (counter.find(index) === undefined) this.#addBucket(counter, index, now);
    }
    for (const bucket of counter.buckets) {
      // Uses the time instead of the next number, so that the epoch is also higher than that of a
      // reset that has not arrived yet.
      this.#startEpoch(bucket, Math.max(bucket.epoch + 1, now));
      this.changes.own(bucket, now);
    }
  }

  /**
   * Merges the counts that a peer has sent.
   * @param monotonic the monotonic time at `now`
   * @param isBacklog whether the message may have waited during a pause of this process
   */
  merge(
    { origins, records }: CounterMessage,
    now: number,
    monotonic: number,
    isBacklog = false,
  ): void {
    const peers = origins.map((origin) => this.#peers.get(origin));
    const isUpdated = new Uint8Array(origins.length);
    for (const record of records) {
      const bucket = this.#bucketOf(record, now);
      if (bucket === undefined) continue;
      bucket.depth = Math.max(bucket.depth, record.depth);
      for (const counts of record.counts) {
        const peer = peers[counts.origin];
        if (peer === undefined || counts.refunded > counts.charged) continue;
        if (this.#mergeCounts(bucket, record.epoch, peer, counts, now))
          isUpdated[counts.origin] = 1;
      }
      bucket.owner.merged(now, isBacklog);
    }

    for (const [i, { ageMs }] of origins.entries()) {
      const peer = peers[i];
      if (peer === undefined) continue;
      if (isUpdated[i] === 1) {
        peer.lastSeen = Math.max(peer.lastSeen, monotonic - ageMs);
        this.#options.onMerge(ageMs);
      }
      if (peer.references === 0) this.#unreferenced.push(peer);
    }

    this.#evictExcessCounts();
    this.#removePeers();
  }

  /** Evicts counters until the number of stored peer counts is within its limit. */
  #evictExcessCounts(): void {
    while (this.#peerCounts > this.#maxPeerCounts) {
      const hasEvicted = this.#counters.evictOne();
      if (!hasEvicted) return;
    }
  }

  /** Checks the next `steps` counters and removes expired ones. */
  dropExpired(now: number, steps: number): void {
    this.#counters.dropExpired(now, steps);
    this.#removePeers();
  }

  /**
   * Finds or creates the bucket for a record from a peer. Returns `undefined` if the bucket has
   * expired or lies in the future, or if this instance uses different buckets.
   */
  #bucketOf(id: BucketId, now: number): ReplicaBucket | undefined {
    const { bucketMs, bucketCount, index, epoch } = id;
    if ((index + bucketCount) * bucketMs <= now || (index - 1) * bucketMs > now + MAX_CLOCK_GAP_MS)
      return undefined;
    let counter = this.#counters.get(id.counter);
    if (counter?.bucketMs !== bucketMs || counter.bucketCount !== bucketCount) {
      // The peer has another configuration. A counter that this instance has charged keeps its
      // buckets.
      if (counter !== undefined && counter.ownIndex >= 0) return undefined;
      counter = this.#create(id);
    }
    const bucket = counter.find(index) ?? this.#addBucket(counter, index, now);
    if (epoch > bucket.epoch) this.#startEpoch(bucket, epoch);
    return bucket;
  }

  /** Returns whether the counts of a peer changed. */
  #mergeCounts(
    bucket: ReplicaBucket,
    epoch: number,
    peer: ReplicaPeer,
    counts: OriginCounts,
    now: number,
  ): boolean {
    const { relays } = this.#options;
    const { round } = this.changes;
    if (epoch < bucket.epoch) return false;
    if (peer === this.self) {
      bucket.mergeOwn(counts);
      return false;
    }
    if (peer.contains(this.self)) return false;
    bucket.peerCounts ??= new PeerCounts();
    let { peerCounts } = bucket;
    let at = peerCounts.indexOf(peer);
    // The first counts of a peer, or of an epoch, are a change even if they are 0.
    const isFirst = at < 0 || bucket.changed === NEVER;
    if (at < 0) {
      if (peerCounts.peers.length >= MAX_PEERS) {
        this.#options.onEvict();
        return false;
      }
      const hasTotals = bucket.depth > 0;
      if (hasTotals && peerCounts.peers.some((each) => each.contains(peer))) return false;
      if (hasTotals && peerCounts.peers.some((each) => peer.contains(each))) {
        peerCounts = peerCounts.addedUp(peer, NEVER);
        this.#removePeerCounts(bucket);
        bucket.peerCounts = peerCounts;
        this.#peerCounts += peerCounts.peers.length;
        at = peerCounts.indexOf(peer);
      } else {
        this.#peerCounts++;
        at = peerCounts.add(peer, NEVER);
      }
    }
    if (!peerCounts.merge(at, counts) && !isFirst) {
      if (relays) peerCounts.echoed(at, counts, this.maxEchoes, NEVER);
      return false;
    }
    bucket.peersChanged(peerCounts, now);
    bucket.changed = round;
    if (relays) {
      peerCounts.setRound(at, round);
      this.changes.list(bucket);
    }
    return true;
  }

  #create(id: Pick<BucketId, 'counter' | 'bucketMs' | 'bucketCount'>): ReplicaCounter {
    const counter = new ReplicaCounter(id);
    this.#counters.delete(id.counter);
    this.#counters.add(id.counter, counter, id.bucketMs * id.bucketCount);
    this.banDurations.add(id.counter);
    return counter;
  }

  #addBucket(counter: ReplicaCounter, index: number, now: number): ReplicaBucket {
    this.#remove(counter.prune(now));
    const bucket = counter.add(index);
    const bytes = counterBytes(counter.buckets.length);
    if (bytes !== counter.bytes) this.#counters.resize(counter.counter, bytes);
    return bucket;
  }

  #startEpoch(bucket: ReplicaBucket, epoch: number): void {
    this.#removePeerCounts(bucket);
    bucket.epoch = epoch;
    bucket.charged = bucket.refunded = bucket.requested = 0;
    bucket.peersNet = bucket.peersRequested = 0;
    bucket.owner.netChanged(bucket.index);
    bucket.changed = NEVER;
    bucket.owner.fairShare = undefined;
    // The epoch of a reset is its time.
    bucket.owner.since = epoch + 1;
  }

  #remove(buckets: readonly ReplicaBucket[]): void {
    for (const bucket of buckets) {
      bucket.isRemoved = true;
      this.#removePeerCounts(bucket);
    }
  }

  #removePeerCounts(bucket: ReplicaBucket): void {
    if (bucket.peerCounts === undefined) return;
    const { peers } = bucket.peerCounts;
    this.#peerCounts -= peers.length;
    for (const peer of peers) if (--peer.references === 0) this.#unreferenced.push(peer);
    bucket.peerCounts = undefined;
  }

  /** Must not run during a merge, which may add counts of such a peer. */
  #removePeers(): void {
    for (const peer of this.#unreferenced) if (peer.references === 0) this.#peers.remove(peer);
    this.#unreferenced.length = 0;
  }
}

/**
 * The recently changed buckets. A strategy broadcasts once per round. It includes each change in
 * several consecutive rounds, so that the next message compensates for a lost one.
 */
class ReplicaChanges {
  /** The current round. */
  round = 0;
  readonly #buckets: ReplicaBucket[] = [];
  /**
   * Time of this instance's first change in the current and in the previous round, Unix
   * milliseconds.
   */
  #firstAt: number | undefined;
  #firstBefore: number | undefined;

  /** Records a change of this instance's counts. */
  own(bucket: ReplicaBucket, now: number): void {
    bucket.ownEchoes = 0;
    const { round } = this;
    if (bucket.ownChanged === round && bucket.changed === round) return;
    this.#firstAt ??= now;
    bucket.ownChanged = bucket.changed = round;
    this.list(bucket);
  }

  list(bucket: ReplicaBucket): void {
    if (bucket.isListed) return;
    bucket.isListed = true;
    this.#buckets.push(bucket);
  }

  /**
   * The buckets that changed in the last `rounds` rounds, including the current one. The array is
   * valid until the next call.
   */
  recent(rounds: number): readonly ReplicaBucket[] {
    const buckets = this.#buckets;
    const since = this.round - rounds;
    let kept = 0;
    for (const bucket of buckets) {
      if (bucket.isRemoved || bucket.changed <= since) bucket.isListed = false;
      else buckets[kept++] = bucket;
    }
    buckets.length = kept;
    return buckets;
  }

  nextRound(): void {
    this.round++;
    this.#firstBefore = this.#firstAt;
    this.#firstAt = undefined;
  }

  /**
   * Milliseconds since this instance's first change in this round, or in the previous one if there
   * is none.
   */
  ownAge(now: number): number {
    return Math.max(0, now - (this.#firstAt ?? this.#firstBefore ?? now));
  }
}
