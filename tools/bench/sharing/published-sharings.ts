/** Stores a run of the benchmark of sharing strategies, and writes its tables and its chart. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { simulate } from '../../lab/simulate.ts';
import { PUBLISHED_FILES } from '../published.ts';
import { writeResults } from '../results.ts';
import { describeChart, drawChart } from './chart.ts';
import type { FloodName, Prediction, SharingSample } from './sharing-results.ts';
import { FLOODS, floodRunsOf, mean, trafficRunOf } from './sharing-results.ts';
import { formatDetails, formatPredictions, formatSummary } from './tables.ts';

const STORED = join(import.meta.dirname, 'published.json');
const ROOT = join(import.meta.dirname, '../../..');
const README = join(ROOT, 'README.md');
const CHART = 'docs/images/sharing-trade-off.svg';
/** Invisible link definitions enclose the generated part of a page. */
const GENERATED = /(?<=^\[sharing-start\]: .*\n)[\s\S]*?(?=^\[sharing-end\]: )/m;
/** Requests arrive at random times, so the rate of a single flood differs from the plan. */
const MIN_SHARE_OF_PLANNED_RATE = 0.95;

/**
 * Simulates the rounds of a run, stores both results, and updates the pages.
 *
 * @throws Error if the machine was too busy for the run.
 */
export async function publishSharings(file: string): Promise<void> {
  const { machine, samples } = readRun(file);
  const overloads = samples.flatMap(findOverloads).join('\n');
  assert(overloads === '', `${file}: the machine was too busy; measure it again:\n${overloads}`);

  const compared: SharingSample[] = [];
  for (const sample of samples) compared.push({ ...sample, simulated: await predict(sample) });
  writeResults(STORED, { machine, samples: compared });
  for (const [path, text] of filesWithSharings()) writeFileSync(path, text);
}

/** Describes each sign that the machine was too busy in a round: fallbacks, or a slower flood. */
export function findOverloads({ sharing, round, floods, fallbacks }: SharingSample): string[] {
  const signs = fallbacks > 0 ? [`onFailure decided ${fallbacks} requests`] : [];
  for (const name of Object.keys(FLOODS) as FloodName[]) {
    const reached = mean(floods[name].map(({ sentPerSecond }) => sentPerSecond));
    if (reached < MIN_SHARE_OF_PLANNED_RATE * FLOODS[name].perSecond) {
      signs.push(`the ${name} floods reached only ${Math.round(reached)} requests per second`);
    }
  }
  return signs.map((sign) => `${sharing} in round ${round}: ${sign}`);
}

/** Returns the text of each page and of the chart for the stored results, by its path. */
export function filesWithSharings(): [path: string, text: string][] {
  const { samples } = readRun(STORED);
  const { suite } = PUBLISHED_FILES;
  const image = `![${describeChart(samples)}](${CHART})`;
  return [
    [README, withGenerated(README, [image, formatSummary(samples)])],
    [suite, withGenerated(suite, [formatDetails(samples), formatPredictions(samples)])],
    [join(ROOT, CHART), drawChart(samples)],
  ];
}

function readRun(file: string): { machine: string; samples: SharingSample[] } {
  return JSON.parse(readFileSync(file, 'utf8'));
}

async function predict({ sharing, round }: SharingSample): Promise<Prediction> {
  const meanExcessOf = async (name: FloodName): Promise<number> => {
    const excesses: number[] = [];
    for (const run of floodRunsOf(name, sharing, round)) {
      excesses.push((await simulate(run)).excess);
    }
    return mean(excesses);
  };
  const { messagesPerSecond, bytesPerSecond } = await simulate(trafficRunOf(sharing, round));
  const excess = { fast: await meanExcessOf('fast'), slow: await meanExcessOf('slow') };
  return { messagesPerSecond, bytesPerSecond, excess };
}

function withGenerated(path: string, blocks: readonly string[]): string {
  const text = readFileSync(path, 'utf8');
  assert(GENERATED.test(text), `${path} needs [sharing-start] and [sharing-end]`);
  return text.replace(GENERATED, () => `\n${blocks.join('\n\n')}\n\n`);
}
