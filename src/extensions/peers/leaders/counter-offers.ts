/**
 * Brings counters back to a leader that lacks them: from data files, and from returning peers. A
 * leader is the instance that counts for one partition (part) of the keys. An offer is a page of
 * counters that another source sends to it, so that a restart or an outage does not give clients a
 * new quota.
 */
import { sleep } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import type { SavedCounter } from '../../../sharing/counters-file.ts';
import { REGISTRATION_MS } from './candidates/registered-candidates.ts';
import { readCounter } from './counter-state.ts';
import { partitionOf } from './ledger.ts';
import type { LeaderContext, Partition } from './partition.ts';
import type { Offer, OfferResult } from './wire/messages.ts';
import { counterPages } from './wire/pages.ts';

/** The dependencies of {@link CounterOffers}. */
export interface CounterOffersOptions extends LeaderContext {
  /** Returns the instance that decides on a partition, which may be this instance. */
  readonly leaderOf: (partition: number) => string | undefined;
  readonly logger: Logger;
}

/** The pause between two attempts to offer a page while the file is being loaded. */
const RETRY_MS = 200;
/**
 * The attempts outlast a takeover. With `leader`, a takeover begins only when the registration of
 * a crashed peer has expired.
 */
const ATTEMPTS = (2 * REGISTRATION_MS) / RETRY_MS;
/** The pause between later attempts, which can go on for as long as etcd is down. */
const WAITING_RETRY_MS = 1_000;

/**
 * Of two counts, the higher one remains. They are not added, because both may contain the same
 * charges. A leader whose counters are newer ignores a file, which would undo resets and refunds.
 * Of two files, a count from before a refund loses even if it is higher: see `isOutdatedBy`.
 */
export class CounterOffers {
  readonly #options: CounterOffersOptions;
  /** The partitions that do not need the counters of the file, because they have newer ones. */
  readonly #outdatedFiles = new Set<number>();
  /** The pages of the file that no leader has answered yet, by partition. */
  readonly #waiting = new Map<number, Offer[]>();
  /** When the waiting pages are offered again, in monotonic milliseconds. */
  #retryAt = Number.NEGATIVE_INFINITY;
  /** All pages of the file share the attempts for which its loading waits. */
  #attemptsLeft = ATTEMPTS;
  #isReturning = false;

  constructor(options: CounterOffersOptions) {
    this.#options = options;
    options.protocol.on('offer', (_from, offer) => this.#accept(offer));
  }

  /**
   * Sends the counters of a file to their leaders, which use them if they have lost theirs. Keeps
   * the counters whose partition has no reachable leader, as when etcd starts after the instances.
   *
   * @throws WireError if a counter is malformed
   */
  async offerFile(fileTime: number, saved: readonly SavedCounter[]): Promise<void> {
    const savedAt = Math.floor(fileTime);
    for (const [partition, all] of Map.groupBy(saved, ([counter]) => partitionOf(counter))) {
      for (const counters of counterPages(all)) {
        const offer: Offer = { partition, source: 'file', savedAt, counters };
        const isAnswered = !this.#waiting.has(partition) && (await this.#insist(offer));
        if (!isAnswered) this.#keep(offer);
      }
    }
  }

  /** Yields the counters of the file that no leader has yet. The next file must have them, too. */
  *waitingCounters(): Iterable<SavedCounter> {
    for (const { counters } of [...this.#waiting.values()].flat()) yield* counters;
  }

  /** Offers the waiting pages of the file again, if that is due. Call it in each tick. */
  async offerWaiting(): Promise<void> {
    const { clock, logger } = this.#options;
    if (this.#waiting.size === 0 || clock.monotonic() < this.#retryAt) return;
    this.#retryAt = Number.POSITIVE_INFINITY;

    for (const [partition, pages] of this.#waiting) {
      while (pages[0] !== undefined && (await this.#offerPage(pages[0]))) {
        pages.shift();
        // This instance may be the leader, and then merges the pages without any I/O.
        await new Promise<void>((resolve) => clock.endOfIteration(resolve));
      }
      if (pages.length === 0) this.#waiting.delete(partition);
    }
    this.#retryAt = clock.monotonic() + WAITING_RETRY_MS;
    if (this.#waiting.size === 0) logger.info({}, 'data: all saved counters have found a leader');
  }

  /** Sends the counters that this instance could not hand over to the peers that lead now. */
  async returnCounters(): Promise<void> {
    const { partitions } = this.#options;
    if (this.#isReturning) return;
    this.#isReturning = true;

    const unreturned = partitions.all.filter(({ unreturnedAt }) => unreturnedAt !== undefined);
    // Each leader gets one page at a time, and a silent leader does not delay the others.
    const byLeader = Map.groupBy(unreturned, ({ leader }) => leader);
    await Promise.all([...byLeader.values()].map((group) => this.#returnEach(group)));
    this.#isReturning = false;
  }

  async #returnEach(partitions: readonly Partition[]): Promise<void> {
    const { ledger, protocol, ranking } = this.#options;
    for (const partition of partitions) {
      const { number, state, leader, unreturnedAt: savedAt } = partition;
      if (savedAt === undefined || state.name !== 'following') continue;
      if (!ranking.isPresent(leader)) continue;

      let result: OfferResult | undefined = 'merged';
      for (const counters of counterPages([...ledger.read(number)])) {
        const offer: Offer = { partition: number, source: 'memory', savedAt, counters };
        result = await protocol.tryRequest(leader, 'offer', offer);
        if (result !== 'merged') break;
      }
      if (result === undefined) return;
      if (result === 'not-leader' || partition.state !== state) continue;

      partition.unreturnedAt = undefined;
      partition.copy = undefined;
    }
  }

  /** Offers a page of the file while attempts are left. Resolves with whether it was answered. */
  async #insist(offer: Offer): Promise<boolean> {
    while (!(await this.#offerPage(offer))) {
      if (this.#attemptsLeft === 0) return false;
      this.#attemptsLeft--;
      await sleep(this.#options.clock, RETRY_MS);
    }
    return true;
  }

  #keep(offer: Offer): void {
    // A malformed counter must mark the file as damaged now, because no leader would accept it.
    for (const counter of offer.counters) readCounter(counter);

    if (this.#waiting.size === 0) {
      const hint = 'check the connections to peers and to etcd';
      this.#options.logger.warn(
        { partition: offer.partition, hint },
        'data: saved counters wait, because their partition has no reachable leader',
      );
    }
    const pages = this.#waiting.get(offer.partition) ?? [];
    pages.push(offer);
    this.#waiting.set(offer.partition, pages);
  }

  /** Offers a page of the file once. Resolves with false if its leader may still need it. */
  async #offerPage(offer: Offer): Promise<boolean> {
    if (this.#outdatedFiles.has(offer.partition)) return true;

    const result = await this.#offer(offer);
    if (result === 'has-newer') this.#outdatedFiles.add(offer.partition);
    return result !== 'not-leader';
  }

  async #offer(offer: Offer): Promise<OfferResult> {
    const { self, protocol, leaderOf } = this.#options;
    const leader = leaderOf(offer.partition);
    if (leader === undefined) return 'not-leader';
    if (leader === self) return this.#accept(offer);
    return (await protocol.tryRequest(leader, 'offer', offer)) ?? 'not-leader';
  }

  #accept({ partition, source, savedAt, counters }: Offer): OfferResult {
    const { partitions, ledger } = this.#options;
    const { state, createdAt } = partitions.at(partition);
    if (state.name !== 'leading') return 'not-leader';

    if (savedAt < createdAt) ledger.merge(partition, counters, false);
    else if (source === 'memory') ledger.mergeUnlessLowered(partition, counters);
    else return 'has-newer';
    return 'merged';
  }
}
