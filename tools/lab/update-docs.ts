/**
 * Updates the table of the lab in docs/guides/compare-sharing-strategies.md, and draws the
 * charts of that page.
 *
 * The table takes too long for a test. This script therefore also saves the output of the lab with
 * its few default runs, from which a test notices that the results have changed.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';

const LAB = join(import.meta.dirname, 'main.ts');
const PAGE = 'docs/guides/compare-sharing-strategies.md';
/** Captures the command of the table, and its number of runs. */
const BLOCK = /^(```console\n\$ npm run -s lab -- --runs (\d+)\n).*?^```$/ms;

/** Returns what the lab prints. */
function runLab(...args: string[]): string {
  return execFileSync(process.execPath, [LAB, ...args], { encoding: 'utf8' });
}

function updateTable(): void {
  const text = readFileSync(PAGE, 'utf8');
  const [block, command, runs] = BLOCK.exec(text) ?? [];
  assert(block !== undefined && runs !== undefined, `${PAGE} has a table of the lab`);

  const updated = text.replace(block, `${command}${runLab('--runs', runs)}\`\`\``);
  writeFileSync(PAGE, updated);
  writeFileSync('tools/lab/test/default-output.txt', runLab());
}

const { onlyCharts } = new Command('npx node tools/lab/update-docs.ts')
  .description('Updates the output of the lab in docs/.')
  .option('--only-charts', 'keep the table, which takes minutes to simulate')
  .parse()
  .opts<{ onlyCharts?: true }>();

if (!onlyCharts) updateTable();
runLab('--scenario', 'double', '--runs', '1', '--svg', 'docs/images/sharing-strategies.svg');
