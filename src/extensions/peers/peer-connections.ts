/** Everything through which an instance reaches its peers. Simulations replace it. */
import assert from 'node:assert/strict';
import type { Clock } from '../../base/clock.ts';
import type { ErrorLog, Logger } from '../../base/logger.ts';
import type { Random } from '../../base/random.ts';
import type { PeerTraffic, Telemetry } from '../../base/vocabulary/telemetry.ts';
import { formatAddress } from '../../config/addresses/address.ts';
import type { PeersConfig } from '../../config/config.ts';
import type { Discovery } from './discovery/discovery.ts';
import { DnsDiscovery } from './discovery/dns-discovery.ts';
import { FileDiscovery } from './discovery/file-discovery.ts';
import type { RegistryStore } from './discovery/registry-discovery.ts';
import { EtcdRegistryStore, RegistryDiscovery } from './discovery/registry-discovery.ts';
import type { EtcdClient } from './etcd/etcd-client.ts';
import type { Swim } from './membership/swim.ts';
import type { Channel, Membership, Peer } from './peer.ts';
import { TcpTransport } from './transport/tcp-transport.ts';
import { UdpTransport } from './transport/udp-transport.ts';
import { Messenger } from './wire/messenger.ts';

/** Membership, with the operations that only its owner calls. */
export type OwnedMembership = Membership &
  Pick<
    Swim,
    | 'start'
    | 'discovered'
    | 'joined'
    | 'isTaken'
    | 'isIsolated'
    | 'arePingsUnanswered'
    | 'fleetSize'
    | 'silentSeeds'
    | 'hasUntriedSeed'
    | 'seedsWithOtherFormat'
    | 'stop'
  >;

/** The network between peers, their discovery, and the registry of leaders. */
export interface PeerConnections {
  readonly discovery: Discovery;
  /** The store in which candidates of the strategy `leader` register, if there is etcd. */
  readonly leaderRegistry: RegistryStore | undefined;
  /** Replaces SWIM, for simulations in which no instance fails. */
  readonly membership?: OwnedMembership | undefined;
  /** Opens the channel for one kind of traffic. Call it once for each kind. */
  channel(traffic: PeerTraffic): Channel;
  /** Sets the listener that is called for each message, request and response of a peer. */
  onReceived(listener: Membership['receivedFrom']): void;
  /** Replaces the secrets of messages. Simulated networks have none. */
  useSecrets?(secrets: readonly string[]): void;
  /** Returns whether another process sends messages under the address of this instance. */
  isAddressTaken?(): boolean;
  /** Returns by how many milliseconds the clock of a peer is ahead, if that is known. */
  clockAheadMs(address: string): number | undefined;
  /**
   * Listens for peers.
   *
   * @throws SluiceError SLUICE_LISTEN if the port cannot be opened
   */
  listen(): Promise<void>;
  /** Closes all sockets. */
  close(): Promise<void>;
}

interface Etcd {
  readonly client: EtcdClient;
  /** The prefix of the keys that belong to this deployment. */
  readonly prefix: string;
}

/** What {@link connectPeers} depends on. */
export interface PeerConnectionsDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly telemetry: Telemetry;
  readonly logger: Logger;
  readonly errors: ErrorLog;
  /** {@link PeerConnections.close} closes the client. */
  readonly etcd: Etcd | undefined;
  /** The list of instances in Redis, for `discovery: { registry: redis }`. */
  readonly redisRegistry: RegistryStore | undefined;
}

/** Creates the connections that the `peers` block describes, without opening them. */
export function connectPeers(
  self: Peer,
  config: PeersConfig,
  deps: PeerConnectionsDeps,
): PeerConnections {
  const { clock, random, telemetry, logger, errors, etcd } = deps;

  const ConfiguredTransport = config.transport === 'udp' ? UdpTransport : TcpTransport;
  const transport = new ConfiguredTransport({ listen: config.listen, clock, random, telemetry });
  // Configurations without a secret only allow peers on loopback.
  const secrets = config.secrets ?? [''];
  const messenger = new Messenger({ self, secrets, transport, clock, telemetry, logger, errors });

  return {
    discovery: createDiscovery(config.discovery, self, deps),
    leaderRegistry: etcd && new EtcdRegistryStore({ ...etcd, prefix: `${etcd.prefix}/leaders` }),
    channel: (traffic) => messenger.channel(traffic),
    onReceived: (listener) => messenger.onReceived(listener),
    useSecrets: (changed) => messenger.useSecrets(changed),
    isAddressTaken: () => messenger.isAddressTaken,
    clockAheadMs: (address) => messenger.clocks.differenceOf(address),
    listen: async () => {
      await transport.start();
    },
    close: () => {
      etcd?.client.close();
      return transport.stop();
    },
  };
}

function createDiscovery(
  { hosts, file, dns, registry }: PeersConfig['discovery'],
  { address }: Peer,
  { clock, logger, errors, etcd, redisRegistry }: PeerConnectionsDeps,
): Discovery {
  if (hosts !== undefined) {
    return {
      source: 'hosts',
      start: async (found) => found(hosts.map(formatAddress)),
      stop: async () => {},
    };
  }
  if (file !== undefined) return new FileDiscovery({ file, clock, logger, errors });
  if (dns !== undefined) return new DnsDiscovery({ ...dns, clock, logger, errors });

  const store = registry === 'redis' ? redisRegistry : etcd && new EtcdRegistryStore(etcd);
  assert(store, 'validation ensures that the registry of peers is configured');
  return new RegistryDiscovery({ source: registry, store, address, clock, logger, errors });
}
