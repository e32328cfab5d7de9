/** A Redis Cluster of three primaries with one replica each, set up as the guides recommend. */
import { hashSlot, SLOTS } from '../../../src/redis/connections/hash-slot.ts';
import { eventually } from '../../support/time/eventually.ts';
import { repairCluster } from './cluster-repair.ts';
import type { ClusterSetup, Seeds } from './schedule.ts';
import { CLUSTER_NODES, PRIMARIES } from './schedule.ts';
import type { RedisCommand } from './server.ts';
import { REDIS_PORT, Server } from './server.ts';
import type { FreshClient, Writes } from './store.ts';
import { dnsNameOf, KEY_PREFIX, SERVICE_NAME, Store } from './store.ts';
import type { Host, HostWorld } from './world.ts';
import { addressOfHost } from './world.ts';

const MAX_REDIRECTIONS = 5;
const REDIRECTION = /\b(MOVED|ASK) \d+ (.+):[1-9]/;

export class ClusterStore extends Store {
  readonly servers: readonly Server[];
  readonly sentinels = [];
  readonly #keysBySlot = new Map<number, string>();

  constructor(world: HostWorld, setup: ClusterSetup) {
    super(world, CLUSTER_NODES.length, 'cluster');
    this.servers = this.hosts.map(
      (host) =>
        new Server(world, host, {
          port: REDIS_PORT,
          settings: () => [...this.commonSettings(), ...clusterSettings(host, setup)],
          args: () => ['--cluster-announce-ip', addressOfHost(host)],
        }),
    );
  }

  async start(): Promise<void> {
    this.publishNames();
    for (const server of this.servers) server.start();

    for (const [index, server] of this.servers.entries()) {
      await eventually('Redis starts', () => server.text('PING'), { every: 100 });
      await server.call('CLUSTER', 'SET-CONFIG-EPOCH', index + 1);
      if (index >= PRIMARIES.length) continue;

      const first = Math.floor((SLOTS * index) / PRIMARIES.length);
      const last = Math.floor((SLOTS * (index + 1)) / PRIMARIES.length) - 1;
      await server.call('CLUSTER', 'ADDSLOTSRANGE', first, last);
    }
    await this.repair();
  }

  gatewayConfig(seeds: Seeds): object {
    return { cluster: this.#seedNames(seeds).map((name) => `redis://${name}:${REDIS_PORT}`) };
  }

  /** Returns one result for each address of the seeds, because their slot maps may differ. */
  writeAs(client: FreshClient, slots: readonly number[]): Promise<Writes[]> {
    const writeFrom = async (seed: string): Promise<Writes> => {
      const writes = new Map<number, Host>();
      await Promise.all(
        slots.map(async (slot) => {
          const host = await this.#writeToSlot(client, seed, slot);
          if (host !== undefined) writes.set(slot, host);
        }),
      );
      return writes;
    };

    const addresses = this.#seedNames(client.seeds).flatMap((name) => this.world.resolve(name));
    return Promise.all(addresses.map(writeFrom));
  }

  protected async repairStep(): Promise<boolean> {
    this.roles = await repairCluster(this.servers);
    return true;
  }

  /** Pods have no fixed addresses, so the seeds are always names. */
  #seedNames(seeds: Seeds): string[] {
    return seeds === 'service' ? [SERVICE_NAME] : this.seedHosts(seeds).map(dnsNameOf);
  }

  /** Follows redirections like `redis-cli -c`. Returns the host that has accepted the write. */
  async #writeToSlot(client: FreshClient, seed: string, slot: number): Promise<Host | undefined> {
    const write: RedisCommand = ['SET', this.#keyIn(slot), 1];
    let name = seed;
    let commands = [write];

    for (let redirections = 0; redirections < MAX_REDIRECTIONS; redirections++) {
      try {
        return await this.runAs(client, name, commands);
      } catch (error) {
        const [, kind, target] = REDIRECTION.exec(String(error)) ?? [];
        if (target === undefined) return undefined;
        name = target;
        commands = kind === 'ASK' ? [['ASKING'], write] : [write];
      }
    }
    return undefined;
  }

  #keyIn(slot: number): string {
    for (let number = 0; ; number++) {
      const key = this.#keysBySlot.get(slot) ?? `${KEY_PREFIX}:fresh:${number}`;
      if (hashSlot(key) !== slot) continue;

      this.#keysBySlot.set(slot, key);
      return key;
    }
  }
}

function clusterSettings(host: Host, setup: ClusterSetup): string[] {
  const byName = [
    `cluster-announce-hostname ${dnsNameOf(host)}`,
    'cluster-preferred-endpoint-type hostname',
  ];
  return [
    'cluster-enabled yes',
    'cluster-node-timeout 2000',
    'cluster-allow-replica-migration no',
    `cluster-require-full-coverage ${setup.requiresFullCoverage ? 'yes' : 'no'}`,
    ...(setup.announcesNames ? byName : []),
  ];
}
