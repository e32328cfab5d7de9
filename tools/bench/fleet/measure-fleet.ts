/** Takes a fleet of one size through all phases of the benchmark. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { reasonOf } from '../../../src/base/errors.ts';
import { redisKeys } from '../../../src/redis/redis-keys.ts';
import type { Redis } from '../../../test/support/servers/redis.ts';
import type { RedisCluster } from '../../../test/support/servers/redis-cluster.ts';
import { startRedisCluster } from '../../../test/support/servers/redis-cluster.ts';
import { DriverProcess } from '../driver-process.ts';
import { excessBound } from './customer.ts';
import { QUOTA } from './instance.ts';
import { findObstacle, maxClientsFor } from './machine.ts';
import type { Command, DriverReport, DriverSettings, History, NodeChecks } from './messages.ts';
import type { NodeLoad } from './node-load.ts';
import { watchLoad } from './node-load.ts';

export const NODES = 3;
/** The time for which the node is down, as in `failures.ts`. */
export const OUTAGE_MS = 2_000;
/** The number of customers in all. About a third of them have their counter on each node. */
const CUSTOMERS = 60;
const DRIVER_FILE = join(import.meta.dirname, 'driver.ts');
const MIN_DRIVERS = 2;
const MAX_INSTANCES_PER_DRIVER = 2_500;
/** All drivers together may use this much heap, which keeps a run below 12 GB. */
const HEAP_MEGABYTES = 10_240;
/** The longest wait until all instances know each other, and until they have recovered. */
const PATIENCE_MS = 90_000;
const POLL_MS = 500;
const KEYS = redisKeys('sluice');
/** A driver is saturated if more than 1% of its timers are late by this part of the timeout. */
const MAX_USUAL_LAG = 0.25;

/** The settings of a run, which are the same for all sizes. */
export interface FleetSettings
  extends Pick<
    DriverSettings,
    'timeoutMs' | 'countsUsage' | 'keysPerInstance' | 'requestsPerSecond'
  > {
  /** The duration of a phase. The restart ends after this long without a fallback. */
  readonly phaseMs: number;
  /** Whether the node with the heartbeats and records restarts, or a node with only counters. */
  readonly restartedNode: 'heartbeat' | 'other';
  /** Whether the node returns with a snapshot from before the quotas were used, or empty. */
  readonly hasSnapshot: boolean;
}

/** A fleet to measure. An idle fleet needs little CPU time, so a machine carries a larger one. */
export interface FleetPlan {
  readonly instances: number;
  readonly isIdleOnly: boolean;
}

/** What was measured during one phase. */
export interface Phase {
  /** The load of each node. The first node has the heartbeats. */
  readonly nodes: readonly NodeLoad[];
  readonly checks: number;
  readonly fallbacks: number;
  /** The lag of the slowest driver. */
  readonly lagP99Ms: number;
  readonly lagMaxMs: number;
  /** It is false if a driver was saturated, so that the phase shows the limits of the machine. */
  readonly isValid: boolean;
  readonly driverMemoryBytes: number;
}

/** How the fleet has returned to a restarted node. */
interface Recovery {
  /** The time from the moment at which the node accepts writes to the last fallback of its keys. */
  readonly recoveryMs: number;
  /** The smallest size of the fleet that an instance has assumed. A lower one raises its share. */
  readonly fewestLiveInstances: number;
}

/** How exactly the customers have got their quota. */
interface Accuracy {
  /** The most units that a customer with each history has got above its quota. */
  readonly excess: Readonly<Record<History, number>>;
  readonly excessBound: number;
  /** The most units of its quota that a customer has not got, not even after the recovery. */
  readonly lostUnits: number;
  /** The number of customers whose counter was on the restarted node. */
  readonly affectedCustomers: number;
}

/** The restart of a node. Its `nodes` have the load from the return of that node on. */
export interface RestartPhase extends Phase, Recovery, Accuracy {
  /** The number of counters on the node before the restart, and after the recovery. */
  readonly counters: { readonly before: number; readonly after: number };
  /** The checks whose counters are on the nodes that kept running. */
  readonly otherNodes: Pick<Phase, 'checks' | 'fallbacks'>;
  /** The fallbacks when every instance checks a key of the node after the recovery. */
  readonly lateFallbacks: number;
}

/** The phases of one fleet. After an error, the remaining phases are missing. */
export interface FleetResult {
  readonly instances: number;
  readonly drivers: number;
  idle?: Phase;
  traffic?: Phase;
  restart?: RestartPhase;
  busiestKeys?: Phase;
  error?: string;
}

/**
 * Starts a Redis Cluster and a fleet, and measures all phases. It stops all processes afterwards,
 * and also when `signal` aborts.
 */
export async function measureFleet(
  { instances, isIdleOnly }: FleetPlan,
  settings: FleetSettings,
  signal: AbortSignal,
): Promise<FleetResult> {
  const drivers = Math.max(MIN_DRIVERS, Math.ceil(instances / MAX_INSTANCES_PER_DRIVER));
  const result: FleetResult = { instances, drivers };
  const obstacle = findObstacle(instances, drivers, NODES);
  if (obstacle !== undefined) return { ...result, error: obstacle };

  const args = ['--maxclients', String(maxClientsFor(instances))];
  await using cluster = await startRedisCluster({ primaries: NODES, replicas: 0, args });
  await using fleet = new Fleet(cluster, result, settings);
  signal.addEventListener('abort', () => void fleet[Symbol.asyncDispose]());

  const announce = (phase: string): void => {
    process.stderr.write(`${instances} instances: ${phase}\n`);
  };
  try {
    signal.throwIfAborted();
    announce('start');
    await fleet.start();
    announce('idle');
    result.idle = await fleet.measureIdle();
    if (isIdleOnly) return result;

    announce('light traffic');
    result.traffic = await fleet.measureTraffic();
    announce('restart of a node');
    result.restart = await fleet.measureRestart();
    announce('busiest keys');
    result.busiestKeys = await fleet.measureBusiestKeys();
  } catch (error) {
    result.error = signal.aborted ? 'interrupted' : reasonOf(error);
  }
  return result;
}

/** The drivers of one fleet. Each phase builds on the phase before it. */
class Fleet implements AsyncDisposable {
  readonly #cluster: RedisCluster;
  readonly #size: number;
  readonly #settings: FleetSettings;
  readonly #drivers: readonly DriverProcess<Command, DriverReport>[];
  /** After the start, the first node is the one with the heartbeats. */
  #nodes: readonly Redis[];

  constructor(
    cluster: RedisCluster,
    { instances, drivers }: Pick<FleetResult, 'instances' | 'drivers'>,
    settings: FleetSettings,
  ) {
    this.#cluster = cluster;
    this.#size = instances;
    this.#settings = settings;
    this.#nodes = cluster.nodes;

    const nodes = cluster.nodes.map(addressOf);
    this.#drivers = Array.from({ length: drivers }, (_, index) => {
      const partOf = (total: number): number => Math.floor((total + index) / drivers);
      const own = { nodes, instances: partOf(instances), customers: partOf(CUSTOMERS) };
      const driverSettings: DriverSettings = { ...settings, ...own };
      const heapLimit = `--max-old-space-size=${Math.floor(HEAP_MEGABYTES / drivers)}`;
      return new DriverProcess(DRIVER_FILE, driverSettings, [heapLimit]);
    });
  }

  /** Starts the instances, and waits until each of them knows the size of the fleet. */
  async start(): Promise<void> {
    const heartbeatNode = await this.#cluster.primaryOf(KEYS.instances);
    this.#nodes = [heartbeatNode, ...this.#cluster.nodes.filter((node) => node !== heartbeatNode)];

    await this.#tellAll({ kind: 'start-instances' });
    await this.#pollUntil(
      'all instances know the size of the fleet',
      (reports) => fewestLiveInstancesIn(reports) === this.#size,
    );
  }

  measureIdle(): Promise<Phase> {
    return this.#measure(() => sleep(this.#settings.phaseMs));
  }

  async measureTraffic(): Promise<Phase> {
    await this.#tellAll({ kind: 'start-traffic' });
    if (this.#settings.hasSnapshot) await this.#nodeToRestart.cli('SAVE');
    await this.#tellAll({ kind: 'prepare-customers' });
    return this.#measure(() => sleep(this.#settings.phaseMs));
  }

  /** Kills a node, starts it again, and waits until Redis decides all checks again. */
  async measureRestart(): Promise<RestartPhase> {
    const node = this.#nodeToRestart;
    const address = addressOf(node);
    const countersBefore = await countCounters(node);

    await this.#tellAll({ kind: 'begin-phase' });
    await node.kill9();
    await this.#tellAll({ kind: 'start-customers' });
    await sleep(OUTAGE_MS);
    await node.restart();
    const readLoads = await this.#watchLoads();
    // A node of a cluster rejects commands for about two seconds after its start.
    await this.#cluster.ready();

    const recovery = await this.#awaitRecovery(address);
    const loads = await readLoads();
    const counters = { before: countersBefore, after: await countCounters(node) };
    const reports = await this.#tellAll({ kind: 'finish-customers' });
    const { checks, fallbacks } = checksIn(reports, (name) => name !== address);

    await this.#tellAll({ kind: 'begin-phase' });
    const lastReports = await this.#tellAll({ kind: 'check-every-instance', node: address });
    return {
      ...this.#phaseOf(loads, reports),
      ...recovery,
      ...accuracyOf(reports, address, this.#size),
      counters,
      otherNodes: { checks, fallbacks },
      lateFallbacks: checksIn(lastReports, (name) => name === address).fallbacks,
    };
  }

  get #nodeToRestart(): Redis {
    const node = this.#nodes[this.#settings.restartedNode === 'heartbeat' ? 0 : 1];
    assert(node, 'the cluster has several nodes');
    return node;
  }

  /** Waits until the checks of the node have had no fallback for the duration of a phase. */
  async #awaitRecovery(address: string): Promise<Recovery> {
    const availableAt = Date.now();
    let recoveredAt = availableAt;
    let fewestLiveInstances = this.#size;

    await this.#pollUntil('Redis decides all checks of the restarted node', (reports) => {
      const { lastFallbackAt } = checksIn(reports, (name) => name === address);
      recoveredAt = Math.max(recoveredAt, lastFallbackAt);
      fewestLiveInstances = Math.min(fewestLiveInstances, fewestLiveInstancesIn(reports));
      return Date.now() - recoveredAt >= this.#settings.phaseMs;
    });
    return { recoveryMs: recoveredAt - availableAt, fewestLiveInstances };
  }

  /** Asks one instance for the busiest keys again and again, while the light traffic goes on. */
  measureBusiestKeys(): Promise<Phase> {
    return this.#measure(async () => {
      const endAt = performance.now() + this.#settings.phaseMs;
      while (performance.now() < endAt) {
        await this.#drivers[0]?.send({ kind: 'collect-busiest-keys' });
        await sleep(1_000);
      }
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#drivers.map((driver) => driver[Symbol.asyncDispose]()));
  }

  async #measure(activity: () => Promise<void>): Promise<Phase> {
    await this.#tellAll({ kind: 'begin-phase' });
    const readLoads = await this.#watchLoads();
    await activity();
    return this.#phaseOf(await readLoads(), await this.#tellAll({ kind: 'report' }));
  }

  async #watchLoads(): Promise<() => Promise<NodeLoad[]>> {
    const readers = await Promise.all(this.#nodes.map(watchLoad));
    return () => Promise.all(readers.map((read) => read()));
  }

  #phaseOf(nodes: readonly NodeLoad[], reports: readonly DriverReport[]): Phase {
    const { timeoutMs } = this.#settings;
    const { checks, fallbacks } = checksIn(reports, () => true);
    const lagP99Ms = Math.max(...reports.map((report) => report.lagP99Ms));
    const lagMaxMs = Math.max(...reports.map((report) => report.lagMaxMs));
    // A single pause of a whole timeout lets checks fail although Redis has replied in time.
    const isValid = lagP99Ms <= timeoutMs * MAX_USUAL_LAG && lagMaxMs < timeoutMs;
    const driverMemoryBytes = reports.reduce((bytes, report) => bytes + report.memoryBytes, 0);
    return { nodes, checks, fallbacks, lagP99Ms, lagMaxMs, isValid, driverMemoryBytes };
  }

  /** Rejects after {@link PATIENCE_MS}, or as soon as a driver has ended. */
  async #pollUntil(
    condition: string,
    isMet: (reports: readonly DriverReport[]) => boolean,
  ): Promise<void> {
    const deadline = performance.now() + PATIENCE_MS + this.#settings.phaseMs;
    for (;;) {
      const reports = await this.#tellAll({ kind: 'report' });
      if (isMet(reports)) return;
      if (performance.now() > deadline) {
        const lagMs = Math.round(this.#phaseOf([], reports).lagP99Ms);
        throw new Error(`timeout until ${condition}, with drivers that lag by ${lagMs} ms (p99)`);
      }
      await sleep(POLL_MS);
    }
  }

  #tellAll(command: Command): Promise<DriverReport[]> {
    return Promise.all(this.#drivers.map((driver) => driver.send(command)));
  }
}

function addressOf(node: Redis): string {
  return `127.0.0.1:${node.port}`;
}

async function countCounters(node: Redis): Promise<number> {
  const names = await node.cli('--scan', '--pattern', KEYS.counter('*:*:*'));
  return new Set(names.split('\n').filter((name) => name !== '')).size;
}

function accuracyOf(reports: readonly DriverReport[], node: string, fleetSize: number): Accuracy {
  const customers = reports.flatMap((report) => report.customers);
  const worstExcessOf = (history: History): number => {
    const alike = customers.filter((customer) => customer.history === history);
    return Math.max(0, ...alike.map(({ allowedUnits }) => allowedUnits - QUOTA));
  };

  return {
    excess: { 'used-up': worstExcessOf('used-up'), 'half-used': worstExcessOf('half-used') },
    excessBound: excessBound(fleetSize, Math.max(...customers.map(({ instances }) => instances))),
    lostUnits: Math.max(0, ...customers.map(({ allowedUnits }) => QUOTA - allowedUnits)),
    affectedCustomers: customers.filter((customer) => customer.node === node).length,
  };
}

function fewestLiveInstancesIn(reports: readonly DriverReport[]): number {
  return Math.min(...reports.map((report) => report.liveProcesses));
}

/** Adds up the checks of all drivers on the nodes whose address `isIncluded` accepts. */
function checksIn(
  reports: readonly DriverReport[],
  isIncluded: (address: string) => boolean,
): NodeChecks {
  const total = { checks: 0, fallbacks: 0, lastFallbackAt: 0 };
  for (const [address, ofNode] of reports.flatMap((report) => Object.entries(report.checks))) {
    if (!isIncluded(address)) continue;
    total.checks += ofNode.checks;
    total.fallbacks += ofNode.fallbacks;
    total.lastFallbackAt = Math.max(total.lastFallbackAt, ofNode.lastFallbackAt);
  }
  return total;
}
