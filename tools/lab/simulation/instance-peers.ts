/** Connects a simulated instance to its peers: membership, messages and their codec. */
import type { Member, Membership, Peer } from '../../../src/cluster/cluster.ts';
import { Swim } from '../../../src/cluster/membership/swim.ts';
import { untilReached } from '../../../src/cluster/membership/until-reached.ts';
import type { Config } from '../../../src/config/config.ts';
import { silentLogger } from '../../../src/core/logger.ts';
import type { Random } from '../../../src/core/random.ts';
import { usesPeers } from '../../../src/core/sharings.ts';
import { silentTelemetry } from '../../../src/core/telemetry.ts';
import type { SharingName } from '../../../src/core/types.ts';
import { CounterMemory } from '../../../src/sharing/counter-map.ts';
import { LeaderSharing } from '../../../src/sharing/leaders/leader-sharing.ts';
import { RegisteredCandidates } from '../../../src/sharing/leaders/registered-candidates.ts';
import { decodeCounters, encodeCounters } from '../../../src/sharing/replicated/counter-codec.ts';
import type { CounterMessage } from '../../../src/sharing/replicated/counter-message.ts';
import { GossipStrategy } from '../../../src/sharing/replicated/gossip-strategy.ts';
import { MeshStrategy } from '../../../src/sharing/replicated/mesh-strategy.ts';
import type {
  CounterCodec,
  ReplicatedStrategy,
} from '../../../src/sharing/replicated/replicated-strategy.ts';
import type { Strategy } from '../../../src/sharing/strategy.ts';
import type { InstanceClock } from './instance-clock.ts';
import type { PeerNetwork, PeerProcess } from './peer-network.ts';
import type { PeerRegistry } from './peer-registry.ts';

/** Decodes a message once for all receivers, which never change it. */
const CODEC: CounterCodec = {
  encode: encodeCounters,
  decode: (payload: Uint8Array & { message?: CounterMessage }) => {
    payload.message ??= decodeCounters(payload);
    return payload.message;
  },
};
const JOIN_MS = 2_000;
const TIMEOUT_MS = 50;

/**
 * Knows all instances from the start. It replaces the shipped membership if nothing fails, because
 * that takes most of the time of a simulation with hundreds of instances.
 */
class FixedMembership implements Membership {
  readonly self: Peer;
  readonly peers: readonly Member[];
  readonly visibleShare = 1;
  readonly isReached = true;

  constructor(self: Peer, addresses: readonly string[]) {
    const others = addresses.filter((address) => address !== self.address);
    this.self = self;
    this.peers = others.map((address) => ({ ...self, address, state: 'alive', since: 0 }));
  }
  get all(): readonly Member[] {
    return this.peers;
  }
  receivedFrom(): void {}
  async verify(): Promise<void> {}
}

/** What all instances have in common. */
export interface SimulatedPeers {
  readonly network: PeerNetwork;
  readonly registry: PeerRegistry;
  /** Whether instances may fail. */
  readonly canFail: boolean;
}
/** What an instance needs to join the simulated peers. */
export interface InstancePeersOptions extends SimulatedPeers {
  /** Number of the instance. */
  readonly on: number;
  readonly config: Config;
  readonly clock: InstanceClock;
  readonly random: Random;
}

/**
 * What `PeerSharing` is in a real instance: the shipped membership and strategies, on the simulated
 * network.
 */
export class InstancePeers {
  readonly strategies = new Map<SharingName, Strategy>();
  readonly #replicated: ReplicatedStrategy[] = [];
  readonly #leaders: LeaderSharing[] = [];
  #registered: RegisteredCandidates | undefined;
  readonly #swim: Swim | undefined;
  readonly #network: PeerNetwork;
  readonly #clock: InstanceClock;

  constructor({ on, config, network, registry, canFail, clock, random }: InstancePeersOptions) {
    const { intervalMs = 0, fanout = 0 } = config.peers ?? {};
    const self = { address: network.addresses[on] ?? '', incarnation: clock.now() };
    const process: PeerProcess = {
      on,
      self,
      clock,
      receivers: new Map(),
      onReceived: (peer, hasConnected) => this.#swim?.receivedFrom(peer, hasConnected),
    };
    network.add(process);
    this.#network = network;
    this.#clock = clock;
    const common = { clock, random, telemetry: silentTelemetry, logger: silentLogger };
    this.#swim = canFail
      ? new Swim({ ...common, self, channel: network.channel(process, 'membership') })
      : undefined;
    const membership = this.#swim ?? new FixedMembership(self, network.addresses);
    const memory = new CounterMemory(1e9);
    for (const sharing of new Set([...config.limits.values()].map((limit) => limit.sharing))) {
      if (!usesPeers(sharing)) continue;
      const options = {
        ...common,
        membership,
        channel: network.channel(process, sharing),
        maxKeys: 100_000,
        memory,
      };
      if (sharing === 'mesh' || sharing === 'gossip') {
        const replicated = { ...options, codec: CODEC, intervalMs };
        const strategy =
          sharing === 'mesh'
            ? new MeshStrategy(replicated)
            : new GossipStrategy({ ...replicated, fanout });
        this.#replicated.push(strategy);
        this.strategies.set(sharing, strategy);
        continue;
      }
      if (sharing === 'leader') {
        const store = registry.connect(clock, () => !network.isApart(on));
        this.#registered = new RegisteredCandidates({ ...common, membership, store });
      }
      const candidates = sharing === 'leader' ? this.#registered : undefined;
      const liveInstances = (): number => membership.peers.length + 1;
      const leaders = new LeaderSharing({
        ...options,
        sharing,
        candidates,
        liveInstances,
        timeoutMs: TIMEOUT_MS,
      });
      this.#leaders.push(leaders);
      this.strategies.set(sharing, leaders.strategy);
    }
  }

  async start(): Promise<void> {
    for (const strategy of this.#replicated) strategy.listen();
    this.#swim?.start();
    this.#swim?.discovered(this.#network.addresses);
    await this.#swim?.joined(JOIN_MS);
    if (this.#swim !== undefined) await untilReached(this.#swim, this.#clock);
    await this.#registered?.start();
    await Promise.all(this.#leaders.map(({ holdings }) => holdings.start()));
    await Promise.all([...this.strategies.values()].map((strategy) => strategy.start()));
  }

  async close(): Promise<void> {
    for (const strategy of this.strategies.values()) await strategy.close();
    this.#swim?.stop();
    await Promise.all(this.#leaders.map((leaders) => leaders.close()));
    await this.#registered?.stop();
  }
}
