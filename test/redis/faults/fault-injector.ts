/** Injects the faults of a schedule, and ends them. */
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { moveSlot } from './cluster-repair.ts';
import type { HostedInstance } from './instance.ts';
import type {
  Cut,
  GatewayRole,
  Loss,
  NodeRole,
  PodMove,
  Role,
  ScheduleStep,
  Target,
} from './schedule.ts';
import { GROUP } from './sentinel-store.ts';
import type { Server } from './server.ts';
import type { Store } from './store.ts';
import { MAX_MEMORY } from './store.ts';
import type { Host, HostWorld } from './world.ts';
import { addressOfHost } from './world.ts';

const MAX_MOVED_SLOTS = 20;

export class FaultInjector implements Disposable {
  readonly #world: HostWorld;
  readonly #store: Store;
  readonly #instances: readonly HostedInstance[];
  /** The actions that will end the faults with a duration, by their timers. */
  readonly #endings = new Map<NodeJS.Timeout, () => void>();

  constructor(world: HostWorld, store: Store, instances: readonly HostedInstance[]) {
    this.#world = world;
    this.#store = store;
    this.#instances = instances;
  }

  /** Resolves when the fault is in effect. A command that Redis rejects simply has no effect. */
  async inject(step: ScheduleStep): Promise<unknown> {
    const store = this.#store;
    switch (step.kind) {
      case 'wait':
        return sleep(step.seconds * 1_000);
      case 'crash':
        return this.#crash(this.#processes(step.node, step.target), step.loses);
      case 'restart':
        return this.#restart(this.#processes(step.node, step.target), step.loses);
      case 'freeze':
        return this.#freeze(this.#processes(step.node, step.target), step.seconds);
      case 'split':
        this.#block(step.side, step.otherSide);
        return this.#block(step.otherSide, step.side);
      case 'cut':
        return this.#cut(step);
      case 'heal-network':
        return this.#world.unblock();
      case 'move':
        return this.#move(step);
      case 'dns-outage':
        this.#world.setDnsDown(true);
        return this.#endAfter(step.seconds, () => this.#world.setDnsDown(false));
      case 'freeze-gateway':
        return this.#freeze([this.#instance(step.gateway)], step.seconds);
      case 'restart-gateway':
        return this.#restartGateway(step.gateway);
      case 'idle-gateway':
        this.#instance(step.gateway).isIdle = true;
        return undefined;
      case 'kill-connections':
        return this.#killConnections();
      case 'flush-scripts':
        return store.tellServers('SCRIPT', 'FLUSH');
      case 'fill-memory':
        return store.serverWith(step.node).attempt('CONFIG', 'SET', 'maxmemory', 1);
      case 'change-password':
        return this.#changePassword(step.fileLagSeconds);
      case 'handover':
        return store.serverWith(step.node).attempt('CLUSTER', 'FAILOVER');
      case 'sentinel-failover':
        return this.#processes(step.node, 'sentinel')[0]?.attempt('SENTINEL', 'FAILOVER', GROUP);
      case 'takeover':
        return this.#takeOver(step.nodes);
      case 'reshard':
        return this.#reshard(store.serverWith(step.from), store.serverWith(step.to));
    }
  }

  /**
   * Ends all faults, and waits until Redis is healthy.
   *
   * @throws RepairError if Redis does not recover
   */
  async repair(): Promise<void> {
    this.#endTimedFaults();
    this.#world.unblock();
    for (const instance of this.#instances) instance.isIdle = false;

    await this.#store.tellServers('CONFIG', 'SET', 'maxmemory', MAX_MEMORY);
    // A server that was frozen has missed a change of the password.
    await this.#store.setPassword(this.#store.password);
    await this.#store.repair();

    for (const instance of this.#instances) {
      if (!instance.isStarted) await instance.restart();
    }
  }

  [Symbol.dispose](): void {
    this.#endTimedFaults();
  }

  #instance(role: GatewayRole): HostedInstance {
    const instance = this.#instances.find((each) => each.role === role);
    assert.ok(instance);
    return instance;
  }

  #host(role: Role): Host {
    return isGateway(role) ? this.#instance(role).host : this.#store.serverWith(role).host;
  }

  #processes(node: NodeRole, target: Target): Server[] {
    const { servers, sentinels, processes } = this.#store;
    const candidates = { server: servers, sentinel: sentinels, both: processes }[target];
    return candidates.filter(({ host }) => host === this.#host(node));
  }

  #endAfter(seconds: number, endFault: () => void): void {
    const timer = setTimeout(() => {
      this.#endings.delete(timer);
      endFault();
    }, seconds * 1_000);
    this.#endings.set(timer, endFault);
  }

  #endTimedFaults(): void {
    for (const [timer, endFault] of this.#endings) {
      clearTimeout(timer);
      endFault();
    }
    this.#endings.clear();
  }

  async #crash(processes: readonly Server[], loses: Loss): Promise<void> {
    await Promise.all(processes.map((each) => each.crash(loses)));
  }

  async #restart(processes: readonly Server[], loses: Loss): Promise<void> {
    await this.#crash(processes, loses);
    for (const each of processes) each.start();
  }

  #freeze(processes: readonly (Server | HostedInstance)[], seconds: number): void {
    for (const each of processes) {
      each.setFrozen(true);
      this.#endAfter(seconds, () => each.setFrozen(false));
    }
  }

  #block(senders: readonly Role[], receivers: readonly Role[]): void {
    const hostOf = (role: Role): Host => this.#host(role);
    this.#world.block(senders.map(hostOf), receivers.map(hostOf));
  }

  #cut({ gateways, nodes, drops }: Cut): void {
    if (drops !== 'replies') this.#block(gateways, nodes);
    if (drops !== 'requests') this.#block(nodes, gateways);
  }

  async #move({ nodes, addresses, awaySeconds, dnsLagSeconds }: PodMove): Promise<void> {
    const hosts = nodes.map((node) => this.#host(node));
    const processes = nodes.flatMap((node) => this.#processes(node, 'both'));
    const reusedAddresses = addresses === 'swapped' ? hosts.slice(1).map(addressOfHost) : [];

    // The addresses disappear first, so that clients are not told that their connections are dead.
    for (const host of hosts) this.#world.detach(host);
    await this.#crash(processes, 'nothing');
    if (dnsLagSeconds === 0) this.#store.publishNames();
    await sleep(awaySeconds * 1_000);

    for (const host of hosts) this.#world.attach(host, reusedAddresses.shift());
    if (dnsLagSeconds === 0) this.#store.publishNames();
    else this.#endAfter(dnsLagSeconds, () => this.#store.publishNames());
    for (const each of processes) each.start();
  }

  async #restartGateway(role: GatewayRole): Promise<void> {
    try {
      await this.#instance(role).restart();
    } catch (error) {
      // Sluice refuses to start if Redis rejects its password. The repair starts it again.
      if (!/WRONGPASS|password/.test(String(error))) throw error;
    }
  }

  async #killConnections(): Promise<void> {
    for (const each of this.#store.processes) {
      await each.attempt('CLIENT', 'KILL', 'TYPE', 'normal');
      await each.attempt('CLIENT', 'KILL', 'TYPE', 'pubsub');
    }
  }

  /** Replaces the password without a period in which Redis accepts both. */
  async #changePassword(fileLagSeconds: number): Promise<void> {
    const password = `${this.#store.password}+`;
    const changeFiles = (): void => {
      for (const instance of this.#instances) instance.password = password;
    };

    if (fileLagSeconds < 0) {
      changeFiles();
      await sleep(-fileLagSeconds * 1_000);
      await this.#store.setPassword(password);
    } else {
      await this.#store.setPassword(password);
      await sleep(fileLagSeconds * 1_000);
      changeFiles();
    }
  }

  async #takeOver(nodes: readonly NodeRole[]): Promise<void> {
    for (const node of nodes) {
      await this.#store.serverWith(node).attempt('CLUSTER', 'FAILOVER', 'TAKEOVER');
    }
  }

  /** Moves some of the slots that are in use. */
  async #reshard(from: Server, to: Server): Promise<void> {
    try {
      const slots = new Set((await from.list('KEYS', '*')).map(hashSlot));
      for (const slot of [...slots].slice(0, MAX_MOVED_SLOTS)) await moveSlot(slot, from, to);
    } catch {
      // Another fault has interrupted the migration, which stays incomplete until the repair.
    }
  }
}

function isGateway(role: Role): role is GatewayRole {
  return role.startsWith('g');
}
