/**
 * One attempt of this instance to get a partition and its counters from its peers. A partition is
 * one of 64 parts of the keys. Its leader decides on these keys for all instances, so a new leader
 * must first get the counts.
 */

import type { Backoff } from '../../../base/backoff.ts';
import { backoffDelay } from '../../../base/backoff.ts';
import { sleep } from '../../../base/clock.ts';
import { WireError } from '../../../base/errors.ts';
import { livenessOf } from './candidates/liveness.ts';
import { isHigher } from './candidates/ranking.ts';
import type { ClaimRequests, NoResponse } from './claim-requests.ts';
import type { LeaderContext, Partition } from './partition.ts';
import type { ClaimAnswer, FreeAnswer, GivenAnswer, Page, Term } from './wire/messages.ts';

/**
 * `handed-over`: the leader has given its counters. `taken-over`: no instance leads, and this
 * instance has the copies that exist. `outranked`: another instance has the better right.
 * `unanswered`: a necessary answer is missing. `counters-missing`: the last leader and its backup
 * are unreachable, but may still be running.
 */
export type ClaimOutcome =
  'handed-over' | 'taken-over' | 'outranked' | 'unanswered' | 'counters-missing';

/** The dependencies of a {@link Claim}. */
export interface ClaimOptions extends LeaderContext {
  readonly requests: ClaimRequests;
  /** Whether a peer is a member that may lead, or may still hand over. */
  readonly isAvailable: (peer: string | undefined) => peer is string;
}

/** A claim waits this long for the answers of all peers that it asks. */
const ANSWER_MS = 500;
/**
 * A claim waits at most this long for live peers that may have counters. It then continues without
 * those that are not known to lead, so that one unreachable peer cannot block a partition forever.
 */
const SLOW_PEER_MS = 5_000;
const POLL_MS = 10;
/** A claim sends at most this many failing requests to such a peer, with a pause between them. */
const ATTEMPTS = 3;
const RETRY_MS = 100;
/** The pauses before a peer that is busy is asked again. */
const BUSY_BACKOFF_MS: Backoff = { first: 5, max: RETRY_MS };

/**
 * Asks the known leader first, which usually hands over. Otherwise the claim goes to the highest
 * candidates, to a group of peers that every claimant asks, and to each instance that the answers
 * name as a leader, backup or claimant. If two instances claim at the same time, the later claimant
 * therefore learns of the earlier claimant, and asks it too.
 */
export class Claim {
  /** The peers that have handed the partition over. */
  readonly predecessors = new Set<string>();
  readonly #options: ClaimOptions;
  readonly #partition: Partition;
  readonly #deadline: number;
  /** The leader when the claim began. Its report can arrive before the counters that it gives. */
  readonly #firstLeader: string | undefined;
  readonly #asked = new Set<string>();
  /** The peers that are still being asked. */
  readonly #awaited = new Set<string>();
  /** The peers that have answered, or are known to have stopped. */
  readonly #answered = new Set<string>();
  readonly #free = new Map<string, FreeAnswer>();
  /** The transfers of counters from leaders, which a claim never abandons. */
  readonly #transfers: Promise<void>[] = [];
  readonly #handedOver = Promise.withResolvers<void>();
  #term: Term | undefined;
  #hasUnsentRequests = false;
  #isOver = false;

  constructor(options: ClaimOptions, partition: Partition) {
    this.#options = options;
    this.#partition = partition;
    this.#term = partition.term;
    this.#firstLeader = partition.leader;
    this.#deadline = options.clock.monotonic() + SLOW_PEER_MS;
  }

  /** The latest term that this instance or an asked peer knows. */
  get term(): Term | undefined {
    return this.#term;
  }

  /** Gets the counters of a partition that this instance does not lead. */
  async run(): Promise<ClaimOutcome> {
    await this.#askAll(this.#likelyLeader());
    while (this.#isUndecided()) {
      const peers = this.#peersToAsk();
      if (peers.length === 0) break;
      await this.#askAll(peers);
    }
    await this.#end();

    if (this.predecessors.size > 0) return 'handed-over';
    if (this.#isOutranked()) return 'outranked';
    if (this.#transfers.length > 0 || this.#lacksAnswer()) return 'unanswered';
    if (this.#areCountersMissing()) return 'counters-missing';
    if (!(await this.#fetchCopies())) return 'unanswered';
    return this.#isOutranked() ? 'outranked' : 'taken-over';
  }

  /** Makes other leaders of a partition that this instance leads give it up. */
  async displace(rivals: readonly string[]): Promise<void> {
    await this.#askAll(rivals);
    await this.#end();
  }

  async #end(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#transfers);
  }

  #isOutranked(): boolean {
    const { state } = this.#partition;
    return state.name === 'claiming' && state.isOutranked;
  }

  #isUndecided(): boolean {
    return this.#transfers.length === 0 && !this.#isOutranked();
  }

  /** Returns the leader, or for a new partition the member that is about to lead it, if any. */
  #likelyLeader(): readonly string[] {
    const { self, membership, isAvailable } = this.#options;
    const { number, leader, term } = this.#partition;
    if (isAvailable(leader)) return [leader];
    if (term !== undefined) return [];

    let highest = self;
    for (const { address } of membership.peers) {
      if (isHigher(address, highest, number)) highest = address;
    }
    return highest === self ? [] : [highest];
  }

  /** Returns the peers that may know something about the partition, and were not asked yet. */
  #peersToAsk(): readonly string[] {
    const { ranking } = this.#options;
    const { number, leader, claimant, term } = this.#partition;
    const named = [leader, claimant, term?.leader, term?.backup, ...ranking.of(number)];
    for (const free of this.#free.values()) {
      named.push(free.claimant, free.term?.leader, free.term?.backup);
    }

    const { askable, alwaysAsked } = ranking.claimRecipients();
    const peers = new Set([...named.filter((peer) => peer !== undefined), ...alwaysAsked]);
    return [...peers].filter((peer) => askable.has(peer) && !this.#asked.has(peer));
  }

  /** Resolves when a leader has given all its counters, or no further answer is expected. */
  async #askAll(peers: readonly string[]): Promise<void> {
    if (peers.length === 0) return;
    const { clock } = this.#options;
    const answered = Promise.all(peers.map((peer) => this.#ask(peer)));
    await Promise.race([answered, this.#handedOver.promise, sleep(clock, ANSWER_MS)]);

    const hasSlowPeer = (): boolean => [...this.#awaited].some((peer) => this.#waitsFor(peer));
    while (this.#isUndecided() && hasSlowPeer() && clock.monotonic() < this.#deadline) {
      await sleep(clock, POLL_MS);
    }
  }

  /**
   * Whether the claim waits longer for this peer, because ignoring a slow peer would reset quotas.
   * A member is awaited if it is the leader, or may have counters of which this instance has no
   * copy. A leader that has just left is awaited only without a copy, as when its backup has left,
   * too: it may have exited, and then the wait is in vain.
   */
  #waitsFor(peer: string): boolean {
    const { ranking, isAvailable } = this.#options;
    const partition = this.#partition;
    const hasLed = peer === partition.leader || peer === this.#firstLeader;
    if (hasLed && ranking.hasJustLeft(peer)) return !partition.hasCopyFrom(peer);
    return isAvailable(peer) && (hasLed || partition.copy?.isComplete !== true);
  }

  /** Asks one peer until it has answered, or its answer is not worth another attempt. */
  async #ask(peer: string): Promise<void> {
    const { requests, candidates, clock } = this.#options;
    const { number, copy, unreturnedAt } = this.#partition;
    const wanted = {
      partition: number,
      nextSequence: copy?.from === peer ? copy.nextSequence : undefined,
      hasCountersToReturn: unreturnedAt !== undefined,
    };
    this.#asked.add(peer);
    this.#awaited.add(peer);

    let failures = 0;
    let busyAnswers = 0;
    while (!this.#isOver) {
      const answer = await requests.claim(peer, wanted);
      if (answer.result === 'busy') {
        await sleep(clock, backoffDelay(BUSY_BACKOFF_MS, busyAnswers));
        busyAnswers++;
      } else if (answer.result === 'silent' || answer.result === 'unsent') {
        if (answer.result === 'unsent') this.#hasUnsentRequests = true;
        failures++;
        if (failures === ATTEMPTS || !this.#waitsFor(peer)) break;
        await sleep(clock, RETRY_MS);
      } else {
        const liveness = livenessOf(peer, { seemsGone: answer.result === 'stopped', candidates });
        if (liveness !== 'gone-but-registered') await this.#note(peer, answer);
        break;
      }
    }
    this.#awaited.delete(peer);
  }

  /** Acts on the final answer of a peer. */
  async #note(peer: string, answer: ClaimAnswer | NoResponse): Promise<void> {
    this.#answered.add(peer);
    if (answer.result === 'free') {
      this.#free.set(peer, answer);
      this.#noteTerm(answer.term);
    } else if (answer.result === 'refused') {
      this.#noteRefusal(answer.leader);
    } else if (answer.result === 'given') {
      await this.#receive(peer, answer);
    }
  }

  #noteTerm(term: Term | undefined): void {
    if (term === undefined) return;
    if (this.#term === undefined || term.number > this.#term.number) this.#term = term;
  }

  #noteRefusal(leader: string): void {
    const { state } = this.#partition;
    if (state.name !== 'claiming' || this.#isOver) return;
    state.isOutranked = true;
    this.#partition.leader = leader;
  }

  /** Merges the counters that a leader hands over. */
  #receive(leader: string, { term, createdAt, page }: GivenAnswer): Promise<void> {
    const partition = this.#partition;
    // Only the first leader replaces copies, and never the counters of an instance that leads or
    // has led. Otherwise the higher count remains.
    const isFirst = this.#transfers.length === 0 && !this.#isOver;
    const hasOwnCounters =
      partition.state.name === 'leading' || partition.unreturnedAt !== undefined;
    const replacesCopies = isFirst && !hasOwnCounters;
    this.#noteTerm(term);

    const transfer = this.#mergePages(leader, page, replacesCopies).then((isComplete) => {
      if (!isComplete) return;
      partition.createdAt ||= createdAt;
      this.predecessors.add(leader);
      this.#handedOver.resolve();
    });
    this.#transfers.push(transfer);
    return transfer;
  }

  /** Merges a page and fetches those that follow. Returns whether all have arrived. */
  async #mergePages(peer: string, first: Page, replacesCopies: boolean): Promise<boolean> {
    const { ledger, requests } = this.#options;
    const partition = this.#partition.number;
    for (let page = first; ; ) {
      try {
        ledger.merge(partition, page.counters, replacesCopies);
      } catch (error) {
        if (error instanceof WireError) return false;
        throw error;
      }
      if (page.nextOffset === undefined) return true;

      const outcome = await requests.send(peer, 'fetch', { partition, offset: page.nextOffset });
      if (outcome.result === 'unsent') this.#hasUnsentRequests = true;
      if (outcome.result !== 'responded') return false;
      page = outcome.response;
    }
  }

  /** Whether a peer that has not answered may be deciding on the partition. */
  #lacksAnswer(): boolean {
    const { candidates, isAvailable } = this.#options;
    const silent = [...this.#asked].filter((peer) => !this.#answered.has(peer));
    return silent.some((peer) => {
      // A peer that was asked late, or not at all, is not silent.
      if (this.#hasUnsentRequests) return true;
      if (candidates.mustAnswer && candidates.addresses.includes(peer)) return true;
      return peer === this.#partition.leader && isAvailable(peer);
    });
  }

  /** Whether, with `leader`, the counters exist only on instances behind a network partition. */
  #areCountersMissing(): boolean {
    const term = this.#term;
    if (!this.#options.candidates.mustAnswer || term === undefined) return false;
    if (!this.#isMissing(term.leader)) return false;

    if (term.backup === undefined) return !this.#partition.hasCopyFrom(term.leader);
    return this.#isMissing(term.backup);
  }

  /** Whether a peer has not answered, but may be running. A forgotten peer seems gone. */
  #isMissing(peer: string): boolean {
    const { self, candidates, membership } = this.#options;
    if (peer === self || this.#answered.has(peer)) return false;
    const member = membership.all.find(({ address }) => address === peer);
    const seemsGone = member === undefined || member.state === 'gone';
    return livenessOf(peer, { seemsGone, candidates }) !== 'stopped';
  }

  /**
   * Merges the copies of peers. If this instance has a current copy, it ignores older copies, which
   * would undo refunds. Returns false if copies are missing because requests were not sent.
   */
  async #fetchCopies(): Promise<boolean> {
    const partition = this.#partition;
    const term = this.#term;
    const hasCurrentCopy = partition.hasCopyFrom(term?.leader) && partition.createdAt !== 0;
    // A leader that could not reach this instance may have chosen another backup in the same term.
    const namedTerms = [term, ...Array.from(this.#free.values(), (free) => free.term)];
    const isBackup = (peer: string): boolean =>
      namedTerms.some((named) => named?.backup === peer && named.number === term?.number);
    const isUseful = (peer: string): boolean =>
      !hasCurrentCopy || peer === term?.leader || isBackup(peer);

    const sources = [...this.#free].filter(
      ([peer, free]) => isUseful(peer) && !this.#hasLedSince(free.term),
    );
    const fetched = await Promise.all(sources.map(([peer, free]) => this.#insist(peer, free)));
    return !(this.#hasUnsentRequests && fetched.includes(false));
  }

  /**
   * Whether this instance was the last leader until it was interrupted, as by a pause, and so has
   * newer counters than a peer that knows the term `known`.
   */
  #hasLedSince(known: Term | undefined): boolean {
    const { self } = this.#options;
    const { term, unreturnedAt } = this.#partition;
    if (term?.leader !== self || term !== this.#term || unreturnedAt === undefined) return false;
    return known === undefined || known.leader === self || known.number < term.number;
  }

  /**
   * Fetches the copies of a live peer until they have arrived, or `SLOW_PEER_MS` has passed. They
   * may be the only counters, as when the response with which the peer has handed over was lost.
   */
  async #insist(peer: string, free: FreeAnswer): Promise<boolean> {
    const { clock, isAvailable } = this.#options;
    while (!(await this.#fetchCopy(peer, free))) {
      const isLate = clock.monotonic() >= this.#deadline;
      if (isLate || this.#hasUnsentRequests || !isAvailable(peer)) return false;
      await sleep(clock, RETRY_MS);
    }
    return true;
  }

  /** Returns whether this instance has got all copies of the peer. */
  async #fetchCopy(peer: string, { hasCounters, createdAt }: FreeAnswer): Promise<boolean> {
    const partition = this.#partition;
    if (hasCounters) {
      const message = { partition: partition.number };
      const outcome = await this.#options.requests.send(peer, 'copies', message);
      if (outcome.result === 'unsent') this.#hasUnsentRequests = true;
      if (outcome.result !== 'responded') return false;
      if (!(await this.#mergePages(peer, outcome.response, false))) return false;
    }
    partition.createdAt ||= createdAt;
    return true;
  }
}
