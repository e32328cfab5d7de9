/** The command line of the lab: `npm run lab` */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { createProgram, print, runProgram, usageError } from '../../src/cli/program.ts';
import { reasonOf, SluiceError } from '../../src/core/errors.ts';
import { isReplicated, SHARING_NAMES } from '../../src/core/sharings.ts';
import { didYouMean } from '../../src/core/text/suggest.ts';
import { formatDuration, parseDuration, parseRate } from '../../src/core/units.ts';
import { formatConclusion } from './conclusion.ts';
import { describeScenario, SCENARIOS } from './scenarios.ts';
import type { Run } from './simulate.ts';
import { formatHead, formatRow, meanOf } from './table.ts';
import type { Result } from './threads.ts';
import { simulateAll } from './threads.ts';

interface Flags {
  readonly list?: boolean;
  readonly scenario: string;
  readonly sharing: string;
  readonly instances?: string;
  readonly interval: string;
  readonly duration?: string;
  readonly seed: string;
  readonly runs: string;
  readonly json?: string;
  /** true: the flag has no file name. */
  readonly svg?: string | true;
}

const MAX_INSTANCES = 500;
/** The largest `peers.interval` that the configuration accepts. */
const MAX_INTERVAL_SECONDS = 10;
/** With one number of instances, the command without arguments takes only a few seconds. */
const DEFAULT_INSTANCES = '16';
/** A line in a chart needs several numbers of instances. */
const DEFAULT_PLOT_INSTANCES = '4,8,16,32,64';
const DEFAULT_PLOT_FILE = 'lab.svg';

const lab = createProgram('npm run -s lab --')
  .usage('[options]')
  .description(
    'simulates many instances, to compare the cost and accuracy of the sharing strategies',
  )
  .option('--list', 'list the scenarios')
  .option('--scenario <name>', 'load, network and failures', 'double')
  .option('--sharing <names>', 'sharing strategies, a,b,…', SHARING_NAMES.join(','))
  .option(
    '--instances <numbers>',
    `numbers of instances, 2 to ${MAX_INSTANCES} ` +
      `(default: ${DEFAULT_INSTANCES}; with --svg: ${DEFAULT_PLOT_INSTANCES})`,
  )
  .option('--interval <duration>', 'broadcast interval', '100ms')
  .option('--duration <duration>', 'duration of the requests (default: that of the scenario)')
  .option('--seed <number>', 'seed of the first run', '1')
  .option('--runs <number>', 'runs of each, with consecutive seeds; the table shows the means', '1')
  .option('--json <file>', 'write all results as JSON')
  .option('--svg [file]', `draw latency, messages and accuracy (default: ${DEFAULT_PLOT_FILE})`)
  .action(run);

await runProgram(lab, (code) => process.exit(code));

async function run(flags: Flags): Promise<void> {
  if (flags.list === true) {
    await print(
      Object.entries(SCENARIOS)
        .map(([name, { description }]) => `${name.padEnd(16)}${description}\n`)
        .join(''),
    );
    return;
  }

  const runs = runsOf(flags);
  const jsonFile = flags.json;
  const svgFile = flags.svg === true ? DEFAULT_PLOT_FILE : flags.svg;
  if (svgFile !== undefined && runs.every(({ sharing }) => sharing === 'local')) {
    throw usageError('--svg: local is not drawn (add another strategy to --sharing)');
  }
  if (jsonFile && svgFile && resolve(jsonFile) === resolve(svgFile)) {
    throw usageError('--json and --svg name the same file (give each its own)');
  }
  // Appending nothing reveals a file that cannot be written, before minutes of simulation.
  for (const file of [jsonFile, svgFile]) if (file !== undefined) write(file, '', 'a');

  const notes = describeScenario(flags.scenario.trim());
  await print(`${notes.join('\n')}\n\n`);
  const { results, rows } = await printTable(runs);
  await print(formatConclusion(rows));

  if (jsonFile !== undefined) {
    const runsAndMeasures = results.map((result) => ({ ...result.run, ...result.measures }));
    write(jsonFile, `${JSON.stringify(runsAndMeasures, undefined, 2)}\n`);
  }
  if (svgFile !== undefined) {
    const { formatPlot } = await import('./plot.ts');
    write(svgFile, formatPlot(rows, notes));
    process.stderr.write(`\nWrote ${svgFile}\n`);
  }
}

/** Simulates the runs, and prints each row as soon as the run with its last seed has ended. */
async function printTable(runs: readonly Run[]): Promise<{ results: Result[]; rows: Result[] }> {
  const runsPerRow = new Set(runs.map(({ seed }) => seed)).size;
  const results: Result[] = [];
  const rows: Result[] = [];

  await print(formatHead());
  for await (const result of simulateAll(runs)) {
    results.push(result);
    if (results.length % runsPerRow !== 0) continue;

    const row = meanOf(results.slice(-runsPerRow));
    rows.push(row);
    await print(formatRow(row));
  }
  return { results, rows };
}

/** @throws SluiceError SLUICE_USAGE */
function runsOf(flags: Flags): Run[] {
  const scenario = oneOf(Object.keys(SCENARIOS), flags.scenario, '--scenario');
  const sharings = flags.sharing.split(',').map((name) => oneOf(SHARING_NAMES, name, '--sharing'));
  const defaultSizes = flags.svg === undefined ? DEFAULT_INSTANCES : DEFAULT_PLOT_INSTANCES;
  const sizes = (flags.instances ?? defaultSizes).split(',');
  const instances = sizes.map((text) => numberFrom(text, '--instances', 2, MAX_INSTANCES));
  const interval = flags.interval.trim();
  checkInterval(interval, scenario, sharings.find(isReplicated));
  const durationMs =
    flags.duration === undefined ? undefined : durationFrom(flags.duration, '--duration', 100);
  const first = numberFrom(flags.seed, '--seed', 0, 2 ** 31);
  const seeds = Array.from(
    { length: numberFrom(flags.runs, '--runs', 1, 1_000) },
    (_, i) => first + i,
  );

  return [...new Set(instances)].flatMap((count) =>
    [...new Set(sharings)].flatMap((sharing) =>
      seeds.map((seed) => ({ scenario, sharing, instances: count, interval, seed, durationMs })),
    ),
  );
}

function oneOf<Name extends string>(names: readonly Name[], text: string, flag: string): Name {
  const found = names.find((name) => name === text.trim());
  if (found !== undefined) return found;
  throw usageError(`${flag}: unknown name ${JSON.stringify(text)} (${didYouMean(text, names)})`);
}

function numberFrom(text: string, flag: string, min: number, max: number): number {
  const value = Number(text);
  if (/^\d+$/.test(text.trim()) && value >= min && value <= max) return value;
  throw usageError(`${flag}: ${JSON.stringify(text)} is not a whole number from ${min} to ${max}`);
}

function durationFrom(text: string, flag: string, min: number): number {
  const ms = parseDuration(text.trim());
  if (ms !== undefined && ms >= min) return ms;
  throw usageError(`${flag}: ${JSON.stringify(text)} is not a duration of at least ${min}ms`);
}

/**
 * Rejects an interval that the configuration of the simulated instances would not accept.
 *
 * @param replicated the name of a simulated strategy that broadcasts its counts, if there is any
 * @throws SluiceError SLUICE_USAGE
 */
function checkInterval(text: string, scenario: string, replicated: string | undefined): void {
  const ms = durationFrom(text, '--interval', 10);
  if (ms > MAX_INTERVAL_SECONDS * 1_000) {
    throw usageError(`--interval: ${JSON.stringify(text)} is longer than ${MAX_INTERVAL_SECONDS}s`);
  }

  const rateText = SCENARIOS[scenario]?.limit.rate;
  const rate = rateText === undefined ? undefined : parseRate(rateText);
  assert(rate !== undefined, `the scenario ${scenario} has no valid rate`);

  const maxMs = Math.floor(rate.windowMs / 2);
  if (replicated !== undefined && ms > maxMs) {
    const bound = `${formatDuration(maxMs)}, half the window of ${rateText}`;
    throw usageError(`--interval: ${replicated} needs at most ${bound}`);
  }
}

function write(file: string, text: string, flag: 'w' | 'a' = 'w'): void {
  try {
    writeFileSync(file, text, { flag });
  } catch (error) {
    throw new SluiceError('SLUICE_OUTPUT', `cannot write ${file}: ${reasonOf(error)}`, {
      cause: error,
    });
  }
}
