/** Measures proxies under load. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { KeyPair } from '../../test/support/inputs/certificates.ts';
import { TINY_REQUEST } from '../../test/support/inputs/request-shapes.ts';
import type { Redis } from '../../test/support/servers/redis.ts';
import type { StartProxy, Upstream } from './contestant.ts';
import { CLIENTS } from './contestant.ts';
import type { DecisionTime } from './decision-time.ts';
import { watchDecisionTime } from './decision-time.ts';
import { assertNegotiated } from './negotiation.ts';
import { cpuMicroseconds, residentMegabytes } from './process.ts';
import type { Load } from './run-load.ts';
import { runLoad } from './run-load.ts';
import type { Scenario } from './scenarios.ts';

/** The servers and files that all measurements of a run share. */
export interface Bench {
  readonly dir: string;
  readonly certificate: KeyPair;
  readonly redis: Redis;
  readonly upstream: Upstream;
  readonly seconds: number;
}

/** One measurement of one proxy in one scenario. */
export interface Sample {
  /** CPU microseconds per request, user and system. */
  readonly proxyMicros: number;
  /** The sum of all nodes of Redis that the proxy uses. */
  readonly redisMicros: number;
  readonly requestsPerSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  /** Resident memory of the proxy at the end, in MB of 2^20 bytes. */
  readonly residentMb: number;
  /** Only for Sluice, in a scenario with `readsDecisionTime`. */
  readonly decisionTime?: DecisionTime;
}

/** Compilers optimize after a number of requests, so a warm-up takes longer on a busy machine. */
const WARM_UP_REQUESTS = 50_000;
const WARM_UP_SECONDS = 2;
/** The end of the warm-up for a fixed rate, which runs at that rate. */
const STEADY_SECONDS = 5;
/** A measurement at a fixed rate is longer, because its connections have to be opened first. */
const EXTRA_SECONDS = 2;
/** For slow proxies, which have no such compiler. */
const MAX_WARM_UPS = 8;

/** The limit per key, and the expected share of denials, by which requests are throttled. */
const THROTTLING = {
  none: { limit: 1_000_000_000, deniedShare: 0 },
  most: { limit: 300, deniedShare: 0.9 },
  all: { limit: 10, deniedShare: 1 },
};

/**
 * Returns the paths that are requested in round-robin order. The query of each names its client.
 */
function paths({ large, throttled }: Scenario): string[] {
  const path = large === true ? '/64k' : '/';
  if (throttled === 'all') return [`${path}?busy`];

  return Array.from({ length: CLIENTS }, (_, client) => [
    ...(throttled === 'most'
      ? Array.from({ length: 9 }, (_, i) => `${path}?busy-${(client * 9 + i) % 10}`)
      : []),
    `${path}?client-${client}`,
  ]).flat();
}

/**
 * Sends requests without pauses over `connections`, until a compiler has optimized the proxy. A
 * load with a fixed rate then runs once as it is, so that heaps and pools adapt to the rate.
 */
async function warmUp(load: Load, connections: number): Promise<void> {
  const withoutPauses = { ...load, connections, rate: undefined };
  let requests = 0;
  for (let i = 0; i < MAX_WARM_UPS && requests < WARM_UP_REQUESTS; i++) {
    requests += (await runLoad(withoutPauses, WARM_UP_SECONDS)).requests;
  }
  if (load.rate !== undefined) await runLoad(load, STEADY_SECONDS);
}

/** Returns the CPU time of these processes and their descendants so far. */
export function totalCpuMicroseconds(pids: readonly number[]): number {
  return pids.reduce((sum, pid) => sum + cpuMicroseconds(pid), 0);
}

let started = 0;

/** A proxy that is warmed up. */
export interface Prepared {
  /** Measures it under load. */
  sample(): Promise<Sample>;
  stop(): Promise<void>;
}

/** Starts a proxy for a scenario, and returns it ready to be measured. */
export async function prepare(
  bench: Bench,
  scenario: Scenario,
  start: StartProxy,
): Promise<Prepared> {
  const { redis, upstream, certificate, seconds } = bench;
  const {
    counters,
    http2 = false,
    tls = false,
    connections = 64,
    warmUpConnections = connections,
    rate,
    throttled = 'none',
    request = TINY_REQUEST,
    accessLog = false,
  } = scenario;
  const dir = join(bench.dir, String(++started));
  mkdirSync(dir);
  const { limit, deniedShare } = THROTTLING[throttled];
  const setting = {
    dir,
    upstream,
    redisPort: redis.port,
    certificate,
    counters,
    limit,
    http2,
    tls,
    accessLog,
  };
  const proxy = await start(setting);
  try {
    // Without a proxy, there is no second connection to check.
    if (proxy.port !== upstream.port) await assertNegotiated(proxy, setting);
  } catch (error) {
    await proxy.stop();
    throw error;
  }

  const load = {
    dir,
    urls: paths(scenario).map((path) => proxy.origin + path),
    http2,
    connections,
    request,
    rate,
  };
  await warmUp(load, warmUpConnections);
  const readDecisionTime =
    scenario.readsDecisionTime === true && proxy.adminUrl !== undefined
      ? await watchDecisionTime(proxy.adminUrl)
      : undefined;
  const cpuTimes = (): [number, number] => [
    totalCpuMicroseconds(proxy.pids),
    totalCpuMicroseconds(proxy.redisPids ?? [redis.pid]),
  ];
  return {
    async sample() {
      const [proxyBefore, redisBefore] = cpuTimes();
      const result = await runLoad(load, rate === undefined ? seconds : seconds + EXTRA_SECONDS);
      const [proxyAfter, redisAfter] = cpuTimes();
      const decisionTime = await readDecisionTime?.();
      const { requests, failed, denied } = result;
      // Proxies deny requests if Redis fails, so none looks fast because it decided without Redis.
      if (failed / requests > 0.001 || Math.abs(denied / requests - deniedShare) > 0.01)
        throw new Error(`of ${requests} requests, ${denied} were denied and ${failed} failed`);
      return {
        proxyMicros: (proxyAfter - proxyBefore) / requests,
        redisMicros: (redisAfter - redisBefore) / requests,
        requestsPerSecond: requests / result.seconds,
        p50Ms: result.p50Ms,
        p99Ms: result.p99Ms,
        residentMb: residentMegabytes(proxy),
        ...(decisionTime && { decisionTime }),
      };
    },
    stop: () => proxy.stop(),
  };
}
