/**
 * `npm run lab:docs` runs each `$ npm run -s lab` in the console blocks of docs/, and replaces the
 * rest of the block with its output. It then draws the charts of docs/concepts/sharing.md and of
 * the README.
 */
import { execFileSync } from 'node:child_process';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import { drawTradeOffChart } from './trade-off-chart.ts';

const LAB = join(import.meta.dirname, 'main.ts');
/** Captures the start of a block up to the end of its command. */
const BLOCK = /^(```console\n\$ npm run -s lab\n).*?^```$/gms;

/** Returns what the lab prints. */
function runLab(...args: string[]): string {
  return execFileSync(process.execPath, [LAB, ...args], { encoding: 'utf8' });
}

new Command('lab:docs').description('Updates the output of the lab in the pages of docs/.').parse();

for (const name of readdirSync('docs', { encoding: 'utf8', recursive: true })) {
  if (!name.endsWith('.md')) continue;

  const path = join('docs', name);
  const text = readFileSync(path, 'utf8');
  const updated = text.replace(BLOCK, (_block, start: string) => `${start}${runLab()}\`\`\``);
  if (updated === text) continue;

  writeFileSync(path, updated);
  process.stdout.write(`Updated ${path}\n`);
}

runLab('--scenario', 'double', '--runs', '1', '--svg', 'docs/images/sharing-strategies.svg');
writeFileSync('docs/images/sharing-trade-off.svg', await drawTradeOffChart());
