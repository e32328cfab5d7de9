/**
 * Puts the results of runs into the table and the chart of the documentation.
 *
 * Each file is the JSON file of a run, by default of the latest run. Its scenarios replace the
 * published ones as a whole, because ratios hold only within a run. Other scenarios stay.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { Command } from 'commander';
import { publishAddedLatency } from './added-latency.ts';
import { publishLimits } from './limits/published-limits.ts';
import { formatPlot } from './plot.ts';
import { PUBLISHED_FILES, readPublished, suiteWith } from './published.ts';
import type { Report, Results } from './results.ts';
import { LATEST_RESULTS, reportsOf, writeResults } from './results.ts';
import { SCENARIOS } from './scenarios.ts';
import { publishSharings } from './sharing/published-sharings.ts';
import { publishShipped } from './shipped/tables.ts';

/** @throws Error if a round has failed, or if the run lacks the baseline of a scenario. */
function readRun(file: string): Report[] {
  const results: Results = JSON.parse(readFileSync(file, 'utf8'));
  for (const { id, proxies } of results.scenarios) {
    const scenario = SCENARIOS.find((each) => each.id === id);
    if (scenario === undefined) throw new Error(`${file}: there is no scenario "${id}"`);

    const [baseline] = Object.keys(scenario.proxies);
    if (Object.keys(proxies)[0] !== baseline) {
      throw new Error(`${file}: "${id}" lacks ${baseline}; measure it again with that proxy`);
    }
    if (Object.values(proxies).flat().includes(null)) {
      throw new Error(`${file}: a round of "${id}" has failed; measure it again`);
    }
  }
  return reportsOf(results);
}

function publish(files: readonly string[]): void {
  const all = [...readPublished(), ...files.flatMap(readRun)];
  const reports = SCENARIOS.flatMap(({ id }) => all.findLast((each) => each.id === id) ?? []);

  // The page shows the numbers as they are stored, which is rounded.
  writeResults(PUBLISHED_FILES.reports, reports);
  const stored = readPublished();
  writeFileSync(PUBLISHED_FILES.suite, suiteWith(stored));
  writeFileSync(PUBLISHED_FILES.chart, formatPlot(stored));
}

const command = new Command('npm run bench -- publish')
  .description('Puts the results of runs into the table and the chart of the documentation.')
  .argument('[files...]', 'JSON files of runs (default: the latest run)')
  .option('--sharing', 'publish a run of npm run bench -- --sharing')
  .option('--latency', 'publish a run of npm run bench -- --latency')
  .option('--shipped', 'publish results of npm run bench -- shipped')
  .option('--limits', 'publish two runs of npm run bench -- limits')
  .parse();
const files = command.args;
const { sharing, latency, shipped, limits } = command.opts<{
  sharing?: true;
  latency?: true;
  shipped?: true;
  limits?: true;
}>();

try {
  if (sharing) await publishSharings(files[0] ?? LATEST_RESULTS);
  else if (latency) publishAddedLatency(files[0] ?? LATEST_RESULTS);
  else if (shipped) publishShipped(files);
  else if (limits) publishLimits(files);
  else publish(files.length > 0 ? files : [LATEST_RESULTS]);
  process.stdout.write('Published. Check the figures in the text of the pages and in README.md.\n');
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
}
