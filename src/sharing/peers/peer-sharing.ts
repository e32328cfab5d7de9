import { hostname } from 'node:os';
import type { Member, Peer } from '../../cluster/cluster.ts';
import type { Discovery } from '../../cluster/discovery/discovery.ts';
import { DnsDiscovery } from '../../cluster/discovery/dns-discovery.ts';
import { FileDiscovery } from '../../cluster/discovery/file-discovery.ts';
import type { RegistryStore } from '../../cluster/discovery/registry-discovery.ts';
import {
  EtcdRegistryStore,
  RegistryDiscovery,
} from '../../cluster/discovery/registry-discovery.ts';
import type { EtcdClient } from '../../cluster/etcd/etcd-client.ts';
import { Swim } from '../../cluster/membership/swim.ts';
import { untilReached } from '../../cluster/membership/until-reached.ts';
import { TcpTransport } from '../../cluster/transport/tcp-transport.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import { UdpTransport } from '../../cluster/transport/udp-transport.ts';
import { Messenger } from '../../cluster/wire/messenger.ts';
import type { PeerClocks } from '../../cluster/wire/peer-clocks.ts';
import { formatAddress } from '../../config/addresses.ts';
import type { Address, PeersConfig } from '../../config/config.ts';
import type { Clock } from '../../core/clock.ts';
import { SluiceError } from '../../core/errors.ts';
import type { Logger } from '../../core/logger.ts';
import type { Random } from '../../core/random.ts';
import { usesPeers } from '../../core/sharings.ts';
import type { Telemetry } from '../../core/telemetry.ts';
import type { LeaderSharingName, ReplicatedSharing, SharingName } from '../../core/types.ts';
import { syncWithPeers } from '../../customers/records/peer-record-store.ts';
import type { Records } from '../../customers/records/records.ts';
import type { PeerStates } from '../../telemetry/metrics.ts';
import type { TopSummary } from '../../telemetry/top-keys.ts';
import type { CounterMemory } from '../counter-map.ts';
import { DataFile } from '../data-file.ts';
import { LeaderSharing } from '../leaders/leader-sharing.ts';
import { RegisteredCandidates } from '../leaders/registered-candidates.ts';
import type { SavedCounter } from '../leaders/types.ts';
import { PARTITIONS } from '../leaders/types.ts';
import { decodeCounters, encodeCounters } from '../replicated/counter-codec.ts';
import { GossipStrategy } from '../replicated/gossip-strategy.ts';
import { MeshStrategy } from '../replicated/mesh-strategy.ts';
import type { ReplicatedStrategy } from '../replicated/replicated-strategy.ts';
import type { Strategy } from '../strategy.ts';
import { PeerTopKeys } from './peer-top-keys.ts';

export interface PeerSharingDeps {
  /** At which peers reach this instance. */
  readonly address: Address;
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  readonly logger: Logger;
  /** Directory in which leaders save their counters. */
  readonly data: string | undefined;
  /** {@link PeerSharing.stop} closes the client. */
  readonly etcd: { readonly client: EtcdClient; readonly prefix: string } | undefined;
  /** For `discovery: { registry: redis }`. */
  readonly redisRegistry: RegistryStore | undefined;
  /** Maximum number of counters per strategy. */
  readonly maxKeys: number;
  readonly memory: CounterMemory;
  /** undefined: they are in Redis. */
  readonly records: Records | undefined;
  /** Start time of this process, Unix milliseconds. */
  readonly startedAt: number;
  /** The busiest keys of a limit on this instance; undefined if the limit does not exist. */
  readonly top: (limit: string) => TopSummary | undefined;
}

/** The peers and leaders, as seen by this instance. */
export interface PeersReport {
  readonly self: Peer;
  /** `hosts`, `file`, `dns`, `redis` or `etcd`. */
  readonly discovery: string;
  readonly visibleShare: number;
  /** Here, `since` is in Unix milliseconds. */
  readonly peers: readonly (Member & { readonly clockAheadMs?: number | undefined })[];
  readonly leaders: readonly LeaderReport[];
}

export interface LeaderReport {
  readonly sharing: LeaderSharingName;
  readonly address: string;
  /** Number of partitions that it leads. */
  readonly partitions: number;
}

/** Maximum wait for a peer at startup. Running peers respond within milliseconds. */
const JOIN_MS = 2_000;

/**
 * All components that share limits without Redis: transport, membership, discovery, and four
 * sharing strategies. A strategy that no limit uses is not started and sends nothing. A reload can
 * start it.
 */
export class PeerSharing {
  readonly strategies: ReadonlyMap<SharingName, Strategy>;
  readonly topKeys: PeerTopKeys;
  readonly #deps: PeerSharingDeps;
  readonly #isAddressGiven: boolean;
  readonly #transport: Transport;
  readonly #membership: Swim;
  readonly #clocks: PeerClocks;
  readonly #discovery: Discovery;
  readonly #replicated: ReadonlyMap<SharingName, ReplicatedStrategy>;
  readonly #leaders = new Map<LeaderSharingName, LeaderSharing>();
  /** Those that may lead with `leader`. */
  readonly #registered: RegisteredCandidates | undefined;
  readonly #files: DataFile<SavedCounter>[] = [];
  readonly #started = new Map<SharingName, Promise<void>>();

  constructor(config: PeersConfig, deps: PeerSharingDeps) {
    const { clock, random, telemetry, logger, etcd, maxKeys, memory, startedAt } = deps;
    const { listen, intervalMs, timeoutMs, fanout, forgetAfterMs } = config;
    this.#deps = deps;
    this.#isAddressGiven = config.advertise !== undefined;
    const self: Peer = { address: formatAddress(deps.address), incarnation: startedAt };
    const transportOptions = { listen, clock, random, telemetry };
    this.#transport =
      config.transport === 'udp'
        ? new UdpTransport(transportOptions)
        : new TcpTransport(transportOptions);
    // Configurations without a secret only allow peers on loopback.
    const secret = config.secret ?? '';
    const messenger = new Messenger({
      self,
      secret,
      transport: this.#transport,
      clock,
      telemetry,
      logger,
    });
    const channel = messenger.channel('membership');
    const membership = new Swim({ self, channel, clock, random, logger, telemetry, forgetAfterMs });
    messenger.onReceived((from, hasConnected) => membership.receivedFrom(from, hasConnected));
    this.#membership = membership;
    this.#clocks = messenger.clocks;
    this.#discovery = this.#createDiscovery(config.discovery, self);

    const codec = { encode: encodeCounters, decode: decodeCounters };
    const common = { clock, random, membership, telemetry, codec, intervalMs, maxKeys, memory };
    const optionsFor = (sharing: ReplicatedSharing) => ({
      ...common,
      channel: messenger.channel(sharing),
    });
    this.#replicated = new Map<SharingName, ReplicatedStrategy>([
      ['mesh', new MeshStrategy(optionsFor('mesh'))],
      ['gossip', new GossipStrategy({ ...optionsFor('gossip'), fanout })],
    ]);
    const leaderOptions = { ...deps, membership, timeoutMs };
    const lead = (sharing: LeaderSharingName, candidates?: RegisteredCandidates): void => {
      const channel = messenger.channel(sharing);
      // Registered instances behind a network partition still use their shares of a limit.
      const liveInstances = (): number =>
        candidates === undefined
          ? this.instances
          : Math.max(this.instances, candidates.addresses.length);
      const options = { ...leaderOptions, sharing, channel, candidates, liveInstances };
      this.#leaders.set(sharing, new LeaderSharing(options));
    };
    lead('random-leaders');
    if (etcd !== undefined) {
      const store = new EtcdRegistryStore({ ...etcd, prefix: `${etcd.prefix}/leaders` });
      this.#registered = new RegisteredCandidates({ store, membership, clock, logger });
      lead('leader', this.#registered);
    }
    const leading = Array.from(
      this.#leaders,
      ([sharing, { strategy }]) => [sharing, strategy] as const,
    );
    this.strategies = new Map<SharingName, Strategy>([...this.#replicated, ...leading]);
    const top = { host: hostname(), own: deps.top };
    if (deps.records) syncWithPeers(deps.records, messenger.channel('records'), membership, random);
    this.topKeys = new PeerTopKeys({
      clock,
      logger,
      channel: messenger.channel('top'),
      membership,
      telemetry,
      ...top,
    });
  }

  #createDiscovery(
    { hosts, file, dns, registry }: PeersConfig['discovery'],
    { address }: Peer,
  ): Discovery {
    const { clock, logger, etcd, redisRegistry } = this.#deps;
    if (hosts !== undefined) {
      return {
        source: 'hosts',
        start: async (found) => found(hosts.map(formatAddress)),
        stop: async () => {},
      };
    }
    if (file !== undefined) return new FileDiscovery({ file, clock, logger });
    if (dns !== undefined) return new DnsDiscovery({ ...dns, clock, logger });
    // Validation ensures that the registry is configured.
    const store = (
      registry === 'redis' ? redisRegistry : etcd && new EtcdRegistryStore(etcd)
    ) as RegistryStore;
    return new RegistryDiscovery({ source: registry, store, address, clock, logger });
  }

  /** Number of alive and suspect instances, including this one. */
  get instances(): number {
    return this.#membership.peers.length + 1;
  }

  /** Number of counters in memory. */
  get size(): number {
    let size = 0;
    for (const { size: counters } of this.#replicated.values()) size += counters;
    for (const { ledger } of this.#leaders.values()) size += ledger.size;
    return size;
  }

  /**
   * Joins the cluster and syncs the counters. Resolves even if there are no peers.
   * @throws SluiceError SLUICE_LISTEN, also if an address that was found automatically is wrong
   */
  async start(used: readonly SharingName[]): Promise<void> {
    const membership = this.#membership;
    for (const sharing of used) this.#replicated.get(sharing)?.listen();
    await this.#transport.start();
    membership.start();
    await this.#discovery.start((addresses) => membership.discovered(addresses));
    await membership.joined(JOIN_MS);
    const { self, peers } = membership;
    const fields = { self: self.address, peers: peers.length, discovery: this.#discovery.source };
    this.#deps.logger.info(fields, 'peers: joined');
    await this.#checkAddress();
    await this.use(used);
  }

  /**
   * Finds an address at which peers cannot reach this instance, such as one in a network of Docker.
   */
  async #checkAddress(): Promise<void> {
    const { clock, logger } = this.#deps;
    const membership = this.#membership;
    const isReached = await untilReached(membership, clock);
    if (isReached && !membership.isTaken) return;

    const { address } = membership.self;
    const problem = membership.isTaken ? 'another instance uses' : 'no peer can connect to';
    const message = `peers: ${problem} ${address}, the address of this instance`;
    const hint = 'set peers.advertise to the address at which peers reach it';
    if (this.#isAddressGiven) {
      logger.error({ hint }, message);
      return;
    }
    await this.stop();
    throw new SluiceError('SLUICE_LISTEN', `${message} (${hint})`);
  }

  /** Starts the given strategies unless they are running. Resolves when they have synced. */
  async use(used: readonly SharingName[]): Promise<void> {
    for (const sharing of used) {
      if (usesPeers(sharing) && !this.#started.has(sharing))
        this.#started.set(sharing, this.#startOne(sharing));
    }
    await Promise.all(this.#started.values());
  }

  async #startOne(sharing: SharingName): Promise<void> {
    if (sharing === 'leader') await this.#registered?.start();
    if (sharing === 'leader' || sharing === 'random-leaders') await this.#startLeaders(sharing);
    await this.strategies.get(sharing)?.start();
  }

  async #startLeaders(sharing: LeaderSharingName): Promise<void> {
    const { data: directory, clock, logger, address } = this.#deps;
    const leaders = this.#leaders.get(sharing);
    await leaders?.holdings.start();
    if (leaders === undefined || directory === undefined) return;
    const name = `${sharing}-${address.port}`;
    const read = function* (): Iterable<SavedCounter> {
      for (let partition = 0; partition < PARTITIONS; partition++)
        yield* leaders.ledger.read(partition);
    };
    const file = new DataFile({ content: 'counters', directory, name, clock, logger, read });
    this.#files.push(file);
    await file.start((savedAt, counters) => leaders.holdings.offer(savedAt, counters));
  }

  /**
   * Broadcasts the last changes, hands over the partitions of this instance, and leaves the
   * cluster.
   */
  async stop(): Promise<void> {
    await Promise.allSettled(this.#started.values());
    for (const sharing of this.#started.keys()) await this.strategies.get(sharing)?.close();
    await Promise.all(this.#files.map((file) => file.close()));
    this.#membership.stop();
    await Promise.all([
      this.#discovery.stop(),
      ...Array.from(this.#leaders.values(), (leaders) => leaders.close()),
    ]);
    if (this.#started.has('leader')) await this.#registered?.stop();
    this.#deps.etcd?.client.close();
    await this.#transport.stop();
  }

  /** The number of peers in each state, and how much their clocks differ. */
  states(): PeerStates {
    const states = { alive: 0, suspect: 0, dead: 0, gone: 0 };
    let clockDifference = 0;
    for (const { state, address } of this.#membership.all) {
      states[state] += 1;
      const ahead = state === 'alive' ? this.#clocks.differenceOf(address) : undefined;
      clockDifference = Math.max(clockDifference, Math.abs(ahead ?? 0));
    }
    return { ...states, clockDifference };
  }

  report(): PeersReport {
    const { clock } = this.#deps;
    const { self, visibleShare, all } = this.#membership;
    const epoch = clock.now() - clock.monotonic();
    return {
      self,
      discovery: this.#discovery.source,
      visibleShare,
      peers: all.map((member) => {
        const clockAheadMs = this.#clocks.differenceOf(member.address);
        return { ...member, since: Math.round(epoch + member.since), clockAheadMs };
      }),
      leaders: Array.from(this.#leaders).flatMap(([sharing, { holdings }]) => {
        if (!this.#started.has(sharing)) return [];
        const holders = Array.from(
          { length: PARTITIONS },
          (_, partition) => holdings.holderOf(partition) ?? [],
        ).flat();
        const led = Map.groupBy(holders, (address) => address);
        return Array.from(led, ([address, { length }]) => ({
          sharing,
          address,
          partitions: length,
        }));
      }),
    };
  }
}
