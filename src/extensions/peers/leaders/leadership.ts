/**
 * Decides which partitions this instance leads, and knows the leaders of the others. A partition is
 * one of 64 parts of the keys; its leader has their counters, and decides for all instances.
 */
import assert from 'node:assert/strict';
import type { Clock, Timer } from '../../../base/clock.ts';
import { sleep } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import type { ClaimResult, LeaderStats } from '../../../base/vocabulary/telemetry.ts';
import type { SavedCounter } from '../../../sharing/counters-file.ts';
import type { Member, Membership, Peer } from '../peer.ts';
import { AnnouncedPeers } from './candidates/announced-peers.ts';
import type { Candidates } from './candidates/candidates.ts';
import { isHigher, Ranking } from './candidates/ranking.ts';
import { Reachability } from './candidates/reachability.ts';
import { REGISTRATION_MS } from './candidates/registered-candidates.ts';
import type { ClaimOptions, ClaimOutcome } from './claim.ts';
import { Claim } from './claim.ts';
import { ClaimBackoff } from './claim-backoff.ts';
import { ClaimRequests } from './claim-requests.ts';
import { Confirmation } from './confirmation.ts';
import { CounterOffers } from './counter-offers.ts';
import { Handover } from './handover.ts';
import type { Ledger } from './ledger.ts';
import type { Claiming, LeaderContext, Leading, Partition } from './partition.ts';
import { FOLLOWING, Partitions } from './partition.ts';
import { Replication } from './replication.ts';
import type { ReportsOptions } from './reports.ts';
import { Reports } from './reports.ts';
import type { Report } from './wire/messages.ts';
import { Protocol } from './wire/messages.ts';
import type { PeerLink } from './wire/peer-link.ts';

/** The settings and dependencies of {@link Leadership}. */
export interface LeadershipOptions extends Pick<ReportsOptions, 'runningPermits'> {
  readonly membership: Membership;
  /** The instances that may lead. The default is {@link AnnouncedPeers}. */
  readonly candidates: Candidates | undefined;
  readonly link: PeerLink;
  readonly ledger: Ledger;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /**
   * Called when a leader has been replaced without a handover. The listener sends what this
   * instance has allowed by its fallback, and renews its permits.
   */
  readonly onTakeover: () => void;
}

const TICK_MS = 100;
/** Links are examined in every fifth tick. */
const REACHABILITY_TICKS = 5;
/** Without a tick for this long, this instance stops leading. */
const PAUSE_MS = 1_000;
assert(PAUSE_MS < REGISTRATION_MS, 'a paused leader must stop before its peers can replace it');
/** At its start, an instance waits this long for the reports of its peers. */
const REPORTS_MS = 300;
/** The longest waits for all partitions to have a leader: at the start, and at the end. */
const START_MS = 1_000;
const LEAVE_MS = 1_500;
const POLL_MS = 10;
/**
 * For this time after its start, an instance leaves new partitions to peers with a higher weight,
 * which may be starting, too. It claims the rest in the last two ticks of its start.
 */
const YIELD_MS = START_MS - 2 * TICK_MS;
/** The shortest time between two checks whether a peer has stopped. */
const VERIFY_MS = 100;
/** The shortest time between two warnings that the counters of partitions are missing. */
const WARNING_MS = 60_000;

/**
 * All instances rank the candidates for each partition by rendezvous hashing. The first claims the
 * partition from its leader, and the second is the backup. An instance decides on a partition only
 * after its {@link Claim} has succeeded. src/extensions/peers/protocols.md draws the protocol.
 *
 * While all instances reach each other, a partition has at most one leader, whatever candidates
 * each of them sees. In a network partition, that only holds with candidates from etcd.
 */
export class Leadership {
  readonly offers: CounterOffers;
  readonly #context: LeaderContext;
  readonly #claimOptions: ClaimOptions;
  readonly #logger: Logger;
  readonly #announced: AnnouncedPeers;
  readonly #reports: Reports;
  readonly #handover: Handover;
  readonly #replication: Replication;
  readonly #reachability: Reachability;
  readonly #confirmation: Confirmation;
  readonly #backoff: ClaimBackoff;
  readonly #verifying = new Map<string, Promise<void>>();
  /** The partitions that this instance is taking from rivals. */
  readonly #disputed = new Set<Partition>();
  readonly #claims: Record<ClaimResult, number> = { won: 0, refused: 0, failed: 0 };
  #timer: Timer | undefined;
  #tick = 0;
  #tickedAt = { monotonic: 0, now: 0 };
  /** The members and the candidates at the last tick. */
  #members: readonly Member[] = [];
  #addresses: readonly string[] = [];
  /** How many times this instance has had to stop leading. A claim does not outlast that. */
  #interruptions = 0;
  /** The ends of `YIELD_MS` and `WARNING_MS`, in monotonic milliseconds. */
  #yieldsUntil = 0;
  #warnsFrom = Number.NEGATIVE_INFINITY;

  constructor(options: LeadershipOptions) {
    const { membership, ledger, clock, random, onTakeover, runningPermits } = options;
    this.#logger = options.logger;
    this.#announced = new AnnouncedPeers(membership, clock);
    const candidates = options.candidates ?? this.#announced;
    const context: LeaderContext = {
      self: membership.self.address,
      partitions: new Partitions(),
      protocol: new Protocol(options.link),
      ranking: new Ranking(membership, candidates, clock),
      ledger,
      membership,
      candidates,
      clock,
    };
    this.#context = context;

    this.#backoff = new ClaimBackoff(clock, random);
    this.#reachability = new Reachability(context, TICK_MS);
    this.#confirmation = new Confirmation(context);
    this.#claimOptions = {
      ...context,
      requests: new ClaimRequests(context),
      isAvailable: (peer) => this.#isAvailable(peer),
    };
    this.#reports = new Reports({
      ...context,
      status: () => ({
        isStarting: this.#timer === undefined,
        mayLead: this.#timer !== undefined && candidates.mayLead,
        unheard: this.#reachability.unheard,
        reachesAll: this.#reachability.reachesAll,
      }),
      onHeard: (from, report) => this.#reachability.heard(from.address, report),
      onLearned: (from, report) => this.#learned(from, report),
      onTakeover,
      runningPermits,
    });
    this.#handover = new Handover({
      ...context,
      onClaim: (from) => {
        this.#announced.set(from, true);
        this.#checkInterruption();
      },
      claimIfWanted: (partition) => this.#claimIfWanted(partition),
      onHandedOver: () => this.#reports.changed(),
    });
    this.#replication = new Replication({
      ...context,
      onNewBackup: () => this.#reports.changed(),
      isConfirmed: (state) => this.#confirmation.isConfirmed(state),
      onCopyComplete: () => this.#claimAllWanted(),
      isCutOffFrom: (peer) => this.#reachability.isCutOffFrom(peer),
    });
    this.offers = new CounterOffers({
      ...context,
      leaderOf: (number) => this.leaderOf(number),
      logger: this.#logger,
    });
  }

  /** Begins to claim. Resolves when each partition has a leader, after at most a second. */
  async start(): Promise<void> {
    const { clock, partitions } = this.#context;
    const until = clock.monotonic() + START_MS;
    this.#yieldsUntil = clock.monotonic() + YIELD_MS;
    const reported = Promise.race([this.#reports.exchange(), sleep(clock, REPORTS_MS)]);
    // Soon after it has joined, this instance may not know all peers.
    await Promise.all([reported, sleep(clock, TICK_MS)]);

    this.#setTicked();
    this.#timer = clock.every(TICK_MS, () => this.#ticked());
    this.#ticked();

    const isLeaderless = ({ state, leader }: Partition): boolean =>
      state.name !== 'leading' && !this.#isAvailable(leader);
    while (partitions.all.some(isLeaderless) && clock.monotonic() < until) {
      await sleep(clock, POLL_MS);
    }
  }

  /**
   * Resolves when peers have all partitions and their counters, after at most 1.5 s without
   * pauses. Call it after the goodbye of membership.
   */
  async leave(): Promise<void> {
    const { clock, membership, partitions, ranking } = this.#context;
    let until = clock.monotonic() + LEAVE_MS;
    ranking.leave();
    this.#ticked();

    // An instance that was interrupted no longer leads, but may have the only counters.
    const isHeld = ({ state, unreturnedAt }: Partition): boolean =>
      state !== FOLLOWING || unreturnedAt !== undefined;
    const isNeeded = (): boolean => this.#handover.isTransferring || partitions.all.some(isHeld);
    // A peer that has just started claims partitions as soon as it is ready.
    while (membership.peers.length > 0 && isNeeded() && clock.monotonic() < until) {
      const before = clock.monotonic();
      await sleep(clock, POLL_MS);
      // Peers could not fetch anything during a pause, so it does not use up their time.
      const sleptMs = clock.monotonic() - before;
      if (sleptMs >= PAUSE_MS) until += sleptMs;
    }
    this.#timer?.cancel();
  }

  /** Yields all counters and copies of this instance, for its data file. */
  *countersToSave(): Iterable<SavedCounter> {
    const { ledger, partitions } = this.#context;
    for (const { number, createdAt } of partitions.all) {
      yield* ledger.readForFile(number, createdAt);
    }
    yield* this.offers.waitingCounters();
  }

  /** Yields the current counters of this instance, without its copies, which may be outdated. */
  *ledCounters(): Iterable<SavedCounter> {
    const { ledger, partitions } = this.#context;
    for (const { number, state } of partitions.all) {
      if (state.name === 'leading') yield* ledger.read(number);
    }
    yield* this.offers.waitingCounters();
  }

  /** Yields the counters that no running peer is known to have. Call it after {@link leave}. */
  *lastCopies(): Iterable<SavedCounter> {
    const { ledger, partitions } = this.#context;
    for (const partition of partitions.all) {
      if (this.#hasLastCopy(partition)) yield* ledger.read(partition.number);
    }
  }

  #hasLastCopy({ state, leader, term, createdAt, unreturnedAt }: Partition): boolean {
    if (unreturnedAt !== undefined) return true;
    if (state.name === 'leading') return !this.#isAvailable(state.backup?.address);
    // While a partition moves between two peers, only its last term may name a leader.
    return createdAt !== 0 && !this.#isAvailable(leader) && !this.#isAvailable(term?.leader);
  }

  /** Counts the partitions that this instance leads, and its claims. It changes nothing. */
  stats(): LeaderStats {
    const led = this.#context.partitions.all.filter(({ state }) => state.name === 'leading');
    return { partitions: led.length, claims: { ...this.#claims } };
  }

  /** Whether this instance decides on the partition now. */
  leads(number: number): boolean {
    this.#checkInterruption();
    const { state } = this.#context.partitions.at(number);
    return state.name === 'leading' && this.#confirmation.isConfirmed(state);
  }

  /** Returns the instance to ask, which may be this instance, or `undefined` if none may decide. */
  leaderOf(number: number): string | undefined {
    const { self, partitions, ranking } = this.#context;
    const { state, leader } = partitions.at(number);
    if (state.name === 'leading') return self;
    if (this.#timer === undefined) return undefined;
    return this.#isAvailable(leader) ? leader : ranking.of(number)[0];
  }

  /**
   * Claims a partition for a call, if it has no leader and that is up to this instance. Resolves at
   * the end of the claim, or when this instance has been confirmed as the leader. Returns
   * `undefined` if there is nothing to wait for.
   *
   * @param isAsked a peer has sent the call, perhaps because the leader has crashed
   */
  claim(number: number, isAsked = false): Promise<void> | undefined {
    const { self, partitions, ranking, candidates } = this.#context;
    const partition = partitions.at(number);
    const { state } = partition;
    if (state.name === 'claiming') return state.ended;
    if (state.name === 'leading') {
      return this.#confirmation.isConfirmed(state) ? undefined : this.#confirmation.next(state);
    }

    const leader = this.leaderOf(number);
    if (leader === self) {
      if (!candidates.mayLead || this.#backoff.isWaiting(number)) return undefined;
      const ended = this.#startClaim(partition);
      // The other partitions share the messages of this claim.
      this.#claimAllWanted();
      return ended;
    }

    const successor = ranking.of(number).find((address) => address !== leader);
    if (!isAsked || leader === undefined || successor !== self) return undefined;
    return this.verify(leader).then(() =>
      this.leaderOf(number) === self ? this.claim(number) : undefined,
    );
  }

  /** Notes that the instance that was asked has named another leader. */
  redirected(number: number, to: string): void {
    this.#context.partitions.at(number).leader = to;
  }

  /** Resolves when membership knows whether a peer that does not reply has stopped. */
  verify(address: string): Promise<void> {
    const { membership, clock } = this.#context;
    let pending = this.#verifying.get(address);
    if (pending === undefined) {
      pending = membership.verify(address).then(() => {
        clock.after(VERIFY_MS, () => this.#verifying.delete(address));
        this.#claimAllWanted();
      });
      this.#verifying.set(address, pending);
    }
    return pending;
  }

  #ticked(): void {
    this.#checkInterruption();
    this.#setTicked();
    this.#tick++;

    if (this.#tick % REACHABILITY_TICKS === 0) this.#withdrawIfUnreachable();
    this.#retryAfterChanges();
    this.#confirmation.renew();
    this.#handover.expire();
    this.#replication.distrustFormerCopies();
    this.#claimAllWanted();
    this.#reports.send(this.#tick);
    this.#replication.sendChanges();
    void this.offers.returnCounters();
    void this.offers.offerWaiting();
  }

  #setTicked(): void {
    const { clock } = this.#context;
    this.#tickedAt = { monotonic: clock.monotonic(), now: clock.now() };
  }

  /**
   * Stops leading if this instance has not run for a while, or may not lead now. The monotonic
   * clock does not count the time in which the machine was suspended.
   */
  #checkInterruption(): void {
    const { clock, ledger, candidates, partitions } = this.#context;
    const { monotonic, now } = this.#tickedAt;
    const hasPaused = Math.max(clock.monotonic() - monotonic, clock.now() - now) >= PAUSE_MS;
    if (!hasPaused && candidates.mayLead) return;

    if (hasPaused) this.#reachability.resumed();
    this.#setTicked();
    this.#interruptions++;
    for (const partition of partitions.all) {
      if (partition.state.name !== 'leading') continue;
      ledger.release(partition.number);
      partition.state = FOLLOWING;
      partition.leader = undefined;
      partition.unreturnedAt = Math.max(Math.floor(now), partition.createdAt);
      this.#reports.changed();
    }
  }

  #withdrawIfUnreachable(): void {
    const { candidates } = this.#context;
    const unheardBefore = this.#reachability.unheard.length;
    const reachedAll = this.#reachability.reachesAll;
    const isUnreachable = this.#reachability.update();
    const { unheard, reachesAll } = this.#reachability;
    if (unheard.length !== unheardBefore || reachesAll !== reachedAll) this.#reports.changed();
    if (isUnreachable === candidates.isWithdrawn) return;

    // The backups that are still reachable get the last changes.
    this.#replication.sendChanges();
    candidates.isWithdrawn = isUnreachable;
    this.#reports.changed();
    this.#checkInterruption();
    if (isUnreachable) {
      const hint =
        'check the network and the firewall between the instances, in both directions, and that ' +
        'no other application uses the same keyPrefix in etcd or Redis';
      this.#logger.warn(
        { unheard, hint },
        'peers: this instance is cut off, and stops leading its keys',
      );
    } else {
      this.#logger.info({}, 'peers: this instance is reachable, and may lead again');
    }
  }

  /** A claim that has failed may succeed at once with other members or candidates. */
  #retryAfterChanges(): void {
    const { membership, candidates } = this.#context;
    if (this.#members === membership.all && this.#addresses === candidates.addresses) return;
    this.#members = membership.all;
    this.#addresses = candidates.addresses;
    this.#backoff.resetAll();
  }

  #learned(from: Peer, { isStarting, mayLead }: Report): void {
    this.#announced.set(from, mayLead);
    if (isStarting) this.#replication.restarted(from.address);
    this.#claimAllWanted();
  }

  /**
   * Whether a peer is a member that may lead, or may still hand over. A member that this instance
   * cannot reach has certainly stopped leading if it is not registered in etcd.
   */
  #isAvailable(peer: string | undefined): peer is string {
    const { ranking, candidates } = this.#context;
    if (!ranking.isPresent(peer)) return false;
    if (!candidates.mustAnswer || !this.#reachability.isCutOffFrom(peer)) return true;
    return candidates.addresses.includes(peer);
  }

  /** Claims what this instance should lead, and reports the results when no claim is left. */
  #claimAllWanted(): void {
    const { partitions, ranking } = this.#context;
    if (this.#timer === undefined || ranking.isLeaving) return;
    for (const partition of partitions.all) this.#claimIfWanted(partition);

    const isClaiming = ({ state }: Partition): boolean => state.name === 'claiming';
    if (this.#reports.hasChanged && !partitions.all.some(isClaiming)) {
      this.#reports.send(this.#tick);
    }
  }

  #claimIfWanted(partition: Partition): void {
    const { self, ranking, candidates } = this.#context;
    const { number, state } = partition;
    if (this.#timer === undefined || ranking.of(number)[0] !== self) return;
    if (state.name === 'claiming' || !candidates.mayLead || this.#backoff.isWaiting(number)) return;

    if (state.name === 'leading') {
      if (state.rivals.size > 0) void this.#displaceRivals(partition, state);
    } else if (this.#isReadyFor(partition)) {
      void this.#startClaim(partition);
    }
  }

  #isReadyFor(partition: Partition): boolean {
    const { self, clock, membership } = this.#context;
    const { number, leader } = partition;
    if (this.#isAvailable(leader)) {
      // The leader decides until this instance has a copy, so that only the last changes are
      // missing. If its weight is higher, it is a candidate that this instance does not know yet.
      return partition.hasCopyFrom(leader) && isHigher(self, leader, number);
    }

    // Without yielding, each of the instances that start together would claim all partitions.
    if (leader !== undefined || clock.monotonic() >= this.#yieldsUntil) return true;
    return !membership.peers.some(({ address }) => isHigher(address, self, number));
  }

  #startClaim(partition: Partition): Promise<void> {
    const { promise: ended, resolve } = Promise.withResolvers<void>();
    const state: Claiming = { name: 'claiming', ended, isOutranked: false };
    partition.state = state;

    const claimed = this.#runClaim(partition).finally(() => {
      if (partition.state === state) {
        partition.state = FOLLOWING;
        this.#backoff.failed(partition.number);
        this.#claims[state.isOutranked ? 'refused' : 'failed']++;
      } else {
        this.#claims.won++;
      }
      this.#claimAllWanted();
    });
    resolve(claimed);
    return ended;
  }

  /** Makes this instance the leader if the claim succeeds. */
  async #runClaim(partition: Partition): Promise<void> {
    const { self, clock } = this.#context;
    const interruptions = this.#interruptions;
    const claim = new Claim(this.#claimOptions, partition);
    const outcome = await claim.run();
    if (outcome === 'counters-missing') this.#warnOfMissingCounters(claim);

    this.#checkInterruption();
    if (!isSuccess(outcome) || this.#interruptions !== interruptions) return;

    const termNumber = claim.term === undefined ? 1 : claim.term.number + 1;
    partition.state = {
      name: 'leading',
      termNumber,
      confirmedAt: clock.monotonic(),
      backup: undefined,
      rivals: new Set(),
    };
    partition.term = { number: termNumber, leader: self, backup: undefined };
    partition.leader = undefined;
    partition.copy = undefined;
    partition.unreturnedAt = undefined;
    partition.createdAt ||= Math.floor(clock.now());
    this.#backoff.reset(partition.number);
    this.#reports.gained(claim.predecessors);
  }

  async #displaceRivals(partition: Partition, { rivals }: Leading): Promise<void> {
    if (this.#disputed.has(partition)) return;
    this.#disputed.add(partition);
    const claim = new Claim(this.#claimOptions, partition);
    await claim.displace([...rivals]);

    // A rival that still leads reports again.
    rivals.clear();
    this.#disputed.delete(partition);
    if (claim.predecessors.size > 0) this.#reports.gained(claim.predecessors);
    else this.#backoff.failed(partition.number);
  }

  #warnOfMissingCounters({ term }: Claim): void {
    const now = this.#context.clock.monotonic();
    if (now < this.#warnsFrom) return;
    this.#warnsFrom = now + WARNING_MS;

    const hint =
      'the onFailure policy applies to the keys of this partition until the leader or the ' +
      'backup returns or is known to have stopped; the policy also stops applying once ' +
      'one of them has left etcd and peers.forgetAfter has passed';
    this.#logger.warn(
      { leader: term?.leader, backup: term?.backup, hint },
      'peers: the leader of a partition and its backup are unreachable',
    );
  }
}

function isSuccess(outcome: ClaimOutcome): boolean {
  return outcome === 'handed-over' || outcome === 'taken-over';
}
