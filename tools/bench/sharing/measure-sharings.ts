/**
 * Plays scenarios of the lab on real instances, with a new fleet for each sharing strategy and
 * round. The routes respond by themselves, so no upstream competes for the CPU.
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
import type { Workload } from '../../lab/workload.ts';
import { describeMachine } from '../machine.ts';
import { cpuMicroseconds } from '../process.ts';
import { writeResults } from '../results.ts';
import type { FleetTotals } from './fleet-totals.ts';
import { readTotals } from './fleet-totals.ts';
import type { Measured, ScenarioName, Sharing, SharingSample } from './sharing-results.ts';
import { formatDetails, INSTANCES, runOf, SCENARIO_NAMES, SHARINGS } from './sharing-results.ts';

const DIST = join(import.meta.dirname, '../../../.cache/bench-dist/');
const WARM_UP_MS = 8_000;
/** The warm-up has allowed and denied requests, and its counters expire before the scenarios. */
const WARM_UP = { rate: '5/1s', clients: 200, connections: 2 };
/** After the warm-up, V8 finishes compiling and the counters expire. */
const REST_MS = 3_000;
const IDLE_MS = 4_000;
/** Replicas delay no reply, and would only compete for the CPU. The timeout is Redis' default. */
const CLUSTER = { primaries: 3, replicas: 0, nodeTimeoutMs: 15_000 };

interface Fleet {
  readonly pools: readonly Pool[];
  readonly totals: () => Promise<FleetTotals>;
  /** Returns the CPU time of the instances, Redis and etcd so far, in microseconds. */
  readonly cpu: () => number;
}

/** Writes all samples to `file`, and prints a table. Sets the exit code 1 after a fallback. */
export async function measureSharings(rounds: number, file: string): Promise<void> {
  await buildBundles(DIST);
  mkdirSync(dirname(file), { recursive: true });

  const samples: SharingSample[] = [];
  for (let seed = 1; seed <= rounds; seed++) {
    for (const sharing of SHARINGS) {
      process.stderr.write(`round ${seed}: ${sharing}\n`);
      samples.push(...(await measureFleet(sharing, seed)));
      writeResults(file, { machine: describeMachine(), samples });
    }
  }
  process.stdout.write(`${formatDetails(samples)}\n`);
  if (samples.some(({ measured }) => measured.fallbacks > 0)) process.exitCode = 1;
}

async function measureFleet(sharing: Sharing, seed: number): Promise<SharingSample[]> {
  const workloadOf = (name: ScenarioName) => scenarioWorkload(name, runOf(name, sharing, seed));
  const limits = [
    { name: 'warm-up', settings: { rate: WARM_UP.rate } },
    ...SCENARIO_NAMES.map((name) => ({ name, settings: workloadOf(name).settings })),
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

  const cpuBefore = fleet.cpu();
  await sleep(IDLE_MS);
  const idleCores = (fleet.cpu() - cpuBefore) / 1_000 / IDLE_MS;

  const samples: SharingSample[] = [];
  for (const scenario of SCENARIO_NAMES) {
    const measured = await measureScenario(fleet, scenario, workloadOf(scenario), idleCores);
    samples.push({ scenario, sharing, seed, measured });
  }
  await Promise.all(fleet.pools.map((pool) => pool.close()));
  return samples;
}

/** Sends requests as fast as the fleet responds, so that V8 compiles their path. */
async function warmUp({ pools, totals }: Fleet): Promise<void> {
  const endsAt = performance.now() + WARM_UP_MS;
  let sent = 0;
  const drive = async (pool: Pool): Promise<void> => {
    while (performance.now() < endsAt) await statusOf(pool, 'warm-up', sent++ % WARM_UP.clients);
  };
  await Promise.all(
    pools.flatMap((pool) => Array.from({ length: WARM_UP.connections }, () => drive(pool))),
  );
  await totals();
  await sleep(REST_MS);
}

async function measureScenario(
  fleet: Fleet,
  name: ScenarioName,
  { events, policy, durationMs }: Workload,
  idleCores: number,
): Promise<Measured> {
  const preceding = events.filter(({ at }) => at < 0);
  const fills = await replay(fleet, name, preceding, preceding[0]?.at ?? 0);

  // A scrape takes CPU time, so both scrapes are outside of the measurement of CPU time.
  const scrapedAt = performance.now();
  const before = await fleet.totals();
  const fromMs = performance.now();
  const cpuBefore = fleet.cpu();
  const requests = await replay(fleet, name, events.slice(preceding.length), 0);
  const busyMicros = fleet.cpu() - cpuBefore - idleCores * (performance.now() - fromMs) * 1_000;
  const seconds = (performance.now() - scrapedAt) / 1_000;
  const after = await fleet.totals();

  const ofClients = Map.groupBy([...fills, ...requests], ({ client }) => client).values();
  const reference = { policy, epoch: Math.round(performance.timeOrigin), fromMs };
  const accuracies = Array.from(ofClients, (ofClient) => accuracyOf(ofClient, reference));
  return {
    allowedPerSecond: (1_000 * requests.filter(isAllowed).length) / durationMs,
    excess: Math.max(...accuracies.map(({ excess }) => excess)),
    falseDenials: accuracies.reduce((sum, { missing }) => sum + missing, 0) / requests.length,
    fallbacks: (after.fallbacks - before.fallbacks) / requests.length,
    messagesPerSecond: (after.messages - before.messages) / seconds,
    bytesPerSecond: (after.bytes - before.bytes) / seconds,
    p50Ms: latencyMs(before, after, 0.5),
    p99Ms: latencyMs(before, after, 0.99),
    idleCores,
    microsPerRequest: busyMicros / requests.length,
  };
}

/** Sends each request at its time, without waiting for responses. The time `fromMs` is now. */
async function replay(
  { pools }: Fleet,
  name: ScenarioName,
  events: readonly HistoryEvent[],
  fromMs: number,
): Promise<DecidedRequest[]> {
  const offsetMs = performance.now() - fromMs;
  const requests: Promise<DecidedRequest>[] = [];
  const send = async (pool: Pool, client: number): Promise<DecidedRequest> => {
    const sentAt = performance.now();
    const status = await statusOf(pool, name, client);
    const decision = status === 200 ? {} : { response: { status } };
    return { client, units: 1, sentAt, decidedAt: performance.now(), decision };
  };
  for (const event of events) {
    assert(event.do === 'request', `the scenario ${name} has a failure`);
    const pool = pools[event.on];
    assert(pool !== undefined, `there is no instance ${event.on}`);

    const waitMs = offsetMs + event.at - performance.now();
    if (waitMs > 0) await sleep(waitMs);
    requests.push(send(pool, event.client));
  }
  return Promise.all(requests);
}

async function statusOf(pool: Pool, limit: string, client: number): Promise<number> {
  const headers = { 'x-api-key': `client-${client}` };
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
