/** Combines joining, failure detection and dissemination into the membership protocol. */
import type { Clock, Timer } from '../../../base/clock.ts';
import { PeerError } from '../../../base/errors.ts';
import type { ErrorLog, Logger } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import type { Telemetry } from '../../../base/vocabulary/telemetry.ts';
import type { Channel, Member, MemberState, Membership, Peer } from '../peer.ts';
import { Dissemination } from './dissemination.ts';
import { FailureDetector, PERIOD_TICKS } from './failure-detector.ts';
import { IsolationWarning } from './isolation-warning.ts';
import { Join } from './join.ts';
import type { MemberRecord } from './member-list.ts';
import { MemberList } from './member-list.ts';
import { Suspicion } from './suspicion.ts';
import type { SyncResponse, Update } from './swim-messages.ts';
import { isPresent, readMessage, readSyncRequest } from './swim-messages.ts';

/** A protocol period is five ticks: one second. */
const TICK_MS = 200;
/**
 * Two ticks this far apart mean that the process did not run: it was stopped, or starved of CPU.
 */
const PAUSE_MS = 1_000;
/** After a pause, no peer is suspected for this long. */
const AFTER_PAUSE_TICKS = 10;
/** Peers that receive updates each tick, in addition to those with pings. */
const UPDATE_FANOUT = 3;
/** Between two full syncs; longer with more than 32 members. */
const SYNC_TICKS = 50;
/**
 * The updates of a full sync are disseminated if there are at most this many, or as many as known
 * members.
 */
const FEW = 8;

/** The settings and dependencies of {@link Swim}. */
export interface SwimOptions {
  /** This instance, by the address that peers send to. */
  readonly self: Peer;
  /** Other addresses under which discovery may list this instance, as `host:port`. */
  readonly aliases?: readonly string[];
  /** For the subject `membership`. */
  readonly channel: Channel;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  readonly telemetry: Pick<Telemetry, 'peerMessageRejected'>;
  /** A peer that has been dead for this long is forgotten. Default 10 minutes. */
  readonly forgetAfterMs?: number;
}

/**
 * Membership with the SWIM protocol (A. Das, I. Gupta, A. Motivala, SWIM: Scalable
 * Weakly-consistent Infection-style Process Group Membership Protocol, DSN 2002), with suspicion,
 * refutation and round-robin probes, and a full sync with a random peer every 10 s. A message fits
 * into one packet and a tick takes constant time, however many members there are.
 *
 * **Detection.** A silent peer is suspect after 1 to 4 s, and dead 5 s later (4 log₁₀ N s with more
 * than 17 members). If its machine refuses connections, it is gone after 1 to 4 s. If many fail
 * together, it takes up to twice as long. An instance that pauses for 5 s is not declared dead;
 * after a longer pause, it refutes its death immediately.
 *
 * **Pauses of this instance** do not indicate failures of peers. Suspicions are timed in ticks that
 * have run. After a second without a tick, this instance suspects no peer for 2 s, refutes its own
 * death, and runs a full sync.
 *
 * **Forgetting.** A dead peer counts as missing until a message of it arrives, or a connection to
 * it is refused, or discovery no longer lists it (each instance follows its own), or it has been
 * dead for `forgetAfterMs`. Then it is gone. An alive peer is a member whether it is listed or not.
 * A listed address that never responds is a dead peer with incarnation 0 after 5 s, because this
 * instance may be the isolated one; an address that refuses connections is not a peer, and neither
 * is an address whose goodbye another member reports.
 */
export class Swim implements Membership {
  readonly self: Peer;
  readonly #options: SwimOptions;
  readonly #list: MemberList;
  readonly #suspicion: Suspicion;
  readonly #dissemination: Dissemination;
  readonly #failureDetector: FailureDetector;
  readonly #join: Join;
  readonly #isolation: IsolationWarning;
  readonly #log: ChangeLog;
  #timer: Timer | undefined;
  #tick = 0;
  #tickedAt = 0;
  #suspectFrom = 0;
  #syncAt: number;
  #hasWarned = false;
  #isStopped = false;
  #isReached = false;

  constructor(options: SwimOptions) {
    const { self, channel, clock, random, logger, telemetry, forgetAfterMs = 600_000 } = options;
    this.self = self;
    this.#options = options;
    this.#log = new ChangeLog(logger);
    const onChange = (record: MemberRecord, before: MemberState | undefined): void =>
      this.#changed(record, before);
    const onResponse = (response: SyncResponse): void => this.#synced(response);
    const ticks = (): number => this.#tick;
    const list = new MemberList({ clock, random, forgetAfterMs, onChange });
    const dissemination = new Dissemination({ self, channel, list, now: () => clock.monotonic() });
    const disseminate = ({ address }: MemberRecord): void => dissemination.add(address);
    const suspicion = new Suspicion({
      list,
      clock,
      ticks,
      ticksPerPeriod: PERIOD_TICKS,
      disseminate,
      isDiscovered: (address) => this.#join.isDiscovered(address),
    });
    const errors = this.#options.errors;
    const parts = {
      self,
      list,
      suspicion,
      dissemination,
      clock,
      random,
      logger,
      errors,
      ticks,
      onResponse,
    };
    this.#list = list;
    this.#dissemination = dissemination;
    this.#suspicion = suspicion;
    this.#failureDetector = new FailureDetector(parts);
    const onMalformed = (): void => telemetry.peerMessageRejected('malformed');
    this.#isolation = new IsolationWarning({ list, logger, ticks, aliases: options.aliases ?? [] });
    this.#join = new Join({
      ...parts,
      isolation: this.#isolation,
      sync: (address) => void this.#sync(address),
      onMalformed,
    });
    this.#syncAt = 1 + random.below(SYNC_TICKS);
    channel.receive({
      message: (from, payload) => this.#receive(from, payload),
      request: (from, payload) => this.#respond(from, payload),
    });
  }

  get peers(): readonly Member[] {
    return this.#list.peers;
  }
  get all(): readonly Member[] {
    return this.#list.all;
  }
  get visibleShare(): number {
    return this.#list.visibleShare;
  }
  /**
   * The number of instances that may be running: this one, its peers, unreachable peers until they
   * are forgotten, and discovered addresses that have not answered yet.
   */
  get fleetSize(): number {
    return 1 + this.#list.present.size + this.#list.missing + this.#join.countUndecided();
  }
  get isReached(): boolean {
    return this.#isReached;
  }
  /** Whether another process uses the address of this instance. */
  get isTaken(): boolean {
    return this.#join.isTaken;
  }
  /** Whether this instance has no peer, although discovery has listed one for 15 s. */
  get isIsolated(): boolean {
    return this.#isolation.isIsolated;
  }
  /** Whether peers are running, but none of them has answered a ping for about 15 s. */
  get arePingsUnanswered(): boolean {
    return this.#failureDetector.arePingsUnanswered;
  }

  /** See {@link Join.silentSeeds}. */
  silentSeeds(): readonly string[] {
    return this.#join.silentSeeds();
  }

  /** See {@link Join.hasUntriedSeed}. */
  hasUntriedSeed(): boolean {
    return this.#join.hasUntriedSeed();
  }

  /** See {@link Join.seedsWithOtherFormat}. */
  seedsWithOtherFormat(): readonly string[] {
    return this.#join.seedsWithOtherFormat();
  }

  /** Starts the protocol. The channel must be able to send. */
  start(): void {
    const { clock, random } = this.#options;
    this.#tickedAt = clock.monotonic();
    // Random, because instances that start together should not tick together.
    this.#timer = clock.after(random.next() * TICK_MS, () => {
      this.#timer = clock.every(TICK_MS, () => this.#ticked());
      this.#ticked();
    });
  }

  /** @param addresses all that discovery lists now, `host:port`, with or without this instance */
  discovered(addresses: readonly string[]): void {
    if (!this.#isStopped) this.#join.discovered(addresses);
  }

  /** Resolves when a peer has responded, when all seeds have been tried, or after `withinMs`. */
  joined(withinMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#options.clock.after(withinMs, resolve);
      void this.#join.settled().then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  /** Leaves the fleet. The channel must stay open until the last messages are sent. */
  stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#dissemination.leave();
  }

  receivedFrom(peer: Peer, hasConnected = false): void {
    if (this.#isStopped) return;
    if (peer.address === this.self.address) {
      this.#warnOfDuplicate(peer.incarnation);
      return;
    }
    this.#isReached ||= hasConnected;
    // A new peer learns that it can be reached, and one that was absent gets the reports about it,
    // to refute them.
    if (this.#suspicion.seen(peer) !== 'known')
      this.#dissemination.send(peer.address, { kind: 'updates' });
  }

  async verify(address: string): Promise<void> {
    const record = this.#list.get(address);
    if (record !== undefined && isPresent(record.state) && !this.#isStopped)
      await this.#failureDetector.verify(record);
  }

  #ticked(): void {
    const now = this.#options.clock.monotonic();
    this.#tick++;
    if (now - this.#tickedAt >= PAUSE_MS) {
      this.#suspectFrom = this.#tick + AFTER_PAUSE_TICKS;
      this.#failureDetector.reset();
      this.#dissemination.refute();
      this.#syncAt = this.#tick;
    }
    this.#tickedAt = now;
    const hasPaused = this.#tick < this.#suspectFrom;
    this.#failureDetector.tick(hasPaused);
    if (!hasPaused) this.#suspicion.expire();
    this.#list.sweep();
    this.#join.tick();
    this.#isolation.tick();
    if (this.#dissemination.hasUpdates) this.#sendUpdates();
    if (this.#tick >= this.#syncAt) this.#periodicSync();
    if (this.#tick % PERIOD_TICKS === 0) this.#log.flush();
  }

  /** Prefers alive peers, which are likely to pass the updates on. */
  #sendUpdates(): void {
    const peers = this.#list.present.some(2 * UPDATE_FANOUT);
    const alive = peers.filter(({ state }) => state === 'alive');
    for (const { address } of (alive.length > 0 ? alive : peers).slice(0, UPDATE_FANOUT)) {
      this.#dissemination.send(address, { kind: 'updates' });
    }
  }

  #periodicSync(): void {
    const { random } = this.#options;
    const { present } = this.#list;
    const delay = SYNC_TICKS * (1 + Math.max(0, Math.ceil(Math.log2((present.size + 1) / 32))));
    this.#syncAt = this.#tick + delay + random.below(1 + delay / 4);
    for (const { address } of present.some(1)) void this.#sync(address);
  }

  async #sync(address: string): Promise<void> {
    try {
      this.#synced(await this.#dissemination.request(address, 'state'));
    } catch (error) {
      this.#options.errors.reportIfBug('membership', error);
      // The failure detector handles peers that do not respond.
      if (!(error instanceof PeerError)) this.#options.telemetry.peerMessageRejected('malformed');
    }
  }

  #synced({ self, updates }: SyncResponse): void {
    if (this.#isStopped) return;
    this.receivedFrom(self);
    this.#applyState(updates);
  }

  #receive(from: Peer, payload: Uint8Array): void {
    const message = readMessage(payload);
    if (this.#isStopped) return;
    this.receivedFrom(from, true);
    for (const update of message.updates)
      if (this.#apply(update)) this.#dissemination.add(update.address);
    if (from.address === this.self.address) return;
    const failureDetector = this.#failureDetector;
    if (message.kind === 'ping') {
      this.#dissemination.send(from.address, { kind: 'ack', sequence: message.sequence });
    } else if (message.kind === 'ack') {
      failureDetector.acknowledged(from, message.sequence);
    } else if (message.kind === 'ping-req') {
      failureDetector.pingFor(from, message.target, message.sequence);
    } else if (message.kind === 'relayed-ack') {
      failureDetector.relayedAck(message.sequence, message.incarnation);
    }
  }

  #respond(from: Peer, payload: Uint8Array): Uint8Array {
    const { kind, updates } = readSyncRequest(payload);
    if (!this.#isStopped && from.address !== this.self.address) {
      this.receivedFrom(from, true);
      this.#applyState(updates);
    }
    return this.#dissemination.respond(kind, from.address);
  }

  /**
   * Applies the updates of a full sync, and disseminates new ones. If this instance has just
   * joined, most are new only to itself, and are not disseminated.
   */
  #applyState(updates: readonly Update[]): void {
    const known = this.#list.size;
    const applied = updates.filter((update) => this.#apply(update));
    if (applied.length > Math.max(FEW, known)) return;
    for (const { address } of applied) this.#dissemination.add(address);
  }

  /** Returns whether the update was new. */
  #apply(update: Update): boolean {
    if (update.address !== this.self.address) {
      const isNew = this.#suspicion.apply(update);
      // A peer that was seen recently is only suspect now.
      if (isNew && update.state === 'gone') void this.verify(update.address);
      return isNew;
    }
    if (update.incarnation === this.self.incarnation) this.#dissemination.reported(update);
    else this.#warnOfDuplicate(update.incarnation);
    return false;
  }

  #warnOfDuplicate(incarnation: number): void {
    if (incarnation <= this.self.incarnation || this.#hasWarned) return;
    this.#hasWarned = true;
    const { address } = this.self;
    const hint =
      'set peers.advertise to a different address on each instance, or check ' +
      'whether the clock was set back before this instance started';
    this.#options.logger.error(
      { peer: address, hint },
      'peers: a newer process uses the address of this instance',
    );
  }

  #changed(record: MemberRecord, before: MemberState | undefined): void {
    if (before === undefined && this.#join.isDiscovered(record.address))
      record.discovery = 'listed';
    if (record.state === 'alive') this.#join.joined();
    this.#log.add(record, before);
  }
}

/** Most addresses in one log line. */
const MAX_NAMED = 8;

/** Logs which peers have appeared and disappeared: at most one line per period. */
class ChangeLog {
  readonly #logger: Logger;
  /** The state of each peer before its first change since the last line. */
  readonly #before = new Map<MemberRecord, MemberState | undefined>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  add(record: MemberRecord, before: MemberState | undefined): void {
    if (!this.#before.has(record)) this.#before.set(record, before);
  }

  flush(): void {
    if (this.#before.size === 0) return;
    const changed = new Map<MemberState, string[]>();
    let suspected = 0;
    for (const [{ address, state }, before] of this.#before) {
      // The peer is or was suspect, which does not change the set of peers.
      if (state === before || state === 'suspect' || (state === 'alive' && before === 'suspect'))
        suspected++;
      else changed.set(state, [...(changed.get(state) ?? []), address]);
    }
    this.#before.clear();
    const fields = Object.fromEntries(
      [...changed].map(([state, addresses]) => [state, named(addresses)]),
    );
    if (changed.has('dead')) this.#logger.warn(fields, 'peers: unreachable');
    else if (changed.size > 0) this.#logger.info(fields, 'peers: membership changed');
    else this.#logger.debug({ peers: suspected }, 'peers: suspected');
  }
}

function named(addresses: readonly string[]): string {
  const more = addresses.length - MAX_NAMED;
  return addresses.slice(0, MAX_NAMED).join(', ') + (more > 0 ? ` and ${more} more` : '');
}
