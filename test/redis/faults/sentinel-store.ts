/** Three hosts, each with a Redis server and a sentinel, set up as the guides recommend. */
import assert from 'node:assert/strict';
import { eventually } from '../../support/time/eventually.ts';
import { Loop } from './loop.ts';
import type { Seeds, SentinelSetup } from './schedule.ts';
import { SENTINEL_NODES } from './schedule.ts';
import type { RedisCommand } from './server.ts';
import { asList, callOnce, REDIS_PORT, SENTINEL_PORT, Server } from './server.ts';
import type { FreshClient, Writes } from './store.ts';
import {
  areInSync,
  dnsNameOf,
  FRESH_CLIENT_TIMEOUT_MS,
  KEY_PREFIX,
  SERVICE_NAME,
  Store,
} from './store.ts';
import type { Host, HostWorld } from './world.ts';
import { addressOfHost } from './world.ts';

/** The name under which the sentinels monitor the primary. */
export const GROUP = 'main';
const ASK_FOR_PRIMARY: RedisCommand = ['SENTINEL', 'MASTER', GROUP];

/** This name follows the primary with a delay, like the endpoint of a hosted service. */
const ENDPOINT_NAME = `primary.${SERVICE_NAME}`;
const ENDPOINT_UPDATE_MS = 2_000;

export class SentinelStore extends Store {
  readonly servers: readonly Server[];
  readonly sentinels: readonly Server[];
  readonly #setup: SentinelSetup;
  /** The primary after the last repair, which a process with an empty disk is told to follow. */
  #primary: Host;
  #endpoint: Host;
  #endpointUpdates: Loop | undefined;

  constructor(world: HostWorld, setup: SentinelSetup) {
    super(world, SENTINEL_NODES.length, 'single');
    const [first] = this.hosts;
    assert.ok(first);
    this.#setup = setup;
    this.#primary = first;
    this.#endpoint = first;

    this.servers = this.hosts.map(
      (host) =>
        new Server(world, host, { port: REDIS_PORT, settings: () => this.#serverSettings(host) }),
    );
    this.sentinels = this.hosts.map(
      (host) =>
        new Server(world, host, {
          port: SENTINEL_PORT,
          settings: () => this.#sentinelSettings(host),
          args: () => ['--sentinel'],
        }),
    );
  }

  async start(): Promise<void> {
    this.publishNames();
    for (const server of this.servers) server.start();

    const replicas = this.servers.slice(1);
    await eventually('the replicas are in sync', () => areInSync(replicas), { every: 200 });
    await this.repair();
    this.#endpointUpdates = new Loop(ENDPOINT_UPDATE_MS, () => this.#updateEndpoint());
  }

  gatewayConfig(seeds: Seeds): object {
    if (seeds === 'url') return { url: `redis://${ENDPOINT_NAME}:${REDIS_PORT}` };

    const nodes = this.#seedNames(seeds).map((name) => `${name}:${SENTINEL_PORT}`);
    return { sentinel: { name: GROUP, nodes } };
  }

  /** Writes to the most recent primary that a configured sentinel names. It has all slots. */
  async writeAs(client: FreshClient, slots: readonly number[]): Promise<Writes[]> {
    const name = client.seeds === 'url' ? ENDPOINT_NAME : await this.#findPrimaryAs(client);
    if (name === undefined) return [];

    try {
      const host = await this.runAs(client, name, [['SET', `${KEY_PREFIX}:fresh`, 1]]);
      return [new Map(slots.map((slot) => [slot, host]))];
    } catch {
      return [];
    }
  }

  override publishNames(): void {
    super.publishNames();
    this.world.publish(ENDPOINT_NAME, [this.#endpoint]);
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.#endpointUpdates?.stop();
    await super[Symbol.asyncDispose]();
  }

  /** Checks whether the sentinels have repaired the replication, and helps them with a chain. */
  protected async repairStep(): Promise<boolean> {
    const views = await Promise.all(this.sentinels.map((each) => each.call(...ASK_FOR_PRIMARY)));
    const name = latestPrimary(views);
    const primary = this.servers.find(({ host }) => this.#isNameOf(host, name));
    const isAgreed = views.every(
      (view) => fieldOf(view, 'ip') === name && fieldOf(view, 'flags') === 'master',
    );
    if (primary === undefined || !isAgreed) return false;

    const [first, second] = this.servers.filter((server) => server !== primary);
    assert.ok(first && second);
    await Promise.all([first, second].map((replica) => this.#unchain(replica, primary)));

    const checks = await Promise.all([
      primary.text('INFO', 'replication').then((info) => info.includes('connected_slaves:2')),
      areInSync([first, second]),
      ...this.sentinels.map(seesAllOthers),
    ]);
    if (checks.includes(false)) return false;

    this.#primary = primary.host;
    this.roles = new Map([
      ['p0', primary],
      ['r0', first],
      ['r1', second],
    ]);
    return true;
  }

  /**
   * Lets a replica that follows the other replica follow the primary. After two hosts have swapped
   * their addresses, the sentinels can leave such a chain in place.
   */
  async #unchain(replica: Server, primary: Server): Promise<void> {
    const followed = /^master_host:(\S+)/m.exec(await replica.text('INFO', 'replication'))?.[1];
    if (followed === undefined || this.#isNameOf(primary.host, followed)) return;

    await replica.call('REPLICAOF', this.#announcedName(primary.host), REDIS_PORT);
  }

  #announcedName(host: Host): string {
    return this.#setup.announcesNames ? dnsNameOf(host) : addressOfHost(host);
  }

  #isNameOf(host: Host, name: string | undefined): boolean {
    return name !== undefined && (name === dnsNameOf(host) || name === host.address);
  }

  #seedNames(seeds: Seeds): string[] {
    if (seeds === 'service') return [SERVICE_NAME];
    return this.seedHosts(seeds).map((host) => this.#announcedName(host));
  }

  #serverSettings(host: Host): string[] {
    const settings = this.commonSettings();
    if (host !== this.#primary) {
      settings.push(`replicaof ${this.#announcedName(this.#primary)} ${REDIS_PORT}`);
    }
    if (this.#setup.requiresReplica) {
      settings.push('min-replicas-to-write 1', 'min-replicas-max-lag 2');
    }
    if (this.#setup.announcesNames) settings.push(`replica-announce-ip ${dnsNameOf(host)}`);
    return settings;
  }

  #sentinelSettings(host: Host): string[] {
    const byName = [
      'sentinel resolve-hostnames yes',
      'sentinel announce-hostnames yes',
      `sentinel announce-ip ${dnsNameOf(host)}`,
    ];
    return [
      ...(this.#setup.announcesNames ? byName : []),
      `sentinel monitor ${GROUP} ${this.#announcedName(this.#primary)} ${REDIS_PORT} 2`,
      `sentinel down-after-milliseconds ${GROUP} 2000`,
      `sentinel failover-timeout ${GROUP} 10000`,
    ];
  }

  async #findPrimaryAs(client: FreshClient): Promise<string | undefined> {
    const questions = this.#seedNames(client.seeds)
      .flatMap((name) => this.world.resolve(name))
      .filter((address) => this.world.reach(client.host, address) !== undefined)
      .map((address) =>
        callOnce(address, SENTINEL_PORT, [ASK_FOR_PRIMARY], FRESH_CLIENT_TIMEOUT_MS),
      );
    return latestPrimary(await Promise.all(questions.map((each) => each.catch(() => undefined))));
  }

  async #updateEndpoint(): Promise<void> {
    const views = await Promise.all(this.sentinels.map((each) => each.attempt(...ASK_FOR_PRIMARY)));
    const primary = this.hosts.find((host) => this.#isNameOf(host, latestPrimary(views)));
    if (primary?.address === undefined || primary === this.#endpoint) return;

    this.#endpoint = primary;
    this.world.publish(ENDPOINT_NAME, [primary]);
  }
}

/** Whether a sentinel is connected to both replicas and to both other sentinels. */
async function seesAllOthers(sentinel: Server): Promise<boolean> {
  const countHealthy = async (subcommand: string, flags: string): Promise<number> => {
    const others = asList(await sentinel.call('SENTINEL', subcommand, GROUP));
    return others.filter((other) => fieldOf(other, 'flags') === flags).length;
  };
  const replicas = await countHealthy('REPLICAS', 'slave');
  const sentinels = await countHealthy('SENTINELS', 'sentinel');
  return replicas >= 2 && sentinels >= 2;
}

/** Returns the name or address of the primary with the highest epoch in replies of sentinels. */
function latestPrimary(views: readonly unknown[]): string | undefined {
  const epochOf = (view: unknown): number => Number(fieldOf(view, 'config-epoch') ?? -1);
  const [latest] = views.toSorted((a, b) => epochOf(b) - epochOf(a));
  return fieldOf(latest, 'ip');
}

/** Reads a field of a reply in which names and values alternate. */
function fieldOf(reply: unknown, name: string): string | undefined {
  const words = asList(reply);
  const index = words.indexOf(name);
  return index === -1 ? undefined : String(words[index + 1]);
}
