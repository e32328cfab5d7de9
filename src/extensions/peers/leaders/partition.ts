/**
 * What an instance knows about each partition, and what the parts of the protocol share.
 *
 * With the strategies `leader` and `random-leaders`, the keys are divided into 64 partitions. For
 * each, one instance (the leader) decides on all requests, and a second one (the backup) has a copy
 * of the counters. For each partition, an instance is following, claiming, leading or handing over.
 */
import assert from 'node:assert/strict';
import type { Clock } from '../../../base/clock.ts';
import type { Membership } from '../peer.ts';
import type { Candidates } from './candidates/candidates.ts';
import type { Ranking } from './candidates/ranking.ts';
import type { Ledger } from './ledger.ts';
import type { Protocol, Term } from './wire/messages.ts';
import { PARTITIONS } from './wire/messages.ts';

/** Another instance decides, or none does. */
export interface Following {
  readonly name: 'following';
}

/** This instance asks its peers for the partition. */
export interface Claiming {
  readonly name: 'claiming';
  /** Resolves when the claim has succeeded or failed. */
  readonly ended: Promise<void>;
  /** Another instance has turned out to have the better right to the partition. */
  isOutranked: boolean;
}

/** This instance decides. */
export interface Leading {
  readonly name: 'leading';
  readonly termNumber: number;
  /** When the backup or a majority was last known to be reachable, in monotonic milliseconds. */
  confirmedAt: number;
  /** The peer that has all counters, and the sequence number of the next changes for it. */
  backup: { readonly address: string; nextSequence: number } | undefined;
  /** Peers that lead the partition, too, as after a network partition with `random-leaders`. */
  readonly rivals: Set<string>;
}

/** This instance has stopped deciding, and its successor has not reported that it leads yet. */
export interface HandingOver {
  readonly name: 'handing-over';
  readonly to: string;
  /** When the successor last asked for counters, in monotonic milliseconds. */
  askedAt: number;
}

/** The copy that this instance has as a backup. */
export interface Copy {
  readonly from: string;
  readonly nextSequence: number;
  readonly isComplete: boolean;
}

/** The state without any data of its own. */
export const FOLLOWING: Following = { name: 'following' };

/** One partition, as this instance sees it. */
export class Partition {
  readonly number: number;
  state: Following | Claiming | Leading | HandingOver = FOLLOWING;
  /**
   * The peer to which calls go. This is only a hint: the peer has reported that it leads, has
   * claimed the partition, or was named in a refusal or a redirect. It is never proof of leading.
   */
  leader: string | undefined;
  /** The peer whose claim this instance has answered last. */
  claimant: string | undefined;
  /** The last known term. It outlasts its leader, because it says where the counters are. */
  term: Term | undefined;
  /** The {@link createdAt} of the leader whose report has last set {@link term}. */
  termCreatedAt = 0;
  copy: Copy | undefined;
  /**
   * When the partition began without current counters, in Unix milliseconds. Files that were saved
   * earlier have counters that it lacks.
   *
   * The time travels with the counters, through handovers and complete copies, so it also says
   * whether the counters here are current. It is 0 if they are not: before the first complete copy,
   * after a gap in the copy, and once the changes go to another backup. `createdAt ||= …` thus
   * keeps the time of current counters, and a leader that has found none begins with its own time.
   */
  createdAt = 0;
  /**
   * Set while this instance has counters that the next leader may lack: the time at which they were
   * current, in Unix milliseconds.
   */
  unreturnedAt: number | undefined;

  constructor(number: number) {
    this.number = number;
  }

  /**
   * Takes note of when the counters of the current leader began. If that was after this instance
   * got its copy, the leader has begun without the copy, which this instance must then return.
   */
  noteCreation(createdAt: number): void {
    const hasCurrentCopy = this.copy?.isComplete === true && this.createdAt !== 0;
    if (hasCurrentCopy && createdAt > this.createdAt) this.unreturnedAt ??= this.createdAt;
  }

  /** Whether this instance has received all counters from that leader. */
  hasCopyFrom(leader: string | undefined): boolean {
    return this.copy?.isComplete === true && this.copy.from === leader;
  }
}

/** All partitions, in the order of their numbers. */
export class Partitions {
  readonly all = Array.from({ length: PARTITIONS }, (_, number) => new Partition(number));

  /** Returns a partition. Numbers from peers have been validated with their message. */
  at(number: number): Partition {
    const partition = this.all[number];
    assert(partition, 'the partition does not exist');
    return partition;
  }
}

/** What leadership, claims, replication and offers all work with. */
export interface LeaderContext {
  /** The address of this instance. */
  readonly self: string;
  readonly partitions: Partitions;
  readonly protocol: Protocol;
  readonly ledger: Ledger;
  readonly membership: Membership;
  readonly candidates: Candidates;
  readonly ranking: Ranking;
  readonly clock: Clock;
}
