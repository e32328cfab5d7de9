/**
 * Measures how long a large fleet takes to deliver its counters to a distant Redis. The instances
 * allow one request for each key while Redis is down. No requests follow.
 *
 * Several instances of the library share a process. Each reaches Redis through its own relay, which
 * delays the traffic, and whose address makes it a separate instance.
 */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis as Client } from 'ioredis';
import { Agent } from 'undici';
import { pagesOf } from '../../../src/base/pages.ts';
import { heartbeatIntervalMs } from '../../../src/redis/fleet-timing.ts';
import { ask } from '../../../test/support/instances/redis-fleet.ts';
import type { Redis } from '../../../test/support/servers/redis.ts';
import { startDelayProxy } from '../../../test/support/stand-ins/delay-proxy.ts';
import { DriverProcess } from '../driver-process.ts';
import { cpuMicroseconds } from '../process.ts';
import { median } from '../results.ts';
import { DeliveryWatch } from './delivery-watch.ts';
import { importLibrary, LIMIT, limitOptions, startGateway, untilFleetSize } from './instances.ts';
import type { FleetCommand, FleetReport, FleetSettings } from './messages.ts';
import type { Measurement } from './output.ts';
import { progress, showSeconds } from './output.ts';
import type { Store } from './stores.ts';

/** The fleet and the counters of one run. */
export interface FleetPlan {
  readonly instances: number;
  readonly counters: number;
  /** The milliseconds by which the relays delay each direction. */
  readonly delay: number;
  /** Whether one instance has all counters. It is a gateway, because the library holds too few. */
  readonly onOneInstance: boolean;
}

/** Sends one request for each key while Redis is down. */
type UseKeys = (keys: readonly string[]) => Promise<void>;

const DRIVER_FILE = join(import.meta.dirname, 'fleet-driver.ts');
const INSTANCES_PER_PROCESS = 8;
const PARALLEL_REQUESTS = 96;

const PING_INTERVAL_MS = 100;
/** The deliveries count as finished after a pause of this length. */
const QUIET_MS = 5_000;

async function startRelay(stack: AsyncDisposableStack, redis: Redis, delayMs: number) {
  const { port } = stack.use(await startDelayProxy(redis.port, delayMs));
  return `redis://127.0.0.1:${port}`;
}

/** Starts an instance of the library for each URL, in a fleet of `instances`. */
async function startLibraries(
  stack: AsyncDisposableStack,
  { checkout, urls }: FleetSettings,
  instances: number,
): Promise<UseKeys> {
  const drivers = Array.from(pagesOf(urls, INSTANCES_PER_PROCESS), (ofProcess) => {
    const settings: FleetSettings = { checkout, urls: ofProcess };
    return stack.use(new DriverProcess<FleetCommand, FleetReport>(DRIVER_FILE, settings));
  });
  await Promise.all(drivers.map((driver) => driver.send({ kind: 'connect' })));
  await sleep(2 * heartbeatIntervalMs(instances));

  return async (keys) => {
    const reports = await Promise.all(
      drivers.map((driver, position) => {
        const ofDriver = keys.filter((_, index) => index % drivers.length === position);
        return driver.send({ kind: 'use', keys: ofDriver });
      }),
    );
    // The library has no metrics, but the share of a new key shows the size of the fleet.
    const remaining = new Set(reports.flatMap((report) => report.remaining));
    const share = Math.max(1, Math.floor(LIMIT / instances));
    assert.deepEqual([...remaining], [share - 1], 'each instance knows the size of the fleet');
  };
}

/** Starts a gateway that gets all requests, and idle instances of the library beside it. */
async function startGatewayAmongLibraries(
  stack: AsyncDisposableStack,
  { checkout, urls: [url, ...otherUrls] }: FleetSettings,
  instances: number,
): Promise<UseKeys> {
  assert(url !== undefined, 'the fleet has an instance');
  const gateway = stack.use(await startGateway(checkout, { url }));
  await startLibraries(stack, { checkout, urls: otherUrls }, instances);
  await untilFleetSize(gateway, instances);

  const agent = stack.adopt(new Agent(), (each) => each.close());
  return (keys) => inParallel(keys, (key) => ask(agent, gateway.url, key, '/hourly'));
}

async function inParallel(keys: readonly string[], send: (key: string) => Promise<unknown>) {
  const unsent = keys.values();
  const sendAll = async (): Promise<void> => {
    for (const key of unsent) await send(key);
  };
  await Promise.all(Array.from({ length: PARALLEL_REQUESTS }, sendAll));
}

/** Waits for the last delivery. Meanwhile, it measures the round trip through a relay. */
async function watchDeliveries(redis: Redis, relayUrl: string) {
  using stack = new DisposableStack();
  const watch = stack.use(await DeliveryWatch.start(redis.url));
  const client = stack.adopt(new Client(relayUrl), (each) => each.disconnect());

  const pings: { sentAt: number; ms: number }[] = [];
  while (performance.now() < watch.lastWriteAt + QUIET_MS) {
    await sleep(PING_INTERVAL_MS);
    const sentAt = performance.now();
    await client.ping();
    pings.push({ sentAt, ms: performance.now() - sentAt });
  }

  const lastAt = watch.lastWriteAt;
  return {
    lastAt,
    busyPingMs: median(pings.filter(({ sentAt }) => sentAt <= lastAt).map(({ ms }) => ms)),
    idlePingMs: median(pings.filter(({ sentAt }) => sentAt > lastAt).map(({ ms }) => ms)),
  };
}

/** Returns how many keys do not have exactly one unit in Redis. A new instance asks about them. */
async function countWrongKeys(checkout: string, redis: Redis, keys: readonly string[]) {
  const createLimiter = await importLibrary(checkout);
  const limiter = createLimiter(
    { url: redis.url },
    { ...limitOptions('hourly'), onFailure: 'deny' },
  );
  let wrong = 0;
  await inParallel(keys, async (key) => {
    const { allowed, remaining } = await limiter.take(key);
    assert(allowed, 'Redis answers in time');
    // One request came during the outage, and the second one asks.
    if (remaining !== LIMIT - 2) wrong += 1;
  });
  await limiter.close();
  return wrong;
}

/**
 * Plays one outage of a single Redis. The only checks before the fault open the connections while
 * the processes start, so their fallbacks are not counted.
 */
export async function measureLargeFleet(
  store: Store,
  checkout: string,
  plan: FleetPlan,
): Promise<Measurement> {
  await using stack = new AsyncDisposableStack();
  const redis = store.failingPrimary;
  const pingUrl = await startRelay(stack, redis, plan.delay);
  const urls = await Promise.all(
    Array.from({ length: plan.instances }, () => startRelay(stack, redis, plan.delay)),
  );
  const startFleet = plan.onOneInstance ? startGatewayAmongLibraries : startLibraries;
  const useKeys = await startFleet(stack, { checkout, urls }, plan.instances);

  progress('requests during the outage');
  const keys = Array.from({ length: plan.counters }, (_, number) => `key-${number}`);
  await store.fail();
  await useKeys(keys);

  progress('recovery');
  await store.recover();
  const returnedAt = performance.now();
  const { lastAt, busyPingMs, idlePingMs } = await watchDeliveries(redis, pingUrl);
  const cpuMs = cpuMicroseconds(redis.pid) / 1_000;

  progress('verification');
  const figures = {
    'round trip while Redis is idle': `${idlePingMs.toFixed(1)} ms`,
    'round trip during the deliveries': `${busyPingMs.toFixed(1)} ms`,
    'until the last delivery': showSeconds(lastAt - returnedAt),
    'CPU time of Redis': showSeconds(cpuMs),
    'wrong counts afterwards': `${await countWrongKeys(checkout, redis, keys)} of ${keys.length}`,
  };
  return { figures };
}
