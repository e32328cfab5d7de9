/**
 * The giving side of a change of leaders. Each partition (part) of the keys has one leader, which
 * has its counters. A peer that wants to lead sends a claim (`claim.ts`). This file answers claims,
 * and sends the counters page by page.
 */
import type { Peer } from '../../cluster/cluster.ts';
import { WireError } from '../../core/errors.ts';
import type { SavedCounter } from '../counters-file.ts';
import { isHigher } from './candidates/ranking.ts';
import type { LeaderContext, Partition } from './partition.ts';
import { FOLLOWING } from './partition.ts';
import type { ClaimAnswer, Page, WantedPartition } from './wire/messages.ts';
import { PAGE_BYTES, pageAt, roomFor } from './wire/pages.ts';

/** The dependencies of {@link Handover}. */
export interface HandoverOptions extends LeaderContext {
  /** Called before the claim of a peer is answered. */
  readonly onClaim: (from: Peer) => void;
  /**
   * Claims a partition if this instance ranks first for it and may lead. A claimant of a lower rank
   * is then refused.
   */
  readonly claimIfWanted: (partition: Partition) => void;
  /** Called when this instance has stopped leading a partition. */
  readonly onHandedOver: () => void;
}

/**
 * A handover ends after this time if the successor has stopped asking for counters, and has not
 * reported that it leads.
 */
const HANDOVER_MS = 1_000;
/** The pages of a transfer are dropped if the peer does not ask for the next one for this long. */
const TRANSFER_MS = 10_000;

interface Transfer {
  readonly counters: readonly SavedCounter[];
  /** In monotonic milliseconds. */
  readonly askedAt: number;
}

/**
 * Of two instances that want a partition, the one that ranks higher for it gets it (`ranking.ts`).
 * The leader stops deciding and collects the counters to send in one synchronous step. The claimant
 * is usually the backup, which has a copy and needs only the latest changes. A handover then takes
 * milliseconds, however many counters the partition has.
 */
export class Handover {
  readonly #options: HandoverOptions;
  /** The counters that peers are fetching, by {@link transferKey}. */
  readonly #transfers = new Map<string, Transfer>();

  constructor(options: HandoverOptions) {
    const { protocol, ledger } = options;
    this.#options = options;
    protocol.on('claim', (from, { wanted }) => this.#answerAll(from, wanted));
    protocol.on('fetch', (from, { partition, offset }) =>
      this.#nextPage(from.address, partition, offset),
    );
    protocol.on('copies', (from, { partition }) =>
      this.#page(from.address, partition, [...ledger.read(partition)], 0, PAGE_BYTES),
    );
  }

  /** Whether a peer has not fetched all its pages yet. */
  get isTransferring(): boolean {
    return this.#transfers.size > 0;
  }

  /** Ends the handovers and transfers that their receivers have abandoned. */
  expire(): void {
    const { partitions, clock } = this.#options;
    const now = clock.monotonic();
    for (const partition of partitions.all) {
      const { state } = partition;
      if (state.name === 'handing-over' && now - state.askedAt >= HANDOVER_MS) {
        partition.state = FOLLOWING;
      }
    }
    for (const [key, { askedAt }] of this.#transfers) {
      if (now - askedAt >= TRANSFER_MS) this.#transfers.delete(key);
    }
  }

  /** All answers together have at most one page of counters. */
  #answerAll(from: Peer, wanted: readonly WantedPartition[]): ClaimAnswer[] {
    this.#options.onClaim(from);
    let room = PAGE_BYTES;
    return wanted.map((each) => {
      const answer = this.#answer(from.address, each, room);
      if (answer.result === 'given') {
        for (const counter of answer.page.counters) room -= roomFor(counter);
      }
      return answer;
    });
  }

  #answer(claimant: string, wanted: WantedPartition, room: number): ClaimAnswer {
    const { self, partitions, ranking, ledger, clock, claimIfWanted } = this.#options;
    const partition = partitions.at(wanted.partition);
    const outranksClaimant = !ranking.isLeaving && isHigher(self, claimant, partition.number);
    if (outranksClaimant) claimIfWanted(partition);

    const { number, state, term, createdAt } = partition;
    if (state.name === 'leading') {
      // A claimant that still has counters from an earlier term must first send them to this
      // leader, because this leader knows which of them have been reset since.
      const mustReturnFirst = wanted.hasCountersToReturn && !ranking.isLeaving;
      if (outranksClaimant || mustReturnFirst) return { result: 'refused', leader: self };

      // A rival is a peer that leads this partition too. If this answer is lost, the rival goes on
      // leading without the counters of this instance, so they are marked to be sent again later.
      if (state.rivals.has(claimant)) partition.unreturnedAt = Math.floor(clock.now());

      const { backup } = state;
      const hasCopy = backup?.address === claimant && backup.nextSequence === wanted.nextSequence;
      const counters = hasCopy ? ledger.takeChanged(number) : [...ledger.read(number)];
      return this.#give(partition, claimant, counters, room);
    }

    if (state.name === 'claiming') {
      if (outranksClaimant) return { result: 'refused', leader: self };
      state.isOutranked = true;
      partition.leader = claimant;
      return { result: 'busy' };
    }

    if (state.name === 'handing-over' && state.to !== claimant && ranking.isPresent(state.to)) {
      return { result: 'refused', leader: state.to };
    }

    const previous = partition.claimant;
    partition.leader = claimant;
    partition.claimant = claimant;
    const hasCounters = ledger.hasCounters(number);
    return { result: 'free', term, createdAt, claimant: previous, hasCounters };
  }

  /** Stops deciding on a partition. This instance keeps its counters as a copy. */
  #give(
    partition: Partition,
    to: string,
    counters: readonly SavedCounter[],
    room: number,
  ): ClaimAnswer {
    const { self, ledger, clock, onHandedOver } = this.#options;
    const { number, term, createdAt } = partition;
    ledger.release(number);
    partition.state = { name: 'handing-over', to, askedAt: clock.monotonic() };
    partition.leader = to;
    partition.claimant = to;
    partition.term = term && { number: term.number, leader: to, backup: self };
    onHandedOver();
    return { result: 'given', term, createdAt, page: this.#page(to, number, counters, 0, room) };
  }

  /** @throws WireError if the peer has no transfer */
  #nextPage(peer: string, number: number, offset: number): Page {
    const { partitions, clock } = this.#options;
    const transfer = this.#transfers.get(transferKey(peer, number));
    if (transfer === undefined) throw new WireError('asks for counters that are not kept');

    const { state } = partitions.at(number);
    if (state.name === 'handing-over' && state.to === peer) state.askedAt = clock.monotonic();
    return this.#page(peer, number, transfer.counters, offset, PAGE_BYTES);
  }

  /** Returns what fits into `room` from `offset` on, and keeps the counters if more follow. */
  #page(
    peer: string,
    number: number,
    counters: readonly SavedCounter[],
    offset: number,
    room: number,
  ): Page {
    const key = transferKey(peer, number);
    const page = pageAt(counters, offset, room);
    const end = offset + page.length;
    const isLast = end >= counters.length;
    if (isLast) this.#transfers.delete(key);
    else this.#transfers.set(key, { counters, askedAt: this.#options.clock.monotonic() });
    return { counters: page, nextOffset: isLast ? undefined : end };
  }
}

function transferKey(peer: string, partition: number): string {
  return `${partition} ${peer}`;
}
