/** Decides when a peer that does not respond becomes suspect, and when it is dead. */
import type { Clock } from '../../../base/clock.ts';
import type { Peer } from '../peer.ts';
import type { MemberList, MemberRecord } from './member-list.ts';
import type { Update, UpdateState } from './swim-messages.ts';
import { isWorse, overrides } from './swim-messages.ts';

/**
 * Duration of a suspicion in protocol periods: the minimum, and the number per power of ten of
 * members, because updates take longer to reach all members of a large fleet.
 */
const MIN_PERIODS = 5;
const PERIODS_PER_POWER = 4;
/**
 * If another member reports a peer as gone that was seen within this time, the peer only becomes
 * suspect.
 */
const RECENT_MS = 1_000;
/** Suspects considered in a tick for {@link Suspicion.nextToVerify}, those that expire first. */
const MAX_LOOKS = 16;

/** The settings and dependencies of {@link Suspicion}. */
export interface SuspicionOptions {
  readonly list: MemberList;
  readonly clock: Clock;
  /**
   * Ticks so far. Suspicions are timed in ticks, because this instance receives nothing while it
   * does not run.
   */
  readonly ticks: () => number;
  readonly ticksPerPeriod: number;
  /** Sends the new state of a peer to other members. */
  readonly disseminate: (record: MemberRecord) => void;
  /** Returns whether discovery lists an address now. */
  readonly isDiscovered: (address: string) => boolean;
}

/**
 * Decides on the state of each peer: SWIM's suspicion mechanism (Das, Gupta, Motivala, DSN 2002,
 * section 4.2) with two changes.
 *
 * - What this instance observes overrides updates. A message of a peer that is reported dead makes
 *   it alive here, and
 *   the peer is notified, so that it can refute the report everywhere.
 * - A peer that is alive here becomes suspect, not dead, by an update. Otherwise, after a network
 *   partition, each side
 *   would accept that the other one is dead.
 */
export class Suspicion {
  readonly #options: SuspicionOptions;
  /** In the order in which they expire. May contain peers that are no longer suspect. */
  readonly #suspects = new Set<MemberRecord>();

  constructor(options: SuspicionOptions) {
    this.#options = options;
  }

  /** Applies an update of another member. Returns whether it was new. */
  apply(update: Update): boolean {
    const { list, clock } = this.#options;
    const { state, ageMs } = update;
    const record = list.get(update.address);
    const since = clock.monotonic() - ageMs;
    if (update.incarnation === 0) return false;
    if (record === undefined) {
      if (!this.#deservesRecord(update) || list.isFull) return false;
      this.#startIncarnation(list.add(update, state === 'left' ? 'gone' : state, since), update);
      return true;
    }
    const { incarnation, refutation, reported } = record;
    if (!overrides(update, { incarnation, refutation, state: reported })) return false;
    if (update.incarnation > incarnation) {
      this.#startIncarnation(record, update);
      list.move(record, state === 'left' ? 'gone' : state, since);
      return true;
    }
    record.refutation = update.refutation;
    record.reported = state;
    this.#applyReport(record, state, update.refutation > refutation, since);
    return true;
  }

  /**
   * Whether to keep an update about an unknown peer. Stopped peers are ignored, or each new
   * instance would inherit their records. A goodbye is kept while discovery still lists the
   * address, as DNS does after a pod was deleted. The silent address would otherwise count as a
   * missing peer.
   */
  #deservesRecord({ address, state, ageMs }: Update): boolean {
    const { list, isDiscovered } = this.#options;
    if (state === 'left') return isDiscovered(address);
    return state !== 'gone' && !list.isForgettable(ageMs);
  }

  #applyReport(
    record: MemberRecord,
    reported: UpdateState,
    isRefuted: boolean,
    since: number,
  ): void {
    const { list, clock } = this.#options;
    const { state } = record;
    const isRecent = clock.monotonic() - record.lastSeen < RECENT_MS;
    if (reported === 'suspect') this.#startSuspicion(record);
    else if (reported === 'left') list.move(record, 'gone');
    else if (reported === state) return;
    else if (reported === 'alive') list.move(record, 'alive');
    else if (reported === 'gone') {
      if (isRecent) this.#startSuspicion(record);
      else list.move(record, 'gone');
    } else if (state === 'gone') list.move(record, 'dead', since);
    else if (state === 'alive' || isRefuted) this.#startSuspicion(record);
    else if (this.#isHalfOver(record)) list.move(record, 'dead');
  }

  /** A message of the peer has arrived. `revived`: it was considered suspect, dead or gone. */
  seen(peer: Peer): 'known' | 'new' | 'revived' {
    const { list, clock, disseminate } = this.#options;
    let record = list.get(peer.address);
    const isNew = record === undefined || record.incarnation < peer.incarnation;
    if (record === undefined) {
      if (list.isFull) return 'known';
      record = list.add(peer, 'alive');
    } else if (isNew) {
      this.#startIncarnation(record, { ...peer, refutation: 0, state: 'alive', ageMs: 0 });
      list.move(record, 'alive');
    } else if (record.incarnation > peer.incarnation) return 'known';
    record.lastSeen = clock.monotonic();
    if (isNew) {
      disseminate(record);
      return 'new';
    }
    if (record.state === 'alive' || record.reported === 'left') return 'known';
    list.move(record, 'alive');
    return 'revived';
  }

  /** The peer has acknowledged neither a direct nor an indirect ping. */
  suspect(record: MemberRecord): void {
    if (record.state !== 'alive') return;
    this.#report(record, 'suspect');
    this.#startSuspicion(record);
    this.#options.disseminate(record);
  }

  /** The peer's machine has refused a connection. */
  connectionRefused(record: MemberRecord): void {
    const { list, disseminate } = this.#options;
    if (record.state === 'gone') return;
    // Discovered, but never seen: no other member has received an update about it.
    if (record.incarnation === 0) {
      list.remove(record);
      return;
    }
    this.#report(record, 'gone');
    list.move(record, 'gone');
    disseminate(record);
  }

  /** Declares suspects dead after their timeout. */
  expire(): void {
    const { list, ticks, disseminate } = this.#options;
    for (const record of this.#suspects) {
      const isSuspect = record.state === 'suspect';
      if (isSuspect && record.suspectUntil > ticks()) return;
      this.#suspects.delete(record);
      if (!isSuspect) continue;
      this.#report(record, 'dead');
      list.move(record, record.reported === 'gone' ? 'gone' : 'dead');
      disseminate(record);
    }
  }

  /**
   * A suspect past half of its timeout. This instance pings it once per period before it declares
   * it dead. Most suspicions come from other members, and the refutation may have been lost.
   */
  nextToVerify(): MemberRecord | undefined {
    const { ticks, ticksPerPeriod } = this.#options;
    let looks = 0;
    for (const record of this.#suspects) {
      if (++looks > MAX_LOOKS) return undefined;
      const isVerified = record.verifiedAt + ticksPerPeriod > ticks();
      if (record.state !== 'suspect' || isVerified || !this.#isHalfOver(record)) continue;
      record.verifiedAt = ticks();
      return record;
    }
    return undefined;
  }

  /**
   * A member that reports the suspect dead from now on has waited about as long as this instance.
   */
  #isHalfOver({ suspectedAt, suspectUntil }: MemberRecord): boolean {
    return 2 * this.#options.ticks() >= suspectedAt + suspectUntil;
  }

  #startIncarnation(record: MemberRecord, { incarnation, refutation, state }: Update): void {
    record.incarnation = incarnation;
    record.refutation = refutation;
    record.reported = state;
    record.lastSeen = Number.NEGATIVE_INFINITY;
    if (state === 'suspect') this.#startTimer(record);
  }

  #startSuspicion(record: MemberRecord): void {
    this.#startTimer(record);
    if (record.state !== 'suspect') this.#options.list.move(record, 'suspect');
  }

  #startTimer(record: MemberRecord): void {
    const { list, ticks, ticksPerPeriod } = this.#options;
    const periods = Math.max(
      MIN_PERIODS,
      Math.ceil(PERIODS_PER_POWER * Math.log10(list.present.size + 1)),
    );
    record.suspectedAt = ticks();
    record.suspectUntil = ticks() + ticksPerPeriod * periods;
    this.#suspects.delete(record);
    this.#suspects.add(record);
  }

  #report(record: MemberRecord, state: UpdateState): void {
    if (isWorse(state, record.reported)) record.reported = state;
  }
}
