/** Makes the first contact with the peers that discovery lists. */

import type { Backoff } from '../../../base/backoff.ts';
import { backoffDelay } from '../../../base/backoff.ts';
import { PeerError, reasonOf } from '../../../base/errors.ts';
import type { ErrorLog } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import type { Peer } from '../peer.ts';
import { OtherFormatError } from '../transport/transport.ts';
import type { Dissemination } from './dissemination.ts';
import type { IsolationWarning } from './isolation-warning.ts';
import type { MemberList } from './member-list.ts';
import { MAX_MEMBERS, ShuffledRoundRobin } from './member-list.ts';
import type { Suspicion } from './suspicion.ts';
import type { SyncResponse } from './swim-messages.ts';
import { isPresent } from './swim-messages.ts';

/** Maximum number of seeds considered per tick, and of pending requests. */
const LOOKS = 32;
const MAX_REQUESTS = 8;
/** Number of requests sent at once when discovery lists new seeds. The others follow one by one. */
const FIRST_REQUESTS = 3;
/** Ticks of 200 ms between two requests to a seed: doubling from one second to ten. */
const SEED_BACKOFF: Backoff = { first: 5, max: 50 };
/**
 * A seed that leads back to this instance is retried once a minute, and only while no peer is
 * known.
 */
const SELF_DELAY = 300;
/** A seed that has not responded for this many ticks counts as a missing peer. */
const MISSING_TICKS = 25;

/** An address that discovery lists. */
interface Seed {
  readonly address: string;
  /** The instance that responds at the seed, by its own address. */
  name: string;
  isSelf: boolean;
  isPending: boolean;
  isTried: boolean;
  retries: number;
  dueAt: number;
  silentSince: number | undefined;
  /** It has been counted as a missing peer since its last response. */
  isCounted: boolean;
  /** It has refused the message format of this instance. Later silence does not change this. */
  hasOtherFormat: boolean;
}

/** The settings and dependencies of {@link Join}. */
export interface JoinOptions {
  readonly self: Peer;
  readonly list: MemberList;
  readonly suspicion: Suspicion;
  readonly dissemination: Dissemination;
  readonly isolation: IsolationWarning;
  readonly random: Random;
  readonly errors: ErrorLog;
  readonly ticks: () => number;
  readonly onResponse: (response: SyncResponse) => void;
  /** Runs a full sync with a member. */
  readonly sync: (address: string) => void;
  readonly onMalformed: () => void;
}

/**
 * Joins the fleet through seeds, which are the addresses that discovery lists. Sends requests to
 * each seed until an instance responds, and again when that instance is no longer present. A seed
 * may be an alias of an instance's address, and may lead back to this instance.
 */
export class Join {
  readonly #options: JoinOptions;
  readonly #seeds = new Map<string, Seed>();
  readonly #rotation: ShuffledRoundRobin<Seed>;
  /** Number of seeds that lead to each peer. */
  readonly #discovered = new Map<string, number>();
  /** Seeds that led back to this instance, even if they are not listed now. */
  readonly #selfSeeds = new Set<string>();
  /** Seeds of which it is not known yet whether an instance runs there. */
  readonly #undecided = new Set<Seed>();
  /** Seeds at which another process has last responded with the address of this instance. */
  readonly #duplicates = new Set<Seed>();
  #requests = 0;
  #untried = 0;
  #hasJoined = false;
  #waiting: (() => void)[] = [];

  constructor(options: JoinOptions) {
    this.#options = options;
    this.#rotation = new ShuffledRoundRobin(options.random);
  }

  /** Whether another process responds with the address of this instance. */
  get isTaken(): boolean {
    return this.#duplicates.size > 0;
  }

  /**
   * Returns the number of new seeds that have neither responded nor refused, and are not in the
   * member list yet. An instance may run behind each of them.
   */
  countUndecided(): number {
    for (const seed of this.#undecided) {
      if (seed.isSelf || this.#options.list.get(seed.name) !== undefined) {
        this.#undecided.delete(seed);
      }
    }
    return this.#undecided.size;
  }

  /** Returns whether an undecided seed has yet to get its first request, or to respond to it. */
  hasUntriedSeed(): boolean {
    return this.countUndecided() > 0 && this.#undecided.values().some(({ isTried }) => !isTried);
  }

  /**
   * Returns the seeds that have neither responded nor refused, even if they are forgotten as
   * members. A seed that has been a running member is left out, because its state says more.
   */
  silentSeeds(): string[] {
    const isSilent = ({ name, isSelf, isTried, silentSince }: Seed): boolean => {
      if (isSelf || (this.#options.list.get(name)?.incarnation ?? 0) > 0) return false;
      return !isTried || silentSince !== undefined;
    };
    return [...this.#seeds.values()].filter(isSilent).map(({ name }) => name);
  }

  /**
   * Returns the seeds at which an instance with another message format runs. Only their replies to
   * this instance's requests count, because anybody can connect to this instance.
   */
  seedsWithOtherFormat(): string[] {
    const seeds = this.#seeds.values().filter(({ hasOtherFormat }) => hasOtherFormat);
    return Array.from(seeds, ({ address }) => address);
  }

  /** @param addresses all that discovery lists now */
  discovered(addresses: readonly string[]): void {
    const listed = new Set(addresses.slice(0, MAX_MEMBERS));
    listed.delete(this.#options.self.address);
    for (const seed of this.#seeds.values()) if (!listed.has(seed.address)) this.#remove(seed);
    for (const address of listed) if (!this.#seeds.has(address)) this.#add(address);
    for (let i = 0; i < FIRST_REQUESTS; i++) this.tick();
    this.#settle();
  }

  isDiscovered(name: string): boolean {
    return this.#discovered.has(name);
  }

  /** Resolves when a peer is known, or when every seed has been tried. */
  settled(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#settle();
    });
  }

  /** A peer is known. */
  joined(): void {
    if (this.#hasJoined) return;
    this.#hasJoined = true;
    this.#settle();
  }

  /** Sends a request to the next seed that is due. */
  tick(): void {
    for (
      let looks = Math.min(LOOKS, this.#rotation.size);
      looks > 0 && this.#requests < MAX_REQUESTS;
      looks--
    ) {
      const seed = this.#rotation.next();
      if (seed === undefined || !this.#isDue(seed)) continue;
      void this.#request(seed);
      return;
    }
  }

  #isDue(seed: Seed): boolean {
    const { list, ticks } = this.#options;
    if (seed.isPending || seed.dueAt > ticks()) return false;
    if (seed.isSelf) return list.present.size === 0 || this.#duplicates.has(seed);
    const record = list.get(seed.name);
    if (record === undefined || !isPresent(record.state)) return true;
    this.#undecided.delete(seed);
    seed.hasOtherFormat = false;
    this.#tried(seed);
    return false;
  }

  async #request(seed: Seed): Promise<void> {
    const { list, dissemination, ticks, random, sync, onMalformed } = this.#options;
    const sentAt = ticks();
    seed.isPending = true;
    this.#requests++;
    try {
      // Usually no peer responds, so the full state is sent only to one that does, or if the state
      // is small.
      const kind = list.present.size === 0 ? 'state' : 'identity';
      const response = await dissemination.request(seed.address, kind);
      if (this.#responded(seed, response) && kind === 'identity') sync(response.self.address);
    } catch (error) {
      this.#options.errors.reportIfBug('membership', error);
      if (!(error instanceof PeerError)) onMalformed();
      if (this.#seeds.get(seed.address) === seed) this.#failed(seed, sentAt, error);
    }
    this.#requests--;
    seed.isPending = false;
    const isOwn = seed.isSelf && !this.#duplicates.has(seed);
    const delay = isOwn ? SELF_DELAY : backoffDelay(SEED_BACKOFF, seed.retries);
    seed.dueAt = ticks() + delay + random.below(1 + delay / 4);
    seed.retries++;
    this.#tried(seed);
  }

  /** Returns whether the response came from a peer, and not from this instance. */
  #responded(seed: Seed, response: SyncResponse): boolean {
    const { self, isolation, onResponse } = this.#options;
    const { address, incarnation } = response.self;
    const isListed = this.#seeds.get(seed.address) === seed;
    this.#undecided.delete(seed);
    seed.silentSince = undefined;
    seed.isCounted = false;
    seed.hasOtherFormat = false;
    seed.retries = 0;
    isolation.forget(seed.address);
    this.#duplicates.delete(seed);
    if (address === self.address) {
      if (isListed && incarnation !== self.incarnation) this.#duplicates.add(seed);
      if (isListed) this.#unlink(seed);
      this.#linkToSelf(seed);
      return false;
    }
    if (isListed && (seed.isSelf || seed.name !== address)) {
      this.#unlink(seed);
      this.#link(seed, address);
    }
    onResponse(response);
    return true;
  }

  /**
   * A refused connection means that no instance is missing. An unreachable one may be behind a
   * network partition.
   */
  #failed(seed: Seed, sentAt: number, error: unknown): void {
    const { list, suspicion, isolation, ticks } = this.#options;
    this.#duplicates.delete(seed);
    if (seed.isSelf) return;
    const record = list.get(seed.name);
    // Discovery may still list a peer for a while after its goodbye.
    if (record?.reported !== 'left') isolation.failed(seed.address, sentAt, reasonOf(error));

    const isRefused = error instanceof PeerError && error.refused;
    if (isRefused || record !== undefined) this.#undecided.delete(seed);
    if (isRefused) {
      seed.silentSince = undefined;
      seed.isCounted = false;
      seed.hasOtherFormat = false;
      if (record !== undefined && !isPresent(record.state)) suspicion.connectionRefused(record);
      return;
    }
    seed.hasOtherFormat ||= error instanceof OtherFormatError;
    seed.silentSince ??= ticks();
    // Counted only once, so that a forgotten peer does not become a missing one again.
    if (record !== undefined) seed.isCounted = true;
    if (seed.isCounted || list.isFull || ticks() - seed.silentSince < MISSING_TICKS) return;
    seed.isCounted = true;
    this.#undecided.delete(seed);
    list.add({ address: seed.name, incarnation: 0 }, 'dead');
  }

  #add(address: string): void {
    const seed: Seed = {
      address,
      name: address,
      isSelf: false,
      isPending: false,
      isTried: false,
      retries: 0,
      dueAt: this.#options.ticks(),
      silentSince: undefined,
      isCounted: false,
      hasOtherFormat: false,
    };
    this.#seeds.set(address, seed);
    this.#rotation.add(seed);
    this.#undecided.add(seed);
    this.#untried++;
    if (this.#selfSeeds.has(address)) this.#linkToSelf(seed);
    else this.#link(seed, address);
  }

  #remove(seed: Seed): void {
    this.#seeds.delete(seed.address);
    this.#options.isolation.forget(seed.address);
    this.#rotation.remove(seed);
    this.#duplicates.delete(seed);
    this.#undecided.delete(seed);
    this.#tried(seed);
    this.#unlink(seed);
  }

  #linkToSelf(seed: Seed): void {
    seed.isSelf = true;
    seed.name = this.#options.self.address;
    if (this.#selfSeeds.size < MAX_MEMBERS) this.#selfSeeds.add(seed.address);
  }

  #link(seed: Seed, name: string): void {
    const { list } = this.#options;
    seed.isSelf = false;
    seed.name = name;
    this.#selfSeeds.delete(seed.address);
    this.#discovered.set(name, (this.#discovered.get(name) ?? 0) + 1);
    const record = list.get(name);
    if (record === undefined) return;
    record.discovery = 'listed';
    list.recall(record);
  }

  #unlink({ isSelf, name }: Seed): void {
    if (isSelf) return;
    const { list } = this.#options;
    const others = (this.#discovered.get(name) ?? 1) - 1;
    if (others > 0) {
      this.#discovered.set(name, others);
      return;
    }
    this.#discovered.delete(name);
    const record = list.get(name);
    if (record === undefined) return;
    record.discovery = 'removed';
    if (record.incarnation === 0) list.remove(record);
    else if (record.state === 'dead') list.forget(record);
  }

  #tried(seed: Seed): void {
    if (seed.isTried) return;
    seed.isTried = true;
    this.#untried--;
    this.#settle();
  }

  #settle(): void {
    if (!this.#hasJoined && this.#untried > 0) return;
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
