/**
 * Measures how much longer a client waits if Redis is far away. The bundle and the load are those
 * of `shipped.ts`, without its memory limit. Each node of the Cluster is behind a relay that delays
 * its traffic.
 *
 * The timers of the relay are imprecise, so each run measures its real round trip with `PING`.
 * Prints the figures for docs/concepts/latency.md to stdout, and progress to stderr.
 */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command } from 'commander';
import { Redis } from 'ioredis';
import { startRedisCluster } from '../../test/support/servers/redis-cluster.ts';
import { startDelayProxy } from '../../test/support/stand-ins/delay-proxy.ts';
import { eventually } from '../../test/support/time/eventually.ts';
import { wholeNumberFrom } from '../whole-number.ts';
import type { Upstream } from './contestant.ts';
import { startNginxUpstream } from './contestants/nginx.ts';
import type { Image, Limits } from './contestants/shipped-sluice.ts';
import { buildImage, README_LIMITS, startShippedSluice } from './contestants/shipped-sluice.ts';
import { describeCommit, describeMachine } from './machine.ts';
import { installServers, LATENCY_SERVERS } from './programs.ts';
import { median } from './results.ts';
import type { Figures, Latency } from './shipped/figures.ts';
import type { Plan } from './shipped/measure-run.ts';
import { measureRun } from './shipped/measure-run.ts';
import { showRange } from './shipped/tables.ts';

/** The delay in each direction: within a zone, between zones, and to a nearby region. */
const DELAYS_MS = [0, 1, 6];
const PING_INTERVAL_MS = 100;

/** A Cluster checks a counter that all clients share only after the client's own counters. */
const TWO_STEP_LIMITS: Limits = {
  'per-key': README_LIMITS['per-key'],
  total: { key: 'global', rate: '1000000/1m' },
};
const COLUMNS = [
  { title: 'API key and IP address', limits: README_LIMITS },
  { title: 'API key and `global`', limits: TWO_STEP_LIMITS },
];

/** One run of Sluice. Its times are in milliseconds, without the time that the upstream takes. */
interface Run extends Pick<Latency, 'p50Ms' | 'p99Ms'> {
  readonly delayMs: number;
  readonly limits: Limits;
  readonly roundTripMs: number;
}

interface Setup {
  readonly image: Image;
  readonly upstream: Upstream;
  readonly plan: Plan;
}

/** Starts a Cluster whose nodes announce the ports of their relays, and returns these ports. */
async function startDistantCluster(
  cleanup: AsyncDisposableStack,
  delayMs: number,
): Promise<number[]> {
  const { nodes } = cleanup.use(await startRedisCluster({ primaries: 3, replicas: 0 }));
  const ports: number[] = [];
  for (const node of nodes) {
    const { port } = cleanup.use(await startDelayProxy(node.port, delayMs));
    await node.cli('CONFIG', 'SET', 'cluster-announce-port', String(port));
    ports.push(port);
  }
  for (const node of nodes) {
    await eventually('the node knows all relays', async () => {
      const slotMap = (await node.cli('CLUSTER', 'SLOTS')).split('\n');
      return ports.every((port) => slotMap.includes(String(port)));
    });
  }
  return ports;
}

/** Returns the median time of a `PING` to `port` during the measured part of a run. */
async function measureRoundTrip(port: number, { warmUpSeconds, seconds }: Plan): Promise<number> {
  using cleanup = new DisposableStack();
  const redis = cleanup.adopt(new Redis(port, '127.0.0.1'), (each) => each.disconnect());
  await sleep(warmUpSeconds * 1_000);

  const timesMs: number[] = [];
  const end = performance.now() + seconds * 1_000;
  while (performance.now() < end) {
    const start = performance.now();
    await redis.ping();
    timesMs.push(performance.now() - start);
    await sleep(PING_INTERVAL_MS);
  }
  return median(timesMs);
}

/** Prints the figures of a run. Denied requests would make it look faster, so they are an error. */
function latencyOf(title: string, { latency, totals, stolenPercent }: Figures): Latency {
  process.stderr.write(`${title}: ${JSON.stringify({ latency, totals, stolenPercent })}\n`);
  assert.equal(totals.errors, 0, 'requests have failed or were denied');
  assert(latency !== undefined);
  return latency;
}

async function measureSluice({ image, upstream, plan }: Setup, delayMs: number, limits: Limits) {
  await using cleanup = new AsyncDisposableStack();
  const dir = cleanup.use(mkdtempDisposableSync(join(tmpdir(), 'sluice-bench-'))).path;
  const clusterPorts = await startDistantCluster(cleanup, delayMs);
  const [firstPort] = clusterPorts;
  assert(firstPort !== undefined);
  const pod = { workers: 1, memoryMib: 0 };
  const sluice = await startShippedSluice({ dir, upstream, clusterPorts }, image, pod, limits);
  cleanup.defer(() => sluice.stop());

  const [figures, roundTripMs] = await Promise.all([
    measureRun(sluice, dir, plan),
    measureRoundTrip(firstPort, plan),
  ]);
  assert.equal(figures.totals.fallbackDecisions, 0, 'Sluice has decided without Redis');
  const title = `${Object.keys(limits).join(' and ')}, round trip of ${roundTripMs.toFixed(1)} ms`;
  return { ...latencyOf(title, figures), roundTripMs };
}

/** Measures the upstream alone, and then Sluice with each delay and each pair of limits. */
async function* measureRound(setup: Setup, dir: string): AsyncGenerator<Run> {
  const upstreamAlone = { ...setup.upstream, pids: [] };
  const direct = latencyOf('no proxy', await measureRun(upstreamAlone, dir, setup.plan));
  for (const delayMs of DELAYS_MS) {
    for (const { limits } of COLUMNS) {
      const { p50Ms, p99Ms, roundTripMs } = await measureSluice(setup, delayMs, limits);
      yield {
        delayMs,
        limits,
        roundTripMs,
        p50Ms: p50Ms - direct.p50Ms,
        p99Ms: p99Ms - direct.p99Ms,
      };
    }
  }
}

function formatTable(runs: readonly Run[]): string {
  const header = [
    'round trip to Redis',
    ...COLUMNS.flatMap(({ title }) => [`${title}, median`, 'p99']),
  ];
  const show = (some: readonly Run[], figure: 'roundTripMs' | 'p50Ms' | 'p99Ms', digits: number) =>
    showRange(
      some.map((run) => run[figure]),
      digits,
    );
  const rows = DELAYS_MS.map((delayMs) => {
    const ofRow = runs.filter((run) => run.delayMs === delayMs);
    const cells = COLUMNS.flatMap(({ limits }) => {
      const ofCell = ofRow.filter((run) => run.limits === limits);
      return [show(ofCell, 'p50Ms', 1), show(ofCell, 'p99Ms', 0)];
    });
    return [show(ofRow, 'roundTripMs', 1), ...cells];
  });
  const lines = [header, header.map(() => '---:'), ...rows];
  return lines.map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

const { rounds, warmUp, duration } = new Command('npm run bench -- distance')
  .description(
    'Measures the latency that Sluice adds if Redis is far away, with two pairs of limits.',
  )
  .option('--rounds <number>', 'runs of each cell of the table', wholeNumberFrom(1), 3)
  .option('--warm-up <seconds>', 'before a measurement', wholeNumberFrom(1), 20)
  .option('--duration <seconds>', 'of a measurement', wholeNumberFrom(1), 20)
  .parse()
  .opts<{ rounds: number; warmUp: number; duration: number }>();

installServers(LATENCY_SERVERS);
await using cleanup = new AsyncDisposableStack();
const dir = cleanup.use(mkdtempDisposableSync(join(tmpdir(), 'sluice-bench-'))).path;
mkdirSync(join(dir, 'upstream'));
const setup: Setup = {
  image: buildImage(join(import.meta.dirname, '../..'), join(dir, 'image')),
  upstream: cleanup.adopt(await startNginxUpstream(join(dir, 'upstream')), (each) => each.stop()),
  plan: { load: 'steady', warmUpSeconds: warmUp, seconds: duration },
};

const runs: Run[] = [];
for (let round = 0; round < rounds; round++) {
  for await (const run of measureRound(setup, dir)) runs.push(run);
}
const machine = `${describeMachine()}, commit ${describeCommit()}`;
process.stdout.write(`${formatTable(runs)}\n\nTimes are in milliseconds. Machine: ${machine}.\n`);
