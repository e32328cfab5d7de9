/** The table of how much longer a client waits with each proxy than without a proxy. */
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { PUBLISHED_FILES } from './published.ts';
import type { Results } from './results.ts';
import { median } from './results.ts';
import { LATENCY_SCENARIO } from './scenarios.ts';

const QUANTILE_NAMES = { p50Ms: 'median', p99Ms: 'p99' } as const;
type Quantile = keyof typeof QUANTILE_NAMES;

/** The chance that the true median is below its 95% confidence interval, and that it is above. */
const TAIL_PROBABILITY = 0.025;
const PAGE = PUBLISHED_FILES.suite;
/** Invisible link definitions enclose the generated table. */
const TABLE = /(?<=^\[latency-start\]: .*\n\n).*(?:\n.*)*?(?=\n\n\[latency-end\]: )/m;

/**
 * Puts the medians of the run in a JSON file into the README of the suite. The rounds are too short
 * for a p99 that could stand beside the p99 of the shipped bundle.
 */
export function publishAddedLatency(file: string): void {
  const table = formatAddedLatency(JSON.parse(readFileSync(file, 'utf8')), ['p50Ms']);
  const page = readFileSync(PAGE, 'utf8');
  assert.match(page, TABLE, `${PAGE} needs [latency-start] and [latency-end]`);
  const updated = page.replace(TABLE, () => table);
  writeFileSync(PAGE, updated);
}

/**
 * Returns a table with the medians of the rounds and their confidence intervals, and a line that
 * describes the run. The latency without a proxy is subtracted within each round.
 *
 * @throws Error if the run is not of the latency scenario, or if a round has failed.
 */
export function formatAddedLatency(
  { machine, scenarios }: Results,
  quantiles: readonly Quantile[] = ['p50Ms', 'p99Ms'],
): string {
  const scenario = scenarios.find(({ id }) => id === LATENCY_SCENARIO.id);
  if (scenario === undefined) throw new Error('this is not a run of npm run bench -- --latency');

  const [direct, ...proxies] = Object.entries(scenario.proxies).map(([name, rounds]) => {
    const samples = rounds.filter((sample) => sample !== null);
    if (samples.length < rounds.length) {
      throw new Error(`a round of "${name}" has failed; measure it again`);
    }
    return { name, samples };
  });
  const baseline = direct?.samples ?? [];

  const rows = proxies.map(({ name, samples }) => [
    name,
    ...quantiles.map((key) =>
      showRounds(samples.map((sample, i) => sample[key] - (baseline[i]?.[key] ?? Number.NaN))),
    ),
    ...quantiles.map((key) =>
      showRounds(samples.flatMap(({ decisionTime }) => decisionTime?.[key] ?? [])),
    ),
  ]);
  const titles = [
    ...quantiles.map((key) => `added ${QUANTILE_NAMES[key]}`),
    ...quantiles.map((key) => `decision time, ${QUANTILE_NAMES[key]}`),
  ];
  const head = [
    ['proxy', ...titles],
    ['---', ...titles.map(() => '---:')],
  ];
  const withoutProxy = quantiles.map(
    (key) => `the ${QUANTILE_NAMES[key]} was ${showRounds(baseline.map((sample) => sample[key]))}`,
  );
  const interval =
    roundsOutsideInterval(baseline.length) > 0 ? 'its 95% confidence interval' : 'their range';
  return [
    ...[...head, ...rows].map((cells) => `| ${cells.join(' | ')} |`),
    '',
    `Times are in milliseconds. Each is the median of ${baseline.length} rounds, ` +
      `with ${interval}. Without a proxy, ${withoutProxy.join(', and ')}. ` +
      `Machine: ${machine}.`,
  ].join('\n');
}

/** Returns a string such as `0.45 (0.41 to 0.52)`, or an empty string without values. */
function showRounds(values: readonly number[]): string {
  if (values.length === 0) return '';

  const outside = roundsOutsideInterval(values.length);
  const inside = values.toSorted((a, b) => a - b).slice(outside, values.length - outside);
  const interval = `${Math.min(...inside).toFixed(2)} to ${Math.max(...inside).toFixed(2)}`;
  return `${median(values).toFixed(2)} (${interval})`;
}

/**
 * Returns how many rounds lie on each side of the 95% confidence interval of their median: 3 of 15
 * rounds, and none of fewer than 9. The number of rounds below the true median has a binomial
 * distribution, however the latencies are distributed (the sign test).
 */
function roundsOutsideInterval(rounds: number): number {
  let probability = 0.5 ** rounds;
  let cumulative = probability;
  for (let outside = 0; ; outside++) {
    probability *= (rounds - outside) / (outside + 1);
    cumulative += probability;
    if (cumulative > TAIL_PROBABILITY) return outside;
  }
}
