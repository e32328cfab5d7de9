/**
 * The names of the sharing strategies, and what the configuration and the limiter have to know
 * about each. `runtime/limiter/instance-sharing.ts` creates them.
 */

/** What the other parts of Sluice have to know about a sharing strategy. */
export interface Sharing {
  /** The blocks of the configuration that it requires. */
  readonly needs: readonly ('redis' | 'peers' | 'etcd')[];
  /** Whether a decision needs a network round trip. */
  readonly isRemote: boolean;
  /** Whether it supports `concurrency` limits. */
  readonly hasPermits: boolean;
  /** How its messages travel. Only a strategy that needs `peers` has a channel. */
  readonly channel?: {
    /**
     * The byte that marks its messages on the wire. Never change or reuse a number. The numbers up
     * to 9 are taken.
     */
    readonly subject: number;
    /** Whether a message is sealed once for all peers, instead of for its one receiver. */
    readonly isBroadcast: boolean;
  };
}

const DECLARED = {
  local: { needs: [], isRemote: false, hasPermits: true },
  redis: { needs: ['redis'], isRemote: true, hasPermits: true },
  mesh: {
    needs: ['peers'],
    isRemote: false,
    hasPermits: false,
    channel: { subject: 2, isBroadcast: true },
  },
  gossip: {
    needs: ['peers'],
    isRemote: false,
    hasPermits: false,
    channel: { subject: 3, isBroadcast: true },
  },
  leader: {
    needs: ['peers', 'etcd'],
    isRemote: true,
    hasPermits: true,
    channel: { subject: 7, isBroadcast: false },
  },
  'random-leaders': {
    needs: ['peers'],
    isRemote: true,
    hasPermits: true,
    channel: { subject: 8, isBroadcast: false },
  },
} as const satisfies Record<string, Sharing>;

/** The name of a sharing strategy, which determines how instances share the counters of a limit. */
export type SharingName = keyof typeof DECLARED;

/** The names of the strategies whose declaration has these properties. */
type NamesWith<Properties> = {
  [Name in SharingName]: (typeof DECLARED)[Name] extends Properties ? Name : never;
}[SharingName];

/** The sharing strategies in which every instance decides by a replica of the counters. */
export type ReplicatedSharing = NamesWith<{ channel: object; isRemote: false }>;

/** The sharing strategies in which the leader of a key decides. */
export type LeaderSharingName = NamesWith<{ channel: object; isRemote: true }>;

/** All sharing strategies, by their name in the configuration. */
export const SHARINGS: Readonly<Record<SharingName, Sharing>> = DECLARED;

/** The names of all sharing strategies. */
export const SHARING_NAMES = Object.keys(SHARINGS) as SharingName[];

/** Returns whether every instance decides by a replica of the counters. */
export function isReplicated(sharing: SharingName): sharing is ReplicatedSharing {
  return usesPeers(sharing) && !SHARINGS[sharing].isRemote;
}

/** Returns whether instances share counters with each other, without Redis. */
export function usesPeers(sharing: SharingName): sharing is ReplicatedSharing | LeaderSharingName {
  return SHARINGS[sharing].needs.includes('peers');
}

/** The names for which {@link isReplicated} is true. */
export const REPLICATED_SHARINGS: readonly ReplicatedSharing[] = SHARING_NAMES.filter(isReplicated);

/** The names of the strategies with leaders. */
export const LEADER_SHARINGS: readonly LeaderSharingName[] = ['leader', 'random-leaders'];

/** The names for which {@link usesPeers} is true. */
export const PEER_SHARINGS = SHARING_NAMES.filter(usesPeers);

/**
 * A bucket of a replica lasts at least one `peers.interval`, and a ban ends up to one bucket late.
 * A ban of this many intervals is therefore at most 10% too long.
 */
export const MIN_INTERVALS_PER_BAN = 10;
