/** The results of a run: every sample, and the table of medians. */
import { writeFileSync } from 'node:fs';
import type { Sample } from './measure.ts';

/** All samples of a run, as they are written to a JSON file. */
export interface Results {
  readonly machine: string;
  /** Duration of each measurement. */
  readonly seconds: number;
  readonly scenarios: readonly ScenarioResult[];
}

/** The samples of all proxies in one scenario. */
export interface ScenarioResult {
  readonly id: string;
  readonly title: string;
  /**
   * One sample per round by name of the proxy; null if it failed. The others are compared with the
   * first proxy.
   */
  readonly proxies: Readonly<Record<string, (Sample | null)[]>>;
}

/** The rounds of one proxy in one scenario, reduced to a row of the table. */
export interface Summary {
  readonly name: string;
  /** Medians over the rounds. CPU time is that of the proxy, its limiter and Redis. */
  readonly micros: number;
  readonly p99Ms: number;
  /** CPU time and p99 relative to the first proxy in the same round. */
  readonly ratio: number;
  readonly p99Ratio: number;
  readonly minRatio: number;
  readonly maxRatio: number;
}

/** Compares each proxy with the first, and leaves out proxies that failed in every round. */
export function summarize({ proxies }: ScenarioResult): Summary[] {
  const baseline = Object.values(proxies)[0] ?? [];
  return Object.entries(proxies).flatMap(([name, rounds]) => {
    const samples = rounds.filter((sample) => sample !== null);
    if (samples.length === 0) return [];
    const relative = (value: (sample: Sample) => number): number[] =>
      rounds.flatMap((sample, round) => {
        const first = baseline[round];
        return sample === null || first === null || first === undefined
          ? []
          : [value(sample) / value(first)];
      });
    const ratios = relative(totalMicros);
    return [
      {
        name,
        micros: median(samples.map(totalMicros)),
        p99Ms: median(samples.map(({ p99Ms }) => p99Ms)),
        ratio: median(ratios),
        p99Ratio: median(relative(({ p99Ms }) => p99Ms)),
        minRatio: Math.min(...ratios),
        maxRatio: Math.max(...ratios),
      },
    ];
  });
}

/** Returns a table with a row for each proxy in each scenario. */
export function formatTable(results: Results): string {
  const rows = results.scenarios.flatMap((scenario) =>
    summarize(scenario).map(({ name, micros, ratio, minRatio, maxRatio, p99Ms }, i) => [
      i === 0 ? scenario.title : '',
      name,
      micros.toFixed(1),
      i === 0 ? '1' : `**${ratio.toFixed(2)}** (${minRatio.toFixed(2)} to ${maxRatio.toFixed(2)})`,
      p99Ms.toFixed(1),
    ]),
  );
  const head = [
    ['', 'proxy', 'CPU µs per request', 'ratio', 'p99 in ms'],
    ['---', '---', '---:', '---', '---:'],
  ];
  return [...head, ...rows].map((cells) => `| ${cells.join(' | ')} |`).join('\n');
}

/** Writes one line per sample. */
export function writeResults(file: string, results: Results): void {
  const rounded = (_key: string, value: unknown): unknown =>
    typeof value === 'number' ? Number(value.toPrecision(4)) : value;
  writeFileSync(file, `${JSON.stringify(results, rounded, 2)}\n`);
}

function totalMicros({ proxyMicros, redisMicros }: Sample): number {
  return proxyMicros + redisMicros;
}

/** Returns the middle value, the mean of the two in the middle, or NaN without values. */
export function median(values: readonly number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = (sorted.length - 1) / 2;
  return (
    ((sorted[Math.floor(middle)] ?? Number.NaN) + (sorted[Math.ceil(middle)] ?? Number.NaN)) / 2
  );
}
