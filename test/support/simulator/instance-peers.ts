/** Connects the shipped wiring of peers to the simulated network and registry. */

import { PEER_SHARINGS } from '../../../src/base/vocabulary/sharings.ts';
import type { Config } from '../../../src/config/config.ts';
import type { Member, Peer } from '../../../src/extensions/peers/peer.ts';
import type {
  OwnedMembership,
  PeerConnections,
} from '../../../src/extensions/peers/peer-connections.ts';
import { Peers } from '../../../src/extensions/peers/peers.ts';
import type { SharingModules } from '../../../src/runtime/limiter/instance-sharing.ts';
import type { InstanceClock } from './instance-clock.ts';
import type { PeerNetwork, PeerProcess } from './peer-network.ts';
import { peerAddressOf } from './peer-network.ts';
import type { PeerRegistry } from './peer-registry.ts';

/**
 * Knows all instances from the start. It replaces the shipped membership if nothing fails, because
 * that takes most of the time of a simulation with hundreds of instances.
 */
class FixedMembership implements OwnedMembership {
  readonly self: Peer;
  readonly peers: readonly Member[];
  readonly visibleShare = 1;
  readonly isReached = true;
  readonly isTaken = false;
  readonly isIsolated = false;
  readonly arePingsUnanswered = false;

  constructor(self: Peer, addresses: readonly string[]) {
    const others = addresses.filter((address) => address !== self.address);
    this.self = self;
    this.peers = others.map((address) => ({ ...self, address, state: 'alive', since: 0 }));
  }
  get all(): readonly Member[] {
    return this.peers;
  }
  get fleetSize(): number {
    return this.peers.length + 1;
  }
  silentSeeds(): readonly string[] {
    return [];
  }
  hasUntriedSeed(): boolean {
    return false;
  }
  seedsWithOtherFormat(): readonly string[] {
    return [];
  }
  receivedFrom(): void {}
  async verify(): Promise<void> {}
  start(): void {}
  discovered(): void {}
  async joined(): Promise<void> {}
  stop(): void {}
}

/** What all instances have in common. */
export interface SimulatedPeers {
  readonly network: PeerNetwork;
  readonly registry: PeerRegistry;
  /** Whether instances may fail. */
  readonly canFail: boolean;
}

/** Returns what the instance number `on` would have loaded for the peers of its configuration. */
export function peerModules(config: Config, on: number): SharingModules['peers'] {
  if (config.peers === undefined) return undefined;

  // Strategies that no limit uses would only slow down simulations with hundreds of instances.
  const used = new Set(Array.from(config.limits.values(), (limit) => limit.sharing));
  const sharings = PEER_SHARINGS.filter((name) => used.has(name));
  const setup = { config: config.peers, etcd: undefined, address: peerAddressOf(on), sharings };
  return { Peers, setup };
}

/** Adds a process to the simulated network, and returns its connections. */
export function connectSimulatedPeers(
  { network, registry, canFail }: SimulatedPeers,
  on: number,
  self: Peer,
  clock: InstanceClock,
): PeerConnections {
  let onReceived: PeerProcess['onReceived'] = () => {};
  let onDiscovered: PeerProcess['onDiscovered'] = () => {};
  const process: PeerProcess = {
    on,
    self,
    clock,
    receivers: new Map(),
    onReceived: (peer, hasConnected) => onReceived(peer, hasConnected),
    onDiscovered: (addresses) => onDiscovered(addresses),
  };
  network.add(process);

  return {
    discovery: {
      source: 'hosts',
      start: async (found) => {
        onDiscovered = found;
        found(network.addresses);
      },
      stop: async () => {},
    },
    leaderRegistry: registry.connect(clock, () => network.reachesEtcd(on)),
    membership: canFail ? undefined : new FixedMembership(self, network.addresses),
    channel: (traffic) => network.channel(process, traffic),
    onReceived: (listener) => {
      onReceived = listener;
    },
    clockAheadMs: () => undefined,
    listen: async () => {},
    close: async () => {},
  };
}
