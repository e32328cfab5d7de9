/**
 * Measures the CPU time of each feature beside a baseline, with a usual and a ten times larger
 * input. Prints a Markdown table, and exits with 1 if a row fails or misses its target.
 */
import { randomInt } from 'node:crypto';
import { join, resolve } from 'node:path';
import { Command } from 'commander';
import { temporaryFolder } from '../../../test/support/machine/temporary-folder.ts';
import { wholeNumberFrom } from '../../whole-number.ts';
import { buildImage } from '../contestants/shipped-sluice.ts';
import { describeCommit, describeMachine } from '../machine.ts';
import { ALL_ROWS } from './all-rows.ts';
import { checkRow, measureRow } from './measure.ts';
import type { Row } from './row.ts';
import { formatResult, meetsTargets, TABLE_HEAD } from './table.ts';

interface Options {
  readonly only?: string[];
  readonly list?: true;
  readonly quick?: true;
  readonly seed: number;
  readonly rounds: number;
  readonly sample: number;
  readonly warmUp: number;
  readonly checkout?: string;
}

const command = new Command('npm run bench -- features')
  .description('Measures the CPU time of each feature beside a baseline.')
  .option('--only <names...>', 'measure the rows whose names start with one of these')
  .option('--list', 'print the names of the rows')
  .option('--quick', 'only check that the rows work')
  .option('--seed <number>', 'the seed of all inputs', wholeNumberFrom(0), randomInt(1e9))
  .option('--rounds <number>', 'samples of each feature and baseline', wholeNumberFrom(1), 5)
  .option('--sample <ms>', 'duration of a sample', wholeNumberFrom(1), 100)
  .option('--warm-up <ms>', 'duration of the warm-up', wholeNumberFrom(0), 500)
  .option('--checkout <directory>', 'measure the Sluice of another checkout')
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
      process.stderr.write(`${row.name} FAILED with --seed ${options.seed}: ${String(error)}\n`);
      process.exitCode = 1;
    }
  }
}

async function main(): Promise<void> {
  const rows = selectRows();
  if (options.list) return print(rows.map(({ name }) => name).join('\n'));

  const checkout = resolve(options.checkout ?? join(import.meta.dirname, '../../..'));
  const { main } = buildImage(checkout, temporaryFolder('bundle'));
  const { seed, rounds, sample: sampleMs, warmUp: warmUpMs } = options;
  if (options.quick) {
    return runEach(rows, async (row) => {
      await checkRow(row, main, seed);
      print(`${row.name} works`);
    });
  }

  print(TABLE_HEAD);
  await runEach(rows, async (row) => {
    const result = await measureRow(row, { main, seed, rounds, sampleMs, warmUpMs });
    print(formatResult(result));
    if (!meetsTargets(result)) process.exitCode = 1;
  });
  print(`\nMeasured on ${describeMachine()}, commit ${describeCommit(checkout)}, seed ${seed}.`);
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(130));
await main();
