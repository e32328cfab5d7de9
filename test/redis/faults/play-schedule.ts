/** Sets up Redis and three gateways for a schedule, plays it, and removes everything again. */
import { hashSlot } from '../../../src/redis/connections/hash-slot.ts';
import { eventually } from '../../support/time/eventually.ts';
import { RedisChecker } from './checker.ts';
import { ClusterStore } from './cluster-store.ts';
import { FaultInjector } from './fault-injector.ts';
import { HostedInstance } from './instance.ts';
import { Loop } from './loop.ts';
import type { Schedule } from './schedule.ts';
import { CLUSTER_NODES, GATEWAYS, PRIMARIES } from './schedule.ts';
import { SentinelStore } from './sentinel-store.ts';
import type { Server } from './server.ts';
import type { Store } from './store.ts';
import type { ProbeKeys } from './watcher.ts';
import { Watcher } from './watcher.ts';
import { HostWorld } from './world.ts';

const WATCH_INTERVAL_MS = 600;
const PROBES_PER_PRIMARY = 2;
const SHOWN_LOG_LINES = 15;

/**
 * Rejects at the first violation. `print` receives the history of the run and, after a failure, the
 * end of each gateway's log.
 *
 * @throws RepairError if Redis does not recover from the faults of a round
 */
export async function playSchedule(
  schedule: Schedule,
  print: (line: string) => void,
): Promise<void> {
  const log = (line: string): void => print(`${new Date().toISOString()} ${line}`);
  const violation = new AbortController();
  const onViolation = (description: string): void => violation.abort(new Error(description));

  await using resources = new AsyncDisposableStack();
  const world = resources.use(new HostWorld(CLUSTER_NODES.length + GATEWAYS.length));
  const store = resources.use(createStore(world, schedule));
  await store.start().catch((cause: unknown) => {
    throw new Error('Redis has not started', { cause });
  });

  const instances = GATEWAYS.map((role) =>
    resources.use(
      new HostedInstance(world, store, { role, seeds: schedule.seeds[role], onViolation }),
    ),
  );
  for (const instance of instances) await instance.restart();

  const probeKeys = await findProbeKeys(store, instances);
  const watchers = instances.map((instance) => {
    const freshClientSeeds = schedule.freshClientSeeds ?? schedule.seeds[instance.role];
    return new Watcher(instance, { store, probeKeys, freshClientSeeds, onViolation });
  });
  for (const watcher of watchers) resources.use(new Loop(WATCH_INTERVAL_MS, () => watcher.look()));

  const checker = new RedisChecker({
    store,
    injector: resources.use(new FaultInjector(world, store, instances)),
    watchers,
    probedSlots: probeKeys.size,
    violation: violation.signal,
    log,
  });
  try {
    for (const [index, steps] of schedule.rounds.entries()) {
      const roles = [...store.roles].map(([role, { host }]) => `${role}=${host.name}`);
      log(`round ${index + 1}: ${roles.join(' ')}`);
      await checker.playRound(steps);
    }
  } catch (error) {
    for (const { role, log: lines } of instances) {
      for (const line of lines.slice(-SHOWN_LOG_LINES)) print(`${role}: ${line}`);
    }
    // A failed repair must not hide a violation that was found in the meantime.
    violation.signal.throwIfAborted();
    throw error;
  }
}

function createStore(world: HostWorld, { store: setup }: Schedule): Store {
  return setup.kind === 'cluster'
    ? new ClusterStore(world, setup)
    : new SentinelStore(world, setup);
}

/** Finds keys on every shard from outside, by watching which counter a request adds to Redis. */
async function findProbeKeys(
  store: Store,
  instances: readonly HostedInstance[],
): Promise<ProbeKeys> {
  const probeKeys = new Map<number, string>();
  let attempts = 0;

  const addKeyOn = async (primary: Server): Promise<boolean> => {
    const key = `key-${attempts++}`;
    const before = await primary.list('KEYS', '*probe*');
    const status = await instances[0]?.request('probe', key);
    const added = (await primary.list('KEYS', '*probe*')).find((name) => !before.includes(name));
    if (status !== 200 || added === undefined || probeKeys.has(hashSlot(added))) return false;

    probeKeys.set(hashSlot(added), key);
    return true;
  };

  for (const primary of PRIMARIES.flatMap((role) => store.roles.get(role) ?? [])) {
    for (let found = 0; found < PROBES_PER_PRIMARY; found++) {
      await eventually(`a counter appears on ${primary.host.name}`, () => addKeyOn(primary));
    }
  }
  return probeKeys;
}
