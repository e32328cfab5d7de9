/** What a Cluster and a Sentinel setup have in common: hosts, names, a user, and a repair. */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readAclRule } from '../../support/docs/redis-acl-rule.ts';
import { eventually } from '../../support/time/eventually.ts';
import type { NodeRole, Seeds } from './schedule.ts';
import type { RedisCommand, Server } from './server.ts';
import { callOnce, REDIS_PORT } from './server.ts';
import type { Host, HostWorld } from './world.ts';

/** The user of the gateways, and the key prefix to which the guides restrict it. */
export const USER = 'gateway';
export const KEY_PREFIX = 'team-orders';

/** Resolves to all hosts of Redis, like a headless Service of Kubernetes. */
export const SERVICE_NAME = 'redis.test';

export const MAX_MEMORY = '512mb';
export const FRESH_CLIENT_TIMEOUT_MS = 2_000;

const REPAIR = { within: 120_000, every: 500 };

/**
 * A client without any history, which sets the standard for a gateway. Its connections come from
 * the test process, but it resolves names and observes partitions as if it ran on `host`.
 */
export interface FreshClient {
  readonly host: Host;
  readonly seeds: Seeds;
  readonly password: string;
}

/** The host that has accepted a write, for each hash slot in which the write has succeeded. */
export type Writes = ReadonlyMap<number, Host>;

/** Redis itself has not recovered, so the rest of the schedule would say nothing about Sluice. */
export class RepairError extends Error {}

export abstract class Store implements AsyncDisposable {
  abstract readonly servers: readonly Server[];
  abstract readonly sentinels: readonly Server[];
  /** The roles of the servers at the end of the last repair. */
  roles: ReadonlyMap<NodeRole, Server> = new Map();
  password = 'first';

  protected readonly world: HostWorld;
  protected readonly hosts: readonly Host[];
  readonly #aclFile: string;
  readonly #permissions: string;

  constructor(world: HostWorld, hostCount: number, aclRule: 'single' | 'cluster') {
    this.world = world;
    this.hosts = Array.from({ length: hostCount }, (_, index) => world.addHost(`redis-${index}`));
    this.#aclFile = join(world.directory, 'users.acl');
    this.#permissions = readAclRule(aclRule)
      .replace(/^.* >\S+ /, '')
      .replace(/~\S+/, `~${KEY_PREFIX}:*`);
    this.#writeAclFile();
  }

  /** Starts all processes, and waits until the setup is healthy. */
  abstract start(): Promise<void>;

  /** Returns the settings below `redis` with which a gateway finds this store. */
  abstract gatewayConfig(seeds: Seeds): object;

  /** Tries to write to each slot. Returns one result for each way in which the client can start. */
  abstract writeAs(client: FreshClient, slots: readonly number[]): Promise<Writes[]>;

  /**
   * Does what an operator would do next. If the setup is healthy, it updates `roles` and returns
   * true. Otherwise, it returns false or rejects.
   */
  protected abstract repairStep(): Promise<boolean>;

  get processes(): readonly Server[] {
    return [...this.servers, ...this.sentinels];
  }

  serverWith(role: NodeRole): Server {
    const server = this.roles.get(role);
    assert.ok(server, `this store has no node ${role}`);
    return server;
  }

  /** Lets the names of the hosts resolve to their current addresses. */
  publishNames(): void {
    for (const host of this.hosts) this.world.publish(dnsNameOf(host), [host]);
    this.world.publish(SERVICE_NAME, this.hosts);
  }

  /** Sends a command to all servers that respond. */
  async tellServers(...command: RedisCommand): Promise<void> {
    await Promise.all(this.servers.map((server) => server.attempt(...command)));
  }

  /** Replaces the password of the gateways' user. A frozen server keeps the old one. */
  async setPassword(password: string): Promise<void> {
    this.password = password;
    this.#writeAclFile();
    await this.tellServers('ACL', 'SETUSER', USER, 'resetpass', `>${password}`);
  }

  /**
   * Starts the processes that are down, and repairs the setup until it is healthy.
   *
   * @throws RepairError if that does not succeed
   */
  async repair(): Promise<void> {
    const step = (): Promise<boolean> => {
      // One start is not enough, because a sentinel exits if it cannot resolve a name.
      for (const each of this.processes) each.start();
      return this.repairStep();
    };
    await eventually('Redis is healthy', step, REPAIR).catch((cause: unknown) => {
      throw new RepairError(`Redis has not recovered: ${String(cause)}`);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.processes.map((each) => each.crash()));
  }

  protected commonSettings(): string[] {
    return [
      `aclfile ${this.#aclFile}`,
      'appendonly yes',
      'save ""',
      `maxmemory ${MAX_MEMORY}`,
      'maxmemory-policy noeviction',
      'repl-diskless-sync-delay 0',
    ];
  }

  /** Returns the hosts that a configuration lists one by one. */
  protected seedHosts(seeds: Seeds): readonly Host[] {
    if (seeds === 'one') return this.hosts.slice(0, 1);
    return seeds === 'three' ? this.hosts.slice(0, 3) : this.hosts;
  }

  /** Runs commands as the gateways' user, and returns the host that has accepted them. */
  protected async runAs(
    client: FreshClient,
    name: string,
    commands: RedisCommand[],
  ): Promise<Host> {
    const [address = ''] = this.world.resolve(name);
    const host = this.world.reach(client.host, address);
    if (host === undefined) throw new Error(`${name} is unreachable`);

    const login: RedisCommand = ['AUTH', USER, client.password];
    await callOnce(address, REDIS_PORT, [login, ...commands], FRESH_CLIENT_TIMEOUT_MS);
    return host;
  }

  #writeAclFile(): void {
    const administrator = 'user default on nopass ~* &* +@all';
    const gateway = `user ${USER} on >${this.password} ${this.#permissions}`;
    writeFileSync(this.#aclFile, `${administrator}\n${gateway}\n`);
  }
}

export function dnsNameOf(host: Host): string {
  return `${host.name}.${SERVICE_NAME}`;
}

/** Whether each of these replicas is connected to its primary, and has loaded its data. */
export async function areInSync(replicas: readonly Server[]): Promise<boolean> {
  const infos = await Promise.all(replicas.map((replica) => replica.text('INFO', 'replication')));
  return infos.every((info) => info.includes('master_link_status:up'));
}
