/**
 * Measures Sluice as users get it: the bundle, with the chart's memory limit, the access log and
 * the configuration of the README. Each run starts a new proxy and a new Redis.
 *
 * Prints a Markdown table to stdout and progress to stderr, and writes the JSON file after each run.
 */
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { Argument, Command } from 'commander';
import { createCertificates } from '../../test/support/inputs/certificates.ts';
import { noMemoryLimit } from '../../test/support/machine/memory-limit.ts';
import { startRedis } from '../../test/support/servers/redis.ts';
import { wholeNumberFrom } from '../whole-number.ts';
import type { Setting, StartProxy } from './contestant.ts';
import { README_RATES } from './contestant.ts';
import { startNginx, startNginxUpstream } from './contestants/nginx.ts';
import { onCluster } from './contestants/on-cluster.ts';
import type { Pod } from './contestants/shipped-sluice.ts';
import { buildImage, startShippedSluice } from './contestants/shipped-sluice.ts';
import { startTraefik } from './contestants/traefik.ts';
import { describeCommit, describeMachine } from './machine.ts';
import { installServers, LATENCY_SERVERS } from './programs.ts';
import type { Figures } from './shipped/figures.ts';
import type { Plan } from './shipped/measure-run.ts';
import { measureRun } from './shipped/measure-run.ts';
import type { ContestantId, Run, ShippedResults } from './shipped/tables.ts';
import { formatRatios, formatShipped } from './shipped/tables.ts';

const ROOT = join(import.meta.dirname, '../..');
/** The memory limit of the chart. */
const MIB_PER_WORKER = 512;
const DEFAULTS = {
  steady: { warmUpSeconds: 30, seconds: 180 },
  full: { warmUpSeconds: 20, seconds: 15 },
};

interface Options {
  readonly rounds: number;
  readonly duration?: number;
  readonly warmUp?: number;
  readonly only?: string;
  readonly before?: string;
  readonly workers: number;
  readonly memory?: number;
  readonly maxStolen: number;
  readonly json?: string;
}

const command = new Command('npm run bench -- shipped')
  .description("Measures the bundle with the chart's memory limit and the README's configuration.")
  .addArgument(new Argument('<load>', '1,000 requests/s, or full load').choices(['steady', 'full']))
  .option('--rounds <number>', 'runs of each contestant', wholeNumberFrom(1), 3)
  .option('--duration <seconds>', 'of a measurement (steady: 180; full: 15)', wholeNumberFrom(1))
  .option('--warm-up <seconds>', 'before a measurement (steady: 30; full: 20)', wholeNumberFrom(1))
  .option('--only <ids>', 'some of direct, nginx, traefik, before and sluice, with commas')
  .option('--before <folder>', 'also measure another checkout')
  .option('--workers <number>', 'workers of Sluice', wholeNumberFrom(1), 1)
  .option('--memory <MiB>', 'limit, or 0 for none (default: 512 per worker)', wholeNumberFrom(0))
  .option('--max-stolen <percent>', 'repeat a run with more stolen time', wholeNumberFrom(0), 1)
  .option('--json <file>', 'a file for all runs (default: a new file in tools/bench/results)')
  .parse();
const options = command.opts<Options>();
const load: Plan['load'] = command.processedArgs[0];

/** Resolves at a signal. The current run must then clean up, or its control group would remain. */
const interrupted = new Promise<undefined>((done) => {
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => done(undefined));
});

function chosenIds(): ContestantId[] {
  const available: ContestantId[] = ['nginx', 'traefik'];
  if (load === 'steady') available.unshift('direct');
  if (options.before !== undefined) available.push('before');
  available.push('sluice');
  return (options.only?.split(',') ?? available).map(
    (word) =>
      available.find((id) => id === word) ??
      command.error(`--only takes ${available.join(', ')}, but not "${word}"`),
  );
}

function prepareContestant(id: ContestantId, dir: string, pod: Pod): StartProxy {
  if (id === 'nginx') return startNginx;
  if (id === 'traefik') return onCluster(startTraefik);
  if (id === 'direct') {
    return async ({ upstream }) => ({
      ...upstream,
      pids: [],
      redisPids: [],
      stop: () => Promise.resolve(),
    });
  }
  const checkout = (id === 'before' && options.before) || ROOT;
  const image = buildImage(resolve(checkout), join(dir, id));
  return onCluster((setting) => startShippedSluice(setting, image, pod));
}

/** Starts all servers of a run, measures, and stops them. Returns `undefined` after a signal. */
async function runOnce(start: StartProxy, plan: Plan): Promise<Figures | undefined> {
  await using cleanup = new AsyncDisposableStack();
  const dir = cleanup.use(mkdtempDisposableSync(join(tmpdir(), 'sluice-bench-'))).path;
  mkdirSync(join(dir, 'upstream'));
  const redis = cleanup.use(await startRedis());
  const setting: Setting = {
    dir,
    upstream: cleanup.adopt(await startNginxUpstream(join(dir, 'upstream')), (each) => each.stop()),
    certificate: cleanup.adopt(await createCertificates(), (each) => each.remove()),
    redisPort: redis.port,
    counters: 'redis',
    limit: README_RATES.perKey,
    twoLimits: true,
    accessLog: true,
    http2: false,
    tls: false,
  };
  const proxy = await start(setting);
  // A failed shutdown must not discard the measurement.
  cleanup.defer(() => proxy.stop().catch((error: unknown) => say(String(error))));
  return await Promise.race([
    interrupted,
    measureRun({ redisPids: [redis.pid], ...proxy }, dir, plan),
  ]);
}

function emptyResults(): ShippedResults {
  const { workers, before, memory = workers * MIB_PER_WORKER } = options;
  const lacksControlGroup = memory > 0 && noMemoryLimit !== undefined;
  if (lacksControlGroup) say('No control group is available, so Sluice has no memory limit.');
  return {
    machine: `${describeMachine()}, commit ${describeCommit()}`,
    ...(before !== undefined && { beforeCommit: describeCommit(before) }),
    load,
    warmUpSeconds: options.warmUp ?? DEFAULTS[load].warmUpSeconds,
    seconds: options.duration ?? DEFAULTS[load].seconds,
    workers,
    memoryMib: lacksControlGroup ? 0 : memory,
    lacksControlGroup,
    maxStolenPercent: options.maxStolen,
    runs: [],
  };
}

/** Yields each run when it ends. Each round starts with the next contestant. */
async function* runRounds(ids: readonly ContestantId[], setup: Plan & Pod): AsyncGenerator<Run> {
  using images = mkdtempDisposableSync(join(tmpdir(), 'sluice-bench-'));
  const contestants = ids.map((id) => ({ id, start: prepareContestant(id, images.path, setup) }));
  const schedule = Array.from({ length: options.rounds }, (_, round) => {
    const first = round % contestants.length;
    return [...contestants.slice(first), ...contestants.slice(0, first)].map((each) => ({
      ...each,
      round,
    }));
  });
  for (const { id, start, round } of schedule.flat()) {
    try {
      for (let attempt = 0; attempt < 2; attempt++) {
        const figures = await runOnce(start, setup);
        if (figures === undefined) return;
        yield { id, round, figures };
        if (figures.stolenPercent <= options.maxStolen) break;
      }
    } catch (error) {
      yield { id, round, error: String(error) };
    }
  }
}

function say(line: string): void {
  process.stderr.write(`${line}\n`);
}

function rounded(_key: string, value: unknown): unknown {
  return typeof value === 'number' ? Number(value.toFixed(3)) : value;
}

const ids = chosenIds();
installServers(ids.includes('traefik') ? [...LATENCY_SERVERS, 'traefik'] : LATENCY_SERVERS);
const results = emptyResults();
const file = options.json ?? join(import.meta.dirname, `results/${load}-${Date.now()}.json`);
mkdirSync(dirname(file), { recursive: true });
say(`Results go to ${file}.`);
for await (const run of runRounds(ids, results)) {
  say(JSON.stringify(run, rounded));
  results.runs.push(run);
  writeFileSync(file, `${JSON.stringify(results, rounded, 2)}\n`);
}

const { runs } = results;
const isComplete = runs.length >= ids.length * options.rounds && runs.every((run) => run.figures);
const report = [formatShipped(results), '', ...formatRatios(results), ''].join('\n');
// After a signal, the load of the last run may still keep the process alive.
process.stdout.write(report, () => process.exit(isComplete ? 0 : 1));
