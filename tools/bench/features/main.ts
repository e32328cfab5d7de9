/**
 * Measures the CPU time of each feature beside a baseline, with a usual and a ten times larger
 * input. Prints a Markdown table, and exits with 1 if a row fails or misses its target.
 */
import { randomInt } from 'node:crypto';
import { symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { inspect } from 'node:util';
import { Command, Option } from 'commander';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { wholeNumberFrom } from '../../whole-number.ts';
import { buildImage } from '../contestants/shipped-sluice.ts';
import { describeCommit, describeMachine } from '../machine.ts';
import { ALL_ROWS } from './all-rows.ts';
import { checkRow, measureRow } from './measure.ts';
import { publishTable } from './publish.ts';
import type { Row } from './row.ts';
import { formatResult, meetsTargets, TABLE_HEAD } from './table.ts';

interface Options {
  readonly only?: string[];
  readonly list?: true;
  readonly quick?: true;
  readonly seed: number;
  readonly rounds: number;
  readonly sample: number;
  readonly warmUp?: number;
  readonly checkout?: string;
  readonly publish?: true;
}

const command = new Command('npm run bench -- features')
  .description('Measures the CPU time of each feature beside a baseline.')
  .option('--only <names...>', 'measure the rows whose names start with one of these')
  .option('--list', 'print the names of the rows')
  .option('--quick', 'only check that the rows work')
  .option('--seed <number>', 'the seed of all inputs', wholeNumberFrom(0), randomInt(1e9))
  .option('--rounds <number>', 'samples of each feature and baseline', wholeNumberFrom(1), 7)
  .option('--sample <ms>', 'duration of a sample', wholeNumberFrom(1), 200)
  .option('--warm-up <ms>', 'CPU time of each warm-up (default: by row)', wholeNumberFrom(0))
  .option('--checkout <directory>', 'measure the Sluice of another checkout')
  .addOption(
    new Option('--publish', 'put the table into tools/bench/features/README.md').conflicts([
      'only',
      'quick',
    ]),
  )
  .parse();
const options = command.opts<Options>();

function selectRows(): readonly Row[] {
  const { only } = options;
  if (only === undefined) return ALL_ROWS;

  const unknown = only.find((start) => !ALL_ROWS.some(({ name }) => name.startsWith(start)));
  if (unknown !== undefined) command.error(`no row starts with "${unknown}" (see --list)`);
  return ALL_ROWS.filter(({ name }) => only.some((start) => name.startsWith(start)));
}

function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** A row that fails does not keep the other rows from running. */
async function runEach(rows: readonly Row[], run: (row: Row) => Promise<void>): Promise<void> {
  for (const row of rows) {
    try {
      await run(row);
    } catch (error) {
      process.stderr.write(`${row.name} FAILED with --seed ${options.seed}: ${inspect(error)}\n`);
      process.exitCode = 1;
    }
  }
}

async function main(): Promise<void> {
  const rows = selectRows();
  if (options.list) return print(rows.map(({ name }) => name).join('\n'));

  const checkout = resolve(options.checkout ?? join(import.meta.dirname, '../../..'));
  const commit = describeCommit(checkout);
  const bundleDir = temporaryFolder('bundle');
  const { main } = buildImage(checkout, bundleDir);
  // The bundle of the library does not contain ioredis.
  symlinkSync(join(checkout, 'node_modules'), join(bundleDir, 'node_modules'));
  const { seed, rounds, sample: sampleMs, warmUp: warmUpMs } = options;
  await using runCleanup = new AsyncDisposableStack();
  const method = { main, runCleanup, seed, rounds, sampleMs, warmUpMs };
  if (options.quick) {
    return await runEach(rows, async (row) => {
      await checkRow(row, method);
      print(`${row.name} works`);
    });
  }

  const lines: string[] = [];
  print(TABLE_HEAD);
  await runEach(rows, async (row) => {
    const result = await measureRow(row, method);
    const line = formatResult(result);
    lines.push(line);
    print(line);
    if (!meetsTargets(result)) process.exitCode = 1;
  });

  const origin = `Measured on ${describeMachine()}, commit ${commit}, with \`--seed ${seed}\`.`;
  print(`\n${origin}`);
  if (!options.publish) return;
  if (lines.length < rows.length)
    process.stderr.write('Not published, because a row has failed.\n');
  else publishTable([TABLE_HEAD, ...lines, '', origin].join('\n'));
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
await main();
