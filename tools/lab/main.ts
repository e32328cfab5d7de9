/** The command line of the lab: `npm run lab` */
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { Option } from 'commander';
import { createProgram, print, runProgram, usageError } from '../../src/cli/program.ts';
import { systemClock } from '../../src/core/clock.ts';
import { reasonOf, SluiceError } from '../../src/core/errors.ts';
import { isReplicated, SHARING_NAMES } from '../../src/core/sharings.ts';
import { didYouMean } from '../../src/core/text/suggest.ts';
import { formatDuration, parseDuration, parseRate } from '../../src/core/units.ts';
import { progressLines } from '../../src/replay/progress.ts';
import { normalizeHost } from '../../src/request/host.ts';
import { formatConclusion } from './conclusion.ts';
import type { LoggedTraffic } from './logged-traffic.ts';
import { describeScenario, SCENARIOS } from './scenarios.ts';
import type { Run } from './simulate.ts';
import { formatHead, formatRow, LEGEND, meanOf } from './table.ts';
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
  readonly log?: readonly string[];
  readonly config?: string;
  readonly pattern?: string;
  readonly host?: string;
  readonly roundTrip?: string;
  readonly legend: boolean;
  readonly json?: string;
  readonly svg?: string;
}

/** The part of a run that does not depend on its traffic. */
type Variant = Omit<Run, 'scenario'>;

const MAX_INSTANCES = 500;
/** The largest `peers.interval` that the configuration accepts. */
const MAX_INTERVAL_SECONDS = 10;
/** With one number of instances, the command without arguments takes only a few seconds. */
const DEFAULT_INSTANCES = '16';
/** A line in a chart needs several numbers of instances. */
const DEFAULT_PLOT_INSTANCES = '4,8,16,32,64';
const DEFAULT_PLOT_FILE = 'lab.svg';
/** Minutes of a log take long to simulate, and most fleets are small. */
const DEFAULT_LOG_INSTANCES = '4';
const DEFAULT_LOG_DURATION = '2m';
/** A typical round trip within a data center. */
const DEFAULT_ROUND_TRIP = '1ms';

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
      `(default: ${DEFAULT_INSTANCES}; with --svg: ${DEFAULT_PLOT_INSTANCES}; ` +
      `with --log: ${DEFAULT_LOG_INSTANCES})`,
  )
  .option(
    '--round-trip <duration>',
    'round trip to Redis and between instances ' +
      `(default: that of the scenario; with --log: ${DEFAULT_ROUND_TRIP})`,
  )
  .option('--interval <duration>', 'broadcast interval', '100ms')
  .option(
    '--duration <duration>',
    `duration of the requests (default: that of the scenario; with --log: ${DEFAULT_LOG_DURATION})`,
  )
  .option('--seed <number>', 'seed of the first run', '1')
  .option(
    '--runs <number>',
    'runs of each, with consecutive seeds; the table shows means and ranges',
    '3',
  )
  .addOption(
    new Option(
      '--log <files...>',
      'simulate the busiest minutes of access logs, oldest first',
    ).conflicts(['scenario', 'json']),
  )
  .option('--config <file>', 'with --log: the configuration with your limits')
  .option('--pattern <regex>', 'with --log: format of the lines, as for sluice replay')
  .option('--host <name>', 'with --log: host of requests that are logged without one')
  .option('--no-legend', 'do not explain the columns')
  .option('--json <file>', 'write all results as JSON')
  .addOption(
    new Option(
      '--svg [file]',
      'draw bars for one number of instances, or lines for several',
    ).preset(DEFAULT_PLOT_FILE),
  )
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

  if (flags.log === undefined) await runScenario(flags);
  else await runLog(flags.log, flags);
}

async function runScenario(flags: Flags): Promise<void> {
  const { config, pattern, host } = flags;
  if ((config ?? pattern ?? host) !== undefined) {
    throw usageError('--config, --pattern and --host need a log (add --log)');
  }
  const scenario = oneOf(Object.keys(SCENARIOS), flags.scenario, '--scenario');
  const defaultSizes = flags.svg === undefined ? DEFAULT_INSTANCES : DEFAULT_PLOT_INSTANCES;
  const roundTripMs = flags.roundTrip === undefined ? undefined : roundTripFrom(flags.roundTrip);
  const runs = variantsOf(flags, defaultSizes).map((it) => ({ ...it, scenario, roundTripMs }));
  checkWindow(runs, SCENARIOS[scenario]?.limit.rate);
  checkFiles(flags, runs);

  const notes = [...describeScenario(scenario, roundTripMs), ...describeSeeds(runs)];
  await print(`${notes.join('\n')}\n\n`);
  const { results, rows } = await printTable(runs);
  await print(formatConclusion(rows));
  if (flags.legend) {
    const chartHint = flags.svg === undefined ? '--svg draws a chart. ' : '';
    await print(`${LEGEND}\n${chartHint}--log and --config simulate your own traffic.\n`);
  }

  if (flags.json !== undefined) {
    const runsAndMeasures = results.map((result) => ({ ...result.run, ...result.measures }));
    write(flags.json, `${JSON.stringify(runsAndMeasures, undefined, 2)}\n`);
  }
  if (flags.svg !== undefined) await writePicture(flags.svg, rows, notes);
}

/** Rejects files that cannot be written, before minutes of simulation. */
function checkFiles({ json, svg }: Flags, variants: readonly Variant[]): void {
  if (svg !== undefined && !variants.some(isDrawn)) {
    throw usageError('--svg: local is not drawn (add another strategy to --sharing)');
  }
  if (json && svg && resolve(json) === resolve(svg)) {
    throw usageError('--json and --svg name the same file (give each its own)');
  }
  for (const file of [json, svg]) if (file !== undefined) write(file, '', 'a');
}

function isDrawn({ sharing }: Variant): boolean {
  return sharing !== 'local';
}

async function writePicture(file: string, rows: Result[], notes: string[]): Promise<void> {
  const { drawPicture } = await import('./picture.ts');
  write(file, drawPicture(rows, notes));
  process.stderr.write(`\nWrote ${file}\n`);
}

/** Compares the strategies for each rate that the busiest minutes of the logs have used. */
async function runLog(logs: readonly string[], flags: Flags): Promise<void> {
  if (flags.config === undefined) throw usageError('--log needs your limits (add --config)');
  if (logs.filter((file) => file === '-').length > 1) throw usageError('- may be given only once');
  const variants = variantsOf(flags, DEFAULT_LOG_INSTANCES);
  const durationMs = durationFrom(flags.duration ?? DEFAULT_LOG_DURATION, '--duration', 100);
  const roundTripMs = roundTripFrom(flags.roundTrip ?? DEFAULT_ROUND_TRIP);
  const host = flags.host === undefined ? undefined : normalizeHost(flags.host);
  if (flags.host !== undefined && !host) {
    throw usageError(`--host: ${JSON.stringify(flags.host)} is not a valid host`);
  }

  // Scenarios start sooner without these modules.
  const { configFromFile } = await import('../../src/cli/configs.ts');
  const { readBusiestPeriod } = await import('./busiest-period.ts');
  const config = configFromFile(flags.config)?.config;
  if (config === undefined) process.exit(1);
  checkFiles(flags, variants);

  const { notes, rates } = await readBusiestPeriod({
    config,
    logs,
    pattern: flags.pattern,
    host,
    durationMs,
    roundTripMs,
    progress: progressLines('reading', systemClock, process.stderr),
  });
  const assumptions = [...notes, ...describeSeeds(variants)];
  await print(`${assumptions.join('\n')}\n`);

  const tables = [];
  for (const rate of rates) tables.push(await printRate(rate, variants, flags.interval));
  if (flags.legend) await print(LEGEND);
  if (flags.svg === undefined) return;

  // The most exceeded rate comes first.
  const drawn = tables.find(({ rows }) => rows.some(({ run }) => isDrawn(run)));
  if (drawn === undefined)
    throw usageError('--svg: all strategies are left out (lower --interval)');
  await writePicture(flags.svg, drawn.rows, [...drawn.notes, ...assumptions]);
}

/** Prints the table and the advice for one rate of a log, and returns its rows and notes. */
async function printRate(
  { title, isReached, traffic }: { title: string; isReached: boolean; traffic: LoggedTraffic },
  variants: readonly Variant[],
  interval: string,
): Promise<{ rows: Result[]; notes: string[] }> {
  const notes = [title];
  const tooSlow = variants.filter((variant) => isTooSlow(variant, traffic.policy.windowMs));
  if (tooSlow.length > 0) {
    const names = [...new Set(tooSlow.map(({ sharing }) => sharing))].join(' and ');
    notes.push(`Left out: ${names}. The window must be at least twice --interval (${interval}).`);
  }
  await print(`\n${notes.join('\n')}\n`);
  const runs = variants
    .filter((variant) => !tooSlow.includes(variant))
    .map((variant) => ({ ...variant, scenario: traffic }));
  if (runs.length === 0) return { rows: [], notes };

  await print('\n');
  const { rows } = await printTable(runs);
  await print(formatConclusion(rows));
  if (isReached) return { rows, notes };

  const unreached = describeUnreached(rows);
  await print(`${unreached}\n`);
  return { rows, notes: [...notes, unreached] };
}

/** Explains the table of a rate that has denied no logged request. */
function describeUnreached(rows: readonly Result[]): string {
  return rows.some(({ measures }) => measures.excess > 0)
    ? 'Other rates deny these requests first. This rate shows excess only when it is alone.'
    : 'No client reaches this rate, so excess cannot show.';
}

function describeSeeds(runs: readonly Variant[]): string[] {
  const seeds = new Set(runs.map(({ seed }) => seed)).size;
  return seeds > 1 ? [`Values are means of ${seeds} runs with different seeds.`] : [];
}

/** Simulates the runs, and prints each row as soon as the run with its last seed has ended. */
async function printTable(runs: readonly Run[]): Promise<{ results: Result[]; rows: Result[] }> {
  const runsPerRow = new Set(runs.map(({ seed }) => seed)).size;
  const results: Result[] = [];
  const rows: Result[] = [];
  const progress = progressLines('simulating', systemClock, { write: writeProgress });

  await print(formatHead());
  for await (const result of simulateAll(runs)) {
    results.push(result);
    const done = results.length;
    if (done % runsPerRow === 0) {
      const row = meanOf(results.slice(-runsPerRow));
      rows.push(row);
      await print(formatRow(row));
    }
    if (done < runs.length) progress(done / runs.length, `${done} of ${runs.length} runs`);
  }
  return { results, rows };
}

/** In a terminal, the next line overwrites the progress, so that the table stays in one piece. */
function writeProgress(line: string): void {
  const isTerminal = process.stdout.isTTY && process.stderr.isTTY;
  process.stderr.write(isTerminal ? line.replace('\n', '\r') : line);
}

/** @throws SluiceError SLUICE_USAGE */
function variantsOf(flags: Flags, defaultSizes: string): Variant[] {
  const sharings = flags.sharing.split(',').map((name) => oneOf(SHARING_NAMES, name, '--sharing'));
  const sizes = (flags.instances ?? defaultSizes).split(',');
  const instances = sizes.map((text) => numberFrom(text, '--instances', 2, MAX_INSTANCES));
  const interval = flags.interval.trim();
  if (durationFrom(interval, '--interval', 10) > MAX_INTERVAL_SECONDS * 1_000) {
    const text = JSON.stringify(interval);
    throw usageError(`--interval: ${text} is longer than ${MAX_INTERVAL_SECONDS}s`);
  }
  const durationMs =
    flags.duration === undefined ? undefined : durationFrom(flags.duration, '--duration', 100);
  const first = numberFrom(flags.seed, '--seed', 0, 2 ** 31);
  const seeds = Array.from(
    { length: numberFrom(flags.runs, '--runs', 1, 1_000) },
    (_, i) => first + i,
  );

  return [...new Set(instances)].flatMap((count) =>
    [...new Set(sharings)].flatMap((sharing) =>
      seeds.map((seed) => ({ sharing, instances: count, interval, seed, durationMs })),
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

/** Unlike other durations, a round trip may have fractions of a millisecond, as `ping` prints. */
function roundTripFrom(text: string): number {
  const trimmed = text.trim();
  const ms = /^\d*\.\d+ms$/.test(trimmed) ? Number.parseFloat(trimmed) : parseDuration(trimmed);
  if (ms !== undefined && ms > 0) return ms;

  const hint = 'use a number and a unit, such as 2ms or 0.5ms';
  throw usageError(`--round-trip: ${JSON.stringify(text)} is not a positive duration (${hint})`);
}

/**
 * Rejects an interval that the configuration of the simulated instances would not accept.
 *
 * @throws SluiceError SLUICE_USAGE
 */
function checkWindow(runs: readonly Run[], rateText: string | undefined): void {
  const rate = rateText === undefined ? undefined : parseRate(rateText);
  assert(rate !== undefined, `${rateText} is not a valid rate`);

  const maxMs = Math.floor(rate.windowMs / 2);
  const tooSlow = runs.find((variant) => isTooSlow(variant, rate.windowMs));
  if (tooSlow !== undefined) {
    const bound = `${formatDuration(maxMs)}, half the window of ${rateText}`;
    throw usageError(`--interval: ${tooSlow.sharing} needs at most ${bound}`);
  }
}

/** Whether replicas would exchange their counters less than twice in a window. */
function isTooSlow({ sharing, interval }: Variant, windowMs: number): boolean {
  return isReplicated(sharing) && 2 * durationFrom(interval, '--interval', 10) > windowMs;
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
