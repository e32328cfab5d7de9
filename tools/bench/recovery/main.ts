/**
 * `npm run bench -- recovery`: measures how Sluice recovers from a fault of Redis, for
 * tools/bench/more-results.md. The README of the benchmarks describes the method.
 *
 * Prints a Markdown table to stdout and progress to stderr. Needs an otherwise idle machine. Exits
 * with 1 if a run is invalid, because it had fallbacks before its fault.
 */
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { Command, Option } from 'commander';
import { wholeNumberFrom } from '../../whole-number.ts';
import { describeCommit, describeMachine } from '../machine.ts';
import { writeResults } from '../results.ts';
import type { BusyPlan } from './busy-redis.ts';
import { measureBusyRedis } from './busy-redis.ts';
import { canLimitCpu } from './cpu-limit.ts';
import type { FleetPlan } from './large-fleet.ts';
import { measureLargeFleet } from './large-fleet.ts';
import { measureManyCounters } from './many-counters.ts';
import type { Measurement, RunResult } from './output.ts';
import { formatResults, isValid, progress } from './output.ts';
import type { RealTime } from './priority.ts';
import { canUseRealTime, chooseRealTime } from './priority.ts';
import { startCrashingCluster, startCrashingRedis, startHangingRedis } from './stores.ts';

/** The flags that all measurements have. */
interface CommonFlags {
  readonly checkout: string;
  readonly before?: string;
  readonly json?: string;
}

/** The flag of the measurements that have several setups of Redis. */
interface Choice {
  readonly only?: string;
}

/** One setup, which gets a column for each checkout. */
interface Run {
  readonly title: string;
  measure(checkout: string, realTime: RealTime): Promise<Measurement>;
}

const ROOT = join(import.meta.dirname, '../../..');

const CRASHES = [
  { name: 'cluster', startStore: startCrashingCluster },
  { name: 'single', startStore: startCrashingRedis },
];
const FAULTS_UNDER_LOAD = [
  { name: 'single', startStore: startHangingRedis, outageMs: 2_000 },
  // A replica takes over about a second after the node timeout.
  { name: 'cluster', startStore: startCrashingCluster, outageMs: 6_000 },
];

const program = new Command('npm run bench -- recovery').description(
  'Measures how Sluice recovers from a fault of Redis.',
);

function addMeasurement(name: string, description: string, isDefault = false): Command {
  return program
    .command(name, { isDefault })
    .description(description)
    .option('--checkout <folder>', 'the checkout to measure', ROOT)
    .option('--before <folder>', 'also measure another checkout')
    .option('--json <file>', 'also write the results to a file');
}

function onlyOneOf(setups: readonly { name: string }[]): Option {
  const names = setups.map(({ name }) => name);
  return new Option('--only <setup>', 'measure one setup of Redis').choices(names);
}

function chosenOf<T extends { name: string }>(setups: readonly T[], { only }: Choice): T[] {
  return setups.filter(({ name }) => only === undefined || name === only);
}

function checkoutsOf({ before, checkout }: CommonFlags): string[] {
  return [before, checkout].filter((folder) => folder !== undefined).map((each) => resolve(each));
}

function requireBundles(flags: CommonFlags): void {
  for (const checkout of checkoutsOf(flags)) {
    if (existsSync(join(checkout, 'dist/index.mjs'))) continue;
    program.error(`error: ${checkout} has no bundle (run npm run build there)`);
  }
}

async function measureAndReport(
  runs: readonly Run[],
  flags: CommonFlags & Pick<BusyPlan, 'cpu'>,
): Promise<void> {
  const realTime = chooseRealTime({
    isPermitted: canUseRealTime(),
    hasCpuLimit: flags.cpu !== undefined,
  });
  const results: RunResult[] = [];
  for (const run of runs) {
    for (const checkout of checkoutsOf(flags)) {
      const title = `${run.title}, ${describeCommit(checkout)}`;
      progress(title);
      results.push({ title, realTime, ...(await run.measure(checkout, realTime)) });
    }
  }

  const machine = describeMachine();
  process.stdout.write(`${formatResults(results)}\n\n${machine}\n`);
  if (flags.json !== undefined) {
    const judged = results.map((result) => ({ ...result, isValid: isValid(result) }));
    writeResults(flags.json, { machine, runs: judged });
  }
  if (!results.every(isValid)) process.exitCode = 1;
}

addMeasurement('counters', 'three gateways deliver many counters, with live traffic', true)
  .option('--counters <number>', 'counters with units of the outage', wholeNumberFrom(1_000), 1e5)
  .addOption(onlyOneOf(CRASHES))
  .action((flags: CommonFlags & Choice & { counters: number }) => {
    const runs = chosenOf(CRASHES, flags).map(({ name, startStore }) => ({
      title: name,
      async measure(checkout: string, realTime: RealTime) {
        await using store = await startStore(realTime);
        return await measureManyCounters(store, checkout, flags.counters);
      },
    }));
    return measureAndReport(runs, flags);
  });

addMeasurement('busy', 'a busy Redis hangs, or a primary of a busy Cluster crashes')
  .option('--processes <number>', 'library processes', wholeNumberFrom(1), 8)
  .option('--rate <number>', 'checks per second of all processes', wholeNumberFrom(1), 10_000)
  .option('--cpu <percent>', 'limit each Redis server to a part of a core', wholeNumberFrom(1))
  .option('--seconds <number>', 'duration of the load after the fault', wholeNumberFrom(6), 25)
  .addOption(onlyOneOf(FAULTS_UNDER_LOAD))
  .action(async (flags: CommonFlags & Choice & Omit<BusyPlan, 'outageMs'>) => {
    if (flags.cpu !== undefined && !canLimitCpu) {
      progress('skipped: --cpu needs a writable control group with the CPU controller (try root)');
      return;
    }
    requireBundles(flags);
    const limit = flags.cpu === undefined ? '' : ` with ${flags.cpu}% of a core`;
    const runs = chosenOf(FAULTS_UNDER_LOAD, flags).map(({ name, startStore, outageMs }) => ({
      title: `${name}${limit}, ${flags.processes} processes`,
      measure: (checkout: string, realTime: RealTime) =>
        measureBusyRedis(() => startStore(realTime), checkout, { ...flags, outageMs }),
    }));
    await measureAndReport(runs, flags);
  });

addMeasurement('fleet', 'a large fleet delivers many counters to a distant Redis')
  .option('--instances <number>', 'size of the fleet', wholeNumberFrom(2), 24)
  .option('--counters <number>', 'counters with units of the outage', wholeNumberFrom(1_000), 1e5)
  .option('--delay <ms>', 'delay in each direction', wholeNumberFrom(0), 1)
  .option('--on-one-instance', 'one instance has all counters', false)
  .action((flags: CommonFlags & FleetPlan) => {
    requireBundles(flags);
    const holders = flags.onOneInstance ? `1 of ${flags.instances}` : flags.instances;
    const run = {
      title: `counters on ${holders} instances`,
      async measure(checkout: string, realTime: RealTime) {
        await using store = await startCrashingRedis(realTime);
        return await measureLargeFleet(store, checkout, flags);
      },
    };
    return measureAndReport([run], flags);
  });

await program.parseAsync();
