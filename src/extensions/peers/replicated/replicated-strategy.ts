/** What `mesh` and `gossip` have in common: decisions, failure policies and full syncs. */
import assert from 'node:assert/strict';
import type { Clock, Timer } from '../../../base/clock.ts';
import { withDeadline } from '../../../base/clock.ts';
import { CoalescedRuns } from '../../../base/coalesced-runs.ts';
import { PeerError, StoreError, WireError } from '../../../base/errors.ts';
import type { Random } from '../../../base/random.ts';
import type { ReplicatedSharing } from '../../../base/vocabulary/sharings.ts';
import type { Telemetry } from '../../../base/vocabulary/telemetry.ts';
import type { CounterMemory } from '../../../sharing/counter-map.ts';
import type {
  Check,
  CounterView,
  CounterWithState,
  Decision,
  Reservation,
  Strategy,
} from '../../../sharing/strategy.ts';
import { UNAVAILABLE } from '../../../sharing/strategy.ts';
import type { Channel, Member, Membership, Peer } from '../peer.ts';
import type { CounterMessage } from './counter-message.ts';
import { Delta } from './delta.ts';
import type { Rank } from './fair-share.ts';
import { demandPeriod } from './fair-share.ts';
import { movedCounts } from './moved-counts.ts';
import { Replica } from './replica.ts';
import type { Visibility } from './replica-counter.ts';
import { ReplicaDecisions } from './replica-decisions.ts';
import { positionOf } from './subtrees.ts';

/** The dependencies and settings that `mesh` and `gossip` share. */
export interface ReplicatedOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** Channel to the same strategy on the peers. */
  readonly channel: Channel;
  /** Must be started before the strategy, and stopped after it. */
  readonly membership: Membership;
  readonly telemetry: Telemetry;
  readonly codec: CounterCodec;
  /** Interval between broadcasts, milliseconds. */
  readonly intervalMs: number;
  /** Maximum number of counters. */
  readonly maxKeys: number;
  /** Without it, only the number of counters is limited. */
  readonly memory?: CounterMemory | undefined;
}

/** `encodeCounters` and `decodeCounters`, or wrappers of a simulation. */
export interface CounterCodec {
  /** @returns payloads of at most `maxPayload` bytes that can be decoded independently */
  encode(message: CounterMessage, maxPayload: number): Uint8Array[];
  /** @throws WireError */
  decode(payload: Uint8Array): CounterMessage;
}

/**
 * Scope of a full sync: only the own counts of both instances, or all counts in their replicas. The
 * wider scope has the higher number.
 */
export const SYNC_OWN = 0;
export const SYNC_ALL = 1;

const CLOSED = new StoreError('SLUICE_STORE_CONNECTION', 'the limiter is closed');
const NO_PEERS: readonly Member[] = [];
const SYNC_EVERY_MS = 10_000;
/** Number of peers with which a starting instance syncs, and the maximum wait for them. */
const INITIAL_SYNCS = 3;
const START_WAIT_MS = 1_000;
/** If a tick is late by more than this, the process was paused. */
const MIN_PAUSE_MS = 500;
/** Number of counters that are checked for expiry in each interval. */
const SWEEP_STEPS = 2_000;
/** A replica stores at most this many peer counts for each counter that it may have. */
const PEER_COUNTS_PER_KEY = 16;
/** The estimated heap size of the counts of one peer in one bucket. */
const PEER_COUNT_BYTES = 100;
/** Peer counts may use this part of the memory limit for counters, in addition to that limit. */
const PEER_COUNTS_SHARE = 1 / 4;

/**
 * The base class of the replicated strategies. Every instance decides from its own replica, and
 * broadcasts its changes in each interval. To compensate for lost messages, it runs a full sync
 * (anti-entropy) at startup, when peers appear, and every 10 s with one peer. Subclasses
 * determine the content and receivers of messages.
 */
export abstract class ReplicatedStrategy implements Strategy {
  abstract readonly sharing: ReplicatedSharing;
  protected readonly options: ReplicatedOptions;
  protected readonly replica: Replica;
  protected readonly decisions: ReplicaDecisions;
  /** The full syncs that this instance has requested, by the address of the peer. */
  readonly #syncs = new CoalescedRuns();
  #timer: Timer | undefined;
  #closed = false;
  #syncAt = 0;
  /** When the next tick is due, and until when messages count as a backlog. Monotonic times. */
  #nextTickAt = Number.POSITIVE_INFINITY;
  #backlogUntil = Number.NEGATIVE_INFINITY;
  /** The index of the peer of the last periodic sync. */
  #syncPosition: number | undefined;
  #peers: readonly Member[] = [];
  /** The visibility and the rank are cached until the peers change. */
  #visibility: (Visibility & { readonly peers: readonly Member[] }) | undefined;
  #rank: (Rank & { readonly peers: readonly Member[] }) | undefined;

  constructor(options: ReplicatedOptions, relays: boolean) {
    const { membership, telemetry, maxKeys, memory } = options;
    const peerCountsBytes = (memory?.limit ?? Number.POSITIVE_INFINITY) * PEER_COUNTS_SHARE;

    this.options = options;
    this.replica = new Replica({
      self: membership.self,
      maxCounters: maxKeys,
      memory,
      maxPeerCounts: Math.min(PEER_COUNTS_PER_KEY * maxKeys, peerCountsBytes / PEER_COUNT_BYTES),
      relays,
      onEvict: () => telemetry.evicted(this.sharing),
      onMerge: (ageMs) => telemetry.staleness(this.sharing, ageMs / 1_000),
    });
    this.decisions = new ReplicaDecisions({
      ...options,
      replica: this.replica,
      visible: () => this.#visible(),
      rank: () => this.#ranked(),
    });
  }

  /** Number of counters in memory. */
  get size(): number {
    return this.replica.size;
  }

  /**
   * Starts receiving messages. Must be called before any instance syncs, because instances may
   * start at the same time.
   */
  listen(): void {
    const { channel, codec } = this.options;
    channel.receive({
      message: (_from, payload) => this.merge(codec.decode(payload)),
      request: (from, payload) => this.#respond(from, payload),
    });
  }

  async start(): Promise<void> {
    const { clock, random, membership, intervalMs } = this.options;
    this.listen();
    this.#peers = membership.peers;
    this.peersChanged();

    const syncs = Promise.allSettled(this.initialSyncs());
    await withDeadline(clock, START_WAIT_MS, syncs, () => new Error('timeout')).catch(() => {});
    if (this.#closed) return;

    // The delay is random, so that instances that start at the same time broadcast at different
    // times.
    this.#syncAt = clock.monotonic() + random.next() * SYNC_EVERY_MS;
    this.#timer = clock.after(random.next() * intervalMs, () => {
      this.#timer = clock.every(intervalMs, () => this.#tick());
    });
  }

  /** Broadcasts the last changes, so that the peers keep the counts. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#timer?.cancel();
    this.broadcast();
  }

  reserve(checks: readonly Check[]): Reservation {
    const visibleShare = this.visibleShare();
    if (this.#closed) {
      // A closed instance sees no peers, as if it were alone on its side of a network partition.
      // The visible share belongs to this instance and its peers, in equal parts.
      const ownShare = visibleShare / (this.options.membership.peers.length + 1);
      return { ...this.#reserveShare(checks, ownShare), failure: CLOSED };
    }
    return visibleShare < 1
      ? this.#reserveShare(checks, visibleShare)
      : this.decisions.reserve(checks, 1);
  }

  /**
   * Applies failure policies while some peers are unreachable, because their counts may be missing.
   * `local` enforces the share of the visible instances, `allow` uses the known counts.
   *
   * Unreachable peers are a state, and not an error, so that each side of a network partition
   * continues with its share of the limit.
   */
  #reserveShare(checks: readonly Check[], visibleShare: number): Reservation {
    const isDenied = checks.some(({ onFailure, shadow }) => onFailure === 'deny' && !shadow);
    const counted = isDenied ? [] : checks.filter(({ onFailure }) => onFailure !== 'deny');
    const { allowed, decisions } = this.decisions.reserve(counted, visibleShare);
    let next = 0;
    return {
      allowed: allowed && !isDenied,
      decisions: checks.map(({ onFailure }) => {
        if (onFailure === 'deny') return UNAVAILABLE;
        const decision = decisions[next++];
        const share = onFailure === 'local' ? visibleShare : undefined;
        return decision && { ...decision, by: onFailure, share };
      }),
    };
  }

  settle(check: Check, decision: Decision, units: number): void {
    if (units !== check.cost && decision.remaining !== Number.POSITIVE_INFINITY) {
      this.decisions.settle(check, decision, units);
    }
  }

  async peek(check: Check): Promise<CounterView> {
    return this.decisions.peek(check);
  }

  async reset(check: Check): Promise<boolean> {
    return this.decisions.reset(check);
  }

  async carryOver(counters: readonly CounterWithState[]): Promise<readonly CounterWithState[]> {
    const { clock, intervalMs } = this.options;
    this.merge(movedCounts(counters, intervalMs, clock.now()));
    this.spreadMovedCounts();
    return counters;
  }

  /** Sends counts that are not this instance's own to one peer, which relays them. */
  protected spreadMovedCounts(): void {
    this.syncWithOneOf(this.options.membership.peers, SYNC_ALL);
  }

  /**
   * The part of the known instances that is visible now, in (0, 1]. Below 1, counts may be missing,
   * and failure policies apply.
   */
  visibleShare(): number {
    return this.options.membership.visibleShare;
  }

  /**
   * Does the work of one interval: drops expired counters, broadcasts, and syncs if that is due.
   */
  #tick(): void {
    const { peers } = this.options.membership;
    const { now, monotonic } = this.now();
    this.#detectPause(monotonic);
    this.#nextTickAt = monotonic + this.options.intervalMs;
    this.replica.dropExpired(now, SWEEP_STEPS);

    if (peers !== this.#peers) {
      const before = new Map(this.#peers.map((peer) => [peer.address, peer.incarnation]));
      const appeared = peers.filter((peer) => before.get(peer.address) !== peer.incarnation);
      this.#peers = peers;
      this.peersChanged();
      if (appeared.length > 0) this.peersAppeared(appeared);
    }
    this.broadcast();
    this.replica.changes.nextRound();

    if (monotonic < this.#syncAt) return;
    this.#syncAt = monotonic + SYNC_EVERY_MS;
    this.periodicSync();
  }

  /**
   * After a pause, the counts of several seconds arrive together, before or after the late tick.
   * They must not be taken for current demand, or clients within their limit are denied and banned.
   */
  #detectPause(monotonic: number): void {
    if (monotonic - this.#nextTickAt <= MIN_PAUSE_MS) return;
    this.#backlogUntil = monotonic + demandPeriod(this.decisions.propagation.horizonMs);
  }

  /** Sends the changes of the last rounds. */
  protected abstract broadcast(): void;

  /** Called at startup, and after peers have appeared or disappeared. */
  protected abstract peersChanged(): void;

  /**
   * Full syncs before the first decision, with the nearest peers: others have only a total of this
   * instance's subtree.
   */
  protected initialSyncs(): Promise<void>[] {
    const { position } = this.replica.self;
    const distance = ({ address }: Peer): number => (position ^ positionOf(address)) >>> 0;
    const nearest = [...this.options.membership.peers].sort((a, b) => distance(a) - distance(b));
    return nearest.slice(0, INITIAL_SYNCS).map((peer) => this.fullSync(peer, SYNC_ALL));
  }

  /**
   * Syncs with a single peer: after a network partition, the peers on the other side have the same
   * counts, or will soon.
   */
  protected peersAppeared(peers: readonly Member[]): void {
    this.syncWithOneOf(peers, SYNC_ALL);
  }

  /**
   * Syncs with the peers in round-robin order. A sync carries only the counts of the two instances,
   * so a random choice could leave a lost count missing for any length of time.
   */
  protected periodicSync(): void {
    const { membership, random } = this.options;
    const { peers } = membership;
    if (peers.length === 0) return;

    this.#syncPosition = ((this.#syncPosition ?? random.below(peers.length)) + 1) % peers.length;
    const peer = peers[this.#syncPosition];
    assert(peer !== undefined, 'the position is an index of the peers');
    this.inBackground(this.fullSync(peer, SYNC_OWN));
  }

  protected syncWithOneOf(peers: readonly Member[], scope: number): void {
    const peer = peers[this.options.random.below(peers.length)];
    if (peer !== undefined) this.inBackground(this.fullSync(peer, scope));
  }

  /** Ignores unreachable peers, which membership detects. */
  protected inBackground(sync: Promise<void>): void {
    sync.catch((error: unknown) => {
      if (error instanceof WireError) this.options.telemetry.peerMessageRejected('malformed');
      else if (!(error instanceof PeerError)) throw error;
    });
  }

  /** This instance's counts that changed in the last `rounds` rounds. */
  protected ownDelta(rounds: number): CounterMessage {
    const { now, monotonic } = this.now();
    const delta = new Delta(this.replica, now, monotonic);
    const { changes } = this.replica;
    const since = changes.round - rounds;
    for (const bucket of changes.recent(rounds))
      if (bucket.ownChanged > since) delta.addOwn(bucket);
    return delta.message();
  }

  protected merge(message: CounterMessage): void {
    const { now, monotonic } = this.now();
    this.#detectPause(monotonic);
    this.replica.merge(message, now, monotonic, monotonic < this.#backlogUntil);
  }

  /** Encodes once for all receivers. */
  protected send(to: readonly Peer[], message: CounterMessage): void {
    if (to.length === 0 || message.records.length === 0) return;
    const { channel, codec } = this.options;
    const payloads = codec.encode(message, channel.maxPayload);
    for (const { address } of to) for (const payload of payloads) channel.send(address, payload);
  }

  protected now(): { readonly now: number; readonly monotonic: number } {
    const { clock } = this.options;
    return { now: clock.now(), monotonic: clock.monotonic() };
  }

  /**
   * Exchanges the complete state with a peer. With many counters, that can take longer than the
   * interval between syncs. All syncs that are requested for the peer meanwhile share one sync,
   * which follows afterwards with the widest of their scopes.
   * @throws PeerError if there is no response; WireError if it is malformed
   */
  protected fullSync(peer: Peer, scope: number): Promise<void> {
    return this.#syncs.request(peer.address, () => this.#exchangePages(peer, scope), scope);
  }

  /** Runs one full sync, with one page of each side at a time. */
  async #exchangePages(peer: Peer, scope: number): Promise<void> {
    const { channel, codec } = this.options;
    // The numbers of the next page to send and to receive.
    let sent = 0;
    let received = 0;
    for (let i = 0; i < MAX_PAGES && (sent !== END || received !== END) && !this.#closed; i++) {
      const page = sent === END ? LAST_PAGE : this.#page(peer, scope, sent);
      const request = frame([...uint32(received), scope], page.payload);
      const response = unframe(await channel.request(peer.address, request), RESPONSE_HEAD);
      if (response.payload.length > 0) this.merge(codec.decode(response.payload));
      sent = page.next;
      received = response.number;
    }
  }

  /** Merges the page in a peer's request for a full sync, and returns the requested page. */
  #respond(from: Peer, request: Uint8Array): Uint8Array {
    const { number, payload } = unframe(request, REQUEST_HEAD);
    const scope = request[RESPONSE_HEAD];
    assert(scope !== undefined, 'unframe rejects a request without a scope');

    if (payload.length > 0) this.merge(this.options.codec.decode(payload));
    const page = number === END ? LAST_PAGE : this.#page(from, scope, number);
    return frame(uint32(page.next), page.payload);
  }

  /** Encodes the page of a full sync that starts after the first `from` counters. */
  #page(to: Peer, scope: number, from: number): Page {
    const { now, monotonic } = this.now();
    const delta = new Delta(this.replica, now, monotonic, to);
    let number = 0;
    for (const counter of this.replica.counters()) {
      number++;
      if (number <= from || counter.expiresAt <= now) continue;
      for (const bucket of counter.buckets) {
        if (bucket.expiresAt <= now) continue;
        if (scope === SYNC_ALL) delta.addAll(bucket);
        else if (bucket.hasOwnCounts) delta.addOwn(bucket);
      }
      if (delta.bytes >= PAGE_BYTES) return this.#encodePage(delta.message(), number);
    }
    return this.#encodePage(delta.message(), END);
  }

  /** Truncates messages that exceed the maximum request size. */
  #encodePage(message: CounterMessage, next: number): Page {
    if (message.records.length === 0) return { payload: LAST_PAGE.payload, next };
    const { channel, codec } = this.options;
    const [payload = LAST_PAGE.payload] = codec.encode(message, channel.maxRequest - REQUEST_HEAD);
    return { payload, next };
  }

  #visiblePeers(): readonly Member[] {
    return this.#closed ? NO_PEERS : this.options.membership.peers;
  }

  #visible(): Visibility {
    const peers = this.#visiblePeers();
    if (this.#visibility?.peers !== peers) {
      this.#visibility = { peers, addresses: new Set(peers.map(({ address }) => address)) };
    }
    return this.#visibility;
  }

  #ranked(): Rank {
    const { self } = this.options.membership;
    const peers = this.#visiblePeers();
    if (this.#rank?.peers !== peers) {
      const rank = peers.filter(({ address }) => address < self.address).length;
      this.#rank = { peers, rank, instances: peers.length + 1 };
    }
    return this.#rank;
  }
}

/**
 * One page of a full sync. A request consists of the requested page number, the scope and a
 * payload; a response consists of `next` and a payload.
 */
interface Page {
  readonly payload: Uint8Array;
  /** The number of the next page, or {@link END}. */
  readonly next: number;
}

const END = 0xffff_ffff;
const LAST_PAGE: Page = { payload: new Uint8Array(0), next: END };
/** Takes each side one to two milliseconds to process. */
const PAGE_BYTES = 65_536;
/** If the state is larger, only a part of it is synced. */
const MAX_PAGES = 2_000;
const REQUEST_HEAD = 5;
const RESPONSE_HEAD = 4;

/** Returns the four bytes of a number, the highest first. */
function uint32(number: number): readonly number[] {
  return [number >>> 24, (number >>> 16) & 255, (number >>> 8) & 255, number & 255];
}

function frame(head: readonly number[], payload: Uint8Array): Uint8Array {
  return Buffer.concat([Buffer.from(head), payload]);
}

/**
 * Splits a frame into its page number and the payload after its `head` bytes.
 *
 * @throws WireError if the frame is shorter than its head
 */
function unframe(
  bytes: Uint8Array,
  head: number,
): { readonly number: number; readonly payload: Uint8Array } {
  if (bytes.length < head) throw new WireError('is too short for a full sync');
  const number = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength).getUint32(0);
  return { number, payload: bytes.subarray(head) };
}
