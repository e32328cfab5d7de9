/** What an instance tells operators about its peers, in the admin API and in the metrics. */

import type { LeaderSharingName } from '../../base/vocabulary/sharings.ts';
import type { PeerStates } from '../../telemetry/metrics/gauges.ts';
import type { Member, Peer } from './peer.ts';

/** The peers and leaders, as seen by this instance. */
export interface PeersStatus {
  readonly self: Peer;
  /** How peers are found: `hosts`, `file`, `dns`, `redis` or `etcd`. */
  readonly discovery: string;
  /** The fraction of the known instances that are reachable, including this one. */
  readonly visibleShare: number;
  /** Whether this instance has no peer, although discovery has listed one for 15 s. */
  readonly isIsolated: boolean;
  readonly peers: readonly MemberStatus[];
  readonly leaders: readonly LeaderStatus[];
  readonly failures: PeerFailures;
}

/** What does not work for an instance, apart from what the states of its peers show. */
export interface PeerFailures {
  /** Why the source of the peers' addresses cannot be read. */
  readonly discoveryError?: string | undefined;
  /** Why etcd is unavailable, while that keeps the instance from leading. */
  readonly etcdError?: string | undefined;
  /** Whether peers are running, but do not answer pings. */
  readonly arePingsUnanswered: boolean;
  /** Whether another running instance advertises the address of this instance. */
  readonly isAddressTaken: boolean;
}

/** A known peer, which may be dead or gone. */
export interface MemberStatus extends Member {
  /** When the peer has entered its state, in Unix milliseconds. */
  readonly since: number;
  /** By how many milliseconds its clock is ahead, if that has been measured. */
  readonly clockAheadMs?: number | undefined;
}

/** An instance that leads partitions of the counters. */
export interface LeaderStatus {
  readonly sharing: LeaderSharingName;
  readonly address: string;
  /** The number of partitions that it leads. */
  readonly partitions: number;
}

/** Counts the peers in each state, and finds the largest difference to the clock of a live peer. */
export function countStates(peers: readonly MemberStatus[]): PeerStates {
  const states = { alive: 0, suspect: 0, dead: 0, gone: 0 };
  let clockDifference = 0;
  for (const { state, clockAheadMs } of peers) {
    states[state] += 1;
    if (state !== 'alive' || clockAheadMs === undefined) continue;
    clockDifference = Math.max(clockDifference, Math.abs(clockAheadMs));
  }
  return { ...states, clockDifference };
}
