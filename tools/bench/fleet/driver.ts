/**
 * A process that runs many instances and their traffic. Its argument is a {@link DriverSettings} as
 * JSON. It ends with its parent.
 */
import assert from 'node:assert/strict';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemRandom } from '../../../src/base/random.ts';
import { eventually } from '../../../test/support/time/eventually.ts';
import { Customer, INSTANCES_PER_CUSTOMER } from './customer.ts';
import type { Answer } from './instance.ts';
import { fleetConfig, Instance } from './instance.ts';
import type {
  Command,
  CustomerResult,
  DriverReport,
  DriverSettings,
  NodeChecks,
} from './messages.ts';

/** Starts take at least this long, so that the timers of the instances do not fire together. */
const START_SPREAD_MS = 1_000;
/** Preparations overlap their round trips, but must not keep the process busy for a timeout. */
const PARALLEL_TASKS = 8;
const REQUESTS_PER_CUSTOMER_AND_SECOND = 5;
const TRAFFIC_TICK_MS = 10;
const LAG_RESOLUTION_MS = 10;
const NANOSECONDS_PER_MS = 1e6;

const settings: DriverSettings = JSON.parse(String(process.argv[2]));
const instances: Instance[] = [];
const customers: Customer[] = [];
const lag = monitorEventLoopDelay({ resolution: LAG_RESOLUTION_MS });
let checksByNode: Record<string, NodeChecks> = {};
let customerResults: readonly CustomerResult[] = [];
let stopCustomers = async (): Promise<void> => {};

async function startInstances(): Promise<void> {
  const config = fleetConfig(settings);
  const delaysMs = Array.from({ length: settings.instances }, (_, n) => {
    return (n * START_SPREAD_MS) / settings.instances;
  });
  const startedAt = performance.now();

  await forEachInParallel(delaysMs, async (delayMs) => {
    await sleep(Math.max(0, startedAt + delayMs - performance.now()));
    instances.push(await Instance.start(config));
  });
}

/** Runs `task` for all items, for {@link PARALLEL_TASKS} of them at a time. */
async function forEachInParallel<Item>(
  items: readonly Item[],
  task: (item: Item) => Promise<unknown>,
): Promise<void> {
  const remaining = items.values();
  const work = async (): Promise<void> => {
    for (const item of remaining) await task(item);
  };
  await Promise.all(Array.from({ length: PARALLEL_TASKS }, work));
}

/** Lets each instance use all of its keys once, and then sends requests for random keys. */
async function startTraffic(): Promise<void> {
  const { keysPerInstance, requestsPerSecond } = settings;
  const request = (instance: Instance, keyNumber: number): Promise<Answer> =>
    instance.request('traffic', `${instance.name}-${keyNumber}`);

  await forEachInParallel(instances, (instance) =>
    Promise.all(Array.from({ length: keysPerInstance }, (_, n) => request(instance, n))),
  );
  sendRoundRobin(instances, requestsPerSecond, (instance) =>
    request(instance, systemRandom.below(keysPerInstance)),
  );
}

async function prepareCustomers(): Promise<void> {
  for (let n = 0; n < settings.customers; n++) {
    const first = systemRandom.below(instances.length);
    const rotated = [...instances.slice(first), ...instances.slice(0, first)];
    const history = n % 2 === 0 ? 'used-up' : 'half-used';
    const own = rotated.slice(0, INSTANCES_PER_CUSTOMER + 1);
    customers.push(new Customer(`customer-${process.pid}-${n}`, history, own));
  }
  await forEachInParallel(customers, (customer) => customer.prepare());
}

/** Lets each instance decide on a key of this node. Light traffic leaves some instances out. */
async function checkEveryInstance(node: string): Promise<void> {
  let keyNumber = 0;
  const key = await eventually(`a key is on ${node}`, async () => {
    keyNumber += 1;
    const candidate = `everybody-${keyNumber}`;
    const answer = await instances[0]?.request('traffic', candidate);
    return answer?.node === node && candidate;
  });
  await forEachInParallel(instances, (instance) => instance.request('traffic', key).then(count));
}

/**
 * Sends `perSecond` requests for each sender, evenly and without waiting for answers. Returns a
 * function that stops, and waits for the last answers.
 */
function sendRoundRobin<Sender>(
  senders: readonly Sender[],
  perSecond: number,
  send: (sender: Sender) => Promise<Answer>,
): () => Promise<void> {
  const startedAt = performance.now();
  const pending = new Set<Promise<unknown>>();
  let sent = 0;

  const timer = setInterval(() => {
    const due = ((performance.now() - startedAt) / 1_000) * perSecond * senders.length;
    for (; sent < due; sent++) {
      const sender = senders[sent % senders.length];
      assert(sender !== undefined, 'requests are only due if there are senders');
      const counted: Promise<unknown> = send(sender)
        .then(count)
        .then(() => pending.delete(counted));
      pending.add(counted);
    }
  }, TRAFFIC_TICK_MS);

  return async () => {
    clearInterval(timer);
    await Promise.all(pending);
  };
}

function count({ node = 'unknown', isFallback }: Answer): void {
  const ofNode = checksByNode[node] ?? { checks: 0, fallbacks: 0, lastFallbackAt: 0 };
  checksByNode[node] = ofNode;
  ofNode.checks += 1;
  if (!isFallback) return;

  ofNode.fallbacks += 1;
  ofNode.lastFallbackAt = Date.now();
}

async function execute(command: Command): Promise<void> {
  switch (command.kind) {
    case 'start-instances':
      return startInstances();
    case 'start-traffic':
      return startTraffic();
    case 'prepare-customers':
      return prepareCustomers();
    case 'start-customers':
      stopCustomers = sendRoundRobin(customers, REQUESTS_PER_CUSTOMER_AND_SECOND, (customer) =>
        customer.request(),
      );
      return;
    case 'finish-customers':
      await stopCustomers();
      customerResults = await Promise.all(customers.map((customer) => customer.useRest()));
      return;
    case 'check-every-instance':
      return checkEveryInstance(command.node);
    case 'collect-busiest-keys':
      return instances[0]?.collectBusiestKeys();
    case 'begin-phase':
      checksByNode = {};
      lag.reset();
      return;
    case 'report':
      return;
  }
}

function report(): DriverReport {
  // The histogram has the times between two samples, which include the resolution.
  const lagMs = (nanoseconds: number): number =>
    Math.max(0, nanoseconds / NANOSECONDS_PER_MS - LAG_RESOLUTION_MS);

  return {
    checks: checksByNode,
    liveProcesses: Math.min(...instances.map((instance) => instance.liveProcesses)),
    lagP99Ms: lagMs(lag.percentile(99)),
    lagMaxMs: lagMs(lag.max),
    memoryBytes: process.memoryUsage.rss(),
    customers: customerResults,
  };
}

lag.enable();
process.on('disconnect', () => process.exit());
// An error ends the process, which the parent reports.
process.on('message', (command: Command) => {
  void execute(command).then(() => process.send?.(report()));
});
