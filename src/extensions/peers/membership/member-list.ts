/** What this instance knows about each peer, and the order in which peers are selected. */
import type { Clock } from '../../../base/clock.ts';
import type { Random } from '../../../base/random.ts';
import type { Member, MemberState, Peer } from '../peer.ts';
import type { Update, UpdateState } from './swim-messages.ts';
import { isPresent } from './swim-messages.ts';

/**
 * Maximum number of known peers, the same as in the replay protection. Further peers are ignored.
 */
export const MAX_MEMBERS = 16_384;

/** For how long a peer that is gone is still listed for operators. */
const LISTED_GONE_MS = 60_000;
/** For how long its record is kept after that, so that outdated updates do not add it again. */
const REMEMBERED_GONE_MS = 600_000;
/** Absent peers checked per tick: at least this many, and all of them within SWEEP_TICKS. */
const SWEEP = 4;
const SWEEP_TICKS = 25;

/** The settings and dependencies of {@link MemberList}. */
export interface MemberListOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly forgetAfterMs: number;
  /** Called after each change of state; `before` is undefined for a new peer. */
  readonly onChange: (record: MemberRecord, before: MemberState | undefined) => void;
}

/**
 * All known peers by address, with their states. Forgets absent peers after some time.
 * {@link Suspicion} decides on the states.
 */
export class MemberList {
  readonly #options: MemberListOptions;
  readonly #records = new Map<string, MemberRecord>();
  readonly #count: Record<MemberState, number> = { alive: 0, suspect: 0, dead: 0, gone: 0 };
  /** Alive and suspect peers. */
  readonly present: ShuffledRoundRobin<MemberRecord>;
  /** Dead and gone peers. */
  readonly absent: ShuffledRoundRobin<MemberRecord>;
  #toSweep: ShuffledRoundRobin<MemberRecord>;
  #peers: readonly Member[] | undefined;
  #all: readonly Member[] | undefined;

  constructor(options: MemberListOptions) {
    this.#options = options;
    this.present = new ShuffledRoundRobin(options.random);
    this.absent = new ShuffledRoundRobin(options.random);
    this.#toSweep = new ShuffledRoundRobin(options.random);
  }

  /** Including peers that are dead, gone or forgotten. */
  get size(): number {
    return this.#records.size;
  }
  get isFull(): boolean {
    return this.#records.size >= MAX_MEMBERS;
  }
  get peers(): readonly Member[] {
    this.#peers ??= this.#members((record) => isPresent(record.state));
    return this.#peers;
  }
  get all(): readonly Member[] {
    this.#all ??= this.#members((record) => record.isListed);
    return this.#all;
  }
  /** The number of peers that are unreachable, and neither known to have stopped nor forgotten. */
  get missing(): number {
    return this.#count.dead;
  }
  get visibleShare(): number {
    const visible = 1 + this.present.size;
    return visible / (visible + this.#count.dead);
  }

  get(address: string): MemberRecord | undefined {
    return this.#records.get(address);
  }

  records(): Iterable<MemberRecord> {
    return this.#records.values();
  }

  add(
    { address, incarnation }: Peer,
    state: MemberState,
    since = this.#options.clock.monotonic(),
  ): MemberRecord {
    const record = new MemberRecord(address, incarnation, state, since);
    this.#records.set(address, record);
    this.#enter(record, undefined);
    return record;
  }

  /** Changes the state of a peer. Also called for a new incarnation in the same state. */
  move(record: MemberRecord, state: MemberState, since = this.#options.clock.monotonic()): void {
    const before = record.state;
    this.#count[before]--;
    record.state = state;
    record.since = since;
    if (state === 'dead' && before !== 'dead') record.deadSince = since;
    if (state !== 'gone') record.isForgotten = false;
    record.isListed = true;
    this.#enter(record, before);
    if (state === 'dead' && record.discovery === 'removed') this.forget(record);
  }

  /**
   * Stops counting a dead peer as missing. Not disseminated, because the other members use their
   * own discovery.
   */
  forget(record: MemberRecord): void {
    record.isForgotten = true;
    this.move(record, 'gone');
  }

  /**
   * The peer was forgotten because discovery had removed it, and has been discovered again: it is
   * missing as before.
   */
  recall(record: MemberRecord): void {
    if (
      !record.isForgotten ||
      this.isForgettable(this.#options.clock.monotonic() - record.deadSince)
    )
      return;
    this.move(record, 'dead', record.deadSince);
  }

  /** Removes an absent peer. */
  remove(record: MemberRecord): void {
    if (record.state === 'dead') this.move(record, 'gone');
    this.#count[record.state]--;
    this.#records.delete(record.address);
    for (const pool of [this.present, this.absent, this.#toSweep]) pool.remove(record);
    this.#all = undefined;
  }

  /**
   * Forgets dead peers after `forgetAfterMs`, and removes peers that are gone when outdated updates
   * about them can no longer arrive.
   */
  sweep(): void {
    const { clock, forgetAfterMs } = this.#options;
    const now = clock.monotonic();
    const count = Math.min(
      this.#toSweep.size,
      Math.max(SWEEP, Math.ceil(this.#toSweep.size / SWEEP_TICKS)),
    );
    for (let i = 0; i < count; i++) {
      const record = this.#toSweep.next();
      if (record === undefined) return;
      const age = now - record.since;
      if (record.state === 'dead') {
        if (age >= forgetAfterMs) this.forget(record);
        continue;
      }
      if (record.isListed && age >= LISTED_GONE_MS) {
        record.isListed = false;
        this.#all = undefined;
      }
      // Until other members forget it, too, they disseminate that it is dead.
      const knownUntil = record.isForgotten ? record.deadSince + forgetAfterMs : record.since;
      if (now >= Math.max(knownUntil, record.since) + REMEMBERED_GONE_MS) this.remove(record);
    }
  }

  /** Whether a peer that has been dead for `ageMs` is forgotten by now. */
  isForgettable(ageMs: number): boolean {
    return ageMs >= this.#options.forgetAfterMs;
  }

  #enter(record: MemberRecord, before: MemberState | undefined): void {
    this.#count[record.state]++;
    const isNowPresent = isPresent(record.state);
    (isNowPresent ? this.absent : this.present).remove(record);
    (isNowPresent ? this.present : this.absent).add(record);
    if (isNowPresent) this.#toSweep.remove(record);
    else this.#toSweep.add(record);
    record.member = undefined;
    this.#all = undefined;
    if (isNowPresent || (before !== undefined && isPresent(before))) this.#peers = undefined;
    this.#options.onChange(record, before);
  }

  #members(filter: (record: MemberRecord) => boolean): readonly Member[] {
    const members: Member[] = [];
    for (const record of this.#records.values()) {
      if (!filter(record)) continue;
      const { address, incarnation, state, since, reported } = record;
      record.member ??= {
        address,
        incarnation,
        state,
        since,
        ...(reported === 'left' && { hasLeft: true }),
      };
      members.push(record.member);
    }
    return members;
  }
}

/**
 * The record of one peer. Modified only by {@link MemberList} and {@link Suspicion}. Times are
 * monotonic milliseconds.
 */
export class MemberRecord {
  readonly address: string;
  /** 0: discovered, but never seen. */
  incarnation: number;
  refutation = 0;
  /**
   * The worst reported state for this refutation number. `state` is better if messages of the peer
   * still arrive.
   */
  reported: UpdateState;
  state: MemberState;
  since: number;
  /** When its last message arrived. */
  lastSeen = Number.NEGATIVE_INFINITY;
  /**
   * The ticks in which a suspicion begins and ends, and in which this instance last pinged the
   * suspect.
   */
  suspectedAt = 0;
  suspectUntil = 0;
  verifiedAt = 0;
  /** Whether discovery lists it. */
  discovery: 'never' | 'listed' | 'removed' = 'never';
  /** Dead, but not counted as missing any more. */
  isForgotten = false;
  deadSince: number;
  /** In {@link MemberList.all}. */
  isListed = true;
  /** As returned to callers, until the next change. */
  member: Member | undefined;

  constructor(address: string, incarnation: number, state: MemberState, now: number) {
    this.address = address;
    this.incarnation = incarnation;
    this.reported = this.state = state;
    this.since = this.deadSince = now;
  }

  /**
   * The update for other members: the state that this instance sees, which may be better than the
   * reported one.
   */
  update(now: number): Update {
    const { address, incarnation, refutation } = this;
    const state = this.state === 'gone' && this.reported === 'left' ? 'left' : this.state;
    return {
      address,
      incarnation,
      refutation,
      state,
      ageMs: state === 'dead' ? Math.max(0, now - this.since) : 0,
    };
  }

  /** The update for the peer itself, so that it can refute it. */
  refutableUpdate(): Update | undefined {
    const { address, incarnation, refutation, reported } = this;
    if (reported === 'alive' || incarnation === 0) return undefined;
    return { address, incarnation, refutation, state: reported, ageMs: 0 };
  }
}

/**
 * Round-robin selection (Das, Gupta, Motivala, DSN 2002, section 4.3): each item once per round, in
 * a new random order each round. This bounds the time until a failure is detected: an item is
 * selected again before two more rounds have passed. All operations take constant time, because the
 * items are shuffled while they are selected.
 */
export class ShuffledRoundRobin<T> {
  readonly #random: Random;
  /** The items before `#position` have been selected in this round. */
  readonly #items: T[] = [];
  readonly #places = new Map<T, number>();
  #position = 0;

  constructor(random: Random) {
    this.#random = random;
  }

  get size(): number {
    return this.#items.length;
  }

  /** Adds an item, which is selected in this round. No effect if it exists. */
  add(item: T): void {
    if (this.#places.has(item)) return;
    this.#places.set(item, this.#items.length);
    this.#items.push(item);
  }

  remove(item: T): void {
    let hole = this.#places.get(item);
    if (hole === undefined) return;
    this.#places.delete(item);
    if (hole < this.#position) {
      // The last selected item fills the hole, so that no item is skipped or selected twice.
      this.#position--;
      this.#put(hole, this.#items[this.#position]);
      hole = this.#position;
    }
    const last = this.#items.pop();
    if (hole < this.#items.length) this.#put(hole, last);
  }

  next(): T | undefined {
    if (this.#items.length === 0) return undefined;
    if (this.#position >= this.#items.length) this.#position = 0;
    const at = this.#position++;
    const chosen = at + this.#random.below(this.#items.length - at);
    const item = this.#items[chosen];
    const other = this.#items[at];
    this.#put(at, item);
    this.#put(chosen, other);
    return item;
  }

  /** Up to `count` different random items except `except`, regardless of the order. */
  some(count: number, except?: T): T[] {
    const chosen = new Set<T>();
    // Cheaper than a copy, even with some repetitions.
    if (this.#items.length > 4 * count) {
      for (let tries = 0; tries < 8 * count && chosen.size < count; tries++) {
        const item = this.#items[this.#random.below(this.#items.length)];
        if (item !== undefined && item !== except) chosen.add(item);
      }
      return [...chosen];
    }
    const others = this.#items.filter((item) => item !== except);
    while (chosen.size < count && others.length > 0) {
      for (const item of others.splice(this.#random.below(others.length), 1)) chosen.add(item);
    }
    return [...chosen];
  }

  #put(at: number, item: T | undefined): void {
    if (item === undefined || !this.#places.has(item)) return;
    this.#items[at] = item;
    this.#places.set(item, at);
  }
}
