/** A schedule describes one run of the fault test. It is plain data, so it can be saved. */

/**
 * The role that a server had at the start of the round: `p` stands for a primary, and `r` for a
 * replica. In a Cluster, `r0` is the replica of `p0`. Sentinel has only `p0`, `r0` and `r1`.
 */
export type NodeRole = `${'p' | 'r'}${0 | 1 | 2}`;
export type GatewayRole = `g${0 | 1 | 2}`;
export type Role = NodeRole | GatewayRole;

export const PRIMARIES = ['p0', 'p1', 'p2'] as const;
export const REPLICAS = ['r0', 'r1', 'r2'] as const;
export const CLUSTER_NODES = [...PRIMARIES, ...REPLICAS] as const;
export const SENTINEL_NODES = ['p0', 'r0', 'r1'] as const;
export const GATEWAYS = ['g0', 'g1', 'g2'] as const;

/** Selects processes of a host. With Sentinel, each host runs a server and a sentinel. */
export type Target = 'server' | 'sentinel' | 'both';

/** What a crash destroys. After a loss of `data`, a server still knows its identity and role. */
export type Loss = 'nothing' | 'data' | 'disk';

/** Replaces pods. They keep their names and disks, but not their IP addresses. */
export interface PodMove {
  readonly kind: 'move';
  readonly nodes: readonly NodeRole[];
  /** With `swapped`, each pod but the last gets the former address of the next pod. */
  readonly addresses: 'new' | 'swapped';
  readonly awaySeconds: number;
  /** How long the names still resolve to the old addresses after the pods are back. */
  readonly dnsLagSeconds: number;
}

/** Drops the packets between gateways and nodes, in one direction or in both. */
export interface Cut {
  readonly kind: 'cut';
  readonly gateways: readonly GatewayRole[];
  readonly nodes: readonly NodeRole[];
  readonly drops: 'requests' | 'replies' | 'both';
}

/** A fault, or a pause between faults. A fault without a duration lasts until the repair. */
export type ScheduleStep =
  | { kind: 'wait'; seconds: number }
  | { kind: 'crash' | 'restart'; node: NodeRole; target: Target; loses: Loss }
  | { kind: 'freeze'; node: NodeRole; target: Target; seconds: number }
  // A host that is on neither side reaches both sides.
  | { kind: 'split'; side: readonly Role[]; otherSide: readonly Role[] }
  | Cut
  | { kind: 'heal-network' }
  | PodMove
  | { kind: 'dns-outage'; seconds: number }
  | { kind: 'freeze-gateway'; gateway: GatewayRole; seconds: number }
  | { kind: 'restart-gateway' | 'idle-gateway'; gateway: GatewayRole }
  | { kind: 'kill-connections' | 'flush-scripts' }
  | { kind: 'fill-memory'; node: NodeRole }
  // The password files change this long after Redis, or before it if the number is negative.
  | { kind: 'change-password'; fileLagSeconds: number }
  // CLUSTER FAILOVER and SENTINEL FAILOVER.
  | { kind: 'handover' | 'sentinel-failover'; node: NodeRole }
  // CLUSTER FAILOVER TAKEOVER, which needs no consent of other nodes.
  | { kind: 'takeover'; nodes: readonly NodeRole[] }
  | { kind: 'reshard'; from: NodeRole; to: NodeRole };

/**
 * The addresses in the configuration of a gateway: the first node, the first three, or all of them.
 * `service` is one name for all nodes, and `url` is a name that follows the primary of Sentinel.
 */
export type Seeds = 'one' | 'three' | 'all' | 'service' | 'url';

export interface ClusterSetup {
  readonly kind: 'cluster';
  /** Whether nodes announce host names instead of IP addresses. */
  readonly announcesNames: boolean;
  readonly requiresFullCoverage: boolean;
}

export interface SentinelSetup {
  readonly kind: 'sentinel';
  /** Whether servers and sentinels announce host names instead of IP addresses. */
  readonly announcesNames: boolean;
  /** Whether a primary without a replica rejects writes (`min-replicas-to-write`). */
  readonly requiresReplica: boolean;
}

export interface Schedule {
  readonly store: ClusterSetup | SentinelSetup;
  readonly seeds: Readonly<Record<GatewayRole, Seeds>>;
  /**
   * By default, a fresh client has the seeds of the gateway that it is compared with. Set this to
   * demand that gateways also use the nodes that they have discovered.
   */
  readonly freshClientSeeds?: Seeds;
  /** The faults of a round overlap. Everything is repaired before the next round. */
  readonly rounds: readonly (readonly ScheduleStep[])[];
}
