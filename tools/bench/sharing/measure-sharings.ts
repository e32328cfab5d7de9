/**
 * Plays scenarios of the lab on real instances, with a new fleet for each sharing strategy and
 * round. Ordinary traffic gives the decision time and the messages, and floods then give the
 * excess. The routes respond by themselves, so no upstream competes for the CPU.
 */
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Pool } from 'undici';
import { quantile } from '../../../src/base/quantiles.ts';
import { usesPeers } from '../../../src/base/vocabulary/sharings.ts';
import { startPeerFleet } from '../../../test/support/instances/peer-fleet.ts';
import { startEtcd } from '../../../test/support/servers/etcd.ts';
import { startRedisCluster } from '../../../test/support/servers/redis-cluster.ts';
import type { HistoryEvent } from '../../../test/support/simulator/history.ts';
import { buildBundles } from '../../build.ts';
import type { DecidedRequest } from '../../lab/accuracy.ts';
import { accuracyOf, isAllowed } from '../../lab/accuracy.ts';
import { scenarioWorkload } from '../../lab/scenarios.ts';
import { describeMachine } from '../machine.ts';
import { cpuMicroseconds } from '../process.ts';
import { writeResults } from '../results.ts';
import type { FleetTotals } from './fleet-totals.ts';
import { readTotals } from './fleet-totals.ts';
import type {
  FloodName,
  FloodResult,
  ScenarioRun,
  Sharing,
  SharingSample,
  TrafficCost,
} from './sharing-results.ts';
import { floodRunsOf, INSTANCES, SHARINGS, trafficRunOf } from './sharing-results.ts';
import { formatDetails } from './tables.ts';

const DIST = join(import.meta.dirname, '../../../.cache/bench-dist/');
const WARM_UP_MS = 8_000;
/** The warm-up has allowed and denied requests, and its counters expire before the scenarios. */
const WARM_UP = { rate: '5/1s', clients: 200, connections: 2 };
/** After the warm-up, V8 finishes compiling and the counters expire. */
const REST_MS = 3_000;
const IDLE_MS = 4_000;
/** Before each flood, the fleet finishes the work that the previous requests have caused. */
const PAUSE_MS = 250;
/** Replicas delay no reply, and would only compete for the CPU. The timeout is Redis' default. */
const CLUSTER = { primaries: 3, replicas: 0, nodeTimeoutMs: 15_000 };

interface Fleet {
  readonly pools: readonly Pool[];
  readonly totals: () => Promise<FleetTotals>;
  /** Returns the CPU time of the instances, Redis and etcd so far, in microseconds. */
  readonly cpu: () => number;
}

interface SentRequest extends DecidedRequest {
  /** How long after its planned time the request was sent. */
  readonly lagMs: number;
}

/** Writes all samples to `file`, and prints a table. Sets the exit code 1 after a fallback. */
export async function measureSharings(rounds: number, file: string): Promise<void> {
  await buildBundles(DIST);
  mkdirSync(dirname(file), { recursive: true });

  const samples: SharingSample[] = [];
  for (let round = 1; round <= rounds; round++) {
    for (const sharing of SHARINGS) {
      process.stderr.write(`round ${round}: ${sharing}\n`);
      samples.push(await measureFleet(sharing, round));
      writeResults(file, { machine: describeMachine(), samples });
    }
  }
  process.stdout.write(`${formatDetails(samples)}\n`);
  if (samples.some(({ fallbacks }) => fallbacks > 0)) process.exitCode = 1;
}

async function measureFleet(sharing: Sharing, round: number): Promise<SharingSample> {
  const trafficRun = trafficRunOf(sharing, round);
  const limits = [
    { name: 'warm-up', settings: { rate: WARM_UP.rate } },
    ...['many', 'flood'].map((name) => {
      return { name, settings: scenarioWorkload(name, trafficRun).settings };
    }),
  ];
  await using cluster = sharing === 'redis' ? await startRedisCluster(CLUSTER) : undefined;
  const redisNodes = cluster?.nodes ?? [];
  await using etcd = sharing === 'leader' ? await startEtcd() : undefined;
  await using started = await startPeerFleet({
    // `more` replaces the limits, the routes and the upstream of the tests.
    sharing: 'mesh',
    limit: {},
    upstream: '',
    instances: INSTANCES,
    program: [process.execPath, join(DIST, 'main.js')],
    more: {
      upstreams: undefined,
      routes: limits.map(({ name }) => ({
        match: { path: `/${name}` },
        respond: { status: 200 },
        limits: [name],
      })),
      limits: Object.fromEntries(
        limits.map(({ name, settings }) => [
          name,
          { ...settings, key: 'header:x-api-key', sharing },
        ]),
      ),
      ...(cluster && { redis: { cluster: redisNodes.map(({ url }) => url) }, peers: undefined }),
      ...(etcd && { etcd: { endpoints: [etcd.endpoint], keyPrefix: 'bench' } }),
    },
  });
  if (usesPeers(sharing)) await started.together();

  const gateways = started.instances.map(({ gateway }) => gateway);
  const processes = [...gateways, ...redisNodes, etcd].filter((each) => each !== undefined);
  const fleet: Fleet = {
    pools: gateways.map(({ url }) => new Pool(url)),
    totals: () => readTotals(sharing, started.instances, redisNodes),
    cpu: () => processes.reduce((sum, { pid }) => sum + cpuMicroseconds(pid), 0),
  };
  await warmUp(fleet);

  const before = await fleet.totals();
  const traffic = await measureTraffic(fleet, trafficRun);
  const fast = await measureFloods(fleet, 'fast', floodRunsOf('fast', sharing, round));
  const slow = await measureFloods(fleet, 'slow', floodRunsOf('slow', sharing, round));
  const fallbacks = (await fleet.totals()).fallbacks - before.fallbacks;

  await Promise.all(fleet.pools.map((pool) => pool.close()));
  return { sharing, round, traffic, floods: { fast, slow }, fallbacks };
}

/** Sends requests as fast as the fleet responds, so that V8 compiles their path. */
async function warmUp({ pools, totals }: Fleet): Promise<void> {
  const endsAt = performance.now() + WARM_UP_MS;
  let sent = 0;
  const drive = async (pool: Pool): Promise<void> => {
    while (performance.now() < endsAt) {
      await statusOf(pool, 'warm-up', `client-${sent++ % WARM_UP.clients}`);
    }
  };
  await Promise.all(
    pools.flatMap((pool) => Array.from({ length: WARM_UP.connections }, () => drive(pool))),
  );
  await totals();
  await sleep(REST_MS);
}

async function measureTraffic(fleet: Fleet, run: ScenarioRun): Promise<TrafficCost> {
  const idleFrom = fleet.cpu();
  await sleep(IDLE_MS);
  const idleCores = (fleet.cpu() - idleFrom) / 1_000 / IDLE_MS;

  const { events } = scenarioWorkload(run.scenario, run);
  const target = { limit: run.scenario, keyPrefix: 'client' };
  const preceding = events.filter(({ at }) => at < 0);
  await replay(fleet, target, preceding, preceding[0]?.at ?? 0);

  // A scrape takes CPU time, so both scrapes are outside of the measurement of CPU time.
  const scrapedAt = performance.now();
  const before = await fleet.totals();
  const fromMs = performance.now();
  const cpuBefore = fleet.cpu();
  const requests = await replay(fleet, target, events.slice(preceding.length), 0);
  const busyMicros = fleet.cpu() - cpuBefore - idleCores * (performance.now() - fromMs) * 1_000;
  const seconds = (performance.now() - scrapedAt) / 1_000;
  const after = await fleet.totals();
  assert(requests.every(isAllowed), `${run.sharing} has denied a client within its limit`);

  return {
    p50Ms: latencyMs(before, after, 0.5),
    p99Ms: latencyMs(before, after, 0.99),
    messagesPerSecond: (after.messages - before.messages) / seconds,
    bytesPerSecond: (after.bytes - before.bytes) / seconds,
    idleCores,
    microsPerRequest: busyMicros / requests.length,
  };
}

/** Plays the floods one after the other, each with an API key that the fleet has not seen. */
async function measureFloods(
  fleet: Fleet,
  name: FloodName,
  runs: readonly ScenarioRun[],
): Promise<FloodResult[]> {
  const results: FloodResult[] = [];
  for (const run of runs) {
    const { events, policy } = scenarioWorkload(run.scenario, run);
    const target = { limit: run.scenario, keyPrefix: `${name}-${run.seed}` };
    await sleep(PAUSE_MS);

    const fromMs = performance.now();
    const requests = await replay(fleet, target, events, 0);
    const sendingMs = Math.max(...requests.map(({ sentAt }) => sentAt)) - fromMs;
    const reference = { policy, epoch: Math.round(performance.timeOrigin), fromMs };
    results.push({
      excess: accuracyOf(requests, reference).excess,
      sentPerSecond: (1_000 * requests.length) / sendingMs,
      maxLagMs: Math.max(...requests.map(({ lagMs }) => lagMs)),
    });
  }
  return results;
}

/** Sends each request at its time, without waiting for responses. The time `fromMs` is now. */
async function replay(
  { pools }: Fleet,
  { limit, keyPrefix }: { limit: string; keyPrefix: string },
  events: readonly HistoryEvent[],
  fromMs: number,
): Promise<SentRequest[]> {
  const offsetMs = performance.now() - fromMs;
  const requests: Promise<SentRequest>[] = [];
  const send = async (pool: Pool, client: number, dueAt: number): Promise<SentRequest> => {
    const sentAt = performance.now();
    const status = await statusOf(pool, limit, `${keyPrefix}-${client}`);
    const decision = status === 200 ? {} : { response: { status } };
    const decidedAt = performance.now();
    return { client, units: 1, sentAt, decidedAt, decision, lagMs: sentAt - dueAt };
  };
  for (const event of events) {
    assert(event.do === 'request', `the scenario ${limit} has a failure`);
    const pool = pools[event.on];
    assert(pool !== undefined, `there is no instance ${event.on}`);

    const dueAt = offsetMs + event.at;
    const waitMs = dueAt - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    requests.push(send(pool, event.client, dueAt));
  }
  return Promise.all(requests);
}

async function statusOf(pool: Pool, limit: string, apiKey: string): Promise<number> {
  const headers = { 'x-api-key': apiKey };
  const { statusCode, body } = await pool.request({ method: 'GET', path: `/${limit}`, headers });
  await body.dump();
  assert(statusCode === 200 || statusCode === 429, `an instance responded with ${statusCode}`);
  return statusCode;
}

/** Returns a quantile of the decisions between two scrapes, interpolated within its bucket. */
function latencyMs(before: FleetTotals, after: FleetTotals, share: number): number {
  const bounds = [...after.decisionsWithin.keys()];
  const within = Array.from(after.decisionsWithin, ([bound, count]) => {
    return count - (before.decisionsWithin.get(bound) ?? 0);
  });
  const counts = within.map((count, i) => count - (within[i - 1] ?? 0));
  return 1_000 * quantile(bounds, counts, share * Math.max(...within));
}
