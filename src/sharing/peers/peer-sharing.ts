/** The connections of an instance to its peers, which all strategies without Redis use. */
import { hostname } from 'node:os';
import type { Channel, Member, Membership, Peer } from '../../cluster/cluster.ts';
import type { RegistryStore } from '../../cluster/discovery/registry-discovery.ts';
import { Swim } from '../../cluster/membership/swim.ts';
import { untilReached } from '../../cluster/membership/until-reached.ts';
import { formatAddress } from '../../config/addresses.ts';
import type { Address, PeersConfig } from '../../config/config.ts';
import { SluiceError } from '../../core/errors.ts';
import type { PeerTraffic } from '../../core/telemetry.ts';
import type { TopSummary } from '../../diagnosis/top-keys/top-summary.ts';
import type { PeerStates } from '../../telemetry/metrics/gauges.ts';
import type { LeaderReport } from '../hosting.ts';
import type { OwnedMembership, PeerConnections, PeerConnectionsDeps } from './peer-connections.ts';
import { connectPeers } from './peer-connections.ts';
import { PeerTopKeys } from './peer-top-keys.ts';

/** What {@link PeerSharing} depends on. */
export interface PeerSharingDeps extends PeerConnectionsDeps {
  /** The address at which peers reach this instance. */
  readonly address: Address;
  /** Replaces the connections to peers, for simulations. */
  readonly connectPeers?: ((self: Peer) => PeerConnections) | undefined;
  /** The start time of this process, in Unix milliseconds. */
  readonly startedAt: number;
  /** Returns the busiest keys of a limit on this instance, or undefined for an unknown limit. */
  readonly top: (limit: string) => TopSummary | undefined;
}

/** The peers and leaders, as seen by this instance. */
export interface PeersReport {
  readonly self: Peer;
  /** How peers are found: `hosts`, `file`, `dns`, `redis` or `etcd`. */
  readonly discovery: string;
  readonly visibleShare: number;
  /** In this report, `since` is in Unix milliseconds. */
  readonly peers: readonly (Member & { readonly clockAheadMs?: number | undefined })[];
  readonly leaders: readonly LeaderReport[];
}

/** The maximum wait for a peer at startup. Running peers respond within milliseconds. */
const JOIN_WAIT_MS = 2_000;

/**
 * The transport, membership and discovery of peers, created from the `peers` block of the
 * configuration. Each strategy gets a channel of its own on the one transport.
 */
export class PeerSharing {
  readonly config: PeersConfig;
  /** The address at which peers reach this instance. */
  readonly address: Address;
  /** The store in which candidates of the strategy `leader` register, if there is etcd. */
  readonly leaderRegistry: RegistryStore | undefined;
  readonly topKeys: PeerTopKeys;
  readonly #deps: PeerSharingDeps;
  readonly #connections: PeerConnections;
  readonly #membership: OwnedMembership;

  constructor(config: PeersConfig, deps: PeerSharingDeps) {
    const { clock, random, telemetry, logger } = deps;
    const { forgetAfterMs } = config;
    const self: Peer = { address: formatAddress(deps.address), incarnation: deps.startedAt };
    this.config = config;
    this.address = deps.address;
    this.#deps = deps;

    const connections = deps.connectPeers?.(self) ?? connectPeers(self, config, deps);
    this.#connections = connections;
    this.leaderRegistry = connections.leaderRegistry;

    const channel = this.channel('membership');
    const membership =
      connections.membership ??
      new Swim({ self, channel, clock, random, logger, telemetry, forgetAfterMs });
    connections.onReceived((from, hasConnected) => membership.receivedFrom(from, hasConnected));
    this.#membership = membership;

    this.topKeys = new PeerTopKeys({
      clock,
      logger,
      telemetry,
      membership,
      channel: this.channel('top'),
      host: hostname(),
      own: deps.top,
    });
  }

  /** The peers that this instance knows. */
  get membership(): Membership {
    return this.#membership;
  }

  /** The number of alive and suspect instances, including this one. */
  get instances(): number {
    return this.#membership.peers.length + 1;
  }

  /** The number of instances that may be running, including this one and unreachable ones. */
  get fleetSize(): number {
    return this.#membership.fleetSize;
  }

  /** Opens the channel for one kind of traffic. Call it once for each kind. */
  channel(traffic: PeerTraffic): Channel {
    return this.#connections.channel(traffic);
  }

  /** Applies the settings that a reload can change: the secrets. */
  reload({ secrets }: PeersConfig): void {
    if (secrets !== undefined) this.#connections.useSecrets?.(secrets);
  }

  /**
   * Listens for peers and joins them. Resolves even if there are no peers.
   *
   * @throws SluiceError SLUICE_LISTEN if the port cannot be opened
   */
  async join(): Promise<void> {
    const membership = this.#membership;
    const { discovery } = this.#connections;
    await this.#connections.listen();
    membership.start();
    await discovery.start((addresses) => membership.discovered(addresses));
    await membership.joined(JOIN_WAIT_MS);

    const { self, peers } = membership;
    const fields = { self: self.address, peers: peers.length, discovery: discovery.source };
    this.#deps.logger.info(fields, 'peers: joined');
  }

  /**
   * Checks that peers reach this instance at its address, which fails for an address in a network
   * of Docker, for example. A configured address only causes an error in the log, because it may
   * become reachable later.
   *
   * @throws SluiceError SLUICE_LISTEN if an address that was found automatically is wrong
   */
  async checkAddress(): Promise<void> {
    const { clock, logger } = this.#deps;
    const membership = this.#membership;
    const isReached = await untilReached(membership, clock);
    if (isReached && !membership.isTaken) return;

    const { address } = membership.self;
    const problem = membership.isTaken ? 'another instance uses' : 'no peer can connect to';
    const message = `peers: ${problem} ${address}, the address of this instance`;
    const hint = 'set peers.advertise to the address at which peers reach it';
    if (this.config.advertise === undefined) {
      throw new SluiceError('SLUICE_LISTEN', `${message} (${hint})`);
    }
    logger.error({ hint }, message);
  }

  /**
   * Says goodbye to the peers, and closes all connections.
   *
   * @param handOver runs after the goodbye, while messages can still be sent
   */
  async leave(handOver: () => Promise<unknown>): Promise<void> {
    this.#membership.stop();
    await Promise.all([this.#connections.discovery.stop(), handOver()]);
    await this.#connections.close();
  }

  /** Returns the number of peers in each state, and the largest difference between clocks. */
  states(): PeerStates {
    const states = { alive: 0, suspect: 0, dead: 0, gone: 0 };
    let clockDifference = 0;
    for (const { state, address } of this.#membership.all) {
      states[state] += 1;
      const aheadMs = state === 'alive' ? this.#connections.clockAheadMs(address) : undefined;
      if (aheadMs !== undefined) clockDifference = Math.max(clockDifference, Math.abs(aheadMs));
    }
    return { ...states, clockDifference };
  }

  /** Describes the peers and the given leaders for the admin API. */
  report(leaders: readonly LeaderReport[]): PeersReport {
    const { clock } = this.#deps;
    const { self, visibleShare, all } = this.#membership;
    const monotonicEpoch = clock.now() - clock.monotonic();
    const peers = all.map((member) => ({
      ...member,
      since: Math.round(monotonicEpoch + member.since),
      clockAheadMs: this.#connections.clockAheadMs(member.address),
    }));
    const discovery = this.#connections.discovery.source;
    return { self, discovery, visibleShare, peers, leaders };
  }
}
